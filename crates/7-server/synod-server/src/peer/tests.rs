//! Real sockets on loopback: what the peer port takes, what it refuses, and that frames arrive.

mod links;
mod read_links;

use std::sync::LazyLock;
use std::time::Duration;

use bytes::BytesMut;
use synod_base::limits::MAX_PEER_FRAME_BYTES;
use synod_base::{ClusterId, FormatVersion, MemoryBudget, MemoryUse};
use synod_node::Member;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::frame::{FrameReader, put_frame};
use super::hello::{Hello, HelloAnswer, HelloRefusal};
use super::*;
use crate::data_folder::DirectoryId;
use crate::error::{FoundingError, JoinError};

const OWN_URL: &str = "http://127.0.0.1:1";
const TIMEOUT: Duration = Duration::from_secs(20);

struct Port {
    address: String,
    memory: MemoryBudget,
    events: mpsc::Receiver<PeerEvent>,
}

fn local(node: u64) -> Local {
    Local { cluster: ClusterId(1), node: NodeId(node) }
}

/// A peer port of node `node`.
async fn open_port(node: u64) -> Port {
    open_port_with(node, Capacity::default()).await
}

async fn open_port_with(node: u64, capacity: Capacity) -> Port {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let (sender, events) = mpsc::channel(64);
    let memory = capacity.memory.clone();
    let listener = Listener::new(local(node), Default::default(), sender, capacity);
    tokio::spawn(listener.run(socket, None));
    Port { address, memory, events }
}

fn new_transport(events: mpsc::Sender<PeerEvent>) -> Transport {
    let (dialer, directories, capacity) = Default::default();
    Transport::new(local(1), OWN_URL.into(), dialer, directories, events, capacity)
}

/// Makes node 2 a voter, which is dialled without a frame.
fn add_voter(transport: &mut Transport, address: &str) {
    transport.add_members(&[Member { peer_urls: vec![address.into()], ..member(2, None) }]);
}

impl Port {
    async fn event(&mut self) -> PeerEvent {
        timeout(TIMEOUT, self.events.recv()).await.expect("an event in time").unwrap()
    }

    async fn expect_frames(&mut self, bodies: &[&[u8]]) {
        for expected in bodies {
            let PeerEvent::Frame { from, body, permit, .. } = self.event().await else { panic!() };
            assert_eq!(from, NodeId(1));
            assert!(body == *expected);
            assert!(self.memory.used_bytes(MemoryUse::Peers) >= body.len() as u64);
            drop(permit);
        }
        assert_eq!(self.memory.used_bytes(MemoryUse::Peers), 0);
    }
}

fn hello(cluster: u64, from: u64, to: u64) -> Hello {
    Hello::Peer {
        format: FormatVersion::CURRENT,
        cluster: ClusterId(cluster),
        from: NodeId(from),
        to: NodeId(to),
        peer_url: "http://127.0.0.1:9".into(),
        directories: None,
    }
}

async fn handshake(stream: &mut TcpStream, hello: &Hello) -> HelloAnswer {
    timeout(TIMEOUT, link::exchange(stream, hello)).await.unwrap().unwrap()
}

/// The other side closes without another word.
async fn closes(stream: &mut TcpStream) -> bool {
    let mut rest = Vec::new();
    let ended = timeout(TIMEOUT, stream.read_to_end(&mut rest)).await.expect("closed in time");
    // With bytes of ours unread the close is a reset.
    ended.is_err() || rest.is_empty()
}

#[tokio::test(flavor = "current_thread")]
async fn a_node_of_another_cluster_or_for_another_node_is_turned_away_and_told_why() {
    let port = open_port(2).await;
    for (hello, refusal) in [
        (hello(7, 1, 2), HelloRefusal::OtherCluster(ClusterId(1))),
        (hello(1, 1, 3), HelloRefusal::OtherNode(NodeId(2))),
        (hello(1, 2, 2), HelloRefusal::OtherNode(NodeId(2))),
    ] {
        let mut stream = TcpStream::connect(&port.address).await.unwrap();
        assert_eq!(handshake(&mut stream, &hello).await, HelloAnswer::Refused(refusal));
        assert!(closes(&mut stream).await);
    }
}

#[tokio::test(flavor = "current_thread")]
async fn bytes_that_are_no_greeting_end_the_connection_and_nothing_else() {
    let mut port = open_port(2).await;
    let mut huge = Vec::from((u32::MAX - 1).to_le_bytes());
    huge.extend([0; 4]);
    let mut nonsense = BytesMut::new();
    put_frame(&mut nonsense, b"not a hello");
    for bytes in [b"GET / HTTP/1.1\r\n\r\n".to_vec(), huge, nonsense.to_vec()] {
        let mut stream = TcpStream::connect(&port.address).await.unwrap();
        stream.write_all(&bytes).await.unwrap();
        let mut rest = Vec::new();
        drop(timeout(TIMEOUT, stream.read_to_end(&mut rest)).await.expect("closed in time"));
    }
    // It still serves.
    let mut stream = TcpStream::connect(&port.address).await.unwrap();
    assert_eq!(handshake(&mut stream, &hello(1, 1, 2)).await, HelloAnswer::Welcome);
    assert!(matches!(port.event().await, PeerEvent::Connected { from: NodeId(1), .. }));
}

#[tokio::test(flavor = "current_thread")]
async fn a_connection_that_never_says_who_it_is_is_closed() {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let (sender, _events) = mpsc::channel(64);
    let impatient = Duration::from_millis(20);
    tokio::spawn(
        Listener::with_hello_timeout(
            local(2),
            Default::default(),
            sender,
            Default::default(),
            impatient,
        )
        .run(socket, None),
    );
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(&[9, 0]).await.unwrap();
    assert!(closes(&mut stream).await);
}

#[tokio::test(flavor = "current_thread")]
async fn a_frame_that_is_too_long_or_damaged_ends_its_connection() {
    let mut port = open_port(2).await;
    let too_long = u32::try_from(MAX_PEER_FRAME_BYTES + 1).unwrap().to_le_bytes();
    let mut long = too_long.to_vec();
    long.extend([0; 4]);
    let mut damaged = BytesMut::new();
    put_frame(&mut damaged, b"frame");
    damaged[8] ^= 1;
    for bytes in [long, damaged.to_vec()] {
        let mut stream = TcpStream::connect(&port.address).await.unwrap();
        assert_eq!(handshake(&mut stream, &hello(1, 1, 2)).await, HelloAnswer::Welcome);
        assert!(matches!(port.event().await, PeerEvent::Connected { .. }));
        stream.write_all(&bytes).await.unwrap();
        assert!(closes(&mut stream).await);
    }
}

#[tokio::test(flavor = "current_thread")]
async fn the_loop_can_close_a_connection_whose_frame_it_could_not_read() {
    let mut port = open_port(2).await;
    let mut stream = TcpStream::connect(&port.address).await.unwrap();
    handshake(&mut stream, &hello(1, 1, 2)).await;
    assert!(matches!(port.event().await, PeerEvent::Connected { .. }));
    let mut bytes = BytesMut::new();
    put_frame(&mut bytes, b"nonsense to the node");
    stream.write_all(&bytes).await.unwrap();
    let PeerEvent::Frame { body, connection, .. } = port.event().await else { panic!() };
    assert_eq!(body, "nonsense to the node");
    connection.close();
    assert!(closes(&mut stream).await);
}

#[tokio::test(flavor = "current_thread")]
async fn a_newer_connection_of_a_peer_replaces_the_older() {
    let port = open_port(2).await;
    let mut first = TcpStream::connect(&port.address).await.unwrap();
    handshake(&mut first, &hello(1, 1, 2)).await;
    let mut second = TcpStream::connect(&port.address).await.unwrap();
    handshake(&mut second, &hello(1, 1, 2)).await;
    assert!(closes(&mut first).await);
}

#[tokio::test(flavor = "current_thread")]
async fn frames_sent_before_and_after_connecting_arrive_in_order() {
    let mut port = open_port(2).await;
    let (sender, mut events) = mpsc::channel(64);
    let mut transport = new_transport(sender);
    let frame = |text: &'static str| (NodeId(2), Bytes::from_static(text.as_bytes()));
    assert_eq!(transport.send([frame("nowhere")].into_iter()), [NodeId(2)]);
    transport.learn(NodeId(2), &port.address);
    assert!(transport.send([frame("one"), frame("two")].into_iter()).is_empty());
    assert!(matches!(port.event().await, PeerEvent::Connected { from: NodeId(1), .. }));
    port.expect_frames(&[b"one", b"two"]).await;
    let large = Bytes::from(vec![5; MAX_PEER_FRAME_BYTES]);
    assert!(transport.send([(NodeId(2), large.clone()), frame("end")].into_iter()).is_empty());
    port.expect_frames(&[&large, b"end"]).await;
    assert!(events.try_recv().is_err());
}

#[tokio::test(flavor = "current_thread")]
async fn a_peer_that_is_gone_is_reported_and_dialled_again() {
    let mut port = open_port(2).await;
    let (sender, mut events) = mpsc::channel(64);
    let mut transport = new_transport(sender);
    // Nobody listens there; then the member table says where the peer is.
    add_voter(&mut transport, &closed_port());
    let event = timeout(TIMEOUT, events.recv()).await.unwrap().unwrap();
    assert!(matches!(event, PeerEvent::Unreachable(NodeId(2))));
    let member = Member {
        id: NodeId(2),
        peer_urls: vec![format!("http://{}", port.address)],
        ..Member::default()
    };
    transport.add_members(std::slice::from_ref(&member));
    assert!(matches!(port.event().await, PeerEvent::Connected { .. }));
    // A removed member is not dialled any more, and frames to it are lost.
    transport.drop_removed(&[]);
    assert_eq!(transport.send([(NodeId(2), Bytes::new())].into_iter()), [NodeId(2)]);
}

#[tokio::test(flavor = "current_thread")]
async fn a_peer_that_does_not_read_costs_a_bounded_buffer() {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let (sender, _events) = mpsc::channel(64);
    let mut transport = new_transport(sender);
    add_voter(&mut transport, &address);
    let (stream, _) = socket.accept().await.unwrap();
    let mut reader = FrameReader::new(stream, MAX_PEER_FRAME_BYTES);
    reader.next().await.unwrap().unwrap();
    let mut welcome = BytesMut::new();
    put_frame(&mut welcome, &HelloAnswer::Welcome.encode());
    reader.stream_mut().write_all(&welcome).await.unwrap();
    let large = Bytes::from(vec![0; MAX_PEER_FRAME_BYTES]);
    let mut taken = 0;
    timeout(TIMEOUT, async {
        loop {
            let lost = transport.send([(NodeId(2), large.clone())].into_iter());
            taken += usize::from(lost.is_empty());
            if taken > 0 && !lost.is_empty() {
                break;
            }
            tokio::task::yield_now().await;
        }
    })
    .await
    .expect("the buffer fills");
    assert!(taken < 8, "{taken}");
}

#[tokio::test(flavor = "current_thread")]
async fn a_member_that_joins_finds_itself_by_its_address() {
    let mut port = open_port(2).await;
    let asked = vec![closed_port(), port.address.clone()];
    let joining = tokio::spawn(async move {
        join_cluster(&["http://h:5".into()], &asked, &Dialer::default(), TIMEOUT).await
    });
    let member = |id: u64, url: &str| Member {
        id: NodeId(id),
        peer_urls: vec![url.into()],
        ..Member::default()
    };
    for members in [vec![member(2, "h:4")], vec![member(2, "h:4"), member(3, "h:5")]] {
        let PeerEvent::Join(answer) = port.event().await else { panic!() };
        answer.send(JoinAnswer::new(ClusterId(1), members, FormatVersion::CURRENT)).unwrap();
    }
    let (answer, own) = joining.await.unwrap().unwrap();
    assert_eq!((answer.cluster, own.id), (ClusterId(1), NodeId(3)));
}

#[tokio::test(flavor = "current_thread")]
async fn a_member_that_nobody_knows_gives_up_and_says_so() {
    let asked = [closed_port()];
    let refused = join_cluster(&["h:5".into()], &asked, &Dialer::default(), Duration::ZERO).await;
    assert!(matches!(refused, Err(JoinError::NotFound { .. })), "{refused:?}");
    let refused = join_cluster(&["h:5".into()], &[], &Dialer::default(), Duration::ZERO).await;
    assert_eq!(refused.unwrap_err(), JoinError::NobodyToAsk);
}

#[tokio::test(flavor = "current_thread")]
async fn a_joined_member_does_not_connect_to_a_survivor_of_an_earlier_cluster() {
    let knowing = |id: u64| {
        let folder = tempfile::tempdir().unwrap();
        let peers = [(NodeId(3), DirectoryId(id))];
        let directories = Directories::open(folder.path(), true, peers.into()).unwrap();
        directories.on_format_stored(FormatVersion::CURRENT);
        Arc::new(directories)
    };
    for (id, is_same_cluster) in [(10, true), (20, false)] {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let (sender, mut events) = mpsc::channel(64);
        let listener = Listener::new(local(2), knowing(id), sender, Capacity::default());
        tokio::spawn(listener.run(socket, None));
        let (sender, _own_events) = mpsc::channel(64);
        let (dialer, capacity) = Default::default();
        let mut transport =
            Transport::new(local(1), OWN_URL.into(), dialer, knowing(10), sender, capacity);
        add_voter(&mut transport, &address);
        let first = timeout(TIMEOUT, events.recv()).await.unwrap();
        let Some(PeerEvent::Join(answer)) = first else { panic!("it has not asked") };
        answer.send(JoinAnswer::new(ClusterId(1), Vec::new(), FormatVersion::CURRENT)).unwrap();
        // After a refusal, the next attempt asks again.
        let second = timeout(TIMEOUT, events.recv()).await.unwrap();
        assert_eq!(matches!(second, Some(PeerEvent::Connected { .. })), is_same_cluster);
    }
}

/// A peer port that answers whoever asks with this table.
async fn port_listing(members: Vec<Member>) -> String {
    let mut port = open_port(2).await;
    let address = port.address.clone();
    tokio::spawn(async move {
        while let Some(event) = port.events.recv().await {
            let PeerEvent::Join(answer) = event else { panic!("{event:?}") };
            let members = members.clone();
            answer.send(JoinAnswer::new(ClusterId(1), members, FormatVersion::CURRENT)).unwrap();
        }
    });
    address
}

fn member(id: u64, client_url: Option<&str>) -> Member {
    Member {
        id: NodeId(id),
        peer_urls: vec![format!("h:{id}")],
        client_urls: client_url.iter().map(|&url| url.to_owned()).collect(),
        ..Member::default()
    }
}

#[tokio::test(flavor = "current_thread")]
async fn a_member_that_one_of_the_others_has_seen_running_does_not_start_anew() {
    let lags = port_listing(vec![member(2, Some("c")), member(3, None)]).await;
    let knows = port_listing(vec![member(2, Some("c")), member(3, Some("c"))]).await;
    let others = [lags.clone(), knows.clone()];
    let ran_before = JoinError::RanBefore { peer: knows, member: NodeId(3) };
    let joined =
        join_cluster(&["h:3".into()], &others, &Dialer::default(), Duration::from_secs(3)).await;
    assert_eq!(joined.unwrap_err(), ran_before);
    let founds = async |cluster, own, others| {
        check_founder(ClusterId(cluster), NodeId(own), others, &Dialer::default(), TIMEOUT).await
    };
    assert_eq!(founds(1, 3, &others).await, Err(ran_before.into()));
    assert_eq!(founds(1, 3, &others[..1]).await, Ok(FormatVersion::CURRENT));
    let removed = JoinError::Removed { peer: lags, member: NodeId(4) };
    assert_eq!(founds(1, 4, &others).await, Err(removed.into()));
    let foreign = FoundingError::OtherCluster { peer: others[0].clone() };
    assert_eq!(founds(7, 3, &others[..1]).await, Err(foreign.clone()));
    let waited =
        wait_for_founders(ClusterId(7), NodeId(3), &others, &Dialer::default(), true).await;
    assert_eq!(waited, Err(foreign));
    // A node that has not been brought up, and one that is away, say nothing.
    let silent = [port_listing(Vec::new()).await, closed_port()];
    assert_eq!(founds(1, 3, &silent).await, Ok(FormatVersion::CURRENT));
}

#[tokio::test(flavor = "current_thread")]
async fn a_member_that_is_added_anew_at_its_old_address_joins_although_one_still_lists_its_old_id()
{
    let at_3 = |id, client| Member { peer_urls: vec!["h:3".into()], ..member(id, client) };
    let lags = port_listing(vec![member(2, Some("c")), at_3(3, Some("c"))]).await;
    let knows = port_listing(vec![member(2, Some("c")), at_3(9, None)]).await;
    for others in [[lags.clone(), knows.clone()], [knows.clone(), lags.clone()]] {
        let (_, joined) =
            join_cluster(&["h:3".into()], &others, &Dialer::default(), TIMEOUT).await.unwrap();
        assert_eq!(joined.id, NodeId(9));
    }
    // While the one that knows is away, it waits for it.
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap().to_string();
    drop(socket);
    let others = [lags, address.clone()];
    let comes_back = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        relay(&address, knows).await;
    };
    let own = ["h:3".to_owned()];
    let dialer = Dialer::default();
    let (joined, ()) = tokio::join!(join_cluster(&own, &others, &dialer, TIMEOUT), comes_back);
    assert_eq!(joined.unwrap().1.id, NodeId(9));
}

#[tokio::test(flavor = "current_thread")]
async fn a_founder_waits_for_a_booting_peer_that_knows_only_its_directory() {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (others, dialer) = ([socket.local_addr().unwrap().to_string()], Dialer::default());
    let founds = |limit| check_founder(ClusterId(1), NodeId(3), &others, &dialer, limit);
    let mut waiting = Box::pin(founds(TIMEOUT));
    tokio::select! {
        biased;
        early = &mut waiting => panic!("it has not waited: {early:?}"),
        expired = founds(Duration::from_millis(1500)) => assert!(expired.is_ok()),
    }

    let folder = tempfile::tempdir().unwrap();
    let known = Directories::open(folder.path(), true, [(NodeId(3), DirectoryId(30))].into());
    let (sender, mut events) = mpsc::channel(64);
    let listener = Listener::new(local(2), Arc::new(known.unwrap()), sender, Capacity::default());
    tokio::spawn(listener.run(socket, None));
    tokio::spawn(async move {
        while let Some(PeerEvent::Join(answer)) = events.recv().await {
            drop(answer.send(JoinAnswer::new(ClusterId(1), Vec::new(), FormatVersion::CURRENT)));
        }
    });
    let ran_before = JoinError::RanBefore { peer: others[0].clone(), member: NodeId(3) };
    assert_eq!(waiting.await, Err(ran_before.into()));
    let inherited = recorded_directories(ClusterId(1), &others, &Dialer::default()).await;
    assert_eq!(inherited.get(&NodeId(3)), Some(&DirectoryId(30)));
}

/// Listens there, and passes connections on.
async fn relay(address: &str, to: String) {
    let socket = TcpListener::bind(address).await.unwrap();
    tokio::spawn(async move {
        while let Ok((mut from, _)) = socket.accept().await {
            let mut onward = TcpStream::connect(&to).await.unwrap();
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut from, &mut onward).await },
            );
        }
    });
}

#[tokio::test(flavor = "current_thread")]
async fn a_port_without_a_node_behind_it_says_so_at_once() {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(refuse_all(vec![(socket, None)], Default::default()));
    for hello in [Hello::Join { format: FormatVersion::CURRENT }, hello(1, 1, 2)] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let answer = handshake(&mut stream, &hello).await;
        assert_eq!(answer, HelloAnswer::Refused(HelloRefusal::Starting));
        assert!(closes(&mut stream).await);
    }
}

#[tokio::test(flavor = "current_thread")]
async fn a_member_that_has_moved_is_found_where_it_says_it_is() {
    let mut port = open_port(2).await;
    let at_port = format!("http://{}", port.address);
    // Either the member table or the greeting is behind.
    for (table, greeting) in [(closed_port(), at_port.clone()), (at_port, closed_port())] {
        let (sender, mut events) = mpsc::channel(64);
        let mut transport = new_transport(sender);
        let moved = Member { id: NodeId(2), peer_urls: vec![table], ..Member::default() };
        transport.add_members(std::slice::from_ref(&moved));
        transport.learn(NodeId(2), &greeting);
        // The table is read again at every change in it.
        transport.add_members(&[moved]);
        assert!(matches!(port.event().await, PeerEvent::Connected { from: NodeId(1), .. }));
        drop(transport);
        while timeout(TIMEOUT, events.recv()).await.expect("its task ends").is_some() {}
    }
}

#[tokio::test(flavor = "current_thread")]
async fn a_node_that_has_moved_says_so_to_those_it_is_connected_to() {
    let mut port = open_port(2).await;
    let (sender, _events) = mpsc::channel(64);
    let mut transport = new_transport(sender);
    add_voter(&mut transport, &port.address);
    let greeted_with = async |port: &mut Port| match port.event().await {
        PeerEvent::Connected { from: NodeId(1), peer_url } => peer_url,
        other => panic!("{other:?}"),
    };
    assert_eq!(greeted_with(&mut port).await, OWN_URL);
    let moved = Member { id: NodeId(1), peer_urls: vec!["http://h:7".into()], ..Member::default() };
    transport.add_members(&[moved]);
    assert_eq!(greeted_with(&mut port).await, "http://h:7");
}

/// Refuses connections: this process has bound it, and does not listen.
fn closed_port() -> String {
    static SOCKET: LazyLock<TcpSocket> = LazyLock::new(|| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket
    });
    format!("http://{}", SOCKET.local_addr().unwrap())
}
