//! [`TableIndexes`]: the record of a table's indexes in the catalog, and its changes.
//!
//! It is stored under the table's ID. So it follows a deletion, an undelete and a draft's publication, and a
//! later table with the same name does not get it.

use std::collections::BTreeSet;

use synod_base::{GroupId, wire};
use synod_request::rows::{IndexDefinition, IndexSet};

use super::Index;
use crate::catalog::check_name;
use crate::error::{TableError, ensure};
use crate::router::records::Records;
use crate::table::Table;

/// Followed by a table's ID.
pub(crate) const INDEX_PREFIX: &str = "synod/tables/.indexes/";

/// It stays when the last index is deleted, so that the version keeps rising.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TableIndexes {
    pub set: IndexSet,
    /// The names of the indexes that all partitions have built. Scans rely only on the partitions.
    pub ready: BTreeSet<String>,
    /// A partition may have yet to build or remove an index.
    pub is_pending: bool,
}

wire!(struct TableIndexes { set, ready, is_pending });

impl TableIndexes {
    pub fn find(&self, name: &str) -> Result<&IndexDefinition, TableError> {
        let found = self.set.indexes.iter().find(|index| index.name == name);
        found.ok_or_else(|| TableError::NoSuchIndex(name.into()))
    }

    /// The obstacle applies to those that are not ready.
    pub fn describe(&self, obstacle: Option<&str>) -> Vec<Index> {
        let describe = |IndexDefinition { name, fields }: &IndexDefinition| {
            let is_ready = self.ready.contains(name);
            let obstacle = obstacle
                .filter(|_| !is_ready)
                .map(|why| format!("the build of index {name} waits for room: {why}"));
            Index { name: name.clone(), fields: fields.clone(), is_ready, obstacle }
        };
        self.set.indexes.iter().map(describe).collect()
    }

    /// Does nothing if an equal index exists.
    pub fn add(&mut self, new: &IndexDefinition) -> Result<(), TableError> {
        if let Ok(old) = self.find(&new.name) {
            return ensure(old == new, || {
                format!(
                    "index {} already exists with the fields {}",
                    old.name,
                    old.fields.join(" ")
                )
            });
        }
        let all = &mut self.set.indexes;
        ensure(all.len() < MAX_INDEXES, || format!("a table can have {MAX_INDEXES} indexes"))?;
        all.insert(all.partition_point(|old| old.name < new.name), new.clone());
        self.supersede(self.set.version);
        Ok(())
    }

    pub fn remove(&mut self, name: &str) -> Result<(), TableError> {
        self.find(name)?;
        self.set.indexes.retain(|index| index.name != name);
        self.ready.remove(name);
        self.supersede(self.set.version);
        Ok(())
    }

    /// Makes the set replace those up to this version.
    pub fn supersede(&mut self, version: u64) {
        (self.set.version, self.is_pending) = (self.set.version.max(version) + 1, true);
    }

    /// A partition may have been replaced by an empty one, which knows no indexes.
    pub fn restart(&mut self) {
        self.ready.clear();
        self.is_pending |= self.set.version > 0;
    }

    /// These groups have completed the set. A split that starts later gives it to its empty target.
    pub fn on_completed(&mut self, table: &Table, groups: &BTreeSet<GroupId>) {
        if table.all_partitions().all(|partition| groups.contains(&partition.group)) {
            self.ready = self.set.indexes.iter().map(|index| index.name.clone()).collect();
            self.is_pending = false;
        }
    }
}

impl Records {
    pub fn indexes_of(&self, table: &Table) -> TableIndexes {
        self.indexes.get(&record_name(table)).cloned().unwrap_or_default()
    }
}

/// What follows [`INDEX_PREFIX`].
pub(crate) fn record_name(table: &Table) -> String {
    table.id().0.to_string()
}

/// Checks a new index. A field without a leading slash is the name of a member at the top level.
pub(crate) fn normalize(mut index: IndexDefinition) -> Result<IndexDefinition, TableError> {
    check_name("secondary index", &index.name)?;
    ensure((1..=MAX_FIELDS).contains(&index.fields.len()), || {
        format!("an index must have 1 to {MAX_FIELDS} fields")
    })?;
    for field in &mut index.fields {
        ensure((1..=MAX_FIELD_BYTES).contains(&field.len()), || {
            format!("the name of a field must have 1 to {MAX_FIELD_BYTES} bytes")
        })?;
        let is_valid = match field.starts_with('/') {
            true => field.split('~').skip(1).all(|rest| rest.starts_with(['0', '1'])),
            false => !field.contains(['/', '~']),
        };
        ensure(is_valid, || {
            format!("{field:?} is neither a plain name nor a JSON Pointer such as /address/city")
        })?;
        if !field.starts_with('/') {
            field.insert(0, '/');
        }
    }
    Ok(index)
}

/// Every write of a row parses it for each field of each index.
const MAX_INDEXES: usize = 8;
const MAX_FIELDS: usize = 4;
const MAX_FIELD_BYTES: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{Handover, Partition, Settings};

    fn index(name: &str, fields: &[&str]) -> Result<IndexDefinition, TableError> {
        let fields = fields.iter().map(|&field| field.into()).collect();
        normalize(IndexDefinition { name: name.into(), fields })
    }

    #[test]
    fn a_name_has_one_definition_and_every_change_raises_the_version() {
        let mut record = TableIndexes::default();
        for field in ["owner", "/owner"] {
            record.add(&index("i", &[field]).unwrap()).unwrap();
        }
        let other = index("i", &["/a~1b"]).unwrap();
        assert!(matches!(record.add(&other), Err(TableError::Invalid(_))));
        record.ready.insert("i".into());
        record.remove("i").unwrap();
        assert_eq!(record.remove("i"), Err(TableError::NoSuchIndex("i".into())));
        record.add(&other).unwrap();
        assert_eq!((record.set.version, record.describe(None)[0].is_ready), (3, false));
        for fields in [&[][..], &[""], &["a/b"], &["/a~"], &["a"; 5]] {
            assert!(index("i", fields).is_err(), "{fields:?}");
        }
    }

    #[test]
    fn an_index_is_not_ready_before_the_target_of_a_split_has_it() {
        let partition = |group| Partition { group: GroupId(group), ..Partition::default() };
        let (giver, taker) = (GroupId(2), partition(3));
        let table = Table {
            name: "t".into(),
            settings: Settings::default(),
            is_founded: true,
            partitions: vec![partition(2)],
            handover: Some(Handover { number: 4, span: Default::default(), giver, taker }),
        };
        let mut record = TableIndexes::default();
        record.add(&index("i", &["a"]).unwrap()).unwrap();
        record.on_completed(&table, &[giver].into());
        assert!(record.is_pending && record.ready.is_empty());
        record.on_completed(&table, &[giver, GroupId(3)].into());
        assert!(!record.is_pending && record.ready.contains("i"));
    }
}
