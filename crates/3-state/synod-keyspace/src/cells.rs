//! [`Cells`]: what every replica does with committed patches. It gathers changed cells for a moment, and
//! gives them to the engine in order, a few each turn; the log has them meanwhile.
//!
//! So the engine may hold cells that are newer than the position which is stored with it. Each has the
//! index as of which it was written, and when the log is applied again, a splice that it has already is
//! left out.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use hashbrown::HashTable;
use synod_base::{LogIndex, LogStart};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use crate::cell::{Cell, prefetch};
use crate::fail::damaged;
use crate::hashing::Seed;
use crate::head::{HEAD, Head};
use crate::patch::{EARLY_PIECE, Edit, LAST_PIECE};

/// See the module's text.
pub struct Cells {
    engine: Arc<dyn Engine>,
    /// Of a patch whose end has yet to come.
    pieces: Vec<u8>,
    seed: Seed,
    gathered: HashTable<Cell>,
    gathered_bytes: usize,
    /// Ticks since the first was gathered, and patches applied by the last tick.
    age: u32,
    ticked_patches: u64,
    /// On their way to the engine, the last first.
    leaving: Vec<Leaving>,
    /// Their size when the first of them left.
    leaving_bytes: usize,
    /// So many were gathered since some last left.
    owed: usize,
    /// How far whole patches are applied, are among those that leave, and are in the engine.
    applied: Progress,
    cut: Progress,
    stored: Progress,
    size: (u64, u64),
}

/// The first bytes of its key, for sorting, and the cell.
type Leaving = (u128, Cell);

#[derive(Clone, Copy)]
struct Progress {
    position: LogStart,
    patches: u64,
}

impl Cells {
    /// Whether this entry's payload is for cells.
    #[must_use]
    pub fn takes(payload: &[u8]) -> bool {
        matches!(payload.first(), Some(&(LAST_PIECE | EARLY_PIECE)))
    }

    /// Whether this engine has any.
    pub fn are_in(engine: &dyn Engine) -> Result<bool, EngineError> {
        Ok(read(engine, &[HEAD])?.is_some())
    }

    /// Those of an engine that has all entries up to this position.
    pub fn load(engine: Arc<dyn Engine>, at: LogStart, seed: u64) -> Result<Self, EngineError> {
        let head = Head::of_cell(read(&*engine, &[HEAD])?.map(|cell| cell.0).as_deref())?;
        let start = Progress { position: at, patches: 0 };
        Ok(Cells {
            engine,
            pieces: Vec::new(),
            seed: Seed(seed),
            gathered: HashTable::new(),
            gathered_bytes: 0,
            age: 0,
            ticked_patches: 0,
            leaving: Vec::new(),
            leaving_bytes: 0,
            owed: 0,
            applied: start,
            cut: start,
            stored: start,
            size: size_in(&head),
        })
    }

    /// Every committed entry comes here. One that is no piece ends a patch whose leader has gone.
    pub fn apply(&mut self, position: LogStart, payload: &[u8]) -> Result<(), EngineError> {
        let mut pieces = std::mem::take(&mut self.pieces);
        match payload {
            [LAST_PIECE, patch @ ..] if pieces.is_empty() => self.patch(position.index, patch)?,
            [LAST_PIECE, piece @ ..] => {
                pieces.extend_from_slice(piece);
                self.patch(position.index, &pieces)?;
            }
            [EARLY_PIECE, piece @ ..] => {
                pieces.extend_from_slice(piece);
                self.pieces = pieces;
                return Ok(());
            }
            _ => {}
        }
        self.applied.position = position;
        Ok(())
    }

    fn patch(&mut self, index: LogIndex, mut patch: &[u8]) -> Result<(), EngineError> {
        self.gathered_bytes += patch.len();
        let mut edits = Vec::with_capacity(EDITS_AT_ONCE);
        while !patch.is_empty() {
            while !patch.is_empty() && edits.len() < EDITS_AT_ONCE {
                let (key, edit) = Edit::read(&mut patch).ok_or_else(|| misfit(index))?;
                edits.push((self.seed.hash(key), key, edit));
            }
            // In a loop that does nothing else, the waits for memory overlap.
            let found = edits.iter().filter_map(|edit| self.gathered.find(edit.0, |_| true));
            std::hint::black_box(found.fold(0, |sum, cell| sum ^ cell.key().first().unwrap_or(&0)));
            let moved = edits.iter().filter_map(|(hash, _, edit)| match edit {
                Edit::Splice(span, new) if span.len() != new.len() => {
                    self.gathered.find(*hash, |_| true)?.value()?.get(span.start..)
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
        if let ([HEAD], Edit::Put(head)) = (key, &edit) {
            let head = Head::of_cell(Some(head))?;
            (self.applied.patches, self.size) = (head.patches, size_in(&head));
        }
        if let Some(cell) = self.gathered.find_mut(hash, |cell| cell.has_key(key)) {
            return cell.apply(&edit).ok_or_else(|| misfit(index));
        }
        let cell = match edit {
            Edit::Delete => Cell::new(key, None),
            Edit::Put(value) => Cell::new(key, Some(value)),
            Edit::Splice(..) => {
                let Some(mut cell) = self.before(index, key)? else { return Ok(()) };
                self.gathered_bytes += cell.heap_bytes();
                cell.apply(&edit).ok_or_else(|| misfit(index))?;
                cell
            }
        };
        self.gathered.insert_unique(hash, cell, |cell| self.seed.hash(cell.key()));
        self.owed += 1;
        Ok(())
    }

    /// A cell as it was before this entry; `None` if the engine is past that.
    fn before(&self, index: LogIndex, key: &[u8]) -> Result<Option<Cell>, EngineError> {
        let wanted = (beginning(key), key);
        if let Ok(at) = self.leaving.binary_search_by(|cell| wanted.cmp(&(cell.0, cell.1.key()))) {
            return Ok(self.leaving[at].1.value().map(|value| Cell::new(key, Some(value))));
        }
        let stored = read(&*self.engine, key)?.filter(|(_, as_of)| *as_of < index);
        Ok(stored.map(|(value, _)| Cell::new(key, Some(&value))))
    }

    /// Time passes. Whether there is something to write now.
    pub fn tick(&mut self) -> bool {
        let before = std::mem::replace(&mut self.ticked_patches, self.applied.patches);
        if !self.gathered.is_empty() {
            self.age += if self.applied.patches >= before + BUSY_PATCHES { 1 } else { CALM_TICK };
        }
        self.is_due()
    }

    /// Whether there is something to write now.
    #[must_use]
    pub fn is_due(&self) -> bool {
        !self.leaving.is_empty()
            || self.age >= GATHER_TICKS
            || self.gathered.len() >= GATHER_CELLS
            || self.gathered_bytes >= GATHER_BYTES
    }

    /// Adds what is due, or all, to a batch that the engine gets before anything further is applied. With it
    /// the engine has all entries up to the position that comes back.
    pub fn write(&mut self, all: bool, batch: &mut WriteBatch) -> LogStart {
        let owed = std::mem::take(&mut self.owed);
        if all {
            self.let_go(usize::MAX, batch);
        }
        if self.leaving.is_empty() && (all || self.gathered.is_empty() || self.is_due()) {
            let count = self.gathered.len();
            self.leaving =
                self.gathered.drain().map(|cell| (beginning(cell.key()), cell)).collect();
            self.leaving
                .sort_unstable_by(|a, b| b.0.cmp(&a.0).then_with(|| b.1.key().cmp(a.1.key())));
            self.gathered.shrink_to(count, |cell| self.seed.hash(cell.key()));
            self.leaving_bytes = self.gathered_bytes;
            (self.cut, self.age, self.gathered_bytes) = (self.applied, 0, 0);
        }
        self.let_go(if all { usize::MAX } else { CELLS_PER_TURN + 2 * owed }, batch);
        self.stored.position
    }

    fn let_go(&mut self, most: usize, batch: &mut WriteBatch) {
        let as_of = self.cut.position.index.0.to_le_bytes();
        let from = self.leaving.len().saturating_sub(most);
        let length = |(_, cell): &Leaving| {
            cell.key().len() + cell.value().map_or(0, |value| value.len() + as_of.len())
        };
        let mut all = BytesMut::with_capacity(self.leaving[from..].iter().map(length).sum());
        for (_, cell) in self.leaving.drain(from..).rev() {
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
        if self.leaving.is_empty() {
            (self.stored, self.leaving_bytes) = (self.cut, 0);
        }
    }

    /// An upper estimate of the size of the cells that the engine has yet to get.
    #[must_use]
    pub fn unwritten_bytes(&self) -> usize {
        self.gathered_bytes + self.leaving_bytes
    }

    /// The engine has at least so many patches.
    #[must_use]
    pub fn stored_patches(&self) -> u64 {
        self.stored.patches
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
    let as_of = *cell.last_chunk().ok_or_else(|| damaged("a stored record is too short"))?;
    cell.truncate(cell.len() - size_of::<u64>());
    Ok(Some((cell, LogIndex(u64::from_le_bytes(as_of)))))
}

fn misfit(index: LogIndex) -> EngineError {
    damaged(format!("log entry {index} does not match the stored records"))
}

fn size_in(head: &Head) -> (u64, u64) {
    (head.databases.0.iter().map(|database| database.keys).sum(), head.bytes)
}

fn beginning(key: &[u8]) -> u128 {
    let (mut bytes, length) = ([0; 16], key.len().min(16));
    bytes[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(bytes)
}

/// Cells are gathered until one of these is reached. Less writes a busy key more often; more costs memory,
/// and time when leadership changes.
const GATHER_TICKS: u32 = 500;
const GATHER_CELLS: usize = 110_000;
const GATHER_BYTES: usize = 32 * 1024 * 1024;

/// A tick with fewer patches counts so many times: the engine's work is best done between bursts.
const BUSY_PATCHES: u64 = 5;
const CALM_TICK: u32 = 5;

const CELLS_PER_TURN: usize = 64;
const EDITS_AT_ONCE: usize = 128;
