//! The outgoing link to one peer: a bounded frame buffer, and a task that maintains its connection.
//!
//! The node's loop writes directly to the socket without blocking, so that frames leave before the loop
//! waits for its disk. The task connects, writes the remainder when the socket is writable, and detects
//! disconnects. Frames are dropped if there is no connection or the buffer is full. Consensus tolerates
//! that, and is notified.
//!
//! Both the member table and the peer's hello give its address. Either can be stale, so reconnects
//! alternate between them.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_base::limits::MAX_PEER_FRAME_BYTES;
use synod_base::{Backoff, MemoryBudget, NodeId};
use synod_client::tls::reason_of_io;
use synod_net::log_limit::LogLimit;
use synod_net::tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;

use super::PeerEvent;
use super::dialer::{Dialer, PeerAddress};
use super::directories::Directories;
use super::error::DialError;
use super::frame::{FrameReadError, FrameReader, put_frame};
use super::hello::{
    ExpectedDirectories, Hello, HelloAnswer, HelloRefusal, Local, MAX_HELLO_ANSWER_BYTES,
};
use super::incoming::HELLO_TIMEOUT;
use super::send_queue::SendQueue;
use super::wire::{ReadState, Wire};

/// Shared by the node's loop and the connection task.
#[derive(Debug)]
pub(super) struct Link {
    peer: NodeId,
    dialer: Dialer,
    directories: Arc<Directories>,
    state: Mutex<LinkState>,
    /// There is something to write that the socket did not take.
    stalled: Notify,
    /// An address changed: do not wait out the pause.
    address_changed: Notify,
    /// Our own address changed: greet the peer again.
    own_url_changed: Notify,
}

#[derive(Debug)]
struct LinkState {
    address: PeerAddress,
    /// Where the peer said it is, if that is another address.
    advertised: Option<PeerAddress>,
    /// Where we can be dialled.
    own_url: String,
    wire: Option<Wire>,
    /// Since when there is this connection.
    since: Option<std::time::Instant>,
    /// Starts within a frame only while connected.
    unsent: SendQueue,
}

/// What became of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Queued {
    Yes,
    /// There was no room.
    Dropped,
}

impl Link {
    /// The link connects once [`Link::run`] is spawned.
    pub(super) fn new(
        peer: NodeId,
        url: &str,
        own_url: &str,
        dialer: Dialer,
        directories: Arc<Directories>,
        memory: MemoryBudget,
    ) -> Arc<Self> {
        Arc::new(Link {
            peer,
            state: Mutex::new(LinkState {
                address: dialer.address(url),
                advertised: None,
                own_url: own_url.to_owned(),
                wire: None,
                since: None,
                unsent: SendQueue::new(memory),
            }),
            stalled: Notify::new(),
            address_changed: Notify::new(),
            own_url_changed: Notify::new(),
            dialer,
            directories,
        })
    }

    /// Where to dial from now on.
    pub(super) fn set_address(&self, url: &str) {
        let mut state = self.state();
        let address = self.dialer.address(url);
        if state.address != address {
            state.address = address;
            drop(state);
            self.address_changed.notify_one();
        }
    }

    /// Where else to try as long as there is no connection.
    pub(super) fn set_advertised(&self, url: &str) {
        let mut state = self.state();
        let address = self.dialer.address(url);
        if state.address != address && state.advertised.as_ref() != Some(&address) {
            state.advertised = Some(address);
            drop(state);
            self.address_changed.notify_one();
        }
    }

    /// Where the peer finds us from now on.
    pub(super) fn set_own_url(&self, url: &str) {
        let mut state = self.state();
        if state.own_url != url {
            url.clone_into(&mut state.own_url);
            drop(state);
            self.own_url_changed.notify_one();
        }
    }

    /// Adds a frame; `flush` sends it.
    pub(super) fn queue(&self, body: Bytes) -> Queued {
        let mut state = self.state();
        let limit = match state.wire {
            Some(_) => MAX_PEER_FRAME_BYTES,
            None => MAX_EARLY_BYTES.saturating_sub(state.unsent.size_bytes()),
        };
        if body.len() <= limit && state.unsent.push(body) { Queued::Yes } else { Queued::Dropped }
    }

    /// Hands the socket as much as it takes, without waiting.
    pub(super) fn flush(&self) {
        let mut guard = self.state();
        let state = &mut *guard;
        let Some(wire) = &mut state.wire else { return };
        if let Err(error) = wire.send(&mut state.unsent) {
            if error.kind() != io::ErrorKind::WouldBlock {
                state.wire = None;
            }
            drop(guard);
            self.stalled.notify_one();
        }
    }

    /// Since when there is a connection, if there is one.
    pub(super) fn connected_since(&self) -> Option<std::time::Instant> {
        let state = self.state();
        state.since.filter(|_| state.wire.is_some())
    }

    /// Whether there is a connection now.
    pub(super) fn is_connected(&self) -> bool {
        self.state().wire.is_some()
    }

    /// Keeps a connection for ever; ended by aborting its task.
    pub(super) async fn run(self: Arc<Self>, local: Local, events: mpsc::Sender<PeerEvent>) {
        let mut backoff = BACKOFF.with_jitter(fastrand::u64(..));
        let mut warnings = LogLimit::new();
        let mut failures = 0;
        let mut last_connection = None;
        for attempt in 0_u64.. {
            let address = self.state().address_at(attempt);
            let why = match timeout(CONNECT_TIMEOUT, self.connect(&address, local)).await {
                Err(_) => "connection timed out".to_owned(),
                Ok(Err(error)) => {
                    let was_connected = last_connection.as_ref().is_some_and(|(to, at)| {
                        *to == address && attempt - at <= MAX_REFUSALS_REPORTED
                    });
                    if was_connected && error.is_connection_refused() {
                        // If the loop has ended, the next send notices.
                        drop(events.send(PeerEvent::Refused(self.peer)).await);
                    }
                    error.to_string()
                }
                Ok(Ok(wire)) => {
                    tracing::info!(peer = %self.peer, %address, "connected to peer");
                    let socket = wire.socket();
                    self.attach(wire);
                    last_connection = Some((address.clone(), attempt));
                    let since = tokio::time::Instant::now();
                    let ended = self.drive_connection(&socket).await;
                    // A flapping connection does not reset the backoff.
                    if since.elapsed() >= STABLE_AFTER {
                        backoff.reset();
                        warnings.reset();
                        failures = 0;
                    }
                    ended.err().map_or_else(
                        || "the peer closed the connection".to_owned(),
                        |e| e.to_string(),
                    )
                }
            };
            self.detach();
            failures += 1;
            if failures < WARN_AFTER_FAILURES {
                tracing::info!(peer = %self.peer, %address, "no connection to peer yet: {why}");
            } else if let Some(suppressed) = warnings.pass() {
                tracing::warn!(peer = %self.peer, %address, suppressed, "no connection to peer: {why}");
            }
            if events.send(PeerEvent::Unreachable(self.peer)).await.is_err() {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next_delay()) => {}
                () = self.address_changed.notified() => {}
            }
        }
    }

    async fn connect(&self, address: &PeerAddress, local: Local) -> Result<Wire, DialError> {
        let (stream, answer) =
            match self.handshake(address, local, self.directories.expected(self.peer)).await? {
                // A released version does not know the hello with directory IDs.
                (_, HelloAnswer::Refused(HelloRefusal::Malformed)) => {
                    self.handshake(address, local, None).await?
                }
                answered => answered,
            };
        match answer {
            HelloAnswer::Welcome => Ok(Wire::new(stream)?),
            HelloAnswer::Refused(refusal) => {
                if let HelloRefusal::LostData(member) = refusal {
                    self.directories.report_lost(member);
                }
                Err(DialError::Refused(refusal))
            }
            HelloAnswer::Members(_) => Err(DialError::UnexpectedResponse { request: "handshake" }),
        }
    }

    async fn handshake(
        &self,
        address: &PeerAddress,
        local: Local,
        directories: Option<ExpectedDirectories>,
    ) -> Result<(Stream, HelloAnswer), DialError> {
        let mut stream = self.dialer.dial(address).await?;
        set_user_timeout(stream.socket())?;
        let peer_url = self.state().own_url.clone();
        let Local { cluster, node: from } = local;
        let hello = Hello::Peer { cluster, from, to: self.peer, peer_url, directories };
        let answer = exchange(&mut stream, &hello).await?;
        Ok((stream, answer))
    }

    /// Writes what the loop could not, until the connection ends.
    async fn drive_connection(&self, socket: &TcpStream) -> io::Result<()> {
        self.flush();
        loop {
            tokio::select! {
                () = self.stalled.notified() => {
                    if self.state().wire.is_none() {
                        return Err(io::Error::other("a write failed"));
                    }
                    socket.writable().await?;
                    self.flush();
                }
                () = self.own_url_changed.notified() => {
                    return Err(io::Error::other("this node's own address has changed"));
                }
                readable = socket.readable() => {
                    readable?;
                    let read_state = self.state().wire.as_mut()
                        .map_or(Ok(ReadState::Closed), Wire::check_closed);
                    // The peer sends no data here, so reading only detects the close.
                    if read_state? == ReadState::Closed {
                        return Ok(());
                    }
                }
            }
        }
    }

    fn attach(&self, wire: Wire) {
        let mut state = self.state();
        state.wire = Some(wire);
        state.since = Some(std::time::Instant::now());
    }

    /// What was not sent is lost: it may end, and begin, within a frame.
    fn detach(&self) {
        let mut state = self.state();
        state.wire = None;
        state.unsent.clear();
    }

    fn state(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LinkState {
    /// Where to dial at this attempt.
    fn address_at(&self, attempt: u64) -> PeerAddress {
        match &self.advertised {
            Some(advertised) if attempt % 2 == 1 => advertised.clone(),
            _ => self.address.clone(),
        }
    }
}

/// Says hello and reads the answer. The dialled node sends nothing beyond it.
pub(super) async fn exchange<S>(stream: &mut S, hello: &Hello) -> Result<HelloAnswer, DialError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut out = BytesMut::new();
    put_frame(&mut out, &hello.encode());
    stream.write_all(&out).await?;
    stream.flush().await?;
    let mut reader = FrameReader::new(&mut *stream, MAX_HELLO_ANSWER_BYTES);
    let body = timeout(HELLO_TIMEOUT, reader.next())
        .await
        .map_err(|_| DialError::HandshakeTimeout)?
        .map_err(classify_read_error)?
        .ok_or(DialError::Closed)?;
    reader.into_stream()?;
    HelloAnswer::decode(body).map_err(DialError::Malformed)
}

/// A rejected client certificate is reported only by the first read.
fn classify_read_error(error: FrameReadError) -> DialError {
    match error {
        FrameReadError::Io(cause) if reason_of_io(&cause).is_some() => DialError::Tls(cause),
        other => DialError::Frame(other),
    }
}

/// A peer that takes nothing for this long is gone: without this the kernel would keep sending into
/// a healed partition at ever longer intervals, up to minutes.
fn set_user_timeout(stream: &TcpStream) -> io::Result<()> {
    let millis = u32::try_from(UNACKNOWLEDGED_TIMEOUT.as_millis()).expect("a few seconds");
    rustix::net::sockopt::set_tcp_user_timeout(stream, millis)?;
    Ok(())
}

/// Bytes that may wait for the first connection, so that the first election need not be repeated.
const MAX_EARLY_BYTES: usize = 256 * 1024;

/// A connection that lasted this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// After a connection has closed. More than one, because a buffered frame cancels a report. Few,
/// because a firewall may refuse connections to a peer that is alive.
const MAX_REFUSALS_REPORTED: u64 = 3;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(3);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// Failed attempts in a row before the log gets a warning: peers that start together, or anew, miss
/// each other once or twice.
const WARN_AFTER_FAILURES: u32 = 3;
