//! A minimal server that shows this machine's upper bound: it parses and stores nothing. It sends its input
//! to as many followers as a majority needs; each overwrites a preallocated file and syncs, and the clients
//! get `OK`. A read costs one round trip to the followers, as a leadership check does.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

/// What is to be synced, which for a read is nothing.
type Request = (Vec<u8>, oneshot::Sender<()>);

/// Runs a load that has no pipelines against its port. Its followers are threads.
pub fn serve<T>(nodes: u8, folder: &Path, load: impl FnOnce(u16) -> Result<T>) -> Result<T> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    std::thread::scope(|threads| {
        let mut followers = Vec::new();
        for number in 0..nodes / 2 {
            let log = Log::create(&folder.join(number.to_string()))?;
            let (near, far) = (TcpStream::connect(address)?, listener.accept()?.0);
            near.set_nodelay(true).and(far.set_nodelay(true))?;
            threads.spawn(|| follow(far, log));
            followers.push(near);
        }
        let log = Log::create(&folder.join("leader"))?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let (stop, stopped) = oneshot::channel::<()>();
        let (inbox, requests) = mpsc::unbounded_channel();
        let leader = threads.spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    failed = accept(listener, inbox, nodes) => failed,
                    failed = lead(requests, followers, log) => failed,
                    _ = stopped => Ok(()),
                }
            })
        });
        let figures = load(address.port());
        drop(stop);
        leader.join().expect("it does not panic")?;
        figures
    })
}

async fn accept(
    listener: TcpListener,
    inbox: mpsc::UnboundedSender<Request>,
    nodes: u8,
) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    loop {
        tokio::spawn(serve_connection(listener.accept().await?.0, inbox.clone(), nodes));
    }
}

async fn serve_connection(
    mut client: tokio::net::TcpStream,
    inbox: mpsc::UnboundedSender<Request>,
    nodes: u8,
) -> Result<()> {
    client.set_nodelay(true)?;
    loop {
        let mut bytes = Vec::with_capacity(256);
        client.read_buf(&mut bytes).await?;
        let (to_sync, reply) = match bytes.get(8..11) {
            Some(b"SET") => (bytes, "+OK\r\n"),
            Some(b"LPU") => (bytes, ":1\r\n"),
            Some(b"GET") => (Vec::new(), "$3\r\nxxx\r\n"),
            // The generator first asks for settings, and does without them.
            _ => return Ok(()),
        };
        if nodes > 1 || !to_sync.is_empty() {
            let (done, is_done) = oneshot::channel();
            inbox.send((to_sync, done))?;
            is_done.await?;
        }
        client.write_all(reply.as_bytes()).await?;
    }
}

async fn lead(
    mut requests: mpsc::UnboundedReceiver<Request>,
    followers: Vec<TcpStream>,
    mut log: Log,
) -> io::Result<()> {
    let open = |one: TcpStream| one.set_nonblocking(true).and(tokio::net::TcpStream::from_std(one));
    let mut followers = followers.into_iter().map(open).collect::<io::Result<Vec<_>>>()?;
    let mut batch = Vec::new();
    while requests.recv_many(&mut batch, usize::MAX).await > 0 {
        // A sync is worth waiting for more. A question leaves at once, before the last replies are written.
        let mut quiet_turns = 0;
        while !batch[0].0.is_empty() && quiet_turns < QUIET_TURNS {
            let waiting = requests.len();
            tokio::task::yield_now().await;
            quiet_turns = if requests.len() == waiting { quiet_turns + 1 } else { 0 };
        }
        batch.extend(std::iter::from_fn(|| requests.try_recv().ok()));
        let length: usize = batch.iter().map(|(bytes, _)| bytes.len()).sum();
        let mut frame = length.to_le_bytes().to_vec();
        batch.iter().for_each(|(bytes, _)| frame.extend_from_slice(bytes));
        for follower in &mut followers {
            follower.write_all(&frame).await?;
        }
        log.append(&frame[size_of::<usize>()..])?;
        for follower in &mut followers {
            // With room to spare, so that no second read is made to learn that there is no more.
            if follower.read(&mut [0; 8]).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        batch.drain(..).for_each(|(_, done)| _ = done.send(()));
    }
    Ok(())
}

/// Until the leader has gone.
fn follow(leader: TcpStream, mut log: Log) -> io::Result<()> {
    let (mut leader, mut length) = (io::BufReader::new(leader), [0; size_of::<usize>()]);
    loop {
        leader.read_exact(&mut length)?;
        let mut bytes = vec![0; usize::from_le_bytes(length)];
        leader.read_exact(&mut bytes)?;
        log.append(&bytes)?;
        leader.get_mut().write_all(&[0])?;
    }
}

struct Log {
    file: File,
    tail: usize,
}

impl Log {
    fn create(path: &Path) -> io::Result<Self> {
        let mut file = File::create(path)?;
        (0..=LOG_BYTES >> 16).try_for_each(|_| file.write_all(&vec![0; 1 << 16]))?;
        file.sync_all().map(|()| Log { file, tail: 0 })
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        self.file.write_all_at(bytes, self.tail as u64)?;
        self.tail = (self.tail + bytes.len()) % LOG_BYTES;
        self.file.sync_data()
    }
}

/// Between two turns it looks at its sockets; what it finds is handed in a turn later.
const QUIET_TURNS: u32 = 6;

const LOG_BYTES: usize = 8 << 20;
