//! The peer port: accepts connections, runs the handshake, and reads frames until an error or the end.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use synod_base::limits::MAX_PEER_FRAME_BYTES;
use synod_base::memory::MemoryGauge;
use synod_base::{FormatVersion, MemoryUse, NodeId};
use synod_net::accept::{AcceptError, accept_peers};
use synod_net::log_limit::LogLimit;
use synod_net::tls::{Acceptor, Stream};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use super::PeerEvent;
use super::auto_join::add_learner;
use super::capacity::Capacity;
use super::directories::Directories;
use super::error::ServeError;
use super::frame::{FrameReadError, FrameReader, put_frame};
use super::gossip::Gossip;
use super::hello::{Hello, HelloAnswer, HelloRefusal, Local, MAX_HELLO_BYTES, Topic};
use super::outdated::check_format;
use super::reads::DirectReads;
use super::registry::encode_registry;
use super::replace::Replacer;
use super::token_exchange;
use crate::health::NodeHealth;
use crate::pki::JoinTokens;

/// An accepted connection, as the node's loop knows it.
#[derive(Debug)]
pub(crate) struct Connection {
    from: NodeId,
    purpose: Purpose,
    closed: Notify,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Purpose {
    Frames,
    Transfers,
    Reads,
}

impl Connection {
    fn new(from: NodeId, purpose: Purpose) -> Arc<Self> {
        Arc::new(Connection { from, purpose, closed: Notify::new() })
    }

    /// Ends the connection: it sent what no peer may send, or a newer one replaces it.
    pub(crate) fn close(&self) {
        self.closed.notify_one();
    }
}

/// Counts a received frame in its connection's window and in the memory budget, until it is dropped.
#[derive(Debug)]
pub(crate) struct FramePermit {
    _window: OwnedSemaphorePermit,
    used: MemoryGauge,
    bytes: u64,
}

impl Drop for FramePermit {
    fn drop(&mut self) {
        self.used.sub(self.bytes);
    }
}

/// The peer port of one node. Cheap to clone; one `run` per socket.
#[derive(Clone, Debug)]
pub(crate) struct Listener {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    local: Local,
    directories: Arc<Directories>,
    events: mpsc::Sender<PeerEvent>,
    /// The newest connection of each kind from each peer. It replaces an older one, which may be half-open.
    newest: Mutex<BTreeMap<(NodeId, Purpose), Arc<Connection>>>,
    capacity: Capacity,
    alert_gossip: Arc<Gossip>,
    redis_gossip: Arc<Gossip>,
    kafka_gossip: Arc<Gossip>,
    replacer: OnceLock<Replacer>,
    reads: OnceLock<Arc<DirectReads>>,
    health: OnceLock<NodeHealth>,
    join_tokens: OnceLock<JoinTokens>,
    warnings: Mutex<LogLimit>,
    hello_timeout: Duration,
    /// Random. A hello from this sender is this process's own (`own_address.rs`).
    own_probe_sender: NodeId,
    has_own_probe: AtomicBool,
    /// A member of another cluster has dialled this port.
    has_foreign_caller: AtomicBool,
}

/// What follows a hello.
enum Session {
    Done,
    Gossip(Topic),
    Peer(Arc<Connection>),
}

impl Listener {
    /// Answers handshakes as `local`, and sends incoming frames to `events`.
    pub(crate) fn new(
        local: Local,
        directories: Arc<Directories>,
        events: mpsc::Sender<PeerEvent>,
        capacity: Capacity,
    ) -> Self {
        Self::with_hello_timeout(local, directories, events, capacity, HELLO_TIMEOUT)
    }

    /// Like [`Listener::new`], with a custom handshake timeout.
    pub(super) fn with_hello_timeout(
        local: Local,
        directories: Arc<Directories>,
        events: mpsc::Sender<PeerEvent>,
        capacity: Capacity,
        hello_timeout: Duration,
    ) -> Self {
        Listener {
            shared: Arc::new(Shared {
                local,
                directories,
                events,
                capacity,
                newest: Mutex::default(),
                alert_gossip: Arc::default(),
                redis_gossip: Arc::default(),
                kafka_gossip: Arc::default(),
                replacer: OnceLock::new(),
                reads: OnceLock::new(),
                health: OnceLock::new(),
                join_tokens: OnceLock::new(),
                warnings: Mutex::new(LogLimit::new()),
                hello_timeout,
                own_probe_sender: NodeId(fastrand::u64(1..)),
                has_own_probe: AtomicBool::new(false),
                has_foreign_caller: AtomicBool::new(false),
            }),
        }
    }

    /// Lets it replace members that ask for that.
    pub(crate) fn set_replacer(&self, replacer: Replacer) {
        self.shared.replacer.get_or_init(|| replacer);
    }

    /// Lets it answer nodes that have a join token instead of a certificate.
    pub(crate) fn set_join_tokens(&self, tokens: JoinTokens) {
        self.shared.join_tokens.get_or_init(|| tokens);
    }

    /// Lets it answer the questions of direct reads.
    pub(crate) fn set_reads(&self, reads: Arc<DirectReads>) {
        self.shared.reads.get_or_init(|| reads);
    }

    /// Lets it answer probes.
    pub(crate) fn set_health(&self, health: NodeHealth) {
        self.shared.health.get_or_init(|| health);
    }

    /// The sender with which this process dials itself.
    pub(super) fn own_probe_sender(&self) -> NodeId {
        self.shared.own_probe_sender
    }

    /// Whether a hello from that sender has arrived since the last call.
    pub(super) fn take_own_probe(&self) -> bool {
        self.shared.has_own_probe.swap(false, Ordering::SeqCst)
    }

    /// Whether a member of another cluster has dialled this port since the last call.
    pub(super) fn take_foreign_caller(&self) -> bool {
        self.shared.has_foreign_caller.swap(false, Ordering::SeqCst)
    }

    /// The gossip state of a topic, which bypasses the node.
    pub(crate) fn gossip(&self, topic: Topic) -> Arc<Gossip> {
        self.shared.gossip(topic).clone()
    }

    /// Accepts connections until the runtime shuts down, over TLS if there is an acceptor.
    pub(crate) async fn run(self, socket: TcpListener, acceptor: Option<Acceptor>) {
        let shared = self.shared;
        let on_refused = |refused| match refused {
            AcceptError::CannotAccept(error) => {
                shared.warn(&format!("cannot accept a connection: {error}"))
            }
            AcceptError::TooMany => shared.warn("too many peer connections"),
        };
        let serve = |stream: TcpStream| {
            let (shared, acceptor) = (shared.clone(), acceptor.clone());
            async move {
                let from = stream.peer_addr().map(|a| a.to_string()).unwrap_or_default();
                if let Err(why) = shared.accept_and_serve(stream, acceptor).await {
                    shared.warn(&format!("connection from {from}: {why}"));
                }
            }
        };
        let Capacity { threads, slots, .. } = &shared.capacity;
        accept_peers(threads, socket, slots.clone(), std::future::pending(), on_refused, serve)
            .await
    }
}

impl Shared {
    fn gossip(&self, topic: Topic) -> &Arc<Gossip> {
        match topic {
            Topic::Alerts => &self.alert_gossip,
            Topic::Redis => &self.redis_gossip,
            Topic::Kafka => &self.kafka_gossip,
        }
    }

    async fn accept_and_serve(
        &self,
        stream: TcpStream,
        acceptor: Option<Acceptor>,
    ) -> Result<(), ServeError> {
        stream.set_nodelay(true)?;
        let Some(acceptor) = acceptor else { return self.serve(Stream::Plain(stream)).await };
        match acceptor.accept(stream).await {
            Ok(peer) if peer.lacks_certificate => {
                let tokens = self.join_tokens.get().ok_or(ServeError::NodeStopped)?;
                let exchange = Box::pin(token_exchange::serve(tokens, peer.stream));
                timeout(self.hello_timeout, exchange)
                    .await
                    .map_err(|_| ServeError::HandshakeTimeout)?
            }
            Ok(peer) => self.serve(peer.stream).await,
            Err(error) if error.should_log() => Err(ServeError::Tls(error)),
            Err(_) => Ok(()),
        }
    }

    async fn serve(&self, stream: Stream) -> Result<(), ServeError> {
        let mut reader = FrameReader::new(stream, MAX_HELLO_BYTES);
        let session = timeout(self.hello_timeout, self.handshake(&mut reader)).await;
        let connection = match session {
            Err(_) => return Err(ServeError::HandshakeTimeout),
            Ok(Err(why)) => return Err(why),
            Ok(Ok(Session::Done)) => return Ok(()),
            Ok(Ok(Session::Gossip(topic))) => return Ok(self.gossip(topic).serve(reader).await?),
            Ok(Ok(Session::Peer(connection))) => connection,
        };
        let key = (connection.from, connection.purpose);
        if let Some(older) = self.newest().insert(key, connection.clone()) {
            older.close();
        }
        reader.allow(MAX_PEER_FRAME_BYTES);
        let serving = Box::pin(async {
            if connection.purpose != Purpose::Reads {
                return self.read_frames(reader, &connection).await.map_err(ServeError::Frame);
            }
            self.reads.get().ok_or(ServeError::NodeStopped)?.serve(connection.from, reader).await
        });
        let ended = tokio::select! {
            biased;
            () = connection.closed.notified() => Ok(()),
            ended = serving => ended,
        };
        let mut newest = self.newest();
        if newest.get(&key).is_some_and(|c| Arc::ptr_eq(c, &connection)) {
            newest.remove(&key);
        }
        drop(newest);
        match ended {
            // A disconnect is logged by the dialing side.
            Err(ServeError::Frame(FrameReadError::Io(_) | FrameReadError::Torn)) => Ok(()),
            other => other,
        }
    }

    async fn list_members(&self, format: FormatVersion) -> Result<HelloAnswer, ServeError> {
        let (sender, list) = oneshot::channel();
        self.send_event(PeerEvent::Join(sender)).await?;
        let mut list = list.await.map_err(|_| ServeError::NodeStopped)?;
        // A node can join only as a member that was added and has no name yet.
        if list.members.iter().any(|member| member.name.is_empty())
            && let Err(outdated) = check_format(format, list.format)
        {
            return Ok(outdated.to_answer());
        }
        // An older release must still be able to read that it has lost its data.
        list.format = list.format.min(format);
        if format > FormatVersion::V4 {
            list.directories = self.directories.known(self.local.node);
        }
        Ok(HelloAnswer::Members(list))
    }

    /// Answers the hello.
    async fn handshake(&self, reader: &mut FrameReader<Stream>) -> Result<Session, ServeError> {
        let Some(body) = reader.next().await? else {
            return Ok(Session::Done);
        };
        let hello = Hello::decode(body);
        if let Ok(peer @ Hello::Peer { from, format, .. }) = &hello
            && peer.check(&self.local).is_ok()
            && let Some(node) = self.replacer.get().and_then(|own| own.kv.node().summary())
            && let Err(outdated) = check_format(*format, node.format)
        {
            self.warn(&outdated.to_string());
            self.send_event(PeerEvent::Outdated(*from)).await?;
            answer(reader, &outdated.to_answer()).await?;
            return Ok(Session::Done);
        }
        if let Ok(peer @ Hello::Peer { .. }) = &hello
            && let Err(HelloRefusal::OtherCluster(_)) = peer.check(&self.local)
        {
            self.has_foreign_caller.store(true, Ordering::SeqCst);
        }
        let hello = hello.and_then(|hello| {
            hello.check(&self.local)?;
            if let Hello::Peer { from, to, directories: Some(expected), .. }
            | Hello::Reads { from, to, directories: Some(expected), .. }
            | Hello::Transfer { from, to, directories: Some(expected), .. } = &hello
            {
                self.directories.check(*from, *to, expected)?;
            }
            Ok(hello)
        });
        match hello {
            Err(refusal) => {
                answer(reader, &HelloAnswer::Refused(refusal.clone())).await?;
                Err(ServeError::Refused(refusal))
            }
            Ok(Hello::Join { format }) => {
                answer(reader, &self.list_members(format).await?).await?;
                Ok(Session::Done)
            }
            Ok(Hello::Replace { member, peer_urls, .. }) => {
                let replacer = self.replacer.get().ok_or(ServeError::NodeStopped)?;
                let response = match replacer.replace(member, peer_urls).await {
                    Ok(()) => HelloAnswer::Welcome,
                    Err(why) => {
                        HelloAnswer::Refused(HelloRefusal::MembersUnchanged(why.to_string()))
                    }
                };
                answer(reader, &response).await?;
                Ok(Session::Done)
            }
            Ok(Hello::Add { cluster_token, peer_urls, format }) => {
                let replacer = self.replacer.get().ok_or(ServeError::NodeStopped)?;
                let added = add_learner(replacer, &cluster_token, peer_urls, format).await;
                let response = match added {
                    Ok(()) => HelloAnswer::Welcome,
                    Err(why) => {
                        HelloAnswer::Refused(HelloRefusal::MembersUnchanged(why.to_string()))
                    }
                };
                answer(reader, &response).await?;
                Ok(Session::Done)
            }
            Ok(Hello::Probe { .. }) => {
                if let Some(health) = self.health.get()
                    && health.check_current().await.is_ok()
                {
                    answer(reader, &HelloAnswer::Welcome).await?;
                }
                Ok(Session::Done)
            }
            Ok(Hello::Registry { .. }) => {
                let kv = &self.replacer.get().ok_or(ServeError::NodeStopped)?.kv;
                if let Some(frames) = Box::pin(encode_registry(kv)).await {
                    answer(reader, &HelloAnswer::Welcome).await?;
                    reader.stream_mut().write_all(&frames).await?;
                    reader.stream_mut().flush().await?;
                }
                Ok(Session::Done)
            }
            Ok(Hello::Gossip { topic, from, .. }) => {
                self.has_own_probe.fetch_or(from == self.own_probe_sender, Ordering::SeqCst);
                answer(reader, &HelloAnswer::Welcome).await?;
                Ok(Session::Gossip(topic))
            }
            Ok(Hello::Peer { from, peer_url, .. }) => {
                answer(reader, &HelloAnswer::Welcome).await?;
                self.send_event(PeerEvent::Connected { from, peer_url }).await?;
                Ok(Session::Peer(Connection::new(from, Purpose::Frames)))
            }
            Ok(Hello::Transfer { from, .. }) => {
                answer(reader, &HelloAnswer::Welcome).await?;
                Ok(Session::Peer(Connection::new(from, Purpose::Transfers)))
            }
            Ok(Hello::Reads { from, .. }) => {
                answer(reader, &HelloAnswer::Welcome).await?;
                Ok(Session::Peer(Connection::new(from, Purpose::Reads)))
            }
        }
    }

    async fn read_frames(
        &self,
        mut reader: FrameReader<Stream>,
        connection: &Arc<Connection>,
    ) -> Result<(), FrameReadError> {
        let memory = &self.capacity.memory;
        let window_bytes = (memory.limit_bytes(MemoryUse::Peers) / 8).min(MAX_WINDOW_BYTES);
        let window = Arc::new(Semaphore::new(window_bytes as usize));
        loop {
            let Some(body) = reader.next().await? else { return Ok(()) };
            let bytes = body.len().max(MIN_FRAME_COST_BYTES) as u64;
            let charged_bytes = bytes.min(window_bytes) as u32;
            let permit = window.clone().acquire_many_owned(charged_bytes).await;
            let Ok(permit) = permit else { return Ok(()) };
            let used = memory.gauge(MemoryUse::Peers).clone();
            used.add(bytes);
            let permit = FramePermit { _window: permit, used, bytes };
            let event = PeerEvent::Frame {
                from: connection.from,
                body,
                connection: connection.clone(),
                permit,
            };
            if self.send_event(event).await.is_err() {
                return Ok(());
            }
        }
    }

    async fn send_event(&self, event: PeerEvent) -> Result<(), ServeError> {
        self.events.send(event).await.map_err(|_| ServeError::NodeStopped)
    }

    fn newest(&self) -> std::sync::MutexGuard<'_, BTreeMap<(NodeId, Purpose), Arc<Connection>>> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn warn(&self, what: &str) {
        let passed = self.warnings.lock().unwrap_or_else(PoisonError::into_inner).pass();
        if let Some(suppressed) = passed {
            tracing::warn!(suppressed, "peer port: {what}");
        }
    }
}

/// The same refusals, seen from the side that refuses.
pub(super) fn describe(refusal: &HelloRefusal) -> &'static str {
    match refusal {
        HelloRefusal::Version(_) => "the sender uses a different version of the peer protocol",
        HelloRefusal::OtherCluster(_) => {
            "the sender belongs to another cluster (different initial members or cluster token)"
        }
        HelloRefusal::OtherNode(_) => "the sender is trying to reach a different node",
        HelloRefusal::Malformed => "the sender does not use the peer protocol",
        HelloRefusal::TooMany => "too many connections",
        HelloRefusal::Starting => "this node is starting for the first time",
        HelloRefusal::LostData(_) => "the sender or this node has lost its data directory",
        HelloRefusal::MembersUnchanged(_) => "the sender cannot be replaced or added now",
        HelloRefusal::Superseded => {
            "the sender runs on an outdated copy of a member that has moved"
        }
    }
}

async fn answer(reader: &mut FrameReader<Stream>, answer: &HelloAnswer) -> std::io::Result<()> {
    let mut out = BytesMut::new();
    put_frame(&mut out, &answer.encode());
    reader.stream_mut().write_all(&out).await?;
    reader.stream_mut().flush().await
}

/// A connection that sends no hello within this time is closed.
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// Frames of one connection that wait for the node's loop, in bytes; then TCP slows the sender down.
const MAX_WINDOW_BYTES: u64 = 2 * MAX_PEER_FRAME_BYTES as u64;

/// What a frame costs of the window at least.
const MIN_FRAME_COST_BYTES: usize = 256;
