//! A TCP proxy between two sites, which can be cut and healed.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use synod_testkit::load::runtime;
use tokio::io::{AsyncReadExt, copy_bidirectional, join};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Stops when it is dropped.
pub struct Wan {
    pub address: String,
    is_cut: watch::Sender<bool>,
    accepted: Arc<AtomicUsize>,
    /// Each connection holds a clone.
    open: Arc<()>,
}

impl Wan {
    pub fn to(server: String) -> Wan {
        Wan::with_limit(server, u64::MAX)
    }

    /// A connection ends when the dialing site has sent this many bytes over it.
    pub fn with_limit(server: String, max_bytes: u64) -> Wan {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (is_cut, mut cuts) = watch::channel(false);
        let wan = Wan { address, is_cut, accepted: Arc::default(), open: Arc::default() };
        let (accepted, open) = (wan.accepted.clone(), Arc::downgrade(&wan.open));
        let serve = async move {
            let listener = TcpListener::from_std(listener).unwrap();
            loop {
                tokio::select! {
                    Ok((client, _)) = listener.accept() => {
                        accepted.fetch_add(1, SeqCst);
                        let (server, cuts) = (server.clone(), cuts.clone());
                        tokio::spawn(forward(client, server, max_bytes, cuts, open.upgrade()));
                    }
                    changed = cuts.changed() => if changed.is_err() { return },
                }
            }
        };
        std::thread::spawn(move || runtime().block_on(serve));
        wan
    }

    /// Nothing passes once this has returned.
    pub fn cut(&self) {
        self.is_cut.send_replace(true);
        super::site::wait_until("closed connections", || Arc::strong_count(&self.open) == 1);
    }

    pub fn heal(&self) {
        self.is_cut.send_replace(false);
    }

    pub fn accepted(&self) -> usize {
        self.accepted.load(SeqCst)
    }
}

async fn forward(
    mut client: TcpStream,
    server: String,
    max_bytes: u64,
    mut is_cut: watch::Receiver<bool>,
    _open: Option<Arc<()>>,
) {
    let copy = async {
        let mut server = TcpStream::connect(server).await?;
        client.set_nodelay(true).and(server.set_nodelay(true))?;
        let (reader, writer) = client.split();
        copy_bidirectional(&mut join(reader.take(max_bytes), writer), &mut server).await
    };
    tokio::select! {
        biased;
        _ = is_cut.wait_for(|is_cut| *is_cut) => {}
        _ = copy => {}
    }
}
