//! Typed records in the engine. A key is a [`Section`] and a name.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::Wire;
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

#[derive(Clone, Copy)]
pub(crate) enum Section {
    Header = 0,
    Files = 1,
    Inline = 2,
    Uploads = 3,
    Garbage = 4,
    Blocks = 5,
    Descriptions = 6,
    Buckets = 7,
    Sessions = 8,
    Parts = 9,
    Extents = 10,
    Holds = 11,
    Unlinked = 12,
    Receipts = 13,
    Expiries = 14,
    Public = 15,
    Ticks = 16,
    Uploaders = 17,
    Uptime = 18,
    Arrivals = 19,
}

impl Section {
    fn key(self, name: impl AsRef<[u8]>) -> Vec<u8> {
        [&[self as u8], name.as_ref()].concat()
    }

    pub fn save(self, name: impl AsRef<[u8]>, record: Option<&impl Wire>, batch: &mut WriteBatch) {
        add_to(batch, self.key(name), record.map(Wire::to_bytes));
    }
}

/// The engine, with the changes of the current task on top.
pub(crate) struct Records {
    engine: Arc<dyn Engine>,
    changes: BTreeMap<Vec<u8>, Option<Bytes>>,
}

impl Records {
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        Records { engine, changes: BTreeMap::new() }
    }

    pub fn get<T: Wire>(
        &self,
        section: Section,
        name: impl AsRef<[u8]>,
    ) -> Result<Option<T>, EngineError> {
        let key = section.key(name);
        let value = match self.changes.get(&key) {
            Some(changed) => changed.clone(),
            None => self.engine.get(Space::Data, &key)?,
        };
        value.map(decode).transpose()
    }

    pub fn put(&mut self, section: Section, name: impl AsRef<[u8]>, record: &impl Wire) {
        self.changes.insert(section.key(name), Some(record.to_bytes()));
    }

    pub fn delete(&mut self, section: Section, name: impl AsRef<[u8]>) {
        self.changes.insert(section.key(name), None);
    }

    /// Whether a name starts with this text.
    pub fn has_prefix(&self, section: Section, prefix: &str) -> Result<bool, EngineError> {
        let (from, to) = (section.key(prefix), section.key(end_of(prefix)));
        let mut is_found = false;
        self.engine.scan(Space::Data, &from, Some(&to), &mut |key, _| {
            is_found = !self.changes.contains_key(key);
            if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(is_found || self.changes.range(from..to).any(|(_, value)| value.is_some()))
    }

    /// Whether `test` accepts a record whose name starts with this text. It sees the changes, and the order
    /// differs between replicas.
    pub fn any_with_prefix<T: Wire>(
        &self,
        section: Section,
        prefix: &str,
        mut test: impl FnMut(&T) -> bool,
    ) -> Result<bool, EngineError> {
        let (from, to, mut found) = (section.key(prefix), section.key(end_of(prefix)), Ok(false));
        self.engine.scan(Space::Data, &from, Some(&to), &mut |key, value| {
            if !self.changes.contains_key(key) {
                found = decode(Bytes::copy_from_slice(value)).map(|record| test(&record));
            }
            if let Ok(false) = found { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let mut is_found = found?;
        for value in self.changes.range(from..to).filter_map(|(_, value)| value.clone()) {
            is_found = is_found || test(&decode(value)?);
        }
        Ok(is_found)
    }

    /// Visits the records from one name up to another, or to the end, while `visit` returns true.
    pub fn scan<T: Wire>(
        &self,
        section: Section,
        from: &[u8],
        to: Option<&[u8]>,
        mut visit: impl FnMut(T) -> bool,
    ) -> Result<(), EngineError> {
        assert!(self.changes.is_empty(), "a scan sees only what the engine has");
        let (from, to) =
            (section.key(from), to.map_or(vec![section as u8 + 1], |to| section.key(to)));
        let mut result = Ok(true);
        if from < to {
            self.engine.scan(Space::Data, &from, Some(&to), &mut |_, value| {
                result = decode(Bytes::copy_from_slice(value)).map(&mut visit);
                if let Ok(true) = result {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })?;
        }
        result.map(drop)
    }

    /// All records from one name up to another. Unlike a scan, it sees the changes.
    pub fn range<T: Wire>(
        &self,
        section: Section,
        from: &[u8],
        to: &[u8],
    ) -> Result<Vec<T>, EngineError> {
        let (from, to, mut all) = (section.key(from), section.key(to), BTreeMap::new());
        self.engine.scan(Space::Data, &from, Some(&to), &mut |key, value| {
            all.insert(key.to_vec(), Some(Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        })?;
        all.extend(self.changes.range(from..to).map(|(key, value)| (key.clone(), value.clone())));
        all.into_values().flatten().map(decode).collect()
    }

    /// Loads a section whose records are pairs.
    pub fn load<K: Wire + Ord, V: Wire>(
        &self,
        section: Section,
    ) -> Result<BTreeMap<K, V>, EngineError> {
        let mut all = Vec::new();
        self.scan(section, &[], None, |pair: (K, V)| {
            all.push(pair);
            true
        })?;
        // Inserting them one by one would leave the map's nodes half empty.
        Ok(BTreeMap::from_iter(all))
    }

    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// The batch must be written before the next read.
    pub fn flush(&mut self, batch: &mut WriteBatch) {
        for (key, value) in std::mem::take(&mut self.changes) {
            add_to(batch, key, value);
        }
    }
}

/// Sorts after all text with this prefix, because UTF-8 has no such byte.
pub(crate) fn end_of(prefix: &str) -> Vec<u8> {
    [prefix.as_bytes(), &[0xff]].concat()
}

fn add_to(batch: &mut WriteBatch, key: Vec<u8>, value: Option<Bytes>) {
    match value {
        Some(value) => batch.put(Space::Data, key, value),
        None => batch.delete(Space::Data, key),
    }
}

fn decode<T: Wire>(value: Bytes) -> Result<T, EngineError> {
    T::from_bytes(value)
        .map_err(|error| EngineError::Damaged(format!("cannot decode a record of files: {error}")))
}
