//! Former names of released items, kept so that existing programs compile.

use crate::{SnapshotChunk, SnapshotChunks};

#[deprecated(note = "renamed to `Selected`")]
#[doc(hidden)]
pub use crate::select::Selected as Won;

/// The former name of [`SnapshotChunk`].
#[deprecated(note = "renamed to `SnapshotChunk`")]
pub type SnapshotPiece = SnapshotChunk;

/// The former name of [`SnapshotChunks`].
#[deprecated(note = "renamed to `SnapshotChunks`")]
pub type SnapshotPieces = SnapshotChunks;
