//! [`Indexes`]: the secondary indexes of a partition. `indexes/scan.rs` reads them.
//!
//! An index has an entry for exactly the stored rows that its build has passed, whether or not the partition
//! serves them. `write_row` keeps that true, so transactions, expiry and handovers need nothing else. Each
//! page of a build is a command, and so is ordered with the writes.

mod scan;
#[cfg(test)]
mod tests;
mod verify;

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_request::rows::{
    Answer, INDEX_NUMBER_BYTES, IndexDefinition, IndexSet, Key, MAX_PAGE_ROWS, Span,
};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use super::{Rows, decode};
pub use verify::verify_indexes;

#[derive(Default)]
pub(super) struct Indexes {
    record: Record,
    /// The stored keys of the entries that were added (true) or removed, and are not in the engine yet.
    pub unwritten: BTreeMap<Key, bool>,
    /// The engine lacks a change of the record.
    is_changed: bool,
}

/// A partition stores it only once its table has had an index.
#[derive(Default)]
pub(super) struct Record {
    version: u64,
    indexes: Vec<LocalIndex>,
    next_number: u32,
    /// The stored keys of deleted indexes that have yet to be removed.
    garbage: Vec<Span>,
    /// Of all stored entries.
    size_bytes: u64,
}

#[derive(Clone)]
struct LocalIndex {
    definition: IndexDefinition,
    /// It starts the stored keys of the entries, and is never reused in this partition.
    number: u32,
    /// The first row that the build has not passed. `None` once it is complete.
    unbuilt_from: Option<Key>,
}

wire!(struct Record { version, indexes, next_number, garbage, size_bytes });
wire!(struct LocalIndex { definition, number, unbuilt_from });

impl Indexes {
    pub fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let record = engine.get(Space::Meta, KEY)?.map(decode).transpose()?.unwrap_or_default();
        Ok(Indexes { record, ..Indexes::default() })
    }

    pub fn save(&mut self, batch: &mut WriteBatch) {
        if std::mem::take(&mut self.is_changed) {
            batch.put(Space::Meta, KEY, self.record.to_bytes());
        }
    }

    pub fn size_bytes(&self) -> u64 {
        self.record.size_bytes
    }

    pub fn on_row_changed(
        &mut self,
        row: &Key,
        old: Option<&Bytes>,
        new: Option<&Bytes>,
        batch: &mut WriteBatch,
    ) {
        for place in 0..self.record.indexes.len() {
            let index = &self.record.indexes[place];
            let [old, new] = [old, new].map(|value| index.entry(row, value?));
            if old != new {
                old.into_iter().for_each(|entry| self.set_entry(entry, false, batch));
                new.into_iter().for_each(|entry| self.set_entry(entry, true, batch));
            }
        }
    }

    /// Keeps the indexes that the set has too. Without rows, a new one is complete at once.
    fn adopt(&mut self, set: &IndexSet, has_rows: bool) {
        let record = &mut self.record;
        let mut old = std::mem::take(&mut record.indexes);
        for definition in &set.indexes {
            let kept = old.iter().position(|index| index.definition == *definition);
            let index = kept.map(|place| old.remove(place)).unwrap_or_else(|| {
                record.next_number += 1;
                let (definition, number) = (definition.clone(), record.next_number - 1);
                LocalIndex { definition, number, unbuilt_from: has_rows.then(Key::default) }
            });
            record.indexes.push(index);
        }
        record.garbage.extend(old.iter().map(|index| index.stored_span(&Span::default())));
        (record.version, self.is_changed) = (set.version, true);
    }

    /// Removes one page of a deleted index. Returns false if there is none.
    fn collect_garbage(
        &mut self,
        engine: &dyn Engine,
        batch: &mut WriteBatch,
    ) -> Result<bool, EngineError> {
        let Some(span) = self.record.garbage.pop() else { return Ok(false) };
        let mut entries = Vec::new();
        self.visit(engine, &span, false, &mut |entry| {
            entries.push(entry.clone());
            match entries.len() > MAX_PAGE_ROWS {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })?;
        if entries.len() > MAX_PAGE_ROWS {
            self.record.garbage.extend(entries.pop().map(|from| Span { from, to: span.to }));
        }
        entries.into_iter().for_each(|entry| self.set_entry(entry, false, batch));
        self.is_changed = true;
        Ok(true)
    }

    fn set_entry(&mut self, entry: Key, exists: bool, batch: &mut WriteBatch) {
        let stored = entry.stored().clone();
        if exists {
            self.record.size_bytes += stored.len() as u64;
            batch.put(ENTRIES, stored, Bytes::new());
        } else {
            self.record.size_bytes = self.record.size_bytes.saturating_sub(stored.len() as u64);
            batch.delete(ENTRIES, stored);
        }
        self.unwritten.insert(entry, exists);
        self.is_changed = true;
    }

    /// Visits the stored keys of entries, written or not.
    fn visit(
        &self,
        engine: &dyn Engine,
        span: &Span,
        is_reverse: bool,
        visit: &mut dyn FnMut(&Key) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        if span.is_empty() {
            return Ok(());
        }
        let changed = self.unwritten.range(&span.from..).take_while(|(key, _)| span.contains(key));
        // The one to visit next is last.
        let mut fresh = Vec::from_iter(changed.filter(|(_, exists)| **exists).map(|(key, _)| key));
        if !is_reverse {
            fresh.reverse();
        }
        let mut flow = ControlFlow::Continue(());
        let mut visit_up_to = |stored: Key| {
            while let Some(earlier) = fresh.pop_if(|next| (**next < stored) != is_reverse) {
                visit(earlier)?;
            }
            match self.unwritten.contains_key(&stored) {
                true => ControlFlow::Continue(()),
                false => visit(&stored),
            }
        };
        let mut on_stored = |key: &[u8], _: &[u8]| {
            flow = visit_up_to(Key::from_stored(key));
            flow
        };
        let (from, to) = (span.from.stored(), span.to.as_ref().map(|to| &to.stored()[..]));
        match is_reverse {
            true => engine.scan_reverse(ENTRIES, from, to, &mut on_stored)?,
            false => engine.scan(ENTRIES, from, to, &mut on_stored)?,
        }
        if flow.is_continue() {
            let _stopped_or_not = fresh.into_iter().rev().try_for_each(visit);
        }
        Ok(())
    }
}

impl Record {
    pub fn to_set(&self) -> IndexSet {
        let indexes = self.indexes.iter().map(|index| index.definition.clone()).collect();
        IndexSet { version: self.version, indexes }
    }
}

impl LocalIndex {
    /// The stored key of the entry that this row must have.
    fn entry(&self, row: &Key, value: &[u8]) -> Option<Key> {
        if self.unbuilt_from.as_ref().is_some_and(|from| row >= from) {
            return None;
        }
        Some(stored_key(self.number, &self.definition.position(row, value)?))
    }

    fn stored_span(&self, positions: &Span) -> Span {
        let end = match &positions.to {
            Some(to) => stored_key(self.number, to),
            None => stored_key(self.number + 1, &Key::default()),
        };
        Span::new(stored_key(self.number, &positions.from), end)
    }
}

impl Rows {
    /// Takes one step toward this set: removing a deleted index comes before building a new one.
    pub(super) fn update_indexes(
        &mut self,
        set: &IndexSet,
        may_build: bool,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        let indexes = &mut self.indexes;
        if set.version > indexes.record.version {
            indexes.adopt(set, self.header.rows > 0);
        } else if *set != indexes.record.to_set() {
            return Ok(Answer::OtherIndexes { version: indexes.record.version });
        }
        if indexes.collect_garbage(&*self.engine, batch)? {
            return Ok(Answer::Retry);
        }
        let bytes_before = indexes.size_bytes();
        if may_build {
            self.build_page(batch)?;
        }
        let Record { indexes, size_bytes, .. } = &self.indexes.record;
        Ok(match indexes.iter().all(|index| index.unbuilt_from.is_none()) {
            true => Answer::Done,
            false => Answer::Indexing { added_bytes: size_bytes - bytes_before },
        })
    }

    fn build_page(&mut self, batch: &mut WriteBatch) -> Result<(), EngineError> {
        let mut all = self.indexes.record.indexes.iter().enumerate();
        let unbuilt = all.find_map(|(place, index)| Some((place, index.unbuilt_from.clone()?)));
        let Some((place, from)) = unbuilt else { return Ok(()) };
        let page = self.page(&Span { from, to: None }, MAX_PAGE_ROWS)?;
        self.indexes.record.indexes[place].unbuilt_from = page.next;
        self.indexes.is_changed = true;
        for (row, value) in page.rows {
            if let Some(entry) = self.indexes.record.indexes[place].entry(&row, &value) {
                self.indexes.set_entry(entry, true, batch);
            }
        }
        Ok(())
    }
}

fn stored_key(number: u32, position: &Key) -> Key {
    let start: [u8; INDEX_NUMBER_BYTES] = number.to_be_bytes();
    Key::from_stored(&[&start[..], position.stored()].concat())
}

/// In `Space::Meta`.
pub(super) const KEY: &[u8] = b"i";

/// A partition has no other use for this space. Nothing that reads its rows or its outbox looks there.
const ENTRIES: Space = Space::Staging;
