//! `Engine`: an ordered key-value store on this machine, in which replicated machines keep their
//! state. fjall in production, an ordered map in the simulator; one conformance suite for both.

mod fjall;
mod memory;
mod read_only;
mod scope;

#[cfg(test)]
mod conformance;

pub use self::fjall::{FjallEngine, FjallOptions};
pub use self::memory::MemoryEngine;
pub use self::read_only::ReadOnlyEngine;
pub use self::scope::Scope;

use std::ops::ControlFlow;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;

/// A separate key namespace within an engine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Space {
    /// Applied index, membership, format version, counters: small and few.
    Meta,
    /// Key-value history by revision.
    History,
    Lease,
    /// This replica's local metadata. Never part of a snapshot.
    Local,
    /// A snapshot being received: keys of other spaces, prefixed with a number for the space.
    Staging,
    /// The state of all partitions, each in a [`Scope`]. Large, and written in any key order.
    Data,
}

impl Space {
    /// All spaces.
    pub const ALL: [Space; 6] =
        [Space::Meta, Space::History, Space::Lease, Space::Local, Space::Staging, Space::Data];

    /// The spaces that replicas agree on, in the order snapshots send them.
    pub const REPLICATED: [Space; 3] = [Space::Meta, Space::History, Space::Lease];

    /// Longest key of the space, in bytes: fjall's limit, less the byte that spaces which share a
    /// tree put in front. A longer key is never found, and writing one is an error.
    #[must_use]
    pub const fn max_key_bytes(self) -> usize {
        match self {
            Space::Data => u16::MAX as usize,
            _ => u16::MAX as usize - 1,
        }
    }

    /// The key prefix where spaces share a tree. It is stored, so it must never change.
    fn number(self) -> u8 {
        match self {
            Space::Meta => 1,
            Space::History => 2,
            Space::Lease => 3,
            Space::Local => 4,
            Space::Staging => 5,
            Space::Data => 6,
        }
    }
}

/// One change in a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WriteOp {
    Put(Space, Bytes, Bytes),
    /// Removes a key; fine if it is not there.
    Delete(Space, Bytes),
}

impl WriteOp {
    fn space(&self) -> Space {
        let (WriteOp::Put(space, ..) | WriteOp::Delete(space, _)) = self;
        *space
    }

    fn bytes(&self) -> usize {
        match self {
            WriteOp::Put(_, key, value) => key.len() + value.len(),
            WriteOp::Delete(_, key) => key.len(),
        }
    }
}

/// Changes that become visible, and survive a crash, together or not at all. That holds within
/// [`Space::Data`] and among the other spaces, but not between the two.
#[derive(Clone, Debug, Default)]
pub struct WriteBatch {
    /// Applied in order; of two changes to one key the later wins.
    pub ops: Vec<WriteOp>,
}

impl WriteBatch {
    /// Adds a put.
    pub fn put(&mut self, space: Space, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.ops.push(WriteOp::Put(space, key.into(), value.into()));
    }

    /// Adds a removal.
    pub fn delete(&mut self, space: Space, key: impl Into<Bytes>) {
        self.ops.push(WriteOp::Delete(space, key.into()));
    }

    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Fails if a key is too long for its space.
    fn check_keys(&self) -> Result<(), EngineError> {
        for WriteOp::Put(space, key, _) | WriteOp::Delete(space, key) in &self.ops {
            let limit = space.max_key_bytes();
            if key.len() > limit {
                return Err(EngineError::Io(format!(
                    "a key of {} bytes exceeds the limit of {limit}; it starts with \"{}\"",
                    key.len(),
                    key[..SHOWN_KEY_BYTES].escape_ascii()
                )));
            }
        }
        Ok(())
    }
}

/// What goes wrong below an engine. None of it is the caller's input: the replica must stop, or
/// (`NoSpace`) stop writing until there is room.
#[derive(Clone, Debug, Error)]
pub enum EngineError {
    /// The disk is full. Nothing of the batch is visible.
    #[error("no space left for the storage engine: {0}")]
    NoSpace(String),
    /// Stored data failed verification.
    #[error("the storage engine's files are corrupt: {0}")]
    Damaged(String),
    /// The operating system refused, or the files cannot hold a key.
    #[error("the storage engine cannot access its files: {0}")]
    Io(String),
}

/// Called with each key and value of a scan; `Break` ends it.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Called with each key of a scan; `Break` ends it.
pub type VisitKey<'a> = dyn FnMut(&[u8]) -> ControlFlow<()> + 'a;

/// Reading, from the engine itself or from a snapshot of it.
pub trait EngineRead {
    /// The value of a key.
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// Visits keys `>= from` and, if given, `< to`, in bytewise order.
    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError>;

    /// As [`scan`](Self::scan), from the last key to the first. The default first reads all keys of the
    /// range, so an engine that serves clients must replace it.
    fn scan_reverse(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        let mut keys = Vec::new();
        self.scan_keys(space, from, to, &mut |key| {
            keys.push(key.to_vec());
            ControlFlow::Continue(())
        })?;
        for key in keys.iter().rev() {
            if self.get(space, key)?.is_some_and(|value| visit(key, &value).is_break()) {
                break;
            }
        }
        Ok(())
    }

    /// As [`scan`](Self::scan), but need not read large values from the disk.
    fn scan_keys(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut VisitKey<'_>,
    ) -> Result<(), EngineError> {
        self.scan(space, from, to, &mut |key, _| visit(key))
    }
}

/// An ordered store. All methods take `&self`: `persist` and snapshot reads may run on other threads
/// while the owner writes.
pub trait Engine: EngineRead + Send + Sync {
    /// Makes a batch visible, atomically, after all earlier ones. *Not durable* when it returns: a crash
    /// may lose it, together with every batch after it, never one before it. [`Space::Data`] and the
    /// other spaces lose their batches independently.
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError>;

    /// Makes every batch written before the call durable.
    fn persist(&self) -> Result<(), EngineError>;

    /// A consistent view of all spaces as they are now, unmoved by later writes. It may be scanned in
    /// chunks for a long time.
    fn snapshot(&self) -> Result<Box<dyn EngineRead + Send>, EngineError>;

    /// As [`write`](Self::write), but it never waits for a flush. The caller must heed
    /// [`is_behind`](Self::is_behind) instead.
    fn write_without_waiting(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.write(batch)
    }

    /// Whether the flushes or compactions of a space lag so far that large writes to it should pause.
    fn is_behind(&self, _space: Space) -> bool {
        false
    }

    /// Its memory and background work.
    fn status(&self) -> EngineStatus {
        EngineStatus::default()
    }

    /// Bytes on disk, roughly.
    fn disk_bytes(&self) -> u64;

    /// The free disk space that its background work may need for the data that it already has. At
    /// most [`MAX_WORKING_BYTES`], except while a compaction rewrites more to free deleted data.
    fn working_bytes(&self) -> u64 {
        0
    }

    /// The part of [`Engine::working_bytes`] that is not for partitions.
    fn coordination_working_bytes(&self) -> u64 {
        0
    }

    /// Compactions of partitions that start from now on leave this much of the disk free.
    fn set_coordination_reserve(&self, _bytes: u64) {}

    /// Returns the space of deleted and overwritten values to the file system, as far as the free space
    /// allows. This may take long and may run beside all other calls. It is quick if nothing was deleted
    /// and little was written since the last call.
    fn reclaim(&self, _control: &ReclaimControl) -> Result<(), EngineError> {
        Ok(())
    }

    /// Reads its files, and fails with `Damaged` if one does not match its checksum. `pace` is called with
    /// the size of each read, and may sleep or end the pass. It may run beside all other calls.
    fn verify(&self, _pace: &mut dyn FnMut(usize) -> ControlFlow<()>) -> Result<(), EngineError> {
        Ok(())
    }

    /// Removes every key of a space, in batches of bounded size: *not atomic*, so a caller that
    /// installs a snapshot first writes a marker that says so.
    fn clear(&self, space: Space) -> Result<(), EngineError> {
        let mut from = Vec::new();
        loop {
            let mut batch = WriteBatch::default();
            self.scan_keys(space, &from, None, &mut |key| {
                batch.delete(space, Bytes::copy_from_slice(key));
                if batch.ops.len() < CLEAR_BATCH_KEYS {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })?;
            // The next scan starts behind this batch, not at all the removals before it.
            let Some(WriteOp::Delete(_, last)) = batch.ops.last() else {
                return Ok(());
            };
            from.clear();
            from.extend_from_slice(last);
            from.push(0);
            self.write(batch)?;
        }
    }
}

/// What an engine reports about itself.
#[derive(Clone, Debug, Default)]
pub struct EngineStatus {
    pub cache_bytes: u64,
    pub memtable_bytes: u64,
    /// How long the current flush has been running.
    pub flushing_for: Duration,
    /// Why background work has failed, until it succeeds again.
    pub error: Option<String>,
    /// Why flushes and compactions have ended for good, such as a panic. The node must stop.
    pub failure: Option<EngineError>,
}

/// Controls [`Engine::reclaim`] from another thread.
#[derive(Debug, Default)]
pub struct ReclaimControl {
    /// The call is to end as soon as possible.
    pub cancelled: AtomicBool,
}

/// The limit of [`Engine::working_bytes`]. Compactions do not grow with the data: each tree runs one at
/// a time, which rewrites at most about 30 tables of 16 MiB.
pub const MAX_WORKING_BYTES: u64 = 1024 * 1024 * 1024;

/// Keys that one batch of [`Engine::clear`] removes: some 100 KB of memory.
const CLEAR_BATCH_KEYS: usize = 1024;

/// How much of a key an error shows.
const SHOWN_KEY_BYTES: usize = 40;
