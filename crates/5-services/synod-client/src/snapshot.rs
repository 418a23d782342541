//! Streams a snapshot file from a node, as ordered chunks.
//!
//! The content is opaque here. `synod-server` or etcd produces it.

use std::fmt;

use bytes::Bytes;
use synod_proto::etcdserverpb as pb;
use synod_request::RequestError;
use tokio::sync::mpsc;
use tonic::Streaming;

use crate::error::ClientError;

#[allow(deprecated, reason = "re-exports released names")]
pub use crate::deprecated::{SnapshotPiece, SnapshotPieces};

/// A part of the file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotChunk {
    /// The database bytes that follow this chunk.
    pub remaining_bytes: u64,
    pub bytes: Bytes,
    /// Whether the file ends with it.
    pub is_last: bool,
}

/// Produces snapshots of a node.
pub trait SnapshotSource: fmt::Debug + Send + Sync {
    /// Starts a snapshot of the current state. Called inside a tokio runtime.
    fn snapshot(&self) -> Result<SnapshotChunks, RequestError>;
}

/// The chunks of a snapshot that is produced in this process.
#[derive(Debug)]
pub struct SnapshotChunks {
    version: &'static str,
    chunks: mpsc::Receiver<SnapshotChunk>,
    has_ended: bool,
}

impl SnapshotChunks {
    /// Wraps the channel that delivers the chunks of a file with this storage version.
    #[must_use]
    pub fn new(version: &'static str, chunks: mpsc::Receiver<SnapshotChunk>) -> Self {
        SnapshotChunks { version, chunks, has_ended: false }
    }

    /// The file's storage version.
    #[must_use]
    pub fn version(&self) -> &'static str {
        self.version
    }

    /// The next chunk, or `None` after the last. An error means that the snapshot is incomplete and
    /// unusable.
    pub async fn next(&mut self) -> Result<Option<SnapshotChunk>, RequestError> {
        if self.has_ended {
            return Ok(None);
        }
        let chunk = self.chunks.recv().await.ok_or(RequestError::Stopped)?;
        self.has_ended = chunk.is_last;
        Ok(Some(chunk))
    }
}

/// A snapshot that comes from a server.
#[derive(Debug)]
pub struct RemoteSnapshot {
    pub(crate) endpoint: String,
    pub(crate) chunks: Streaming<pb::SnapshotResponse>,
}

impl RemoteSnapshot {
    /// The next bytes of the file, or `None` at its end. Verify the file's hash to detect truncation.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        match self.chunks.message().await {
            Ok(chunk) => Ok(chunk.map(|chunk| chunk.blob)),
            Err(status) => Err(ClientError::ConnectionLost {
                endpoint: self.endpoint.clone(),
                reason: status.message().to_owned(),
            }),
        }
    }
}
