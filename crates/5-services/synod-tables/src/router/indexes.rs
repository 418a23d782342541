//! Creates, builds and deletes secondary indexes. `index_scan.rs` reads them.
//!
//! The catalog says which indexes a table should have, and each partition knows how far it has come. So
//! every step may be repeated on any node, and the reconciler continues an interrupted build.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use synod_base::{FormatVersion, GroupId};
use synod_client::Consistency;
use synod_request::groups::PartitionKind;
use synod_request::rows::{Answer, Command, IndexSet};

use super::scan::MAX_CONCURRENT_SCANS;
use super::{RetryContext, Router};
use crate::ask::Reply;
use crate::catalog::check_name;
use crate::error::TableError;
use crate::index::{IndexCall, TableIndexes, normalize, record_name};
use crate::table::{Handover, Table, is_internal};

type Result<T> = std::result::Result<T, TableError>;

/// A change of the record of this table's indexes.
type Edit<'a> = &'a (dyn Fn(&Table, &mut TableIndexes) -> Result<()> + Sync);

impl Router {
    pub(super) async fn call_index(&self, name: &str, call: IndexCall) -> Result<Reply> {
        if is_internal(name) {
            check_name("table", name)?;
        }
        self.require_format(FormatVersion::V6, "indexes").await?;
        let record = match call {
            IndexCall::Scan(scan) => {
                return self.retry_context(name).scan_index(&scan).await.map(Reply::IndexPage);
            }
            IndexCall::Delete(index) => {
                self.change_indexes(name, &|_, record| record.remove(&index)).await?;
                return Ok(Reply::Done);
            }
            IndexCall::Create(index) => {
                let index = normalize(index)?;
                let add = |table: &Table, record: &mut TableIndexes| match table.kind() {
                    PartitionKind::ROWS => record.add(&index),
                    _ => Err(TableError::no_rows()),
                };
                self.change_indexes(name, &add).await?
            }
            IndexCall::List => self.read_indexes(name).await?.1,
        };
        let obstacle = match record.is_pending {
            true => self.check_quota(name, 1).await.err().map(|full| full.to_string()),
            false => None,
        };
        Ok(Reply::Indexes(record.describe(obstacle.as_deref())))
    }

    /// Stores a change, and starts on it now rather than in the reconciler's next round.
    pub(super) async fn change_indexes(&self, name: &str, edit: Edit<'_>) -> Result<TableIndexes> {
        let (record, is_changed) = self.edit_indexes(name, edit).await?;
        if is_changed {
            let (router, name) = (self.clone(), name.to_owned());
            // If this fails, the reconciler continues, and reports its own failures.
            tokio::spawn(async move { router.update_indexes(&name).await });
        }
        Ok(record)
    }

    /// Data of this table was given up.
    pub(super) async fn restart_indexes(&self, name: &str) -> Result<()> {
        let restart = |_: &Table, record: &mut TableIndexes| {
            record.restart();
            Ok(())
        };
        self.change_indexes(name, &restart).await.map(drop)
    }

    /// The tables for which `update_indexes` has work. That of a deleted one waits for its undelete.
    pub(crate) async fn tables_with_pending_indexes(&self) -> Result<Vec<String>> {
        let records = &self.catalog_copy(Consistency::Serializable).await?.records;
        if !records.indexes.values().any(|record| record.is_pending) {
            return Ok(Vec::new());
        }
        let live = records.catalog.tables.iter().filter(|table| !table.is_deleted());
        let pending = live.filter(|table| records.indexes_of(table).is_pending);
        Ok(pending.map(|table| table.name.clone()).collect())
    }

    /// Has all partitions build and remove indexes until they agree with the catalog.
    pub(crate) async fn update_indexes(&self, name: &str) -> Result<()> {
        let (mut set, mut completed) = (IndexSet::default(), BTreeSet::new());
        loop {
            let (table, record) = self.read_indexes(name).await?;
            if !record.is_pending {
                return Ok(());
            }
            if record.set != set {
                (set, completed) = (record.set, BTreeSet::new());
            }
            let groups = table.all_partitions().map(|partition| partition.group);
            let left = Vec::from_iter(groups.filter(|group| !completed.contains(group)));
            // A partition that fails must not keep the others from removing a deleted index.
            let mut results = Vec::new();
            for some in left.chunks(MAX_CONCURRENT_SCANS) {
                let context = self.retry_context(name);
                let updates = some.iter().map(|group| context.complete_indexes(*group, &set));
                results.extend(join_all(Vec::from_iter(updates)).await);
            }
            let other_version = results.into_iter().collect::<Result<Vec<_>>>()?.into_iter().max();
            let other_version = other_version.flatten();
            if other_version.is_none() {
                completed.extend(left);
            }
            let finish = |current: &Table, record: &mut TableIndexes| {
                match other_version {
                    _ if record.set != set || current.id() != table.id() => {}
                    // The catalog was restored to an earlier state than that partition.
                    Some(version) => record.supersede(version),
                    None => record.on_completed(current, &completed),
                }
                Ok(())
            };
            self.edit_indexes(name, &finish).await?;
        }
    }

    /// The indexes of the table that has this group, as this node knows them.
    pub(super) async fn indexes_of_group(&self, group: GroupId) -> Result<IndexSet> {
        let records = &self.catalog_copy(Consistency::Serializable).await?.records;
        let mut tables = records.catalog.tables.iter();
        let table = tables.find(|table| table.all_partitions().any(|one| one.group == group));
        Ok(table.map(|table| records.indexes_of(table).set).unwrap_or_default())
    }

    async fn read_indexes(&self, name: &str) -> Result<(Table, TableIndexes)> {
        let records = &self.catalog_copy(Consistency::Linearizable).await?.records;
        let table = records.catalog.table(name)?;
        Ok((table.clone(), records.indexes_of(table)))
    }

    /// Returns the new record, and whether it differs from the old one.
    async fn edit_indexes(&self, name: &str, edit: Edit<'_>) -> Result<(TableIndexes, bool)> {
        let names = [name];
        let edited = self.edit_tables(&names, |records, _| {
            let table = records.catalog.table(name)?;
            let old = records.indexes_of(table);
            let mut new = old.clone();
            edit(table, &mut new)?;
            let is_changed = new != old;
            if is_changed {
                records.indexes.insert(record_name(table), new.clone());
            }
            Ok((new, is_changed))
        });
        edited.await
    }
}

impl RetryContext<'_> {
    /// Gives the target of a split the table's indexes before its first row, so that it need not build them.
    pub(super) async fn prepare_indexes(self, handover: &Handover) -> Result<()> {
        let set = self.router.indexes_of_group(handover.giver).await?;
        if set.version > 0 {
            let update = Command::UpdateIndexes { set, may_build: false };
            self.write(handover.taker.group, &update).await?;
        }
        Ok(())
    }

    /// Returns the version of the partition's set, if it keeps another one.
    async fn complete_indexes(self, group: GroupId, set: &IndexSet) -> Result<Option<u64>> {
        // A full disk or quota must not keep the partition from adopting the set.
        let mut may_build = false;
        loop {
            let update = Command::UpdateIndexes { set: set.clone(), may_build };
            match self.with_new_deadline().write(group, &update).await? {
                // `Moved` means that it was merged away.
                Answer::Done | Answer::Moved => return Ok(None),
                Answer::OtherIndexes { version } => return Ok(Some(version)),
                Answer::Retry => {}
                Answer::Indexing { added_bytes } => {
                    // The next page is charged with the size of the last.
                    self.router.check_quota(self.name, added_bytes.max(1)).await?;
                    may_build = true;
                }
                _ => return Err(TableError::unexpected()),
            }
        }
    }
}
