//! [`Pieces`]: the directory `pieces` of a location. Each file is one zstd frame, which may be encrypted.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use synod_worker::Folder;

use super::entry::Piece;
use crate::encryption::{BackupKey, Decryptor, Encryptor};
use crate::error::BackupError;
use crate::format::COMPRESSION_LEVEL;

/// The stored sizes of pieces, by name.
pub(crate) type PieceSizes = BTreeMap<String, u64>;

pub(super) const PIECE_SUFFIX: &str = ".piece";

#[derive(Clone)]
pub(crate) struct Pieces {
    pub folder: Arc<dyn Folder>,
    pub key: Option<BackupKey>,
}

impl Pieces {
    /// Includes unfinished ones.
    pub fn list(&self) -> io::Result<PieceSizes> {
        let mut all = match self.folder.list() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            all => all?,
        };
        all.retain(|(name, _)| name.trim_end_matches(".part").ends_with(PIECE_SUFFIX));
        Ok(all.into_iter().collect())
    }

    /// Returns the stored size when it is durable.
    pub fn write(&self, name: &str, contents: Bytes) -> io::Result<u64> {
        let mut stored = zstd::bulk::compress(&contents, COMPRESSION_LEVEL)?;
        drop(contents);
        if let Some(key) = &self.key {
            let mut encrypted = Vec::with_capacity(stored.len() + stored.len() / 1024 + 64);
            let mut encryptor = Encryptor::start(key, name.as_bytes(), &mut encrypted)?;
            encryptor.write_all(&stored)?;
            encryptor.finish()?;
            stored = encrypted;
        }
        let size_bytes = stored.len() as u64;
        self.folder.put(name, stored).map(|()| size_bytes)
    }

    /// Returns its verified contents.
    pub fn read(&self, piece: &Piece) -> Result<Bytes, BackupError> {
        let damaged = || BackupError::DamagedPiece(piece.name.clone());
        let stored = self.read_stored(&piece.name).map_err(|error| match error.into() {
            BackupError::Damaged { .. } => damaged(),
            BackupError::Io(error) if error.kind() == io::ErrorKind::NotFound => {
                BackupError::MissingPiece { name: piece.name.clone(), count: 1 }
            }
            BackupError::Io(error) => {
                let what = format!("cannot read pieces/{}: {error}", piece.name);
                BackupError::Io(io::Error::new(error.kind(), what))
            }
            other => other,
        })?;
        match zstd::bulk::decompress(&stored, piece.length.min(MAX_PIECE_BYTES) as usize) {
            Ok(contents) if digest_of(&contents) == piece.digest => Ok(contents.into()),
            _ => Err(damaged()),
        }
    }

    fn read_stored(&self, name: &str) -> io::Result<Vec<u8>> {
        let (mut input, size_bytes) = self.folder.open(name)?;
        if let Some(key) = &self.key {
            input = Box::new(Decryptor::start(key, name.as_bytes(), input)?);
        }
        let mut stored = Vec::with_capacity(size_bytes.min(MAX_PIECE_BYTES) as usize);
        input.take(MAX_PIECE_BYTES).read_to_end(&mut stored).map(|_| stored)
    }
}

pub(super) fn digest_of(contents: &[u8]) -> Bytes {
    Bytes::copy_from_slice(digest(&SHA256, contents).as_ref())
}

/// Above a full piece and the largest record together.
const MAX_PIECE_BYTES: u64 = 128 << 20;
