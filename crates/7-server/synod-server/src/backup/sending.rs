//! Streams a snapshot from a frozen view of the engine, on a blocking thread, at the client's pace. The
//! view pins disk space, so a client that stops reading loses its snapshot after a timeout.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_backup::{Export, ExportError, Origin, STORAGE_VERSION};
use synod_client::{NodeHandle, SnapshotChunk, SnapshotChunks, SnapshotSource};
use synod_node::meta::{Applied, MetaError, RecoveryMarkers};
use synod_node::{Request, RequestError};
use synod_state::kv::{FrozenKv, KeyRange, OpenError, RangeRequest};
use synod_storage::engine::{Engine, EngineError, EngineRead};
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::sync::mpsc::error::SendError;
use tokio::sync::{Semaphore, mpsc};

use super::users;

/// Snapshots at a time; one more is refused.
pub(crate) const MAX_SNAPSHOTS: usize = 2;

/// Length of a piece, in bytes.
const CHUNK_BYTES: usize = 64 * 1024;

/// Pieces that wait for the client.
const MAX_QUEUED_CHUNKS: usize = 4;

/// A client that takes nothing for so long has gone, or might as well.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Makes the snapshots of a node.
#[derive(Clone)]
pub(crate) struct Snapshots {
    engine: Arc<dyn Engine>,
    node: NodeHandle,
    permits: Arc<Semaphore>,
}

/// Why a snapshot ends early.
#[derive(Debug, Error)]
pub(super) enum SendingError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Meta(#[from] MetaError),
    #[error(transparent)]
    State(#[from] OpenError),
    #[error(transparent)]
    Export(#[from] ExportError),
    #[error(
        "this member's state is being replaced with a snapshot from another member; retry later"
    )]
    MovingIn,
    #[error("the copy of an etcd is incomplete; retry when `synod move follow` has caught up")]
    PartialCopy,
}

impl Snapshots {
    /// Of this node, whose state is in this engine.
    pub(crate) fn new(engine: Arc<dyn Engine>, node: NodeHandle) -> Self {
        Snapshots { engine, node, permits: Arc::new(Semaphore::new(MAX_SNAPSHOTS)) }
    }

    /// What was acknowledged before somebody asked for a snapshot shall be in it, wherever that was. Where
    /// there is no leader it holds what this node has: that is when backups are needed most.
    async fn catch_up(&self) {
        let request = Request::Range {
            request: RangeRequest { range: KeyRange::one("snapshot"), ..RangeRequest::default() },
            linearizable: true,
        };
        if let Err(error) = self.node.request(request).await {
            tracing::warn!("the snapshot may not include the latest writes: {error}");
        }
    }

    fn send(&self, chunks: mpsc::Sender<SnapshotChunk>) -> Result<(), SendingError> {
        let view = self.engine.snapshot()?;
        let origin = origin_of(&*view)?;
        let state = FrozenKv::open(&*view)?;
        let export = Export::measure(state, &origin, DiscardWriter { chunks: &chunks })?;
        let mut out = ChunkWriter {
            chunks,
            runtime: Handle::current(),
            held: Vec::with_capacity(CHUNK_BYTES),
            remaining_bytes: export.database_bytes(),
        };
        let hash = export.write(&mut out)?;
        Ok(out.send(hash.to_vec(), true).map_err(ExportError::Io)?)
    }
}

/// Everything that a snapshot has beside the keys and leases.
pub(super) fn origin_of(view: &dyn EngineRead) -> Result<Origin, SendingError> {
    // While another member's state is being moved in, this one is neither the old nor the new.
    if RecoveryMarkers::load(view)?.installing.is_some() {
        return Err(SendingError::MovingIn);
    }
    if FrozenKv::open(view)?.is_partial()? {
        return Err(SendingError::PartialCopy);
    }
    let applied = Applied::load(view)?;
    Ok(Origin {
        applied: applied.position,
        members: applied.members.into_values().collect(),
        auth: users::export(view)?,
    })
}

impl std::fmt::Debug for Snapshots {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshots").field("places", &self.permits).finish_non_exhaustive()
    }
}

impl SnapshotSource for Snapshots {
    fn snapshot(&self) -> Result<SnapshotChunks, RequestError> {
        let place = self.permits.clone().try_acquire_owned();
        let place = place.map_err(|_| RequestError::Overloaded)?;
        let (sender, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let snapshots = self.clone();
        tokio::spawn(async move {
            snapshots.catch_up().await;
            tokio::task::spawn_blocking(move || {
                if let Err(error) = snapshots.send(sender) {
                    tracing::warn!("snapshot transfer aborted: {error}");
                }
                drop(place);
            });
        });
        Ok(SnapshotChunks::new(STORAGE_VERSION, chunks))
    }
}

/// Takes what is written to be measured, as long as somebody waits for the snapshot.
struct DiscardWriter<'a> {
    chunks: &'a mpsc::Sender<SnapshotChunk>,
}

impl Write for DiscardWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.chunks.is_closed() { Err(gone()) } else { Ok(bytes.len()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Cuts what is written into pieces.
struct ChunkWriter {
    chunks: mpsc::Sender<SnapshotChunk>,
    runtime: Handle,
    held: Vec<u8>,
    remaining_bytes: u64,
}

impl ChunkWriter {
    fn send(&mut self, bytes: Vec<u8>, is_last: bool) -> io::Result<()> {
        self.remaining_bytes = self.remaining_bytes.saturating_sub(bytes.len() as u64);
        let piece = SnapshotChunk {
            remaining_bytes: self.remaining_bytes,
            bytes: Bytes::from(bytes),
            is_last,
        };
        let sending = tokio::time::timeout(TIMEOUT, self.chunks.send(piece));
        match self.runtime.block_on(sending) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(SendError(_))) => Err(gone()),
            Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the client stopped reading")),
        }
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(CHUNK_BYTES - self.held.len());
        self.held.extend_from_slice(&bytes[..taken]);
        if self.held.len() == CHUNK_BYTES {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.held.is_empty() {
            return Ok(());
        }
        let piece = std::mem::replace(&mut self.held, Vec::with_capacity(CHUNK_BYTES));
        self.send(piece, false)
    }
}

fn gone() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the client disconnected")
}
