//! [`TableExport`]: the rows that a table has, given the stored states of its partitions at one moment.
//!
//! A partition's stored rows are not enough. During a split or merge, two partitions store the same rows. And
//! a committed transaction may still be only prepared in some of its partitions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::GroupId;
use synod_request::rows::{IndexDefinition, IndexSet, Key, Span, TxnId};
use synod_storage::engine::{EngineError, Scope, Space};

use super::handover::Role;
use super::prepared::{PREFIX, Record};
use super::{HEADER, Header, decode, indexes};

/// Pass it the keys of all partitions: first those that are not rows, and then the rows.
#[derive(Debug, Default)]
pub struct TableExport {
    headers: BTreeMap<GroupId, Header>,
    committed: BTreeSet<TxnId>,
    /// The transaction that has locked each key, and what it would write there.
    prepared: BTreeMap<Key, (TxnId, Option<Bytes>)>,
    /// Of each row, in each partition that stores it.
    deadlines: BTreeMap<Key, Vec<(GroupId, u64)>>,
    prepared_deadlines: BTreeMap<Key, u64>,
    /// The newest that any partition has.
    indexes: IndexSet,
}

impl TableExport {
    /// Takes one key of a partition's state, and returns its row if the table has that row.
    pub fn add(
        &mut self,
        group: GroupId,
        key: &[u8],
        value: Bytes,
    ) -> Result<Option<(Key, Bytes)>, EngineError> {
        match Scope::split_key(key) {
            Some((Space::Data, key)) => {
                let key = Key::from_stored(key);
                return Ok(
                    (!self.is_replaced(&key) && self.owns(group, &key)).then_some((key, value))
                );
            }
            Some((Space::Meta, HEADER)) => drop(self.headers.insert(group, decode(value)?)),
            Some((Space::Meta, [PREFIX, ..])) => match decode(value)? {
                Record { id, part: None, .. } => drop(self.committed.insert(id)),
                Record { id, part: Some(part), .. } => {
                    for (key, new) in part.writes {
                        if let Some((row, deadline)) = key.row_of_deadline().zip(new.clone()) {
                            self.prepared_deadlines.insert(row, decode(deadline)?);
                        } else {
                            self.prepared_deadlines.remove(&key);
                            self.prepared.insert(key, (id, new));
                        }
                    }
                }
            },
            Some((Space::Meta, indexes::KEY)) => {
                let set = decode::<indexes::Record>(value)?.to_set();
                if set.version > self.indexes.version {
                    self.indexes = set;
                }
            }
            Some((Space::Meta, key)) => {
                if let Some(row) = Key::from_stored(key).row_of_deadline() {
                    self.deadlines.entry(row).or_default().push((group, decode(value)?));
                }
            }
            _ => {}
        }
        Ok(None)
    }

    /// Takes one key of another table's partition, which may have decided a transaction of this table.
    pub fn add_decision(&mut self, key: &[u8], value: Bytes) -> Result<(), EngineError> {
        if let Some((Space::Meta, [PREFIX, ..])) = Scope::split_key(key)
            && let Record { id, part: None, .. } = decode(value)?
        {
            self.committed.insert(id);
        }
        Ok(())
    }

    /// The remaining rows: those that committed transactions have yet to write.
    pub fn finish(&self) -> impl Iterator<Item = (Key, Bytes)> {
        let committed = self.prepared.iter().filter(|(key, _)| self.is_replaced(key));
        committed.filter_map(|(key, (_, value))| Some((key.clone(), value.clone()?)))
    }

    /// The table's secondary indexes.
    #[must_use]
    pub fn indexes(&self) -> &[IndexDefinition] {
        &self.indexes.indexes
    }

    /// When one of the table's rows expires, in milliseconds since 1970.
    #[must_use]
    pub fn deadline_ms(&self, row: &Key) -> Option<u64> {
        if self.is_replaced(row) {
            return self.prepared_deadlines.get(row).copied();
        }
        self.deadlines.get(row)?.iter().find(|(group, _)| self.owns(*group, row)).map(|own| own.1)
    }

    fn is_replaced(&self, key: &Key) -> bool {
        self.prepared.get(key).is_some_and(|(id, _)| self.committed.contains(id))
    }

    fn owns(&self, group: GroupId, key: &Key) -> bool {
        let serves = |header: &Header| header.span.as_ref().is_some_and(|s: &Span| s.contains(key));
        match self.headers.get(&group) {
            Some(header) if serves(header) => true,
            // Until the target serves the span, only the sealed source has all its rows.
            Some(Header { role: Role::Sealed { span, .. }, .. }) => {
                span.contains(key) && !self.headers.values().any(serves)
            }
            _ => false,
        }
    }
}
