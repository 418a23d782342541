//! [`ReadLinks`]: one connection to each peer for direct reads, which a client's task borrows.
//!
//! That task writes a question and reads the answer itself, so no other task is woken, and TCP needs no
//! separate acknowledgments. A connection whose answer was not read is closed, so answers need no IDs.
//! Connections open in the background, and a read never waits for one.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_base::limits::MAX_PEER_FRAME_BYTES;
use synod_base::{NodeId, lock};
use synod_groups::PeerRead;
use synod_net::tls::Stream;
use tokio::io::AsyncWriteExt;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep, timeout};

use super::HELLO_TIMEOUT;
use super::error::DialError;
use super::frame::{FrameReadError, FrameReader, put_frame};
use super::link::Route;

#[derive(Debug, Default)]
pub(super) struct ReadLinks(Mutex<BTreeMap<NodeId, SharedLink>>);

/// Locked during an exchange, an attempt to connect, and the pause after a failed attempt.
type SharedLink = Arc<tokio::sync::Mutex<ReadLink>>;

#[derive(Debug)]
pub(super) struct ReadLink {
    pub(super) peer: NodeId,
    route: Arc<Route>,
    connection: Option<Box<FrameReader<Stream>>>,
    /// As measured when it connected.
    round_trip: Duration,
}

impl ReadLinks {
    pub(super) fn insert(&self, peer: NodeId, route: Arc<Route>) {
        let link = ReadLink { peer, route, connection: None, round_trip: Duration::MAX };
        lock(&self.0).insert(peer, Arc::new(tokio::sync::Mutex::new(link)));
    }

    pub(super) fn retain(&self, keeps: impl Fn(NodeId) -> bool) {
        lock(&self.0).retain(|peer, _| keeps(*peer));
    }

    /// The free connection to the nearest of these peers. It starts to open the missing ones.
    pub(super) fn take_nearest(
        &self,
        peers: impl Iterator<Item = NodeId>,
    ) -> Option<OwnedMutexGuard<ReadLink>> {
        peers.filter_map(|peer| self.take_free(peer)).min_by_key(|link| link.round_trip)
    }

    fn take_free(&self, peer: NodeId) -> Option<OwnedMutexGuard<ReadLink>> {
        let mut link = lock(&self.0).get(&peer)?.clone().try_lock_owned().ok()?;
        if link.connection.is_some() {
            return Some(link);
        }
        tokio::spawn(async move { link.connect_or_pause().await });
        None
    }
}

impl ReadLink {
    /// Closes the connection if it fails or is canceled.
    pub(super) async fn ask(&mut self, question: &[u8]) -> Result<Bytes, FrameReadError> {
        let mut connection = self.connection.take().ok_or(FrameReadError::Torn)?;
        write_frame(connection.stream_mut(), question).await?;
        let answer = connection.next().await?.ok_or(FrameReadError::Torn)?;
        self.connection = Some(connection);
        Ok(answer)
    }

    async fn connect_or_pause(&mut self) {
        let connected = timeout(HELLO_TIMEOUT, Box::pin(self.connect())).await;
        let why = match connected.unwrap_or(Err(DialError::HandshakeTimeout)) {
            Ok(()) if self.round_trip <= MAX_ROUND_TRIP => return,
            Ok(()) => format!("a round trip takes {:?}", self.round_trip),
            Err(error) => error.to_string(),
        };
        // The main link warns about a peer that cannot be reached.
        tracing::debug!(peer = %self.peer, "no direct reads with this peer: {why}");
        self.connection = None;
        sleep(RETRY_AFTER).await;
    }

    async fn connect(&mut self) -> Result<(), DialError> {
        let stream = Box::pin(self.route.connect_for_reads()).await?;
        self.connection = Some(Box::new(FrameReader::new(stream, MAX_PEER_FRAME_BYTES)));
        self.round_trip = Duration::MAX;
        for _ in 0..PING_COUNT {
            let sent_at = Instant::now();
            self.ask(&PeerRead::ping()).await?;
            self.round_trip = self.round_trip.min(sent_at.elapsed());
        }
        Ok(())
    }
}

pub(super) async fn write_frame(stream: &mut Stream, body: &[u8]) -> io::Result<()> {
    let mut out = BytesMut::new();
    put_frame(&mut out, body);
    stream.write_all(&out).await?;
    stream.flush().await
}

/// With a more distant peer, a declined read loses far more time than a successful one saves.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(2);
const PING_COUNT: u32 = 8;
const RETRY_AFTER: Duration = Duration::from_secs(3);
