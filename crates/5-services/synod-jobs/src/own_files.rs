//! The files shipped with a job (Hadoop's distributed cache), and the description of their pack in the
//! spec.

use crate::ids::JobId;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::path::PathBuf;
use synod_base::readable::hex;

#[doc(hidden)]
pub use crate::deprecated::own_files::*;

/// Bytes of one piece, below the store's limit for a request.
pub const PIECE_BYTES: usize = 512 << 10;

/// A file, a folder or an archive that comes with a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheFile {
    /// The name that tasks see: a single path component.
    pub name: String,
    /// The path on the submitter's machine.
    pub path: PathBuf,
    /// Whether it is extracted, so that tasks see a folder.
    pub is_archive: bool,
}

/// A pack in the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilePack {
    /// The job under whose prefix it is stored.
    pub job: JobId,
    pub pieces: u32,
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
            sha256: hex(&Sha256::digest(pack)),
        }
    }

    /// The key of a piece.
    pub fn key(&self, piece: u32) -> String {
        format!("{}{piece:06}", self.job.files_prefix())
    }
}

/// Verifies the length and checksum of a pack as its pieces are fetched.
#[derive(Debug, Default)]
pub struct PackVerifier {
    bytes: u64,
    hash: Sha256,
}

impl PackVerifier {
    /// Takes in the next piece.
    pub fn add(&mut self, piece: &[u8]) {
        self.bytes += piece.len() as u64;
        self.hash.update(piece);
    }

    /// Whether the pieces so far are exactly this pack.
    pub fn is(self, sent: &FilePack) -> bool {
        self.bytes == sent.bytes && hex(&self.hash.finalize()) == sent.sha256
    }
}
