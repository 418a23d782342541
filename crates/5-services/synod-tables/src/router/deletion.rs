//! Deletes, undeletes and purges tables and topics (`../deletion.rs`). The reconciler completes what a node
//! leaves unfinished.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_base::limits::MAX_TXN_OPS;
use synod_base::{FormatVersion, GroupId, Wire};
use synod_client::Consistency;
use synod_request::groups::{DeletionMark, FORGET_SEQUENCES_COMMAND, LeaderCall};
use synod_request::rows::Command;
use tokio::time::{Instant, timeout, timeout_at};

use super::feeds::check_unused;
use super::lifecycle::MAX_CONCURRENT_ASSIGNMENTS;
use super::records::{Records, Scope, TABLES_PER_EDIT};
use super::transaction::ClosedTable;
use super::{Router, TopicConfig};
use crate::catalog::Catalog;
use crate::deletion::{DeletedTable, MayPurge, TOO_MANY, deleted_name};
use crate::error::{TableError, ensure};
use crate::table::{TOPIC_PREFIX, Table, original_name};
use crate::team::owner_of_table;

type Result<T> = std::result::Result<T, TableError>;

/// Decides whether the table with this position in a request may be deleted.
type Check<'a> = &'a (dyn Fn(&Catalog, usize) -> Result<()> + Sync);

struct Edited {
    /// For each table, its new name unless it is removed for good.
    kept: Vec<Result<Option<String>>>,
    /// All groups that are still to be removed.
    retired: Vec<GroupId>,
}

#[doc(hidden)]
impl Router {
    /// Sets how long deleted tables and topics are kept. With zero, they are removed at once.
    #[must_use]
    pub fn with_keep_deleted(self, keep_deleted: Duration) -> Self {
        Router { keep_deleted, ..self }
    }

    pub(super) async fn delete_table(&self, name: &str) -> Result<()> {
        let (started_at, closed) = (Instant::now(), self.prepare_deletion(name).await?);
        let check = |catalog: &Catalog, _| closed.iter().try_for_each(|own| own.check(catalog));
        self.delete(&[name], started_at, &check).await.remove(0)
    }

    /// Ends what other tables, topics and queues still need from a table.
    async fn prepare_deletion(&self, name: &str) -> Result<Option<ClosedTable>> {
        self.check_no_feed(name).await?;
        let closed = self.close_for_removal(name).await?;
        let is_closed = closed.as_ref().is_some_and(|closed| closed.is_complete);
        self.wait_for_empty_outboxes(name, is_closed).await?;
        Ok(closed)
    }

    /// Deletes the tables that `check` accepts, and returns a result for each.
    pub(super) async fn delete(
        &self,
        names: &[&str],
        started_at: Instant,
        check: Check<'_>,
    ) -> Vec<Result<()>> {
        let (mut results, mut retired) = (Vec::new(), Vec::new());
        let mut consistency = Consistency::Linearizable;
        for some in names.chunks(DELETIONS_PER_EDIT) {
            let offset = results.len();
            let check = |catalog: &Catalog, index: usize| check(catalog, offset + index);
            match Box::pin(self.delete_in_one_edit(consistency, some, &check)).await {
                Ok(edited) => {
                    consistency = Consistency::Serializable;
                    results.extend(edited.kept);
                    retired = edited.retired;
                }
                Err(error) => results.extend(vec![Err(error); some.len()]),
            }
        }
        let kept = Vec::from_iter(results.iter().flatten().flatten().map(String::as_str));
        let mut told = Ok(());
        if !kept.is_empty() {
            told = (timeout_at(started_at + TIMEOUT, Box::pin(self.mark_all(consistency, &kept)))
                .await)
                .unwrap_or_else(|_| Err(TableError::Unavailable(NO_RESPONSE.into())));
        }
        if results.contains(&Ok(None)) {
            told = told.and(self.retire(retired).await);
        }
        for (name, _) in names.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
            if let Err(error) = &told {
                tracing::warn!("the deletion of {name} continues in the background: {error}");
            }
            self.cache_mut().tables.remove(*name);
        }
        results.into_iter().map(|result| result.map(drop)).collect()
    }

    async fn delete_in_one_edit(
        &self,
        consistency: Consistency,
        names: &[&str],
        check: Check<'_>,
    ) -> Result<Edited> {
        let keeps = !self.keep_deleted.is_zero() && self.confirm_format(FormatVersion::V5).await?;
        let now_ms = if keeps { Some(self.now_ms().await?) } else { None };
        let edit = |records: &mut Records, now_ms: Option<u64>| -> Result<Edited> {
            let mut kept = Vec::new();
            for (index, name) in names.iter().enumerate() {
                let checked = check(&records.catalog, index)
                    .and_then(|()| check_unused(records.feeds.values(), name));
                kept.push(match (checked, now_ms) {
                    (Err(error), _) => Err(error),
                    (Ok(()), Some(now_ms)) => Ok(records.delete(name, now_ms)?),
                    (Ok(()), None) => records.catalog.remove(name).map(|()| None),
                });
            }
            Ok(Edited { kept, retired: records.catalog.ledger.retired.clone() })
        };
        let scope = Scope::Tables(names);
        let edited = self.edit_scope(scope, consistency, |records, _| edit(records, now_ms)).await;
        // A full disk takes no new record, and deleting is how an operator frees it.
        if keeps && matches!(edited, Err(TableError::NoRoom)) {
            for name in names {
                tracing::warn!("the deleted table {name} is not kept, because a disk is full");
            }
            return self.edit_tables(names, |records, _| edit(records, None)).await;
        }
        edited
    }

    /// Without an ID, it takes the table that was deleted last. `replace` deletes one that has the name now.
    pub(super) async fn undelete(
        &self,
        name: &str,
        id: Option<GroupId>,
        replace: bool,
    ) -> Result<()> {
        self.require_format(FormatVersion::V5, "undelete").await?;
        let known = {
            let copy = self.catalog_copy(Consistency::Linearizable).await?;
            copy.select(&Vec::from_iter(copy.deleted_names(name).chain([name])))
        };
        let found = known
            .deleted()
            .into_iter()
            .rfind(|(own, _)| own.original_name() == name && id.is_none_or(|id| id == own.id()));
        let (table, deletion) = found.ok_or_else(|| TableError::NoSuchTable(name.into()))?;
        let (id, replaces) = (table.id(), known.catalog.table(name).is_ok());
        if replaces && !replace {
            return Err(TableError::Exists(name.into()));
        } else if replaces {
            // A table that serves is not replaced by one that cannot.
            self.mark(&table.name).await.map_err(TableError::into_retryable)?;
            self.check_replaceable(known.catalog.table(name)?).await?;
        }
        Box::pin(self.check_team_has_room(table, deletion.mark)).await?;
        let was_reused = known.reused.contains(&id);
        let mut commands = deletion.missed.clone();
        if table.is_topic() && (replaces || was_reused) {
            self.check_no_topic_clients(name).await?;
            // A producer that has no connection at the moment is not found.
            if self.confirm_format(FormatVersion::V6).await? {
                let forget = Bytes::from_static(FORGET_SEQUENCES_COMMAND);
                commands.extend(table.partitions.iter().map(|one| (one.group, forget.clone())));
            }
        }
        for (group, command) in commands {
            let call = LeaderCall::Write(command);
            let written = self.retry_context(&table.name).call_leader(group, call, false).await;
            written.map_err(TableError::into_retryable)?;
        }
        let check = |records: &Records| {
            let stored = records.deletions.get(&table.name);
            if stored.is_some_and(|stored| stored.missed != deletion.missed) {
                Err(TableError::Unavailable("transactions are still ending".into()))
            } else if !replaces && !was_reused && records.reused.contains(&id) {
                Err(TableError::Unavailable(format!("{name} was created again meanwhile")))
            } else {
                Ok(())
            }
        };
        let undelete = |records: &mut Records, ()| records.undelete(name, id);
        let replaced = self.transfer_name(name, &table.name, replaces, check, undelete).await?;
        self.start_serving(name, replaced, "undeleted").await
    }

    /// Fails if a partition has no leader. It could not be marked, and would block the table's name.
    pub(super) async fn check_replaceable(&self, table: &Table) -> Result<()> {
        let (name, context) = (&table.name, self.retry_context(&table.name));
        let all = Vec::from_iter(table.partitions.iter().map(|own| own.group).enumerate());
        for some in all.chunks(MAX_CONCURRENT_ASSIGNMENTS) {
            let mut calls = Vec::new();
            for &(_, group) in some {
                calls.push(timeout(
                    TIMEOUT,
                    context.call_leader(group, LeaderCall::Progress, false),
                ));
            }
            let mut answers = some.iter().zip(join_all(calls).await);
            if let Some(((index, _), _)) = answers.find(|(_, answer)| !matches!(answer, Ok(Ok(_))))
            {
                return Err(TableError::Unavailable(format!(
                    "{name} was not replaced, because its partition {index} is unavailable; start its \
                     nodes, or use `synod give-up {name}/{index}`"
                )));
            }
        }
        Ok(())
    }

    /// In one update of the catalog: calls `check`, deletes the current table if `replaces`, and has `rename`
    /// give its name to the table `heir`. Returns the new name of the replaced table.
    pub(super) async fn transfer_name<T>(
        &self,
        name: &str,
        heir: &str,
        replaces: bool,
        check: impl Fn(&Records) -> Result<T>,
        rename: impl Fn(&mut Records, T) -> Result<()>,
    ) -> Result<Option<String>> {
        let closed = if replaces { self.prepare_deletion(name).await? } else { None };
        let now_ms = self.now_ms().await?;
        let names = [name, heir];
        let edited = self.edit_tables(&names, |records, _| {
            let checked = check(records)?;
            closed.iter().try_for_each(|table| table.check(&records.catalog))?;
            let mut replaced = None;
            if replaces {
                records.replaced.insert(records.catalog.table(name)?.id());
                replaced = records.delete(name, now_ms)?;
            }
            ensure(replaces == replaced.is_some(), || {
                format!("the current {name} could not be undeleted in turn, so delete it yourself")
            })?;
            rename(records, checked).map(|()| replaced)
        });
        edited.await
    }

    /// Marks the partitions after `transfer_name`. `done` says how the table has got its name.
    pub(super) async fn start_serving(
        &self,
        name: &str,
        replaced: Option<String>,
        done: &str,
    ) -> Result<()> {
        let marked = timeout(TIMEOUT, async {
            if let Some(replaced) = replaced {
                self.mark(&replaced).await?;
            }
            self.mark(name).await
        });
        let marked = marked.await;
        if name.starts_with(TOPIC_PREFIX) {
            // Otherwise a transaction that begins after the response could publish to the replaced topic.
            Box::pin(self.wait_for_topic_caches()).await;
        }
        let why = match marked {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(TableError::Unavailable(why))) => why,
            Ok(Err(error)) => error.to_string(),
            Err(_) => NO_RESPONSE.into(),
        };
        Err(TableError::Unknown(format!("{name} is {done}, but does not serve yet: {why}")))
    }

    /// Tells a table's partitions that it is deleted or undeleted, and records that they know.
    pub(crate) async fn mark(&self, name: &str) -> Result<()> {
        self.mark_all(Consistency::Linearizable, &[name]).await
    }

    async fn mark_all(&self, consistency: Consistency, names: &[&str]) -> Result<()> {
        let known = self.read_records(Scope::Tables(names), consistency).await?;
        let (mut marks, mut writes) = (Vec::new(), Vec::new());
        for &name in names {
            let Some(mark) = known.deletions.get(name).map(|own| own.mark) else { continue };
            // Two tables must never serve under one name.
            known.check_name_released(name)?;
            known.catalog.check_not_removed(name)?;
            let partitions = known.catalog.table(name)?.all_partitions();
            writes.extend(partitions.map(|own| (name, own.group, mark)));
            marks.push((name, mark));
        }
        self.write_marks(&writes).await?;
        for some in marks.chunks(TABLES_PER_EDIT) {
            let names = Vec::from_iter(some.iter().map(|(name, _)| *name));
            let recorded = self.edit_known_tables(&names, |records, _| {
                some.iter().for_each(|(name, mark)| records.on_marked(name, *mark));
                Ok(())
            });
            recorded.await?;
        }
        Ok(())
    }

    /// Takes each partition with the name of its table.
    pub(super) async fn write_marks(&self, writes: &[(&str, GroupId, DeletionMark)]) -> Result<()> {
        let mut result = Ok(());
        // An unavailable partition does not keep the mark from the others.
        for some in writes.chunks(MAX_CONCURRENT_ASSIGNMENTS) {
            let mut calls = Vec::new();
            for &(name, group, mark) in some {
                let call = LeaderCall::Write(Command::Mark(mark).to_bytes());
                calls.push(self.retry_context(name).call_leader(group, call, false));
            }
            let results = join_all(calls).await;
            result = result.and(results.into_iter().try_for_each(|one| one.map(drop)));
        }
        result
    }

    pub(super) async fn list_deleted(&self) -> Result<Vec<DeletedTable>> {
        let (records, overview) = (self.read_catalog().await?, self.survey_members().await?);
        let statuses = overview.group_statuses();
        let size_of = |group| Some(statuses.get(&group)?.summary().bytes);
        let all = records.deleted().into_iter().map(|(table, deletion)| DeletedTable {
            name: table.original_name().into(),
            id: table.id(),
            deleted_ms: deletion.deleted_ms,
            purge_ms: deletion.purge_ms(self.keep_deleted),
            bytes: table.partitions.iter().map(|own| size_of(own.group)).sum(),
        });
        Ok(all.collect())
    }

    pub(super) async fn purge_one(&self, name: &str, id: GroupId) -> Result<()> {
        let deleted = deleted_name(name, id);
        let deletion = self.read_tables(&[&deleted]).await?.deletions.remove(&deleted);
        match deletion {
            Some(deletion) if !self.purge(&[deletion.mark]).await?.is_empty() => {
                let retire = async {
                    self.retire(self.read_tables(&[]).await?.catalog.ledger.retired).await
                };
                if let Err(error) = retire.await {
                    tracing::warn!("the purge of {name} continues in the background: {error}");
                }
                Ok(())
            }
            _ => Err(TableError::NoSuchTable(name.into())),
        }
    }

    /// Retires the partitions of the tables that still have these marks, and returns those marks.
    pub(crate) async fn purge(&self, marks: &[DeletionMark]) -> Result<Vec<DeletionMark>> {
        Ok(self.purge_named(marks).await?.into_iter().map(|(_, mark)| mark).collect())
    }

    /// As `purge`, with the name that each table had in the end.
    pub(super) async fn purge_named(
        &self,
        marks: &[DeletionMark],
    ) -> Result<Vec<(String, DeletionMark)>> {
        let mut all = Vec::new();
        for some in marks.chunks(PURGES_PER_EDIT) {
            let found = {
                let deletions =
                    &self.catalog_copy(Consistency::Linearizable).await?.records.deletions;
                let found = deletions.iter().filter(|(_, deletion)| some.contains(&deletion.mark));
                Vec::from_iter(found.map(|(name, deletion)| (name.clone(), deletion.mark)))
            };
            let names = Vec::from_iter(found.iter().map(|(name, _)| name.as_str()));
            let edited = self.edit_known_tables(&names, |records, _| {
                let mut purged = Vec::new();
                for (name, mark) in &found {
                    purged.extend(records.purge(*mark)?.then(|| (name.clone(), *mark)));
                }
                Ok(purged)
            });
            all.extend(edited.await?);
        }
        Ok(all)
    }

    /// Makes room for new partitions of a table that a team, root or a node creates or splits. A team's table
    /// takes only the place of that team's.
    pub(super) async fn make_room_for(&self, table: &str, count: usize) -> Result<()> {
        let team = self.catalog_copy(Consistency::Serializable).await?.records.team_of(table);
        self.make_room(count, &|other| team.is_none() || owner_of_table(other) == team).await
    }

    /// Purges deleted tables if, as far as this node knows, this many new partitions need their place. Who
    /// creates a topic calls it first, with the names that the client may delete.
    pub async fn make_room(&self, count: usize, may_purge: MayPurge<'_>) -> Result<()> {
        let marks =
            self.catalog_copy(Consistency::Serializable).await?.over_limits(count, may_purge);
        let purged =
            Box::pin(self.purge_named(&marks)).await.map_err(TableError::into_retryable)?;
        for name in purged.iter().map(|(name, _)| original_name(name)) {
            tracing::warn!("purged the deleted table {name} early, because {TOO_MANY}");
        }
        Ok(())
    }

    /// Writes a transaction marker to a partition of the topic with this ID, unless that is purged. If the
    /// partition is unavailable, the catalog keeps the marker, so that the transaction can end.
    pub async fn write_to_deleted(&self, id: GroupId, index: usize, marker: Bytes) -> Result<()> {
        let Records { catalog, deletions, .. } = self.read_tables_of(&[id]).await?;
        let Some(table) = catalog.tables.iter().find(|own| own.id() == id) else { return Ok(()) };
        let Some(group) = table.partitions.get(index).map(|own| own.group) else { return Ok(()) };
        // A marker must not overtake an earlier one.
        if deletions.get(&table.name).is_none_or(|own| own.missed.is_empty()) {
            let call = LeaderCall::Write(marker.clone());
            let written = self.retry_context(&table.name).call_leader(group, call, false).await;
            if written.is_ok() || !table.is_deleted() {
                return written.map(drop);
            }
        }
        let names = [table.name.as_str()];
        let recorded = self.edit_tables(&names, |records, _| {
            let changed = || TableError::Unavailable("the topic was undeleted or purged".into());
            let missed = &mut records.deletions.get_mut(&table.name).ok_or_else(changed)?.missed;
            if !missed.contains(&(group, marker.clone())) {
                missed.push((group, marker.clone()));
            }
            Ok(())
        });
        recorded.await
    }

    /// For a topic that no longer serves: returns it with its config if it was replaced, and so must still
    /// get the records of committed transactions. `None` if it was purged, or deleted in another way.
    pub async fn replaced_topic(&self, id: GroupId) -> Result<Option<(Table, TopicConfig)>> {
        let Records { catalog, mut deletions, replaced, .. } = self.read_tables_of(&[id]).await?;
        let Some(table) = catalog.tables.into_iter().find(|table| table.id() == id) else {
            return Ok(None);
        };
        if !table.is_deleted() {
            return Err(TableError::Unavailable("the topic was undeleted meanwhile".into()));
        } else if !replaced.contains(&id) {
            return Ok(None);
        }
        self.require_format(FormatVersion::V6, "the delivery to a replaced topic").await?;
        let config = deletions.remove(&table.name).and_then(|deletion| deletion.config);
        Ok(Some((table, config.unwrap_or_default())))
    }

    pub(crate) async fn now_ms(&self) -> Result<u64> {
        Ok(self.clock().wait().await?.as_millis() as u64)
    }
}

const NO_RESPONSE: &str = "some partitions have not responded";
/// It covers an election, and is below the clients' timeout.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Each deletes three keys in one transaction.
pub(crate) const PURGES_PER_EDIT: usize = 32;
/// Each renames up to three keys and deletes three more. Four keys are written once for all.
const DELETIONS_PER_EDIT: usize = (MAX_TXN_OPS - 4) / 9;
const _: () = assert!(DELETIONS_PER_EDIT <= TABLES_PER_EDIT);
