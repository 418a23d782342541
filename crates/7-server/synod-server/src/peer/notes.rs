//! What nodes tell each other past the log, so also without a leader or room on the disk. Each shows a note;
//! a peer that comes for it may leave one of its own. What they say is the matter of their [`Topic`].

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

/// This node's note, and those that peers have left.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    shown: Mutex<Bytes>,
    left: Mutex<VecDeque<Bytes>>,
    arrival: Notify,
    busy_since: Mutex<Option<Instant>>,
}

impl Notes {
    /// From now on peers get this.
    pub(crate) fn show(&self, note: Bytes) {
        *self.shown.lock().unwrap_or_else(PoisonError::into_inner) = note;
    }

    /// Does what may never return, as a write to a disk. If it takes long, peers get no note and take this
    /// node for down: its old one might keep them from acting.
    pub(crate) fn while_busy(&self, work: impl FnOnce()) {
        *self.busy_since.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        work();
        *self.busy_since.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Those that were left since the last call.
    pub(crate) fn take(&self) -> VecDeque<Bytes> {
        std::mem::take(&mut self.left.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns when there is one to take. Cancel-safe, for one who waits.
    pub(crate) async fn arrival(&self) {
        while self.left.lock().unwrap_or_else(PoisonError::into_inner).is_empty() {
            self.arrival.notified().await;
        }
    }

    /// Answers a peer that was welcomed, until it goes or falls silent.
    pub(super) async fn serve(&self, mut reader: FrameReader<Stream>) -> Result<(), String> {
        reader.allow(MAX_PEER_FRAME_BYTES);
        loop {
            match timeout(IDLE, reader.next()).await {
                Ok(Ok(Some(note))) if note.is_empty() => {}
                Ok(Ok(Some(note))) => self.leave(note),
                Err(_) | Ok(Ok(None) | Err(FrameReadError::Io(_) | FrameReadError::Torn)) => break,
                Ok(Err(bad)) => return Err(bad.to_string()),
            }
            let busy_since = *self.busy_since.lock().unwrap_or_else(PoisonError::into_inner);
            if busy_since.is_some_and(|since| since.elapsed() > STUCK) {
                break;
            }
            let shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner).clone();
            if !matches!(timeout(IDLE, send(&mut reader, &shown)).await, Ok(Ok(()))) {
                break;
            }
        }
        Ok(())
    }

    fn leave(&self, note: Bytes) {
        let mut left = self.left.lock().unwrap_or_else(PoisonError::into_inner);
        if left.len() >= MOST_LEFT {
            left.pop_front();
        }
        left.push_back(note);
        self.arrival.notify_one();
    }
}

/// A connection on which one peer is asked for its note.
pub(crate) struct Caller(FrameReader<Stream>);

impl Caller {
    /// `None` unless that very node welcomes it. The transport says in the log why a peer is not reached.
    pub(crate) async fn dial(
        dialer: &Dialer,
        local: Local,
        to: NodeId,
        url: &str,
        topic: Topic,
    ) -> Option<Self> {
        let mut stream = dialer.dial(&dialer.address(url)).await.ok()?;
        let hello = Hello::Notes { topic, cluster: local.cluster, from: local.node, to };
        let is_welcome = exchange(&mut stream, &hello).await == Ok(HelloAnswer::Welcome);
        is_welcome.then(|| Caller(FrameReader::new(stream, MAX_PEER_FRAME_BYTES)))
    }

    /// Leaves a note, unless it is empty, and gets the peer's.
    pub(crate) async fn call(mut self, note: &[u8]) -> Option<(Self, Bytes)> {
        send(&mut self.0, note).await.ok()?;
        let answer = self.0.next().await.ok()??;
        Some((self, answer))
    }
}

async fn send(reader: &mut FrameReader<Stream>, note: &[u8]) -> std::io::Result<()> {
    let mut out = BytesMut::new();
    put_frame(&mut out, note);
    reader.stream_mut().write_all(&out).await?;
    reader.stream_mut().flush().await
}

const STUCK: Duration = Duration::from_secs(10);
const IDLE: Duration = Duration::from_secs(10);
/// Then the oldest goes: a later note says all that an earlier one of that peer did.
const MOST_LEFT: usize = 8;
