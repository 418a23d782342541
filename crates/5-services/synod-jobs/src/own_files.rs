//! The files that come with a job: what its tasks see, and how its spec tells of their pack.

use crate::ids::JobId;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::path::PathBuf;

/// Bytes of one piece, below the store's limit for a request.
pub const PIECE_BYTES: usize = 512 << 10;

/// A file, a folder or an archive that comes with a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnFile {
    /// What a task sees it as: one plain name.
    pub name: String,
    /// Where the submitter has it.
    pub path: PathBuf,
    /// Whether a task sees a folder with what is packed in it.
    pub is_archive: bool,
}

/// A pack in the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilePack {
    /// Beside whose records it lies.
    pub job: JobId,
    /// In how many pieces.
    pub pieces: u32,
    /// Its length.
    pub bytes: u64,
    /// Its SHA-256, in hexadecimal.
    pub sha256: String,
}

impl FilePack {
    /// The description of this pack, for this job.
    pub fn new(job: JobId, pack: &[u8]) -> FilePack {
        FilePack {
            job,
            // A pack is far below 2^32 pieces.
            pieces: pack.chunks(PIECE_BYTES).len() as u32,
            bytes: pack.len() as u64,
            sha256: hexadecimal(&Sha256::digest(pack)),
        }
    }

    /// The key of a piece.
    pub fn key(&self, piece: u32) -> String {
        format!("{}{piece:06}", self.job.files_prefix())
    }
}

/// Adds up what the pieces are that were fetched.
#[derive(Debug, Default)]
pub struct Check {
    bytes: u64,
    hash: Sha256,
}

impl Check {
    /// Takes in the next piece.
    pub fn add(&mut self, piece: &[u8]) {
        self.bytes += piece.len() as u64;
        self.hash.update(piece);
    }

    /// Whether this was the pack, the whole of it.
    pub fn is(self, sent: &FilePack) -> bool {
        self.bytes == sent.bytes && hexadecimal(&self.hash.finalize()) == sent.sha256
    }
}

/// Bytes as people write them.
pub(crate) fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
