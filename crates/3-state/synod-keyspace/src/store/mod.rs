//! [`Store`]: the leader's view of the cells, including uncommitted changes. Every edit is appended to the
//! next patch and can be undone until its command ends.

mod cache;
mod filter;
mod listing;
mod packed;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use synod_storage::engine::{Engine, EngineError};

use crate::cell::Cell;
use crate::error::{CommandError, Halt, Result, corruption, needs_turn};
use crate::header::{HEADER, Header, KEY};
use crate::patch::{Edit, LAST_FRAGMENT, PARTIAL_FRAGMENT};
use crate::settings::Settings;
use cache::Cache;
use listing::UnflushedKeys;

/// Cached cells, the patch being built, and the undo log of the current command.
pub(crate) struct Store {
    pub header: Header,
    pub settings: Settings,
    pub cache: Cache,
    unflushed_keys: UnflushedKeys,
    patch: Vec<u8>,
    /// The inverse of each edit of the current command.
    undo: Vec<u8>,
    undo_starts: Vec<usize>,
    /// The cumulative work, in units of one byte read.
    pub cost: usize,
    /// `cost` and the patch length when the current command began.
    command_start: (usize, usize),
    /// The current command fails if `cost` would exceed this.
    cost_limit: usize,
    /// Whether the per-command limits apply.
    pub has_limits: bool,
    /// Set during a direct read or write, which must not read the engine.
    pub is_cache_only: bool,
}

/// A state within the current command that `roll_back` can restore.
pub(crate) struct Savepoint {
    header: Header,
    patch: usize,
    edits: usize,
}

impl Store {
    /// The engine must have every patch so far.
    pub fn open(engine: Arc<dyn Engine>, seed: u64) -> Result<Self, EngineError> {
        let mut cache = Cache::new(engine, seed);
        let header = Header::of_cell(cache.value(&[HEADER])?)?;
        let (unflushed_keys, patch, undo, undo_starts) = Default::default();
        Ok(Store {
            header,
            cache,
            unflushed_keys,
            patch,
            undo,
            undo_starts,
            cost: 0,
            command_start: (0, 0),
            has_limits: true,
            is_cache_only: false,
            cost_limit: Settings::default().access_bytes,
            settings: Settings::default(),
        })
    }

    pub fn cell(&mut self, key: &[u8]) -> Result<Option<&[u8]>> {
        self.charge(CELL_COST)?;
        if self.is_cache_only {
            return self.cache.cached(key).ok_or_else(needs_turn);
        }
        Ok(self.cache.value(key)?)
    }

    /// Like `cell`, but compiled for the key of a page.
    #[inline(always)]
    pub fn page(&mut self, key: &[u8; 9]) -> Result<Option<&[u8]>> {
        if self.is_cache_only {
            return self.cell(key);
        }
        self.charge(CELL_COST)?;
        Ok(self.cache.slot(key)?.0.cell.value())
    }

    /// A splice of one byte. Most edits of a tree are such changes of an item count.
    #[inline(always)]
    pub fn set_page_byte(&mut self, key: &[u8; 9], at: usize, new: u8) -> Result<()> {
        self.check_edit(key)?;
        self.cost += CELL_COST;
        let (slot, _) = self.cache.slot(key)?;
        let byte = slot.cell.byte_mut(at).ok_or_else(too_short)?;
        let old = std::mem::replace(byte, new);
        slot.patch = self.header.patches + 1;
        self.undo_starts.push(self.undo.len());
        Edit::Splice(at..at + 1, &[old]).write(key, &mut self.undo);
        Edit::Splice(at..at + 1, &[new]).write(key, &mut self.patch);
        Ok(())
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

    /// Keeps a cell in memory until the next patch is stored, so that an edit needs no read.
    pub fn pin(&mut self, key: &[u8]) -> Result<()> {
        self.check_edit(key)?;
        self.cache.slot(key)?.0.patch = self.header.patches + 1;
        Ok(())
    }

    #[inline(always)]
    fn check_edit(&mut self, key: &[u8]) -> Result<()> {
        if self.is_cache_only && self.cache.cached(key).is_none() {
            return Err(needs_turn());
        } else if self.changed_bytes() > self.settings.change_bytes && self.has_limits {
            let limit = format!("{} MiB (max-change-bytes)", self.settings.change_bytes >> 20);
            return Err(exceeded(&format!(
                "a command, script or transaction may change at most {limit}"
            )));
        }
        Ok(())
    }

    fn edit(&mut self, key: &[u8], edit: Edit<'_>) -> Result<()> {
        self.check_edit(key)?;
        self.cost += match edit {
            Edit::Put(bytes) | Edit::Splice(_, bytes) => CELL_COST + bytes.len() / 2,
            Edit::Delete => CELL_COST,
        };
        let (slot, loads) = self.cache.slot(key)?;
        let inverse = match (&edit, slot.cell.value()) {
            (Edit::Delete, None) => return Ok(()),
            (Edit::Splice(span, bytes), cell) => {
                let old = cell.and_then(|cell| cell.get(span.clone())).ok_or_else(too_short)?;
                Edit::Splice(span.start..span.start + bytes.len(), old)
            }
            (_, cell) => cell.map_or(Edit::Delete, Edit::Put),
        };
        self.undo_starts.push(self.undo.len());
        inverse.write(key, &mut self.undo);
        edit.write(key, &mut self.patch);
        slot.patch = self.header.patches + 1;
        if slot.cell.value().is_none() && key[0] == KEY {
            self.unflushed_keys.add(key, slot.patch);
        }
        let size = |cell: &Cell| cell.value().map_or(0, |value| key.len() + value.len());
        let (before, heap_bytes) = (size(&slot.cell), slot.cell.heap_bytes());
        slot.cell.apply(&edit).expect("its opposite was found");
        let after = size(&slot.cell);
        for load in loads {
            *load += slot.cell.heap_bytes().saturating_sub(heap_bytes);
        }
        self.header.bytes = self.header.bytes + after as u64 - before as u64;
        Ok(())
    }

    /// Charges work or memory against the per-command limit. Trees and strings charge for what they return.
    #[inline]
    pub fn charge(&mut self, bytes: usize) -> Result<()> {
        if self.cost.saturating_add(bytes) > self.cost_limit && self.has_limits {
            return Err(self.access_exceeded());
        }
        self.cost += bytes;
        Ok(())
    }

    /// Discards the undo log and resets the per-command limits.
    pub fn end_command(&mut self) {
        self.undo.clear();
        self.undo.shrink_to(RETAINED_BYTES);
        self.undo_starts.clear();
        self.command_start = (self.cost, self.patch.len());
        self.cache.first_new_id = self.header.next_id;
        self.renew_access_limit();
    }

    /// Before each command of a script or a transaction.
    pub fn renew_access_limit(&mut self) {
        let bytes = self.settings.access_bytes;
        self.cost_limit =
            (self.cost + bytes).min(self.command_start.0 + SCRIPT_ACCESS_FACTOR * bytes);
    }

    #[cold]
    pub fn access_exceeded(&self) -> CommandError {
        let limit = format!("{} MiB (max-access-bytes)", self.settings.access_bytes >> 20);
        let total = format!("a script or transaction {SCRIPT_ACCESS_FACTOR} times that");
        exceeded(&format!("a command may process at most {limit}, and {total}"))
    }

    pub fn savepoint(&self) -> Savepoint {
        Savepoint { header: self.header, patch: self.patch.len(), edits: self.undo_starts.len() }
    }

    pub fn roll_back(&mut self, to: &Savepoint) {
        for start in self.undo_starts.drain(to.edits..).rev() {
            let (key, edit) = Edit::read(&mut &self.undo[start..]).expect("it was written here");
            let (slot, _) = self.cache.slot(key).expect("a changed cell stays in memory");
            // A listing may have forgotten the key while it was deleted.
            if slot.cell.value().is_none() && key[0] == KEY {
                self.unflushed_keys.add(key, slot.patch);
            }
            slot.cell.apply(&edit).expect("it is the opposite of the last edit");
            self.undo.truncate(start);
        }
        self.patch.truncate(to.patch);
        self.header = to.header;
    }

    /// Forces a patch when only the header has changed.
    pub fn mark_header_changed(&mut self) {
        Edit::Put(&self.header.to_cell()).write(&[HEADER], &mut self.patch);
    }

    /// The part of the patch that the current command, script or transaction has written.
    pub fn changed_bytes(&self) -> usize {
        self.patch.len() - self.command_start.1
    }

    pub fn patch_bytes(&self) -> usize {
        self.patch.len()
    }

    /// Returns all changes since the last call, as log payloads of about `fragment_bytes` each.
    pub fn take_patch(&mut self, fragment_bytes: usize) -> Vec<Bytes> {
        if self.patch.is_empty() {
            return Vec::new();
        }
        self.header.patches += 1;
        self.mark_header_changed();
        let last = (self.patch.len() - 1) / fragment_bytes;
        let fragments = self.patch.chunks(fragment_bytes).enumerate().map(|(number, fragment)| {
            [&[if number == last { LAST_FRAGMENT } else { PARTIAL_FRAGMENT }], fragment]
                .concat()
                .into()
        });
        let fragments = fragments.collect();
        self.patch.clear();
        self.patch.shrink_to(RETAINED_BYTES);
        self.end_command();
        fragments
    }

    /// Once a turn.
    pub fn maintain_filter(&mut self) -> Result<(), EngineError> {
        let cache = &mut self.cache;
        cache.filter.maintain(&*cache.engine, &self.header.databases.0, cache.budget_bytes / 8)
    }

    /// Reports how many patches the engine contains.
    pub fn on_stored(&mut self, patches: u64) {
        self.cache.on_stored(patches);
        self.unflushed_keys.on_stored(patches);
    }
}

fn too_short() -> EngineError {
    corruption("a stored record is shorter than expected")
}

fn exceeded(limit: &str) -> CommandError {
    Halt::Exceeded(format!("ERR limit exceeded: {limit}; nothing was changed")).into()
}

/// A script or a transaction may access this many times as much as one command.
pub(crate) const SCRIPT_ACCESS_FACTOR: usize = 16;

/// The cost of a cell access, in units of one byte read.
const CELL_COST: usize = 32;
pub(crate) const ELEMENT_COST: usize = 64;

/// The capacity that buffers keep between uses.
const RETAINED_BYTES: usize = 256 * 1024;

#[cfg(test)]
mod tests;
