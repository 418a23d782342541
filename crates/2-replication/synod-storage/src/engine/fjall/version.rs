//! [`Version`]: the memtables and files of a tree between two flushes or compactions. They exist for as
//! long as it does, and reading them takes none of the tree's locks.

use std::ops::Bound;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::table::filter::standard_bloom::Builder as Filter;
use lsm_tree::{AbstractTree, BlobTree, DescriptorTable, InternalValue, SeqNo, Table, ValueType};

use super::blob::Blobs;
use super::error::{from_tree, retry_read};
use super::gaps::Gaps;
use super::memtable::FilteredMemtable;
use crate::engine::EngineError;

pub(super) type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);
pub(super) type Entries = Box<dyn Iterator<Item = lsm_tree::Result<InternalValue>> + Send>;

/// Tables in key order that do not overlap.
type Run = Vec<Table>;

/// A closure, because the type that it holds is private to the tree.
type Iterate = Box<dyn Fn(Bounds<'_>, SeqNo) -> Entries + Send + Sync>;

pub(super) struct Version {
    pub id: u64,
    pub active: FilteredMemtable,
    /// It is being flushed.
    pub sealed: Option<FilteredMemtable>,
    /// Newer data comes first.
    pub levels: Vec<Vec<Run>>,
    pub blobs: Blobs,
    pub blob_bytes: u64,
    /// The part of `blob_bytes` to which no table points.
    pub stale_blob_bytes: u64,
    /// Shared by all versions of the tree.
    pub gaps: Arc<Gaps>,
    iterate: Iterate,
}

impl Version {
    pub fn newest(
        tree: &BlobTree,
        active: FilteredMemtable,
        sealed: Option<FilteredMemtable>,
        descriptors: Arc<DescriptorTable>,
        gaps: Arc<Gaps>,
    ) -> Self {
        let (files, whole) = loop {
            let files = tree.current_version();
            let whole = tree.get_version_history_lock().latest_version();
            if files.id() == tree.current_version().id() {
                break (files, whole);
            }
        };
        assert!(Arc::ptr_eq(&active.entries, &whole.active_memtable), "only `publish` replaces it");
        let levels = files.iter_levels().map(|runs| runs.iter().map(|run| run.to_vec()).collect());
        let blobs = files.blob_files.iter().map(|file| (file.id(), file.clone()));
        Version {
            id: files.id(),
            active,
            sealed,
            levels: levels.collect(),
            blobs: Blobs { tree: tree.id(), files: blobs.collect(), descriptors },
            blob_bytes: files.blob_files.on_disk_size(),
            stale_blob_bytes: files.gc_stats().stale_bytes(),
            gaps,
            iterate: Box::new(move |bounds, seqno| {
                let range = lsm_tree::Tree::create_internal_range::<&[u8], _>;
                Box::new(range(whole.clone(), &bounds, seqno, None))
            }),
        }
    }

    /// The newest entry of a key before `seqno`, which may be a tombstone.
    pub fn entry(&self, key: &[u8], seqno: SeqNo) -> Result<Option<InternalValue>, EngineError> {
        let hash = Filter::get_hash(key);
        if let Some(entry) = self.memtables().find_map(|memtable| memtable.get(key, seqno, hash)) {
            return Ok(Some(entry));
        }
        for run in self.levels.iter().flatten() {
            let at = run.partition_point(|table| **table.metadata.key_range.max() < *key);
            if let Some(table) = run.get(at).filter(|own| **own.metadata.key_range.min() <= *key)
                && let Some(entry) =
                    retry_read(|| table.get(key, seqno, hash)).map_err(from_tree)?
            {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    /// The keys that exist before `seqno`.
    pub fn entries(&self, bounds: Bounds<'_>, seqno: SeqNo) -> Entries {
        (self.iterate)(bounds, seqno)
    }

    /// `None` if the entry itself holds the value.
    pub fn blob(&self, entry: &InternalValue) -> Result<Option<Bytes>, EngineError> {
        let is_pointer = entry.key.value_type == ValueType::Indirection;
        is_pointer.then(|| self.blobs.read(&entry.key.user_key, &entry.value)).transpose()
    }

    pub fn memtables(&self) -> impl Iterator<Item = &FilteredMemtable> {
        std::iter::once(&self.active).chain(&self.sealed)
    }

    pub fn memtable_bytes(&self) -> u64 {
        self.memtables().map(|memtable| memtable.entries.size()).sum()
    }

    pub fn tables(&self) -> impl Iterator<Item = &Table> {
        self.levels.iter().flatten().flatten()
    }

    pub fn disk_bytes(&self) -> u64 {
        self.tables().map(|table| table.metadata.file_size).sum::<u64>() + self.blob_bytes
    }

    /// The size of all tables, as if none were compressed.
    pub fn table_bytes(&self) -> u64 {
        self.tables().map(uncompressed_bytes).sum()
    }

    /// Every file, with the checksum of its contents.
    pub fn files(&self) -> Vec<(PathBuf, u128)> {
        let tables = self.tables().map(|table| (table.path.to_path_buf(), table.checksum()));
        let blobs = self.blobs.files.values().map(|file| (file.path().into(), file.checksum()));
        tables.chain(blobs).map(|(path, checksum)| (path, checksum.into_u128())).collect()
    }
}

pub(super) fn uncompressed_bytes(table: &Table) -> u64 {
    table.metadata.file_size.max(table.metadata.data_block_count * BLOCK_BYTES)
}

/// A block ends when it holds at least this much, before compression.
const BLOCK_BYTES: u64 = 4096;
