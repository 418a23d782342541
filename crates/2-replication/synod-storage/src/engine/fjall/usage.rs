//! How much free disk space fjall needs for data that it has already accepted.
//!
//! A compaction writes all of its output before it deletes any input. fjall starts one without
//! looking at the free space, and stops for good if the disk fills up. So that space must be kept
//! free in advance.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use fjall::{AbstractTree, Keyspace};

use super::FjallOptions;
use super::trees::Trees;
use crate::engine::MAX_WORKING_BYTES;

/// The bytes that the file system of `path` lets this process write.
pub(super) fn free_bytes(path: &Path) -> io::Result<u64> {
    let stat = rustix::fs::statvfs(path)?;
    Ok(stat.f_bavail * stat.f_frsize)
}

/// See [`crate::engine::Engine::working_bytes`].
pub(super) fn working_bytes(trees: &Trees) -> u64 {
    // The next table of rows or Redis keys may overlap all others. The keys of the other two
    // trees mostly ascend, so their tables are usually moved and not rewritten.
    let compacted =
        table_bytes(&trees.data) + overlap_bytes(&trees.history) + overlap_bytes(&trees.others);
    // A memtable is written twice: by its flush, and by the compaction that follows.
    let flushed: u64 = trees.all().map(memtable_bytes).sum();
    let taken: u64 = trees.all().map(unlisted_bytes).sum();
    (compacted + 2 * flushed).min(MAX_WORKING_BYTES).saturating_sub(taken)
}

/// The size of all tables of a tree, estimated as if none were compressed.
pub(super) fn table_bytes(tree: &Keyspace) -> u64 {
    let version = tree.tree.current_version();
    let tables = version.iter_tables().map(|table| &table.metadata);
    tables.map(|table| uncompressed(table.file_size, table.data_block_count)).sum()
}

/// The size of the data that is not in a table yet.
pub(super) fn memtable_bytes(tree: &Keyspace) -> u64 {
    // fjall does not tell the size of a sealed memtable.
    let sealed = tree.sealed_memtable_count() as u64 * FjallOptions::default().memtable_bytes;
    sealed + tree.tree.active_memtable().size()
}

/// The size of level 0 and of all tables that overlap it, estimated as in [`table_bytes`].
pub(super) fn overlap_bytes(tree: &Keyspace) -> u64 {
    let version = tree.tree.current_version();
    if version.l0().is_empty() {
        return 0;
    }
    let range = version.l0().aggregate_key_range();
    let tables = version.iter_tables().map(|table| &table.metadata);
    tables
        .filter(|table| table.key_range.overlaps_with_key_range(&range))
        .map(|table| uncompressed(table.file_size, table.data_block_count))
        .sum()
}

/// The size of the table files that are not part of the tree: the output of a running compaction,
/// and the input of a finished one, which fjall deletes at the next flush.
fn unlisted_bytes(tree: &Keyspace) -> u64 {
    let version = tree.tree.current_version();
    let listed: BTreeSet<u64> = version.iter_tables().map(|table| table.id()).collect();
    // Files come and go meanwhile. One that is missed only makes the estimate more cautious.
    let files = std::fs::read_dir(tree.path().join("tables")).into_iter().flatten().flatten();
    let size_if_unlisted = |file: std::fs::DirEntry| {
        let id: u64 = file.file_name().to_str()?.parse().ok()?;
        if listed.contains(&id) { None } else { Some(file.metadata().ok()?.len()) }
    };
    files.filter_map(size_if_unlisted).sum()
}

fn uncompressed(file_bytes: u64, blocks: u64) -> u64 {
    file_bytes.max(blocks * BLOCK_BYTES)
}

/// fjall ends a block when it holds at least this much, before compression.
const BLOCK_BYTES: u64 = 4096;
