//! `FjallEngine`: two of fjall's LSM trees, one for the coordination group and one for all partitions.
//!
//! They share only the caches, so bulk data never delays a write of the coordination group. The trees are
//! used without fjall's database, whose journal would write everything a second time behind the WAL, and
//! which blocks all writers while it syncs. So a write changes only memory, and [`Engine::persist`] is a
//! flush.

mod blob;
mod blob_directory;
mod compaction;
mod current_copy;
mod cursor;
mod error;
mod file_list;
mod flush;
mod gaps;
mod keys;
mod memtable;
mod migration;
mod reclaim;
mod reverse;
mod tree;
mod verify;
mod version;
mod view;
mod writeback;

use std::fs::File;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::{Cache, DescriptorTable};
use rustix::process::{Resource, getrlimit};

use super::{
    Engine, EngineError, EngineRead, EngineStatus, MAX_WORKING_BYTES, ReclaimControl, Space, Visit,
    VisitKey, WriteBatch,
};
use error::from_io;
use tree::{OpenTree, Tree};
use view::View;

/// How much memory and disk the engine may take.
#[derive(Clone, Copy, Debug)]
pub struct FjallOptions {
    /// Cache of blocks read from disk, in bytes.
    pub cache_bytes: u64,
    /// The size at which the partitions' memtable is flushed. The engine is behind at twice this, and
    /// makes writers wait at three times.
    pub memtable_bytes: u64,
    /// Compactions leave this much of the file system free. Flushes may use it, because they carry deletes.
    pub reserve_bytes: u64,
}

impl Default for FjallOptions {
    fn default() -> Self {
        FjallOptions { cache_bytes: 16 * MIB, memtable_bytes: 16 * MIB, reserve_bytes: 64 * MIB }
    }
}

/// The production engine. Dropping it flushes the memtables.
pub struct FjallEngine {
    coordination: OpenTree,
    partitions: OpenTree,
    cache: Arc<Cache>,
    _lock: Option<File>,
}

impl FjallEngine {
    /// Opens the engine in the directory `path`. Creates it, or migrates an older format, if needed.
    pub fn open(path: &Path, options: FjallOptions) -> Result<Self, EngineError> {
        std::fs::create_dir_all(path).map_err(from_io)?;
        migration::run(path, options)?;
        let lock = lock_directory(path)?;
        Ok(FjallEngine { _lock: Some(lock), ..Self::open_trees(path, options)? })
    }

    fn open_trees(path: &Path, options: FjallOptions) -> Result<Self, EngineError> {
        for name in [COORDINATION, PARTITIONS] {
            current_copy::restore_if_newer(&path.join(name))?;
        }
        file_list::check(path)?;
        let cache = Arc::new(Cache::with_capacity_bytes(options.cache_bytes));
        let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let files = Arc::new(DescriptorTable::new(MAX_OPEN_FILES.min(allowed / 4) as usize));
        let open = |name, memtable_bytes| {
            let options = FjallOptions { memtable_bytes, ..options };
            OpenTree::new(&path.join(name), options, cache.clone(), files.clone())
        };
        let small_bytes = options.memtable_bytes.min(COORDINATION_MEMTABLE_BYTES);
        let coordination = open(COORDINATION, small_bytes)?;
        let partitions = open(PARTITIONS, options.memtable_bytes)?;
        sync_directory(path)?;
        Ok(FjallEngine { coordination, partitions, cache, _lock: None })
    }

    fn write_trees(&self, batch: &WriteBatch, may_wait: bool) -> Result<(), EngineError> {
        batch.check_keys()?;
        for (index, tree) in self.trees().into_iter().enumerate() {
            tree.write(batch.ops.iter().filter(|op| tree_index(op.space()) == index), may_wait)?;
        }
        Ok(())
    }

    fn trees(&self) -> [&Tree; 2] {
        [&self.coordination, &self.partitions]
    }

    fn tree(&self, space: Space) -> &Tree {
        self.trees()[tree_index(space)]
    }
}

impl EngineRead for FjallEngine {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.tree(space).view().get(space, key)
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        self.tree(space).view().scan(space, from, to, visit)
    }

    fn scan_reverse(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        self.tree(space).view().scan_reverse(space, from, to, visit)
    }

    fn scan_keys(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut VisitKey<'_>,
    ) -> Result<(), EngineError> {
        self.tree(space).view().scan_keys(space, from, to, visit)
    }
}

impl Engine for FjallEngine {
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.write_trees(&batch, true)
    }

    fn write_without_waiting(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.write_trees(&batch, false)
    }

    fn persist(&self) -> Result<(), EngineError> {
        let requests = self.trees().map(|tree| (tree, tree.request_flush()));
        requests.into_iter().try_for_each(|(tree, request)| tree.wait_for_flush(request))
    }

    fn snapshot(&self) -> Result<Box<dyn EngineRead + Send>, EngineError> {
        Ok(Box::new(Snapshot(self.trees().map(Tree::view))))
    }

    fn disk_bytes(&self) -> u64 {
        self.trees().iter().map(|tree| tree.version().disk_bytes()).sum()
    }

    fn coordination_working_bytes(&self) -> u64 {
        self.coordination.working_bytes()
    }

    fn working_bytes(&self) -> u64 {
        let usual: u64 = self.trees().iter().map(|tree| tree.working_bytes()).sum();
        usual.min(MAX_WORKING_BYTES) + self.partitions.extra_working_bytes()
    }

    fn set_coordination_reserve(&self, bytes: u64) {
        self.partitions.set_kept_bytes(bytes);
    }

    fn is_behind(&self, space: Space) -> bool {
        self.tree(space).is_behind()
    }

    fn status(&self) -> EngineStatus {
        let mut status = EngineStatus { cache_bytes: self.cache.size(), ..EngineStatus::default() };
        self.trees().iter().for_each(|tree| tree.add_status(&mut status));
        status
    }

    fn verify(&self, pace: &mut dyn FnMut(usize) -> ControlFlow<()>) -> Result<(), EngineError> {
        verify::verify(&|| self.trees().map(|tree| tree.version().files()).concat(), pace)
    }

    fn reclaim(&self, control: &ReclaimControl) -> Result<(), EngineError> {
        let results = self.trees().map(|tree| tree.reclaim(&control.cancelled));
        results.into_iter().collect()
    }
}

struct Snapshot([View; 2]);

impl EngineRead for Snapshot {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0[tree_index(space)].get(space, key)
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        self.0[tree_index(space)].scan(space, from, to, visit)
    }
}

fn tree_index(space: Space) -> usize {
    usize::from(space == Space::Data)
}

/// Earlier formats lock the same file.
fn lock_directory(path: &Path) -> Result<File, EngineError> {
    let file = File::options().create(true).append(true).open(path.join("lock"));
    let file = file.map_err(from_io)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => Err(EngineError::Io(LOCKED.to_owned())),
        Err(std::fs::TryLockError::Error(error)) => Err(from_io(error)),
    }
}

fn sync_directory(path: &Path) -> Result<(), EngineError> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(from_io)
}

const LOCKED: &str = "the files are locked by another process";

/// The trees' directories.
const COORDINATION: &str = "coordination";
const PARTITIONS: &str = "partitions";

const MIB: u64 = 1024 * 1024;

/// Small, because a sync of the WAL waits while the disk writes a flushed table.
const COORDINATION_MEMTABLE_BYTES: u64 = 8 * MIB;

const MAX_OPEN_FILES: u64 = 512;

#[cfg(test)]
mod tests;
