//! Reads the rows of one table from a backup.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_base::GroupId;
use synod_request::groups::{PartitionKind, StateChunk};
use synod_request::rows::IndexDefinition;
use synod_state::rows::TableExport;
use synod_tables::{Key, Table, TableError};

use crate::error::BackupError;
use crate::format::{Part, Reader, Record};

/// Yields each row once. The rows of a partition are in key order, but partitions alternate.
pub struct TableRows {
    pub reader: Reader,
    pub table: Table,
    groups: BTreeSet<GroupId>,
    /// Of all tables of rows. Any of them may hold the decision of a transaction.
    row_groups: BTreeSet<GroupId>,
    export: TableExport,
    has_ended: bool,
}

impl TableRows {
    /// Fails unless the backup has a table of rows with this name.
    pub fn new(reader: Reader, name: &str) -> Result<Self, BackupError> {
        let table = reader.manifest.capture.catalog.table(name)?.clone();
        if table.kind() != PartitionKind::ROWS {
            let why = format!(
                "table {name} has no rows; restore it with --redis, --topic, --directory or a whole cluster"
            );
            return Err(TableError::Invalid(why).into());
        }
        let groups = table.all_partitions().map(|partition| partition.group).collect();
        let tables = reader.manifest.capture.catalog.tables.iter();
        let of_rows = tables.filter(|table| table.kind() == PartitionKind::ROWS);
        let row_groups = of_rows.flat_map(Table::all_partitions).map(|own| own.group).collect();
        Ok(TableRows {
            reader,
            table,
            groups,
            row_groups,
            export: TableExport::default(),
            has_ended: false,
        })
    }

    /// When a row that it has returned expires, in milliseconds since 1970.
    #[must_use]
    pub fn deadline_ms(&self, row: &Key) -> Option<u64> {
        self.export.deadline_ms(row)
    }

    /// The table's secondary indexes, which are known once all rows have been read.
    #[must_use]
    #[doc(hidden)]
    pub fn indexes(&self) -> &[IndexDefinition] {
        self.export.indexes()
    }

    /// The next rows, which may be none. `None` after the end of an intact backup.
    pub fn next_rows(&mut self) -> Result<Option<Vec<(Key, Bytes)>>, BackupError> {
        if self.has_ended {
            return Ok(None);
        }
        let (export, mut rows) = (&mut self.export, Vec::new());
        let is_own = |part| matches!(part, Part::Keys(group) if self.groups.contains(&group));
        match self.reader.next_wanted(&is_own)? {
            Some(Record::Partition { group, pairs }) if self.groups.contains(&group) => {
                let pairs = StateChunk::decode_pairs(pairs).map_err(|e| self.reader.damaged(e))?;
                for (key, value) in pairs {
                    rows.extend(
                        export.add(group, &key, value).map_err(|e| self.reader.damaged(e))?,
                    );
                }
            }
            Some(Record::Partition { group, pairs }) if self.row_groups.contains(&group) => {
                let pairs = StateChunk::decode_pairs(pairs).map_err(|e| self.reader.damaged(e))?;
                for (key, value) in pairs {
                    export.add_decision(&key, value).map_err(|e| self.reader.damaged(e))?;
                }
            }
            Some(_) => {}
            None => {
                rows.extend(export.finish());
                self.has_ended = true;
            }
        }
        Ok(Some(rows))
    }
}
