//! Deleted tables and topics that are kept, so that they can be undeleted. This file changes a copy of the
//! catalog; `router/deletion.rs` stores it and marks the partitions.
//!
//! A deleted table stays in the catalog under an internal name, so it is replicated, moved and repaired like
//! any other. Nodes may still have it cached under its former name. So its partitions are marked to refuse
//! requests, and no other table serves under that name until all of them are.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_base::{GroupId, wire};
use synod_request::groups::{DeletionMark, PartitionKind};

use crate::assignment::ManualAssignments;
use crate::catalog::MAX_PARTITIONS;
use crate::draft::is_draft;
use crate::error::TableError;
use crate::router::TopicConfig;
use crate::router::records::Records;
use crate::table::{DELETED_PREFIX, Table, original_name};

/// How long a deleted table or topic is kept, unless that is configured.
pub const DEFAULT_KEEP_DELETED: Duration = Duration::from_hours(24);

/// Followed by the current name of a table.
pub(crate) const DELETION_PREFIX: &str = "synod/tables/.deletion/";

/// Each round of the reconciler reads all of them.
pub(crate) const MAX_DELETED_TABLES: usize = 4096;

/// Why [`Records::over_limits`] and [`Records::surplus`] purge.
pub(crate) const TOO_MANY: &str = "the cluster has too many tables or partitions";

/// Decides by the former name of a deleted table whether it may be purged before its time.
pub(crate) type MayPurge<'a> = &'a (dyn Fn(&str) -> bool + Sync);

/// A table that can be undeleted.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DeletedTable {
    /// That of a topic starts with `topic:`.
    pub name: String,
    /// Tells apart the tables that had the same name.
    pub id: GroupId,
    /// In milliseconds since 1970.
    pub deleted_ms: u64,
    /// When it is purged, unless its space is needed earlier.
    pub purge_ms: u64,
    /// The size of one replica. `None` if a partition does not respond.
    pub bytes: Option<u64>,
}

/// The record of a table that is deleted, or is being undeleted.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Deletion {
    pub mark: DeletionMark,
    /// All partitions have the mark. The record of an undeleted table is removed instead.
    pub is_marked: bool,
    pub deleted_ms: u64,
    /// The transaction markers that a topic's partitions have missed, in order. An undelete writes them.
    pub missed: Vec<(GroupId, Bytes)>,
    pub config: Option<TopicConfig>,
    /// Versions before 0.5.0 deleted a quota with its table. Now it stays with the name.
    quota: Option<u64>,
    assignments: Option<ManualAssignments>,
}

wire!(struct DeletedTable { name, id, deleted_ms, purge_ms, bytes });
wire!(struct Deletion { mark, is_marked, deleted_ms, missed, config, quota, assignments });

impl Deletion {
    /// The record of a table that serves as soon as its partitions have this mark.
    pub fn ending_with(mark: DeletionMark) -> Self {
        Deletion { mark, ..Deletion::default() }
    }

    pub fn purge_ms(&self, keep: Duration) -> u64 {
        self.deleted_ms.saturating_add(keep.as_millis().try_into().unwrap_or(u64::MAX))
    }
}

impl Records {
    /// The deleted tables, in the order of their deletion.
    pub fn deleted(&self) -> Vec<(&Table, &Deletion)> {
        let deleted = self.deletions.iter().filter(|(_, own)| own.mark.is_deleted);
        let with_table =
            deleted.filter_map(|(name, own)| Some((self.catalog.table(name).ok()?, own)));
        let mut all = Vec::from_iter(with_table);
        synod_base::sort::by_key(&mut all, |(_, own)| own.mark.number);
        all
    }

    /// The deleted tables that may be purged before their time, in the order of their deletion.
    pub fn expendable(&self) -> Vec<(&Table, &Deletion)> {
        let mut deleted = self.deleted();
        deleted.retain(|(table, _)| !self.replaced.contains(&table.id()));
        deleted
    }

    /// The replaced tables that have been neither undeleted nor purged.
    pub fn find_replaced(&self, old: &Records) -> BTreeSet<GroupId> {
        let deleted = self.catalog.tables.iter().filter(|table| table.is_deleted());
        let kept = deleted.map(Table::id).filter(|id| self.replaced.contains(id));
        kept.chain(old.of_other_tables(&old.replaced)).collect()
    }

    /// The deleted topics whose name another topic has had since. `old` is the state before this change.
    pub fn find_reused(&self, old: &Records) -> BTreeSet<GroupId> {
        let topics = self.catalog.tables.iter().filter(|one| one.is_deleted() && one.is_topic());
        let reused = topics.filter(|topic| {
            let has_other_holder = |records: &Records| {
                records.catalog.table(topic.original_name()).is_ok_and(|one| one.id() != topic.id())
            };
            old.reused.contains(&topic.id()) || has_other_holder(self) || has_other_holder(old)
        });
        reused.map(Table::id).chain(old.of_other_tables(&old.reused)).collect()
    }

    /// Those of these IDs whose tables were left out of these records.
    fn of_other_tables(&self, ids: &BTreeSet<GroupId>) -> BTreeSet<GroupId> {
        let mut ids = if self.others.partitions > 0 { ids.clone() } else { BTreeSet::new() };
        self.catalog.tables.iter().for_each(|table| _ = ids.remove(&table.id()));
        ids
    }

    /// Whether its partitions can be marked, and it may have data that somebody wants back.
    pub fn can_keep(&self, table: &Table) -> bool {
        let kind = self.kinds.of(table);
        let has_records = kind == PartitionKind::TOPIC && table.started_count() > 0;
        (kind == PartitionKind::ROWS || has_records) && !is_draft(&table.name)
    }

    /// Deletes a table, and returns its new name unless it is removed for good.
    pub fn delete(&mut self, name: &str, now_ms: u64) -> Result<Option<String>, TableError> {
        let table = self.catalog.table(name)?;
        let (can_keep, new_name) = (self.can_keep(table), deleted_name(name, table.id()));
        let deletion = Deletion {
            mark: DeletionMark { number: self.catalog.next_number(), is_deleted: true },
            is_marked: false,
            deleted_ms: now_ms,
            missed: Vec::new(),
            config: self.configs.remove(name),
            quota: None,
            assignments: self.assignments.remove(name),
        };
        if !can_keep {
            return self.catalog.remove(name).map(|()| None);
        }
        self.rename(name, &new_name, deletion)?;
        Ok(Some(new_name))
    }

    /// Gives a deleted table its name back.
    pub fn undelete(&mut self, name: &str, id: GroupId) -> Result<(), TableError> {
        let deleted_name = deleted_name(name, id);
        let old = self.deletions.get(&deleted_name).cloned();
        let old = old.ok_or_else(|| TableError::NoSuchTable(deleted_name.clone()))?;
        let mark = DeletionMark { number: self.catalog.next_number(), is_deleted: false };
        self.rename(&deleted_name, name, Deletion::ending_with(mark))?;
        self.configs.extend(old.config.map(|config| (name.into(), config)));
        if let Some(quota) = old.quota {
            self.quotas.entry(name.into()).or_insert(quota);
        }
        self.assignments.extend(old.assignments.map(|all| (name.into(), all)));
        Ok(())
    }

    pub fn rename(&mut self, old: &str, new: &str, deletion: Deletion) -> Result<(), TableError> {
        if self.catalog.table(new).is_ok() {
            return Err(TableError::Exists(new.into()));
        }
        let mut table = self.catalog.tables.remove(self.catalog.index_of(old)?);
        self.kinds.0.insert(new.into(), (table.id(), self.kinds.of(&table)));
        self.deletions.remove(old);
        self.deletions.insert(new.into(), deletion);
        table.name = new.into();
        let index = self.catalog.tables.partition_point(|other| other.name < table.name);
        self.catalog.tables.insert(index, table);
        Ok(())
    }

    /// All partitions of this table have got this mark.
    pub fn on_marked(&mut self, name: &str, mark: DeletionMark) {
        match self.deletions.get_mut(name).filter(|own| own.mark == mark) {
            Some(deletion) if mark.is_deleted => deletion.is_marked = true,
            Some(_) => drop(self.deletions.remove(name)),
            None => {}
        }
    }

    /// Fails while a deleted table may still serve under this name.
    pub fn check_name_released(&self, name: &str) -> Result<(), TableError> {
        let mut open =
            self.deletions.iter().filter(|(_, own)| own.mark.is_deleted && !own.is_marked);
        match open.any(|(deleted, _)| original_name(deleted) == name) {
            false => Ok(()),
            true => Err(TableError::Unavailable(format!(
                "table {name} was deleted, but some of its partitions have not processed that yet; \
                 start their nodes, or delete it with --purge"
            ))),
        }
    }

    /// Removes a deleted table for good. Returns false if that deletion has been undone or purged.
    pub fn purge(&mut self, mark: DeletionMark) -> Result<bool, TableError> {
        let found = self.deletions.extract_if(.., |_, own| own.mark == mark).next();
        let Some((name, deletion)) = found else { return Ok(false) };
        self.catalog.remove(&name)?;
        if deletion.is_marked {
            // Its former name need not wait for the members that are down.
            self.catalog.ledger.removed.pop();
        }
        Ok(true)
    }

    /// The oldest deleted tables whose place this many further partitions need.
    pub fn over_limits(&self, added: usize, may_purge: MayPurge<'_>) -> Vec<DeletionMark> {
        let all = self.catalog.tables.iter().flat_map(Table::all_partitions).count();
        let (mut excess, mut marks) = ((all + added).saturating_sub(MAX_PARTITIONS), Vec::new());
        for (table, deletion) in self.expendable() {
            if excess > 0 && may_purge(table.original_name()) {
                excess = excess.saturating_sub(table.all_partitions().count());
                marks.push(deletion.mark);
            }
        }
        // Otherwise the new partitions are refused anyway.
        if excess == 0 { marks } else { Vec::new() }
    }

    /// The deleted tables beyond the limit on their number: the oldest of the team that has the most. The
    /// tables without a team count as one.
    pub fn surplus(&self) -> Vec<DeletionMark> {
        let deleted = self.expendable();
        let mut by_team = BTreeMap::<_, Vec<DeletionMark>>::new();
        for (table, deletion) in deleted.iter().rev() {
            by_team.entry(self.team_of(&table.name)).or_default().push(deletion.mark);
        }
        let take_one = |_| by_team.values_mut().max_by_key(|marks| marks.len())?.pop();
        (MAX_DELETED_TABLES..deleted.len()).filter_map(take_one).collect()
    }
}

pub(crate) fn deleted_name(name: &str, id: GroupId) -> String {
    format!("{DELETED_PREFIX}{}:{name}", id.0)
}
