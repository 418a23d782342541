//! The SHA-256 that follows a snapshot's database. Like etcd, we detect it by the file's length, because
//! that of a database is a multiple of 512.

use std::io;

use sha2::{Digest as _, Sha256};

use crate::bolt::ReadAt;

/// Length of the hash.
pub const DIGEST_BYTES: usize = 32;

/// Whether a file of this length ends with a hash.
pub(crate) fn has_digest(length: u64) -> bool {
    length % 512 == DIGEST_BYTES as u64
}

/// Whether the trailing hash matches the rest of the file.
pub(crate) fn digest_matches(source: &dyn ReadAt) -> io::Result<bool> {
    let hashed = source.length() - DIGEST_BYTES as u64;
    let mut hash = Sha256::new();
    let mut buffer = vec![0; 1024 * 1024];
    let mut at = 0;
    while at < hashed {
        let length = buffer.len().min(usize::try_from(hashed - at).unwrap_or(usize::MAX));
        source.read_at(at, &mut buffer[..length])?;
        hash.update(&buffer[..length]);
        at += length as u64;
    }
    let mut stored = [0; DIGEST_BYTES];
    source.read_at(hashed, &mut stored)?;
    Ok(hash.finalize()[..] == stored)
}

/// Hashes everything written through it.
pub(crate) struct HashingWriter<W> {
    pub out: W,
    pub hash: Sha256,
}

impl<W: io::Write> io::Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.hash.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
