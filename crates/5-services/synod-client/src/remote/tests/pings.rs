//! Keep-alive pings must detect a dead connection without exceeding etcd's limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::tests::etcd::Etcd;
use synod_request::WatchSpec;
use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use super::node::events;
use super::*;
use crate::remote::Access;
use crate::remote::endpoint::KeepAlive;
use crate::session::Session;
use crate::watcher::Watcher;

/// The number of ping intervals to observe. A server tolerates two excess pings.
const MANY: usize = 20;

/// A TCP proxy that counts connections and pings, and can silently drop all traffic.
struct Proxy {
    address: String,
    seen: Arc<Counters>,
}

#[derive(Default)]
struct Counters {
    connections: AtomicUsize,
    pings: AtomicUsize,
    is_cut: AtomicBool,
}

impl Proxy {
    async fn to(server: &str) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (seen, server) = (Arc::new(Counters::default()), server.to_owned());
        tokio::spawn(accept(listener, server, Arc::clone(&seen)));
        Proxy { address, seen }
    }

    fn pings(&self) -> usize {
        self.seen.pings.load(Ordering::Relaxed)
    }

    fn connections(&self) -> usize {
        self.seen.connections.load(Ordering::Relaxed)
    }

    fn cut(&self) {
        self.seen.is_cut.store(true, Ordering::Relaxed);
    }
}

async fn accept(listener: TcpListener, server: String, seen: Arc<Counters>) -> io::Result<()> {
    loop {
        let client = listener.accept().await?.0.into_split();
        seen.connections.fetch_add(1, Ordering::Relaxed);
        let server = TcpStream::connect(&server).await?.into_split();
        tokio::spawn(requests(client.0, server.1, Arc::clone(&seen)));
        tokio::spawn(answers(server.0, client.1, Arc::clone(&seen)));
    }
}

/// HTTP/2 (RFC 9113): a preface of 24 bytes; then frames of three bytes of length, one of type, one of
/// flags, four of stream, and so many bytes. Type 6 is a ping, or with flag 1 the answer to one.
async fn requests(
    mut client: OwnedReadHalf,
    mut server: OwnedWriteHalf,
    seen: Arc<Counters>,
) -> io::Result<()> {
    let mut preface = [0; 24];
    client.read_exact(&mut preface).await?;
    server.write_all(&preface).await?;
    loop {
        let mut head = [0; 9];
        client.read_exact(&mut head).await?;
        let [a, b, c, kind, flags, ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        client.read_exact(&mut payload).await?;
        if (kind, flags & 1) == (6, 0) {
            seen.pings.fetch_add(1, Ordering::Relaxed);
        }
        if !seen.is_cut.load(Ordering::Relaxed) {
            server.write_all(&head).await?;
            server.write_all(&payload).await?;
        }
    }
}

async fn answers(
    mut server: OwnedReadHalf,
    mut client: OwnedWriteHalf,
    seen: Arc<Counters>,
) -> io::Result<()> {
    let mut bytes = vec![0; 4096];
    loop {
        match server.read(&mut bytes).await? {
            0 => return client.shutdown().await,
            _ if seen.is_cut.load(Ordering::Relaxed) => {}
            count => client.write_all(&bytes[..count]).await?,
        }
    }
}

fn client(endpoints: &[&str]) -> Remote {
    let pings =
        KeepAlive { interval: Duration::from_millis(10), timeout: Duration::from_millis(500) };
    // Only pings can find out in time.
    let options = RemoteOptions { request_timeout: Duration::from_secs(600), ..Default::default() };
    Remote::with_keep_alive(endpoints, options, &Access::default(), pings).unwrap()
}

async fn watch(kv: &Remote) -> Watcher {
    let range = KeyRange::one("k");
    kv.watch(WatchSpec { range, ..WatchSpec::default() }).await.unwrap()
}

/// Lets the time of many pings go by, on a watch that is open beside.
async fn let_pings_pass() {
    let node = Node::start().await;
    let wire = Proxy::to(&node.address).await;
    let _watcher = watch(&client(&[&wire.address])).await;
    while wire.pings() < MANY {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_connection_is_pinged_while_a_watch_is_open_and_not_while_it_rests() {
    let node = Node::start().await;
    let wire = Proxy::to(&node.address).await;
    let kv = client(&[&wire.address]);
    kv.get("k").await.unwrap();
    // A request that takes longer than the interval is pinged too. Let such pings arrive first.
    let_pings_pass().await;
    let during_the_request = wire.pings();
    let_pings_pass().await;
    assert_eq!(wire.pings(), during_the_request);
    kv.get("k").await.unwrap();
    assert_eq!(wire.connections(), 1);
}

#[tokio::test]
async fn a_real_etcd_keeps_a_connection_that_rests() {
    let data = tempfile::TempDir::new().unwrap();
    let Some(etcd) = Etcd::start(data.path()) else { return };
    let wire = Proxy::to(&etcd.endpoint).await;
    let kv = client(&[&wire.address]);
    kv.get("k").await.unwrap();
    let_pings_pass().await;
    kv.get("k").await.unwrap();
    assert_eq!(wire.connections(), 1, "etcd has ended the first: too many pings");
}

#[tokio::test]
async fn a_dead_connection_is_found_by_a_watch_and_by_the_first_request_after_a_rest() {
    let (first, second) = (Node::start().await, Node::start().await);
    second.queue_responses(vec![events(&[2])]);
    let wires = [Proxy::to(&first.address).await, Proxy::to(&first.address).await];
    let watching = client(&[&wires[0].address, &second.address]);
    let resting = client(&[&wires[1].address, &second.address]);
    let mut watcher = watch(&watching).await;
    resting.get("k").await.unwrap();
    wires.iter().for_each(Proxy::cut);
    assert_eq!(watcher.next().await.unwrap().events.len(), 1);
    resting.get("k").await.unwrap();
    assert_eq!(second.methods(), ["watch", "range"]);
}

#[tokio::test]
async fn a_session_is_kept_alive_elsewhere_before_pings_find_out_that_its_server_is_gone() {
    let (first, second) = (Node::start().await, Node::start().await);
    let wire = Proxy::to(&first.address).await;
    let kv = Remote::new(&[&wire.address, &second.address], RemoteOptions::default()).unwrap();
    let session = Session::open(&kv, 4).await.unwrap();
    wire.cut();
    while second.methods().is_empty() {
        assert!(!session.is_lost());
        tokio::task::yield_now().await;
    }
    assert_eq!(second.methods(), ["keep-alive"]);
}
