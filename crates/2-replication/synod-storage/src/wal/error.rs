//! What can go wrong in the log, and what each means for the replica.

use std::io;

use synod_base::{ClusterId, NodeId};
use thiserror::Error;

/// Why a WAL operation failed.
#[derive(Debug, Error)]
pub enum WalError {
    /// The disk is full. The operation did not happen, the log stays usable: retry when there is room.
    #[error("no space left for the write-ahead log")]
    NoSpace,

    /// A record that had been made durable is gone or does not check out. Nothing was changed; this
    /// replica must neither vote nor lead until it was repaired from its peers.
    #[error(
        "the write-ahead log is corrupt: {reason}, in segment {segment} at byte {offset}, frame \
         {frame} (wal/{segment:016x}.wal)"
    )]
    Damaged {
        /// Sequence number of the segment file.
        segment: u64,
        /// Byte in that file.
        offset: u64,
        /// The frame that should be there.
        frame: u64,
        reason: &'static str,
    },

    /// The files belong to another cluster or another node.
    #[error(
        "the write-ahead log belongs to node {found_node} of cluster {found_cluster}, not to node \
         {node} of cluster {cluster}; either `wal` or identity.toml is from another directory, \
         so put the right one back (identity.toml.copy may be it), or replace the member"
    )]
    OtherIdentity {
        /// With `node`, the expected identity.
        cluster: ClusterId,
        node: NodeId,
        /// With `found_node`, the identity in the files.
        found_cluster: ClusterId,
        found_node: NodeId,
    },

    /// A newer release wrote the files: start that one.
    #[error(
        "the write-ahead log has format {found}, but this release supports only formats up to \
         {known}; use a newer release"
    )]
    NewerFormat {
        /// Format version in the files.
        found: u32,
        /// Newest version this release reads.
        known: u32,
    },

    /// A write or sync failed. Whether it happened is unknown; the log is poisoned.
    #[error("the write-ahead log could not {action}: {error}")]
    Io { action: &'static str, error: io::Error },

    /// An earlier write or sync failed. What is on disk is unknown until the log is opened again.
    #[error("the write-ahead log stopped after an earlier error")]
    Poisoned,
}

impl WalError {
    /// Names what was tried, and tells a full disk from other errors.
    pub(super) fn from_io(action: &'static str, error: io::Error) -> Self {
        if is_no_space(&error) { WalError::NoSpace } else { WalError::Io { action, error } }
    }
}

/// Whether the disk, or this user's share of it, is full.
pub(super) fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
