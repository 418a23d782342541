//! [`Tree`]: one LSM tree, with a thread that flushes and one that compacts.
//!
//! Only these threads call into `lsm-tree`, which holds its lock across syncs. They publish each result as
//! a [`Version`], and readers and writers use that. A batch is always in one memtable, so a crash keeps a
//! prefix of whole batches.

use std::collections::BTreeSet;
use std::fs::File;
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use lsm_tree::config::{CompressionPolicy, PartitioningPolicy};
use lsm_tree::{
    AbstractTree, AnyTree, BlobTree, Cache, CompressionType, Config, DescriptorTable,
    InternalValue, KvSeparationOptions, SeqNo, ValueType,
};
use synod_base::lock;
use synod_base::memory::thread_cache;
use synod_base::thread_times::{ThreadKind, counted};

use super::blob_directory::SyncOnFinish;
use super::compaction::{Compactions, StopOnClose};
use super::error::{from_io, from_job};
use super::flush::Flushes;
use super::keys::stored_key;
use super::memtable::FilteredMemtable;
use super::version::Version;
use super::view::View;
use super::{FjallOptions, current_copy, sync_directory, verify};
use crate::engine::{EngineError, EngineStatus, WriteOp};

/// Owns the threads.
pub(super) struct OpenTree {
    tree: Arc<Tree>,
    threads: Vec<JoinHandle<()>>,
}

/// Locks are taken in the order of the fields.
pub(super) struct Tree {
    pub lsm: BlobTree,
    pub options: FjallOptions,
    pub path: PathBuf,
    /// Held for a compaction or a whole reclaim pass.
    pub compacting: Mutex<()>,
    /// Shared by the jobs that write files.
    pub jobs: RwLock<()>,
    /// Held while `current` is copied.
    copying: Mutex<()>,
    /// Replaced versions. They are dropped in the background, because that frees memtables and deletes files.
    retired: Mutex<Vec<Arc<Version>>>,
    writing: Mutex<()>,
    pub state: Mutex<State>,
    /// With the sequence number of the next batch.
    current: Mutex<(Arc<Version>, SeqNo)>,
    /// When the last reclaim pass began, or the tree was opened.
    pub reclaimed_at: Mutex<Instant>,
    /// Signals changes of `state`.
    pub changed: Condvar,
    /// Since the last reclaim pass.
    pub deletes: AtomicU64,
    /// Of the puts since the last reclaim pass. Any of them may have replaced a value.
    pub put_bytes: AtomicU64,
    /// Free space that compactions leave to the other tree.
    pub kept_bytes: AtomicU64,
    /// The most that the running compaction writes.
    pub claimed_bytes: AtomicU64,
    /// A failed job may have left files behind.
    needs_cleanup: AtomicBool,
    is_closing: Arc<AtomicBool>,
}

#[derive(Default)]
pub(super) struct State {
    pub flushes: Flushes,
    pub compactions: Compactions,
    /// Why the copy of `current` is out of date.
    pub copy_error: Option<EngineError>,
    /// Nothing can be made durable any more.
    pub failure: Option<EngineError>,
}

impl OpenTree {
    pub fn new(
        path: &Path,
        options: FjallOptions,
        cache: Arc<Cache>,
        descriptors: Arc<DescriptorTable>,
    ) -> Result<Self, EngineError> {
        let is_closing = Arc::new(AtomicBool::new(false));
        let blobs = path.join("blobs");
        let directory = std::fs::create_dir_all(&blobs).and_then(|()| File::open(&blobs));
        let directory = Arc::new(directory.map_err(from_io)?);
        let filter = SyncOnFinish { filter: StopOnClose(is_closing.clone()), directory };
        // A killed process may have left `current` unsynced, and opening deletes what the previous one lists.
        sync_directory(path)?;
        let config = config(path)
            .use_cache(cache)
            .use_descriptor_table(Some(descriptors.clone()))
            .with_compaction_filter_factory(Some(Arc::new(filter)));
        let AnyTree::Blob(lsm) = config.open().map_err(|error| verify::explain(path, error))?
        else {
            unreachable!("key-value separation is configured")
        };
        let seqno = lsm.get_highest_seqno().unwrap_or(0) + 1;
        let active = FilteredMemtable::new(lsm.active_memtable(), options.memtable_bytes);
        let version = Version::newest(&lsm, active, None, descriptors, Arc::default());
        let tree = Arc::new(Tree {
            put_bytes: AtomicU64::new(version.disk_bytes()),
            reclaimed_at: Mutex::new(Instant::now()),
            current: Mutex::new((Arc::new(version), seqno)),
            deletes: AtomicU64::new(lsm.tombstone_count()),
            kept_bytes: AtomicU64::new(0),
            claimed_bytes: AtomicU64::new(0),
            state: Mutex::new(State { flushes: Flushes::new(seqno), ..State::default() }),
            lsm,
            options,
            path: path.to_owned(),
            compacting: Mutex::default(),
            jobs: RwLock::default(),
            copying: Mutex::default(),
            retired: Mutex::default(),
            writing: Mutex::default(),
            changed: Condvar::new(),
            needs_cleanup: AtomicBool::new(false),
            is_closing,
        });
        tree.copy_current();
        let mut open = OpenTree { tree, threads: Vec::new() };
        open.spawn("engine-flush", Tree::run_flushes)?;
        open.spawn("engine-compact", Tree::run_compactions)?;
        Ok(open)
    }

    fn spawn(&mut self, name: &'static str, run: fn(&Tree)) -> Result<(), EngineError> {
        let tree = self.tree.clone();
        let work = counted(ThreadKind::Engine, move || {
            if catch_unwind(AssertUnwindSafe(|| run(&tree))).is_err() {
                tree.fail(EngineError::Io(format!("the thread {name} has panicked")));
            }
        });
        let thread = std::thread::Builder::new().name(name.into()).spawn(work);
        self.threads.push(thread.map_err(from_io)?);
        Ok(())
    }
}

impl Deref for OpenTree {
    type Target = Tree;

    fn deref(&self) -> &Tree {
        &self.tree
    }
}

impl Drop for OpenTree {
    fn drop(&mut self) {
        // The WAL has whatever this fails to store.
        drop(self.wait_for_flush(self.request_flush()));
        self.update(|_| self.is_closing.store(true, Relaxed));
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Tree {
    pub fn view(&self) -> View {
        let (version, seqno) = lock(&self.current).clone();
        View::new(version, seqno)
    }

    pub fn version(&self) -> Arc<Version> {
        lock(&self.current).0.clone()
    }

    pub fn write<'a>(
        &self,
        ops: impl Iterator<Item = &'a WriteOp> + Clone,
        may_wait: bool,
    ) -> Result<(), EngineError> {
        let Some(bytes) = ops.clone().map(WriteOp::bytes).reduce(|a, b| a + b) else {
            return Ok(());
        };
        self.wait_for_room(may_wait && bytes > SMALL_WRITE_BYTES)?;
        let _writing = lock(&self.writing);
        let View { version, seqno, .. } = self.view();
        let (size_before, mut deletes, mut put_bytes) = (version.active.entries.size(), 0, 0);
        let puts = ops.clone().filter_map(|op| match op {
            WriteOp::Put(space, key, _) => Some(stored_key(*space, key)),
            WriteOp::Delete(..) => None,
        });
        version.gaps.on_puts(puts, seqno);
        for op in ops {
            let (key, value, kind) = match op {
                WriteOp::Put(_, key, value) => (key, &value[..], ValueType::Value),
                WriteOp::Delete(_, key) => (key, &[][..], ValueType::Tombstone),
            };
            match kind.is_tombstone() {
                true => deletes += 1,
                false => put_bytes += (key.len() + value.len()) as u64,
            }
            let key = stored_key(op.space(), key);
            version.active.insert(InternalValue::from_components(&*key, value, seqno, kind));
        }
        lock(&self.current).1 = seqno + 1;
        self.deletes.fetch_add(deletes, Relaxed);
        self.put_bytes.fetch_add(put_bytes, Relaxed);
        if (size_before..version.active.entries.size()).contains(&self.options.memtable_bytes) {
            self.request_flush();
        }
        Ok(())
    }

    /// Makes the tree's newest state the current version. `sealed` returns its sealed memtable, given the
    /// current version. Returns the first batch that goes to the new version.
    pub fn publish(&self, sealed: impl FnOnce(&Version) -> Option<FilteredMemtable>) -> SeqNo {
        let mut retired = lock(&self.retired);
        let old = self.version();
        let descriptors = old.blobs.descriptors.clone();
        let sealed = sealed(&old);
        let active = match self.lsm.active_memtable() {
            entries if Arc::ptr_eq(&entries, &old.active.entries) => old.active.clone(),
            entries => FilteredMemtable::new(entries, self.options.memtable_bytes),
        };
        let new =
            Arc::new(Version::newest(&self.lsm, active, sealed, descriptors, old.gaps.clone()));
        retired.push(old);
        let _writing = lock(&self.writing);
        let mut current = lock(&self.current);
        current.0 = new;
        current.1
    }

    pub fn drop_unused_versions(&self) {
        let is_unused = |version: &mut Arc<Version>| Arc::strong_count(version) == 1;
        let unused = Vec::from_iter(lock(&self.retired).extract_if(.., is_unused));
        drop(unused);
    }

    /// Runs a flush or a compaction, and publishes its result. After an error it may be run again.
    pub fn run_job(&self, job: impl FnOnce() -> lsm_tree::Result<()>) -> Result<(), EngineError> {
        self.clean_up()?;
        let running = self.jobs.read().unwrap_or_else(PoisonError::into_inner);
        let result = catch_unwind(AssertUnwindSafe(job)).map_err(|panic| {
            let why = panic.downcast_ref::<String>().map_or("a job has panicked", String::as_str);
            let error = EngineError::Io(format!("{}: {why}", self.path.display()));
            self.fail(error.clone());
            error
        })?;
        self.publish(|old| old.sealed.clone().filter(|_| self.lsm.sealed_memtable_count() > 0));
        self.needs_cleanup.fetch_or(result.is_err(), Relaxed);
        drop(running);
        self.copy_current();
        result.or_else(|error| self.clean_up().and(Err(from_job(error))))
    }

    pub fn copy_current(&self) {
        let _copying = lock(&self.copying);
        // A full disk must not fail a start or a completed job. The compaction thread tries again.
        let error = current_copy::update(&self.path).err().map(|error| {
            let path = self.path.join(current_copy::NAME);
            EngineError::Io(format!("cannot write {}: {error}", path.display()))
        });
        lock(&self.state).copy_error = error;
    }

    /// Deletes the files that failed jobs have left.
    fn clean_up(&self) -> Result<(), EngineError> {
        if !self.needs_cleanup.load(Relaxed) {
            return Ok(());
        }
        let _no_jobs = self.jobs.write().unwrap_or_else(PoisonError::into_inner);
        let io = |error: std::io::Error| from_job(error.into());
        let (retired, version) = (lock(&self.retired), self.version());
        let stored = std::fs::read(self.path.join("current")).map_err(io)?;
        if !stored.starts_with(&version.id.to_le_bytes()) {
            let error = EngineError::Io("a change of the list of files was not completed".into());
            self.fail(error.clone());
            return Err(error);
        }
        let used = retired.iter().chain([&version]).flat_map(|version| version.files());
        let used = BTreeSet::from_iter(used.map(|(path, _)| path));
        for directory in ["tables", "blobs"] {
            let directory = self.lsm.tree_config().path.join(directory);
            for file in std::fs::read_dir(directory).map_err(io)? {
                let path = file.map_err(io)?.path();
                if !used.contains(&path) {
                    // The next start deletes it otherwise.
                    drop(std::fs::remove_file(path));
                }
            }
        }
        self.needs_cleanup.store(false, Relaxed);
        Ok(())
    }

    pub fn update(&self, change: impl FnOnce(&mut State)) {
        change(&mut lock(&self.state));
        self.changed.notify_all();
    }

    pub fn fail(&self, error: EngineError) {
        self.update(|state| _ = state.failure.get_or_insert(error));
    }

    /// For the background threads: waits until `is_due`, or for a second. `None` if they must end.
    pub fn wait_for_work(&self, is_due: impl Fn(&State) -> bool) -> Option<MutexGuard<'_, State>> {
        thread_cache::release_if_requested();
        let must_end = |state: &State| self.is_closing.load(Relaxed) || state.failure.is_some();
        let waits = |state: &mut State| !is_due(state) && !must_end(state);
        let waited = self.changed.wait_timeout_while(lock(&self.state), POLL_INTERVAL, waits);
        Some(waited.unwrap_or_else(PoisonError::into_inner).0).filter(|state| !must_end(state))
    }

    pub fn add_status(&self, status: &mut EngineStatus) {
        let state = lock(&self.state);
        status.memtable_bytes += self.version().memtable_bytes();
        status.flushing_for = status.flushing_for.max(state.flushes.running_for());
        let error = state.failure.as_ref().or(state.compactions.error.as_ref());
        let error = error.or(state.copy_error.as_ref());
        status.failure = status.failure.take().or(state.failure.clone());
        status.error = status.error.take().or(error.map(ToString::to_string));
    }
}

fn config(path: &Path) -> Config {
    use CompressionType::{Lz4, None as Uncompressed};
    let separation = KvSeparationOptions::default()
        .compression(Uncompressed)
        .separation_threshold(MIN_BLOB_BYTES as u32)
        .staleness_threshold(0.5)
        // The part of the stale files to rewrite. It is rounded down, so any less would leave the last one.
        .age_cutoff(1.0);
    Config::new(path, Default::default(), Default::default())
        .with_kv_separation(Some(separation))
        .data_block_compression_policy(CompressionPolicy::new([Uncompressed, Uncompressed, Lz4]))
        // A whole filter of many small rows is more than a small cache takes. Those of level 0 are pinned.
        .filter_block_partitioning_policy(PartitioningPolicy::new([false, true]))
        .index_block_partitioning_policy(PartitioningPolicy::all(true))
}

/// Values of this size go to blob files, which compactions do not rewrite.
pub(super) const MIN_BLOB_BYTES: usize = 400;

/// Passed to flushes and compactions. They may drop every replaced value, because a view keeps its own files.
pub(super) const NO_SNAPSHOTS: SeqNo = SeqNo::MAX;

/// Smaller writes never wait, such as those of replicas' records on the event loop.
const SMALL_WRITE_BYTES: usize = 16 * 1024;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
