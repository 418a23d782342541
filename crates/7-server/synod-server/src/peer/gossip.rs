//! Gossip between nodes. It bypasses the log, so it works without a leader or disk space. Each node
//! publishes one message per [`Topic`], and a peer that fetches it may deliver one of its own.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use synod_base::NodeId;
use synod_base::limits::MAX_PEER_FRAME_BYTES;
use synod_net::tls::Stream;
use tokio::io::AsyncWriteExt;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::dialer::Dialer;
use super::frame::{FrameReadError, FrameReader, put_frame};
use super::hello::{Hello, HelloAnswer, Local, Topic};
use super::link::exchange;

/// This node's published message, and those received from peers.
#[derive(Debug, Default)]
pub(crate) struct Gossip {
    published: Mutex<Bytes>,
    inbox: Mutex<VecDeque<Bytes>>,
    arrival: Notify,
    busy_since: Mutex<Option<Instant>>,
}

impl Gossip {
    /// Replaces the message that peers fetch.
    pub(crate) fn publish(&self, message: Bytes) {
        *self.published.lock().unwrap_or_else(PoisonError::into_inner) = message;
    }

    /// Runs work that can hang, such as a disk write. If it takes too long, peers get no response and
    /// consider this node down, because its stale message might keep them from acting.
    pub(crate) fn while_busy(&self, work: impl FnOnce()) {
        *self.busy_since.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        work();
        *self.busy_since.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// The messages received since the last call.
    pub(crate) fn take(&self) -> VecDeque<Bytes> {
        std::mem::take(&mut self.inbox.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Waits until there is a message to take. Cancel-safe, for a single waiter.
    pub(crate) async fn arrival(&self) {
        while self.inbox.lock().unwrap_or_else(PoisonError::into_inner).is_empty() {
            self.arrival.notified().await;
        }
    }

    /// Serves a peer after its handshake, until it disconnects or is idle.
    pub(super) async fn serve(
        &self,
        mut reader: FrameReader<Stream>,
    ) -> Result<(), FrameReadError> {
        reader.allow(MAX_PEER_FRAME_BYTES);
        loop {
            match timeout(IDLE_TIMEOUT, reader.next()).await {
                Ok(Ok(Some(message))) if message.is_empty() => {}
                Ok(Ok(Some(message))) => self.receive(message),
                Err(_) | Ok(Ok(None) | Err(FrameReadError::Io(_) | FrameReadError::Torn)) => break,
                Ok(Err(bad)) => return Err(bad),
            }
            let busy_since = *self.busy_since.lock().unwrap_or_else(PoisonError::into_inner);
            if busy_since.is_some_and(|since| since.elapsed() > BUSY_TIMEOUT) {
                break;
            }
            let published = self.published.lock().unwrap_or_else(PoisonError::into_inner).clone();
            if !matches!(timeout(IDLE_TIMEOUT, send(&mut reader, &published)).await, Ok(Ok(()))) {
                break;
            }
        }
        Ok(())
    }

    fn receive(&self, message: Bytes) {
        let mut inbox = self.inbox.lock().unwrap_or_else(PoisonError::into_inner);
        if inbox.len() >= MAX_INBOX {
            inbox.pop_front();
        }
        inbox.push_back(message);
        self.arrival.notify_one();
    }
}

/// A gossip connection to one peer.
pub(crate) struct GossipClient(FrameReader<Stream>);

impl GossipClient {
    /// `None` unless the handshake with that node succeeds. The transport logs why a peer is unreachable.
    pub(crate) async fn dial(
        dialer: &Dialer,
        local: Local,
        to: NodeId,
        url: &str,
        topic: Topic,
    ) -> Option<Self> {
        let mut stream = dialer.dial(&dialer.address(url)).await.ok()?;
        let hello = Hello::Gossip { topic, cluster: local.cluster, from: local.node, to };
        let is_welcome = exchange(&mut stream, &hello).await.ok()? == HelloAnswer::Welcome;
        is_welcome.then(|| GossipClient(FrameReader::new(stream, MAX_PEER_FRAME_BYTES)))
    }

    /// Delivers a message, unless it is empty, and returns the peer's.
    pub(crate) async fn call(mut self, message: &[u8]) -> Option<(Self, Bytes)> {
        send(&mut self.0, message).await.ok()?;
        let answer = self.0.next().await.ok()??;
        Some((self, answer))
    }
}

async fn send(reader: &mut FrameReader<Stream>, message: &[u8]) -> std::io::Result<()> {
    let mut out = BytesMut::new();
    put_frame(&mut out, message);
    reader.stream_mut().write_all(&out).await?;
    reader.stream_mut().flush().await
}

const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Beyond this the oldest message is dropped. A peer's later message supersedes its earlier ones.
const MAX_INBOX: usize = 8;
