//! `FjallEngine`: three LSM trees on disk, for the history, for partition data, and for the other spaces.
//!
//! The history has its own tree because its keys ascend, so its compactions move no data. The small
//! spaces share a tree, with a one-byte key prefix, because each tree costs a dozen syncs at a node's
//! first start.
//!
//! A batch is flushed to fjall's journal without a sync: it survives a process crash, and a power loss
//! can drop a suffix of batches. [`Engine::persist`] syncs the journal.
//!
//! `ENOSPC` in fjall's journal or background threads poisons the whole database. So writes are rejected
//! while less than a reserve is free. If the disk fills up anyway, the database is reopened in place once
//! there is space. After any other error it stays closed and the node stops: the state after a failed
//! sync is unknown, and the WAL is authoritative.

mod journal;
mod journal_sync;
mod long_snapshot;
mod reclaim;
mod trees;
mod usage;
mod verify;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use bytes::Bytes;
use fjall::config::PartitioningPolicy;
use fjall::{Database, KeyspaceCreateOptions, PersistMode, Readable, Snapshot};

use super::{Engine, EngineError, EngineRead, ReclaimControl, Space, Visit, WriteBatch, WriteOp};
use journal_sync::JournalSync;
use long_snapshot::LongSnapshot;
use reclaim::{Outcome, Reclaim};
use trees::{StoredRange, Trees, has_own_tree, stored_key};

/// How much memory and disk the engine may take.
#[derive(Clone, Copy, Debug)]
pub struct FjallOptions {
    /// Cache of blocks read from disk, in bytes.
    pub cache_bytes: u64,
    /// Writes of one space gathered in memory before they become a table, in bytes. Up to four more of
    /// these exist while tables are written.
    pub memtable_bytes: u64,
    /// Writes are refused while the file system has less than this free: tables and merges need room
    /// too.
    pub reserve_bytes: u64,
}

impl Default for FjallOptions {
    fn default() -> Self {
        FjallOptions { cache_bytes: 16 * MIB, memtable_bytes: 16 * MIB, reserve_bytes: 64 * MIB }
    }
}

/// The production engine.
pub struct FjallEngine {
    path: PathBuf,
    options: FjallOptions,
    /// `None` only after a failed reopen. Calls then fail, and a write tries to reopen again.
    open: RwLock<Option<Open>>,
    journal_sync: JournalSync,
    /// Bytes written since the free space was last checked.
    unchecked_bytes: AtomicU64,
    /// The disk has been full since the last successful batch, which explains a poisoned database.
    was_full: AtomicBool,
    /// An error other than a full disk has occurred. Never cleared.
    failed: AtomicBool,
    /// One more than the newest sequence number at the last close. A reopened database must reach it.
    next_seqno: AtomicU64,
    /// A reclaim pass is worthwhile once this many bytes are free. 0 after a delete.
    reclaim_at_free_bytes: AtomicU64,
}

impl FjallEngine {
    /// Opens the engine in the directory `path`, creating it if needed.
    pub fn open(path: &Path, options: FjallOptions) -> Result<Self, EngineError> {
        let open = Open::new(path, options)?;
        Ok(FjallEngine {
            path: path.to_owned(),
            options,
            open: RwLock::new(Some(open)),
            journal_sync: JournalSync::start(path.to_owned()).map_err(|e| from_io(&e))?,
            unchecked_bytes: AtomicU64::new(u64::MAX / 2),
            was_full: AtomicBool::new(false),
            failed: AtomicBool::new(false),
            next_seqno: AtomicU64::new(0),
            reclaim_at_free_bytes: AtomicU64::new(0),
        })
    }

    fn read(&self) -> RwLockReadGuard<'_, Option<Open>> {
        self.open.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Refuses a write while there is less than the reserve free. Looks it up once per
    /// [`CHECK_EVERY_BYTES`], and on every write once it was short. The journal is synced as often.
    fn check_free_space(&self, batch_bytes: u64) -> Result<(), EngineError> {
        let unchecked = self.unchecked_bytes.fetch_add(batch_bytes, Ordering::Relaxed);
        if unchecked < CHECK_EVERY_BYTES {
            return Ok(());
        }
        let free = usage::free_bytes(&self.path).map_err(|e| EngineError::Io(e.to_string()))?;
        let reserve = self.options.reserve_bytes;
        if free < reserve + batch_bytes {
            self.unchecked_bytes.store(CHECK_EVERY_BYTES, Ordering::Relaxed);
            self.was_full.store(true, Ordering::Relaxed);
            return Err(EngineError::NoSpace(format!("{free} bytes free, {reserve} reserved")));
        }
        self.unchecked_bytes.store(0, Ordering::Relaxed);
        self.journal_sync.request();
        Ok(())
    }

    /// Converts an error, and records whether it is recoverable. Only a full disk is.
    fn record_error(&self, error: fjall::Error) -> EngineError {
        let error = from_fjall(error);
        let why =
            if matches!(error, EngineError::NoSpace(_)) { &self.was_full } else { &self.failed };
        why.store(true, Ordering::Relaxed);
        error
    }

    /// fjall is poisoned by any IO error, even a transient one. If the cause was a full disk and there is
    /// space now, reopens it. Its journal still has all batches that were visible.
    fn reopen(&self) -> Result<(), EngineError> {
        self.unchecked_bytes.store(CHECK_EVERY_BYTES, Ordering::Relaxed);
        self.check_free_space(self.options.memtable_bytes)?;
        let mut open = self.open.write().unwrap_or_else(PoisonError::into_inner);
        let has_failed = self.failed.load(Ordering::Relaxed);
        if !has_failed && open.as_ref().is_some_and(|open| !open.poisoned()) {
            // Another writer has reopened it.
            return Ok(());
        }
        if has_failed || !self.was_full.load(Ordering::Relaxed) {
            return Err(EngineError::Io(STOPPED.to_owned()));
        }
        // A snapshot keeps the old database alive, and with it the lock on its files.
        if open.as_ref().is_some_and(|open| Arc::strong_count(&open.readers) > 1) {
            return Err(EngineError::NoSpace("waiting for open readers to finish".to_owned()));
        }
        if let Some(closing) = open.take() {
            self.next_seqno.fetch_max(closing.trees.next_seqno(), Ordering::Relaxed);
        }
        journal::write_back(&self.path).map_err(|e| from_io(&e))?;
        let opened = Open::new(&self.path, self.options)?;
        let (had, has) = (self.next_seqno.load(Ordering::Relaxed), opened.trees.next_seqno());
        if has < had {
            self.failed.store(true, Ordering::Relaxed);
            return Err(EngineError::Io(format!(
                "batches {has} to {} were missing when the engine was reopened after an error",
                had - 1
            )));
        }
        *open = Some(opened);
        Ok(())
    }

    fn try_write(&self, batch: &WriteBatch) -> fjall::Result<bool> {
        let open = self.read();
        let Some(open) = open.as_ref() else { return Ok(false) };
        let mut writes = open.database.batch();
        for op in &batch.ops {
            match op {
                WriteOp::Put(space, key, value) => {
                    writes.insert(open.trees.of(*space), &*stored_key(*space, key), &value[..]);
                }
                WriteOp::Delete(space, key) => {
                    writes.remove(open.trees.of(*space), &*stored_key(*space, key));
                }
            }
        }
        match writes.commit() {
            Ok(()) => Ok(true),
            Err(fjall::Error::Poisoned) => Ok(false),
            Err(e) => Err(e),
        }
    }
}

impl FjallEngine {
    /// False if fjall has stopped.
    fn try_persist(&self) -> fjall::Result<bool> {
        let open = self.read();
        let Some(open) = open.as_ref() else { return Ok(false) };
        match open.database.persist(PersistMode::SyncData) {
            Ok(()) => Ok(true),
            Err(fjall::Error::Poisoned) => Ok(false),
            Err(e) => Err(e),
        }
    }
}

impl EngineRead for FjallEngine {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if key.len() > space.max_key_bytes() {
            return Ok(None);
        }
        let open = self.read();
        let open = open.as_ref().ok_or_else(closed)?;
        let value = open.trees.of(space).get(stored_key(space, key)).map_err(from_fjall)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        self.snapshot()?.scan(space, from, to, visit)
    }
}

impl Engine for FjallEngine {
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        if batch.is_empty() {
            return Ok(());
        }
        batch.check_keys()?;
        if self.journal_sync.take_failure() {
            self.persist()?;
        }
        // Success says nothing about a full disk that another writer finds meanwhile.
        let was_full = self.was_full.load(Ordering::Relaxed);
        self.check_free_space(batch.ops.iter().map(op_bytes).sum())?;
        // A batch enters the journal before it becomes visible, so one that failed is not visible; what
        // it left in the journal is cut off when the database is opened anew.
        if !self.try_write(&batch).map_err(|e| self.record_error(e))? {
            self.reopen()?;
            if !self.try_write(&batch).map_err(|e| self.record_error(e))? {
                return Err(EngineError::Io(STOPPED.to_owned()));
            }
        }
        if was_full {
            self.was_full.store(false, Ordering::Relaxed);
        }
        if batch.ops.iter().any(|op| matches!(op, WriteOp::Delete(..))) {
            self.reclaim_at_free_bytes.store(0, Ordering::Relaxed);
        }
        Ok(())
    }

    fn persist(&self) -> Result<(), EngineError> {
        if !self.try_persist().map_err(|e| self.record_error(e))? {
            self.reopen()?;
            if !self.try_persist().map_err(|e| self.record_error(e))? {
                return Err(EngineError::Io(STOPPED.to_owned()));
            }
        }
        Ok(())
    }

    fn snapshot(&self) -> Result<Box<dyn EngineRead + Send>, EngineError> {
        let open = self.read();
        let open = open.as_ref().ok_or_else(closed)?;
        Ok(Box::new(FjallSnapshot {
            snapshot: open.database.snapshot(),
            trees: open.trees.clone(),
            _reader: Arc::clone(&open.readers),
        }))
    }

    fn long_snapshot(&self) -> Result<Box<dyn EngineRead + Send>, EngineError> {
        Ok(Box::new(LongSnapshot::new(self.read().as_ref().ok_or_else(closed)?)))
    }

    fn disk_bytes(&self) -> u64 {
        let open = self.read();
        open.as_ref().and_then(|open| open.database.disk_space().ok()).unwrap_or(0)
    }

    fn working_bytes(&self) -> u64 {
        self.read().as_ref().map_or(0, |open| usage::working_bytes(&open.trees))
    }

    fn verify(&self, pace: &mut dyn FnMut(usize) -> ControlFlow<()>) -> Result<(), EngineError> {
        let files = verify::table_files(&self.read().as_ref().ok_or_else(closed)?.trees);
        verify::verify(&files, pace)
    }

    fn reclaim(&self, control: &ReclaimControl) -> Result<(), EngineError> {
        // A clone counts as a reader, and does not hold the lock that reopening needs.
        let Some(open) = self.read().clone() else { return Ok(()) };
        let reserve_bytes = self.options.reserve_bytes;
        let pass = Reclaim { open, path: &self.path, reserve_bytes, control };
        let free = usage::free_bytes(&self.path).map_err(|e| from_io(&e))?;
        let due = &self.reclaim_at_free_bytes;
        let ended = if free >= due.load(Ordering::Relaxed) {
            due.store(u64::MAX, Ordering::Relaxed);
            let outcome = pass.run();
            let next = match outcome {
                Ok(Outcome::Done) => u64::MAX,
                Ok(Outcome::NeedsSpace) => free + free / 8 + MIB,
                Ok(Outcome::Retry) | Err(_) => 0,
            };
            due.fetch_min(next, Ordering::Relaxed);
            outcome.map(drop)
        } else if pass.has_obsolete_files() {
            pass.delete_obsolete_files()
        } else {
            Ok(())
        };
        let ended = ended.map_err(from_fjall);
        if matches!(ended, Err(EngineError::NoSpace(_))) {
            self.was_full.store(true, Ordering::Relaxed);
        }
        ended
    }
}

struct FjallSnapshot {
    snapshot: Snapshot,
    trees: Trees,
    _reader: Arc<()>,
}

impl EngineRead for FjallSnapshot {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if key.len() > space.max_key_bytes() {
            return Ok(None);
        }
        let key = stored_key(space, key);
        let value = self.snapshot.get(self.trees.of(space), key).map_err(from_fjall)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        let Some(range) = StoredRange::new(space, from, to) else { return Ok(()) };
        let skip = usize::from(!has_own_tree(space));
        for pair in self.snapshot.range::<&[u8], _>(self.trees.of(space), range.bounds()) {
            let (key, value) = pair.into_inner().map_err(from_fjall)?;
            if visit(&key[skip..], &value) == ControlFlow::Break(()) {
                break;
            }
        }
        Ok(())
    }
}

/// An open database.
#[derive(Clone)]
struct Open {
    database: Database,
    trees: Trees,
    /// Each snapshot holds a clone.
    readers: Arc<()>,
}

impl Open {
    fn new(path: &Path, options: FjallOptions) -> Result<Self, EngineError> {
        let in_journals = journal::cut_torn_tail(path)?;
        let database = Database::builder(path)
            .cache_size(options.cache_bytes)
            .max_journaling_size(MAX_JOURNAL_BYTES)
            .worker_threads(WORKER_THREADS)
            .open()
            .map_err(from_fjall)?;
        let tree = |name: &str, memtable_bytes: u64| {
            let create = || KeyspaceCreateOptions::default().max_memtable_size(memtable_bytes);
            database.keyspace(name, create).map_err(from_fjall)
        };
        let small_bytes = options.memtable_bytes.min(SMALL_MEMTABLE_BYTES);
        let history = tree("history", small_bytes)?;
        let others = tree("others", small_bytes)?;
        // Folders of the first format get it here, empty.
        let data = database.keyspace("data", || for_data(options)).map_err(from_fjall)?;
        let trees = Trees { history, data, others };
        match trees.newest_in_tables() {
            // Then one tree may be ahead of the other, and a batch is not whole.
            Some(newest) if in_journals.lacks(newest) => Err(EngineError::Damaged(format!(
                "the tables contain batch {newest}, but the journals end {}",
                in_journals.last.map_or_else(
                    || "without a complete batch".to_owned(),
                    |last| format!("with batch {last}")
                )
            ))),
            _ => Ok(Open { database, trees, readers: Arc::new(()) }),
        }
    }

    fn poisoned(&self) -> bool {
        matches!(self.database.persist(PersistMode::Buffer), Err(fjall::Error::Poisoned))
    }
}

/// Filters and indexes in small blocks. A whole filter of many small rows is more than the cache takes, and
/// would be read from its file for every get.
fn for_data(options: FjallOptions) -> KeyspaceCreateOptions {
    KeyspaceCreateOptions::default()
        .max_memtable_size(options.memtable_bytes)
        .filter_block_partitioning_policy(PartitioningPolicy::all(true))
        .index_block_partitioning_policy(PartitioningPolicy::all(true))
}

fn op_bytes(op: &WriteOp) -> u64 {
    match op {
        WriteOp::Put(_, key, value) => (key.len() + value.len()) as u64,
        WriteOp::Delete(_, key) => key.len() as u64,
    }
}

fn closed() -> EngineError {
    EngineError::Io("the engine could not be reopened after an error".to_owned())
}

fn from_fjall(error: fjall::Error) -> EngineError {
    match error {
        fjall::Error::Io(e) | fjall::Error::Storage(fjall::LsmError::Io(e)) => from_io(&e),
        fjall::Error::Locked => EngineError::Io(journal::LOCKED.to_owned()),
        fjall::Error::Poisoned => EngineError::Io(STOPPED.to_owned()),
        fjall::Error::InvalidVersion(version) => EngineError::Io(format!(
            "the files were written by an incompatible version: {version:?}"
        )),
        other => EngineError::Damaged(other.to_string()),
    }
}

fn from_io(error: &std::io::Error) -> EngineError {
    match error.kind() {
        std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => {
            EngineError::NoSpace(error.to_string())
        }
        std::io::ErrorKind::InvalidData | std::io::ErrorKind::UnexpectedEof => {
            EngineError::Damaged(error.to_string())
        }
        _ => EngineError::Io(error.to_string()),
    }
}

/// The error message once fjall is permanently poisoned.
const STOPPED: &str = "the engine stopped after an error other than a full disk";

const MIB: u64 = 1024 * 1024;

/// Room is looked up after this many bytes of writes: far less than the reserve.
const CHECK_EVERY_BYTES: u64 = MIB;

/// fjall flushes idle trees when its journals exceed this. A restart reads all journals.
const MAX_JOURNAL_BYTES: u64 = 64 * MIB;

/// For all spaces but partition data. A sync of the WAL waits while the disk writes a flushed table.
const SMALL_MEMTABLE_BYTES: u64 = 4 * MIB;

/// Background threads: one writes tables while the others merge them. With only one, a long merge holds up
/// table writing until fjall halts all writes. The first spins on a request to merge until another thread is
/// free for it: with two, that is a whole core during each merge; with three, only during two at once.
const WORKER_THREADS: usize = 3;

#[cfg(test)]
mod tests;
