//! [`Scratch`]: a temporary storage engine with the keys of some of a backup's partitions.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use synod_archive::{BackupError, Part, Reader, Record};
use synod_base::GroupId;
use synod_request::groups::StateChunk;
use synod_storage::engine::{
    Engine, EngineError, FjallEngine, FjallOptions, Scope, Space, WriteBatch,
};
use synod_storage::files::FileCursor;
use thiserror::Error;

use crate::backup::BackupRestoreError;

/// Why a part of a backup cannot be read.
#[derive(Debug, Error)]
pub enum ExtractError {
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Snapshot(#[from] BackupRestoreError),
    #[error("the backup has no {0}")]
    NotFound(String),
    #[error("the backup lacks a part of {0}, which can be restored only with a whole cluster")]
    Damaged(String),
    #[error("cannot use the temporary copy in TMPDIR: {0}")]
    Engine(#[from] EngineError),
    #[error("cannot use the temporary copy in TMPDIR: {0}")]
    Io(#[from] io::Error),
}

/// Its creator deletes the directory.
pub struct Scratch<'a> {
    pub(super) path: PathBuf,
    pub(super) engine: Arc<dyn Engine>,
    /// Gets the position in the backup.
    progress: &'a mut dyn FnMut(u64),
}

type FileSink<'a> = &'a dyn Fn(GroupId, FileCursor, &[u8]) -> Result<(), ExtractError>;

impl<'a> Scratch<'a> {
    /// Takes an empty directory.
    pub fn open(path: &Path, progress: &'a mut dyn FnMut(u64)) -> Result<Self, ExtractError> {
        let engine = Arc::new(FjallEngine::open(&path.join("engine"), FjallOptions::default())?);
        Ok(Scratch { path: path.into(), engine, progress })
    }

    pub(super) fn state(&self, group: GroupId) -> Arc<dyn Engine> {
        Arc::new(Scope::new(self.engine.clone(), prefix_of(group)))
    }

    /// Reads the backup to its end. It stores the wanted keys, and passes on the chunks of the wanted files.
    pub(super) fn load(
        &mut self,
        backup: &mut Reader,
        is_wanted: &dyn Fn(Part) -> bool,
        on_chunk: FileSink<'_>,
    ) -> Result<(), ExtractError> {
        while let Some(record) = backup.next_wanted(is_wanted)? {
            (self.progress)(backup.offset());
            let Record::Partition { group, pairs } = record else { continue };
            let (prefix, mut batch) = (prefix_of(group), WriteBatch::default());
            let wants_keys = is_wanted(Part::Keys(group));
            for (key, value) in StateChunk::decode_pairs(pairs).map_err(|e| backup.damaged(e))? {
                match FileCursor::from_key(&key) {
                    Some(at) if is_wanted(Part::File(group, at.number)) => {
                        on_chunk(group, at, &value)?
                    }
                    None if wants_keys => {
                        batch.put(Space::Data, [&prefix[..], &key].concat(), value)
                    }
                    _ => {}
                }
            }
            self.engine.write(batch)?;
        }
        Ok(())
    }
}

fn prefix_of(group: GroupId) -> Bytes {
    Bytes::copy_from_slice(&group.0.to_be_bytes())
}
