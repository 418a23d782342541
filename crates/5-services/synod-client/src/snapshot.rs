//! A snapshot on its way from a node to whoever keeps it: pieces of one file, in order.
//!
//! What is in them is the business of who makes them (`synod-server`, an etcd) and of who reads the file.

use std::fmt;

use bytes::Bytes;
use synod_proto::etcdserverpb as pb;
use synod_request::RequestError;
use tokio::sync::mpsc;
use tonic::Streaming;

use crate::error::ClientError;

/// A part of the file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotPiece {
    /// How much of its database is still to come.
    pub remaining_bytes: u64,
    /// The part.
    pub bytes: Bytes,
    /// Whether the file ends with it.
    pub is_last: bool,
}

/// What makes the snapshots of a node.
pub trait SnapshotSource: fmt::Debug + Send + Sync {
    /// Begins one of the node's present state. Called inside a tokio runtime.
    fn snapshot(&self) -> Result<SnapshotPieces, RequestError>;
}

/// The pieces of a snapshot that is made in this process.
#[derive(Debug)]
pub struct SnapshotPieces {
    version: &'static str,
    pieces: mpsc::Receiver<SnapshotPiece>,
    has_ended: bool,
}

impl SnapshotPieces {
    /// Those that come through this channel, of a file of this version.
    #[must_use]
    pub fn new(version: &'static str, pieces: mpsc::Receiver<SnapshotPiece>) -> Self {
        SnapshotPieces { version, pieces, has_ended: false }
    }

    /// The version of what is in the file.
    #[must_use]
    pub fn version(&self) -> &'static str {
        self.version
    }

    /// The next one; `None` behind the last. If they end before that the snapshot is worth nothing, and
    /// this an error.
    pub async fn next(&mut self) -> Result<Option<SnapshotPiece>, RequestError> {
        if self.has_ended {
            return Ok(None);
        }
        let piece = self.pieces.recv().await.ok_or(RequestError::Stopped)?;
        self.has_ended = piece.is_last;
        Ok(Some(piece))
    }
}

/// A snapshot that comes from a server.
#[derive(Debug)]
pub struct RemoteSnapshot {
    pub(crate) endpoint: String,
    pub(crate) pieces: Streaming<pb::SnapshotResponse>,
}

impl RemoteSnapshot {
    /// The next bytes of the file; `None` at its end. Whether it is whole its own hash tells.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        match self.pieces.message().await {
            Ok(piece) => Ok(piece.map(|piece| piece.blob)),
            Err(status) => Err(ClientError::ConnectionLost {
                endpoint: self.endpoint.clone(),
                reason: status.message().to_owned(),
            }),
        }
    }
}
