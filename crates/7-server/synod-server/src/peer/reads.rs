//! [`DirectReads`] gives a node's direct reads their clocks and their connections to peers.
//!
//! Whether a read is valid is decided in `synod-groups/src/peer_reads.rs`.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{GroupId, Instant, NodeId};
use synod_groups::{PeerRead, Readers};
use synod_net::tls::Stream;
use synod_tables::Router;
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::Transport;
use super::error::ServeError;
use super::frame::{FrameReadError, FrameReader};
use super::read_link::{ReadLink, ReadLinks, write_frame};
use crate::node_loop::Clock;

pub(crate) struct DirectReads {
    readers: Readers,
    clock: Clock,
    links: Arc<ReadLinks>,
    /// It need not be exact.
    reads_to_skip: AtomicU32,
}

impl DirectReads {
    pub(crate) fn new(readers: Readers, clock: Clock, transport: &Transport) -> Arc<Self> {
        let links = transport.read_links.clone();
        Arc::new(DirectReads { readers, clock, links, reads_to_skip: AtomicU32::new(0) })
    }

    /// The same router, with direct reads and writes.
    pub(crate) fn attach(self: Arc<Self>, router: Router) -> Router {
        let own = self.clone();
        let router = router.with_direct_reads(move |group, request| {
            own.readers.read_directly(group, request, || own.read_clocks())
        });
        let shared = self.clone();
        let router = router.with_direct_writes(move |group, request| {
            shared.readers.execute_directly(group, request, || shared.read_clocks())
        });
        router.with_peer_reads(move |group, request, encode| {
            let (link, clocks) = (self.take_link(group)?, || self.read_clocks());
            let (read, question) =
                self.readers.begin_peer_read(group, link.peer, request, encode, clocks)?;
            Some(Box::pin(self.clone().complete(link, read, question)))
        })
    }

    /// Answers a peer's questions until it closes the connection.
    pub(super) async fn serve(
        &self,
        from: NodeId,
        mut connection: FrameReader<Stream>,
    ) -> Result<(), ServeError> {
        while let Some(question) = connection.next().await? {
            let answer = self.readers.answer_peer_read(from, question, || self.read_clocks());
            let answer = answer.map_err(ServeError::MalformedRead)?;
            write_frame(connection.stream_mut(), &answer).await.map_err(FrameReadError::Io)?;
        }
        Ok(())
    }

    fn take_link(&self, group: GroupId) -> Option<OwnedMutexGuard<ReadLink>> {
        if let Some(rest) = self.reads_to_skip.load(Relaxed).checked_sub(1) {
            self.reads_to_skip.store(rest, Relaxed);
            return None;
        }
        let mut peers = self.readers.peers_for_read(group).peekable();
        peers.peek()?;
        let link = self.links.take_nearest(peers);
        if link.is_none() {
            self.reads_to_skip.store(READS_SKIPPED_WHEN_BUSY, Relaxed);
        }
        link
    }

    async fn complete(
        self: Arc<Self>,
        mut link: OwnedMutexGuard<ReadLink>,
        read: PeerRead,
        question: Bytes,
    ) -> Option<Bytes> {
        let why = match timeout(ANSWER_TIMEOUT, link.ask(&question)).await {
            Ok(Ok(answer)) => match self.readers.finish_peer_read(read, answer) {
                Ok(result) => return result,
                Err(error) => error.to_string(),
            },
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        tracing::debug!(peer = %link.peer, "a direct read is repeated as a call: {why}");
        None
    }

    fn read_clocks(&self) -> (Instant, Duration) {
        (self.clock.now(), synod_client::system_time())
    }
}

impl fmt::Debug for DirectReads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DirectReads")
    }
}

/// Longer than a tick, because setting the earliest timer of a runtime costs a system call.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(30);

/// Concurrent reads are cheaper as calls, which share their frames.
const READS_SKIPPED_WHEN_BUSY: u32 = 256;
