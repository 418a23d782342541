//! [`Store`]: the cells as a leader sees them, with all that it has changed, committed or not. Every change
//! goes into the next patch, and can be taken back until its command has ended.

mod cache;
mod filter;
mod listing;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::Wire;
use synod_resp::limits::{MAX_CHANGE_BYTES, MAX_READ_BYTES};
use synod_storage::engine::{Engine, EngineError};

use crate::cell::Cell;
use crate::fail::{Fail, Halt, Result, damaged};
use crate::head::{HEAD, Head, KEY};
use crate::patch::{EARLY_PIECE, Edit, LAST_PIECE};
use cache::Cache;
use listing::Made;

/// See the module's text.
pub(crate) struct Store {
    pub head: Head,
    pub cache: Cache,
    made: Made,
    patch: Vec<u8>,
    /// The opposite of each edit of this command, and where each begins.
    undo: Vec<u8>,
    undo_starts: Vec<usize>,
    /// All work so far, in bytes read or what costs as much.
    pub spent: usize,
    /// What was spent, and the length of the patch, when this command began.
    began: (usize, usize),
}

/// To go back to.
pub(crate) struct Savepoint {
    head: Head,
    patch: usize,
    edits: usize,
}

impl Store {
    /// The engine must have every patch so far.
    pub fn open(engine: Arc<dyn Engine>, seed: u64) -> Result<Self, EngineError> {
        let mut cache = Cache::new(engine, seed);
        let head = Head::of_cell(cache.slot(&[HEAD])?.0.cell.value())?;
        let (made, patch, undo, undo_starts) = Default::default();
        Ok(Store { head, cache, made, patch, undo, undo_starts, spent: 0, began: (0, 0) })
    }

    pub fn cell(&mut self, key: &[u8]) -> Result<Option<&[u8]>> {
        self.spend(CELL_COST)?;
        Ok(self.cache.slot(key)?.0.cell.value())
    }

    pub fn put_cell(&mut self, key: &[u8], cell: &[u8]) -> Result<()> {
        self.edit(key, Edit::Put(cell))
    }

    pub fn delete_cell(&mut self, key: &[u8]) -> Result<()> {
        self.edit(key, Edit::Delete)
    }

    pub fn splice(&mut self, key: &[u8], span: Range<usize>, bytes: &[u8]) -> Result<()> {
        self.edit(key, Edit::Splice(span, bytes))
    }

    fn edit(&mut self, key: &[u8], edit: Edit<'_>) -> Result<()> {
        if self.patch.len() - self.began.1 > MAX_CHANGE_BYTES {
            return Err(exceeded("change", MAX_CHANGE_BYTES));
        }
        self.spent += match edit {
            Edit::Put(bytes) | Edit::Splice(_, bytes) => CELL_COST + bytes.len() / 2,
            Edit::Delete => CELL_COST,
        };
        let (slot, load) = self.cache.slot(key)?;
        let opposite = match (&edit, slot.cell.value()) {
            (Edit::Delete, None) => return Ok(()),
            (Edit::Splice(span, bytes), cell) => {
                let old = cell.and_then(|cell| cell.get(span.clone()));
                let old = old.ok_or_else(|| damaged("a stored record is shorter than expected"))?;
                Edit::Splice(span.start..span.start + bytes.len(), old)
            }
            (_, cell) => cell.map_or(Edit::Delete, Edit::Put),
        };
        self.undo_starts.push(self.undo.len());
        opposite.write(key, &mut self.undo);
        edit.write(key, &mut self.patch);
        slot.patch = self.head.patches + 1;
        if slot.cell.value().is_none() && key[0] == KEY {
            self.made.add(key, slot.patch);
        }
        let size = |cell: &Cell| cell.value().map_or(0, |value| key.len() + value.len());
        let (before, heap_bytes) = (size(&slot.cell), slot.cell.heap_bytes());
        slot.cell.apply(&edit).expect("its opposite was found");
        let after = size(&slot.cell);
        *load += slot.cell.heap_bytes().saturating_sub(heap_bytes);
        self.head.bytes = self.head.bytes + after as u64 - before as u64;
        Ok(())
    }

    /// Counts work, or memory, against what one command may take. Trees and strings count what they give.
    pub fn spend(&mut self, bytes: usize) -> Result<()> {
        if bytes > MAX_READ_BYTES || self.spent - self.began.0 + bytes > MAX_READ_BYTES {
            return Err(exceeded("process", MAX_READ_BYTES));
        }
        self.spent += bytes;
        Ok(())
    }

    /// What was changed stays, and limits count anew.
    pub fn settle(&mut self) {
        self.undo.clear();
        self.undo.shrink_to(KEPT_BYTES);
        self.undo_starts.clear();
        self.began = (self.spent, self.patch.len());
    }

    pub fn savepoint(&self) -> Savepoint {
        Savepoint { head: self.head, patch: self.patch.len(), edits: self.undo_starts.len() }
    }

    pub fn roll_back(&mut self, to: &Savepoint) {
        for start in self.undo_starts.drain(to.edits..).rev() {
            let (key, edit) = Edit::read(&mut &self.undo[start..]).expect("it was written here");
            let (slot, _) = self.cache.slot(key).expect("a changed cell stays in memory");
            slot.cell.apply(&edit).expect("it is the opposite of the last edit");
            self.undo.truncate(start);
        }
        self.patch.truncate(to.patch);
        self.head = to.head;
    }

    /// For a change of the head alone, which would not make a patch.
    pub fn head_changed(&mut self) {
        Edit::Put(&self.head.to_bytes()).write(&[HEAD], &mut self.patch);
    }

    pub fn patch_bytes(&self) -> usize {
        self.patch.len()
    }

    /// All changes since the last call, as payloads of entries of about so many bytes.
    pub fn take_patch(&mut self, piece_bytes: usize) -> Vec<Bytes> {
        if self.patch.is_empty() {
            return Vec::new();
        }
        self.head.patches += 1;
        self.head_changed();
        let last = (self.patch.len() - 1) / piece_bytes;
        let pieces = self.patch.chunks(piece_bytes).enumerate().map(|(number, piece)| {
            [&[if number == last { LAST_PIECE } else { EARLY_PIECE }], piece].concat().into()
        });
        let pieces = pieces.collect();
        self.patch.clear();
        self.patch.shrink_to(KEPT_BYTES);
        self.settle();
        pieces
    }

    /// Once a turn.
    pub fn tend_filter(&mut self) -> Result<(), EngineError> {
        let cache = &mut self.cache;
        cache.filter.tend(&*cache.engine, &self.head.databases.0, cache.budget_bytes / 8)
    }

    /// The engine has so many patches.
    pub fn on_stored(&mut self, patches: u64) {
        self.cache.on_stored(patches);
        self.made.on_stored(patches);
    }
}

pub(crate) fn exceeded(what: &str, bytes: usize) -> Fail {
    let limit = format!("a command, script or transaction may {what} at most {} MiB", bytes >> 20);
    Halt::Exceeded(format!("ERR limit exceeded: {limit}; nothing was changed")).into()
}

/// What a look at a cell is worth, and an element that a command is given, in bytes.
const CELL_COST: usize = 32;
pub(crate) const ELEMENT_COST: usize = 64;

/// Buffers keep so much room.
const KEPT_BYTES: usize = 256 * 1024;

#[cfg(test)]
mod tests;
