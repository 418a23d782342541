//! [`Cells`] applies committed patches on every replica. It buffers changed cells and flushes them to the
//! engine in key order, a few per turn. Until then the log keeps them durable.
//!
//! The engine may therefore hold cells that are newer than its stored log position. Each cell records the
//! index as of which it was written, so replay skips the splices that it already contains.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use hashbrown::HashTable;
use synod_base::{LogIndex, LogStart};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use crate::cell::{Cell, prefetch};
use crate::error::corruption;
use crate::hashing::Seed;
use crate::header::{HEADER, Header};
use crate::patch::{Edit, LAST_FRAGMENT, PARTIAL_FRAGMENT};

/// A write-back buffer between the committed log and the storage engine.
pub struct Cells {
    engine: Arc<dyn Engine>,
    /// The received part of an incomplete patch.
    fragments: Vec<u8>,
    seed: Seed,
    buffered: HashTable<Cell>,
    buffered_bytes: usize,
    max_buffered_bytes: usize,
    /// Weighted ticks since the first cell was buffered.
    age: u32,
    ticked_patches: u64,
    /// The cells of the current flush, in descending key order.
    flushing: Vec<FlushEntry>,
    /// Their size when the flush began.
    flushing_bytes: usize,
    /// Cells buffered since the last `write`, which flushes more to keep pace.
    flush_debt: usize,
    /// The last complete patch. `flush_point` is the last in the current flush, `stored` the last in the
    /// engine.
    applied: Progress,
    flush_point: Progress,
    stored: Progress,
    size: (u64, u64),
    /// The index as of which the header was written when these cells were loaded.
    newest_loaded: LogIndex,
}

/// The first bytes of its key, for sorting, and the cell.
type FlushEntry = (u128, Cell);

#[derive(Clone, Copy)]
struct Progress {
    position: LogStart,
    patches: u64,
}

impl Cells {
    /// Whether this log entry is a patch fragment.
    #[must_use]
    pub fn takes(payload: &[u8]) -> bool {
        matches!(payload.first(), Some(&(LAST_FRAGMENT | PARTIAL_FRAGMENT)))
    }

    /// Whether this engine holds a keyspace.
    pub fn are_in(engine: &dyn Engine) -> Result<bool, EngineError> {
        Ok(read(engine, &[HEADER])?.is_some())
    }

    /// A stored value without the index as of which it was written, which differs between replicas.
    #[must_use]
    pub fn without_index(value: &[u8]) -> &[u8] {
        &value[..value.len().saturating_sub(size_of::<u64>())]
    }

    /// Opens the cells of an engine that has applied all entries up to `at`.
    pub fn load(engine: Arc<dyn Engine>, at: LogStart, seed: u64) -> Result<Self, EngineError> {
        let (header, as_of) = read(&*engine, &[HEADER])?.unzip();
        let header = Header::of_cell(header.as_deref())?;
        let start = Progress { position: at, patches: 0 };
        Ok(Cells {
            engine,
            fragments: Vec::new(),
            seed: Seed(seed),
            buffered: HashTable::new(),
            buffered_bytes: 0,
            max_buffered_bytes: MAX_BUFFERED_BYTES,
            age: 0,
            ticked_patches: 0,
            flushing: Vec::new(),
            flushing_bytes: 0,
            flush_debt: 0,
            applied: start,
            flush_point: start,
            stored: start,
            size: size_in(&header),
            newest_loaded: as_of.unwrap_or_default(),
        })
    }

    /// Must get every committed entry. One that is not a fragment discards a former leader's incomplete
    /// patch.
    pub fn apply(&mut self, position: LogStart, payload: &[u8]) -> Result<(), EngineError> {
        let mut fragments = std::mem::take(&mut self.fragments);
        match payload {
            [LAST_FRAGMENT, patch @ ..] if fragments.is_empty() => {
                self.patch(position.index, patch)?
            }
            [LAST_FRAGMENT, fragment @ ..] => {
                fragments.extend_from_slice(fragment);
                self.patch(position.index, &fragments)?;
            }
            [PARTIAL_FRAGMENT, fragment @ ..] => {
                fragments.extend_from_slice(fragment);
                self.fragments = fragments;
                return Ok(());
            }
            _ => {}
        }
        self.applied.position = position;
        Ok(())
    }

    fn patch(&mut self, index: LogIndex, mut patch: &[u8]) -> Result<(), EngineError> {
        self.buffered_bytes += patch.len();
        let mut edits = Vec::with_capacity(EDIT_BATCH);
        while !patch.is_empty() {
            while !patch.is_empty() && edits.len() < EDIT_BATCH {
                let (key, edit) = Edit::read(&mut patch).ok_or_else(|| mismatch(index))?;
                edits.push((self.seed.hash(key), key, edit));
            }
            // A tight loop lets the cache misses overlap.
            let found = edits.iter().filter_map(|edit| self.buffered.find(edit.0, |_| true));
            std::hint::black_box(found.fold(0, |sum, cell| sum ^ cell.key().first().unwrap_or(&0)));
            let moved = edits.iter().filter_map(|(hash, _, edit)| match edit {
                Edit::Splice(span, new) if span.len() != new.len() => {
                    self.buffered.find(*hash, |_| true)?.value()?.get(span.start..)
                }
                _ => None,
            });
            moved.for_each(prefetch);
            edits.drain(..).try_for_each(|(hash, key, edit)| self.edit(index, hash, key, edit))?;
        }
        Ok(())
    }

    fn edit(
        &mut self,
        index: LogIndex,
        hash: u64,
        key: &[u8],
        edit: Edit<'_>,
    ) -> Result<(), EngineError> {
        if let ([HEADER], Edit::Put(header)) = (key, &edit) {
            let header = Header::of_cell(Some(header))?;
            (self.applied.patches, self.size) = (header.patches, size_in(&header));
        }
        if let Some(cell) = self.buffered.find_mut(hash, |cell| cell.has_key(key)) {
            return cell.apply(&edit).ok_or_else(|| mismatch(index));
        }
        let cell = match edit {
            Edit::Delete => Cell::new(key, None),
            Edit::Put(value) => Cell::new(key, Some(value)),
            Edit::Splice(..) => {
                let Some(mut cell) = self.before(index, key)? else { return Ok(()) };
                self.buffered_bytes += cell.heap_bytes();
                cell.apply(&edit).ok_or_else(|| mismatch(index))?;
                cell
            }
        };
        self.buffered.insert_unique(hash, cell, |cell| self.seed.hash(cell.key()));
        self.flush_debt += 1;
        Ok(())
    }

    /// A cell as it was before this entry; `None` if the engine is past that.
    fn before(&self, index: LogIndex, key: &[u8]) -> Result<Option<Cell>, EngineError> {
        let wanted = (key_prefix(key), key);
        if let Ok(at) = self.flushing.binary_search_by(|cell| wanted.cmp(&(cell.0, cell.1.key()))) {
            return Ok(self.flushing[at].1.value().map(|value| Cell::new(key, Some(value))));
        }
        let stored = read(&*self.engine, key)?.filter(|(_, as_of)| *as_of < index);
        Ok(stored.map(|(value, _)| Cell::new(key, Some(&value))))
    }

    /// Flushes sooner, so that about this much is buffered.
    pub fn limit_buffer(&mut self, bytes: usize) {
        self.max_buffered_bytes = bytes.clamp(MIN_BUFFERED_BYTES, MAX_BUFFERED_BYTES);
    }

    /// Advances time by one tick, and returns whether a flush is due.
    pub fn tick(&mut self) -> bool {
        let before = std::mem::replace(&mut self.ticked_patches, self.applied.patches);
        if !self.buffered.is_empty() {
            self.age +=
                if self.applied.patches >= before + BUSY_PATCHES { 1 } else { IDLE_TICK_WEIGHT };
        }
        self.is_due()
    }

    /// Whether there is something to write now.
    #[must_use]
    pub fn is_due(&self) -> bool {
        !self.flushing.is_empty()
            || self.age >= MAX_BUFFER_TICKS
            || self.buffered.len()
                >= MAX_BUFFERED_CELLS.min(self.max_buffered_bytes / BYTES_PER_CELL)
            || self.buffered_bytes >= self.max_buffered_bytes
    }

    /// Adds the due cells, or all of them, to a batch that must be written before the next `apply`. Returns
    /// the log position up to which the engine is then complete.
    pub fn write(&mut self, all: bool, batch: &mut WriteBatch) -> LogStart {
        let flush_debt = std::mem::take(&mut self.flush_debt);
        if all {
            self.flush(usize::MAX, batch);
        }
        if self.flushing.is_empty() && (all || self.buffered.is_empty() || self.is_due()) {
            let count = self.buffered.len();
            self.flushing =
                self.buffered.drain().map(|cell| (key_prefix(cell.key()), cell)).collect();
            self.flushing
                .sort_unstable_by(|a, b| b.0.cmp(&a.0).then_with(|| b.1.key().cmp(a.1.key())));
            self.buffered.shrink_to(count, |cell| self.seed.hash(cell.key()));
            self.flushing_bytes = self.buffered_bytes;
            (self.flush_point, self.age, self.buffered_bytes) = (self.applied, 0, 0);
        }
        self.flush(if all { usize::MAX } else { CELLS_PER_TURN + 2 * flush_debt }, batch);
        self.stored.position
    }

    fn flush(&mut self, max_count: usize, batch: &mut WriteBatch) {
        let as_of = self.flush_point.position.index.0.to_le_bytes();
        let from = self.flushing.len().saturating_sub(max_count);
        let length = |(_, cell): &FlushEntry| {
            cell.key().len() + cell.value().map_or(0, |value| value.len() + as_of.len())
        };
        let mut all = BytesMut::with_capacity(self.flushing[from..].iter().map(length).sum());
        for (_, cell) in self.flushing.drain(from..).rev() {
            all.extend_from_slice(cell.key());
            let key = all.split();
            match cell.value() {
                Some(value) => {
                    all.extend_from_slice(value);
                    all.extend_from_slice(&as_of);
                    batch.put(Space::Data, key, all.split());
                }
                None => batch.delete(Space::Data, key),
            }
        }
        if self.flushing.is_empty() {
            (self.stored, self.flushing_bytes) = (self.flush_point, 0);
            // The next flush allocates its own list.
            self.flushing = Vec::new();
        }
    }

    /// An upper estimate of the size of the cells that the engine has yet to get.
    #[must_use]
    pub fn unwritten_bytes(&self) -> usize {
        self.fragments.len() + self.buffered_bytes + self.flushing_bytes
    }

    /// The number of patches that are completely in the engine.
    #[must_use]
    pub fn stored_patches(&self) -> u64 {
        self.stored.patches
    }

    /// The newest log index of any cell when they were loaded. Every flush writes the header first.
    #[must_use]
    pub fn newest_loaded(&self) -> LogIndex {
        self.newest_loaded
    }

    /// How many keys there are, and how many bytes.
    #[must_use]
    pub fn size(&self) -> (u64, u64) {
        self.size
    }
}

/// A cell of the engine, and the index as of which it was written.
pub(crate) fn read(
    engine: &dyn Engine,
    key: &[u8],
) -> Result<Option<(Bytes, LogIndex)>, EngineError> {
    let Some(mut cell) = engine.get(Space::Data, key)? else { return Ok(None) };
    let as_of = *cell.last_chunk().ok_or_else(|| corruption("a stored record is too short"))?;
    cell.truncate(cell.len() - size_of::<u64>());
    Ok(Some((cell, LogIndex(u64::from_le_bytes(as_of)))))
}

fn mismatch(index: LogIndex) -> EngineError {
    corruption(format!("log entry {index} does not match the stored records"))
}

fn size_in(header: &Header) -> (u64, u64) {
    (header.databases.0.iter().map(|database| database.keys).sum(), header.bytes)
}

fn key_prefix(key: &[u8]) -> u128 {
    let (mut bytes, length) = ([0; 16], key.len().min(16));
    bytes[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(bytes)
}

/// A flush starts at any of these limits. Lower ones rewrite hot keys more often; higher ones cost memory
/// and failover time.
const MAX_BUFFER_TICKS: u32 = 500;
const MAX_BUFFERED_CELLS: usize = 110_000;
const MAX_BUFFERED_BYTES: usize = 32 * 1024 * 1024;
const MIN_BUFFERED_BYTES: usize = 256 * 1024;

/// What a short cell takes in a map that is partly empty.
const BYTES_PER_CELL: usize = 96;

/// A tick with fewer patches counts as `IDLE_TICK_WEIGHT` ticks, so that flushes fall between bursts.
const BUSY_PATCHES: u64 = 5;
const IDLE_TICK_WEIGHT: u32 = 5;

const CELLS_PER_TURN: usize = 64;
const EDIT_BATCH: usize = 128;
