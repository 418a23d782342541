//! The stored kinds of tables. They are records of their own, because released versions could not decode a
//! table's record with another field.

use std::collections::BTreeMap;

use synod_base::GroupId;
use synod_request::groups::PartitionKind;
use synod_request::kv::KeyValue;

use crate::error::TableError;
use crate::router::records::Records;
use crate::table::Table;

/// The kind that each table was created with.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TableKinds(
    /// By name, with the table's first group: a released node may since have replaced the table.
    pub(crate) BTreeMap<String, (GroupId, PartitionKind)>,
);

impl TableKinds {
    /// Reads them from the catalog's keys.
    pub fn decode(records: Vec<KeyValue>) -> Result<Self, TableError> {
        Ok(Records::decode(records)?.kinds)
    }

    /// The stored kind, or else the one that the released version which created the table gave it.
    #[must_use]
    pub fn of(&self, table: &Table) -> PartitionKind {
        match self.0.get(&table.name) {
            Some(&(first, kind)) if first == table.partitions[0].group => kind,
            _ => table.kind(),
        }
    }
}
