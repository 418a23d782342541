//! Carries decisions to prepared parts, in whichever tables they are.
//!
//! A part whose primary no longer exists is aborted. So a table is closed to these transactions, and its open
//! ones are ended, before it is removed.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use synod_base::{FormatVersion, GroupId};
use synod_request::groups::PartitionKind;
use synod_request::rows::{Answer, Command, TxnId};
use tokio::time::{Instant, timeout};

use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::{RetryContext, Router};
use crate::table::Table;

/// The proof that a table's partitions hold no decision for other tables.
pub(in crate::router) struct ClosedTable {
    table: Table,
    at: Instant,
    /// All partitions have responded.
    pub is_complete: bool,
}

impl ClosedTable {
    /// Fails if a partition may have accepted transactions since.
    pub fn check(&self, catalog: &Catalog) -> Result<(), TableError> {
        let name = &self.table.name;
        let newest = |table: &Table| table.all_partitions().map(|own| own.group).max();
        let is_same = newest(catalog.table(name)?) <= newest(&self.table);
        match is_same && self.at.elapsed() < CLOSED_FOR / 2 {
            true => Ok(()),
            false => Err(TableError::Unavailable(format!("table {name} is busy"))),
        }
    }
}

impl Router {
    /// `committed_in` names the primary's table, or is `None` for an abort.
    pub(super) async fn send_decision(
        &self,
        id: TxnId,
        parts: &[(String, GroupId)],
        committed_in: Option<&String>,
    ) -> Result<(), TableError> {
        let command = Command::Decide { id, commit: committed_in.is_some() };
        let calls = parts.iter().map(|(name, own)| self.retry_context(name).write(*own, &command));
        join_all(Vec::from_iter(calls)).await.into_iter().try_for_each(|sent| sent.map(drop))?;
        if let Some(table) = committed_in {
            self.retry_context(table).write(id.primary, &Command::Forget(id)).await?;
        }
        Ok(())
    }

    /// Ends transactions that are open in these groups: commits those that their primary has committed, and
    /// aborts the others.
    pub(in crate::router) async fn resolve_reserved(
        &self,
        ids: &[TxnId],
        groups: &[GroupId],
    ) -> Result<(), TableError> {
        let catalog = self.read_catalog().await?.catalog;
        let each = Vec::from_iter(ids.iter().map(|id| self.resolve_one(&catalog, *id, groups)));
        try_join_all(each).await.map(drop)
    }

    async fn resolve_one(
        &self,
        catalog: &Catalog,
        id: TxnId,
        groups: &[GroupId],
    ) -> Result<(), TableError> {
        if let Some((table, primary)) = with_tables(catalog, &[id.primary]).pop()
            && let Answer::Committed(others) =
                self.retry_context(&table).write(primary, &Command::Abort(id)).await?
        {
            return self.send_decision(id, &with_tables(catalog, &others), Some(&table)).await;
        }
        self.send_decision(id, &with_tables(catalog, groups), None).await
    }

    /// `None` if the table cannot have had such transactions.
    pub(in crate::router) async fn close_for_removal(
        &self,
        name: &str,
    ) -> Result<Option<ClosedTable>, TableError> {
        let table = self.read_table(name).await?.1;
        if table.kind() != PartitionKind::ROWS || !self.confirm_format(FormatVersion::V4).await? {
            return Ok(None);
        }
        let (at, context) = (Instant::now(), self.retry_context(name));
        let command = Command::Close { time_ms: self.clock().wait().await?.as_millis() as u64 };
        let groups = Vec::from_iter(table.all_partitions().map(|own| own.group));
        let calls = groups.iter().map(|own| timeout(CLOSE_TIMEOUT, context.write(*own, &command)));
        let (answers, mut silent) = (join_all(Vec::from_iter(calls)).await, Vec::new());
        for (group, answer) in groups.iter().zip(answers) {
            match answer {
                Ok(Ok(Answer::Open(ids))) if ids.is_empty() => {}
                Ok(Ok(Answer::Open(ids))) => {
                    let resolved = self.resolve_reserved(&ids, &[*group]).await;
                    resolved.map_err(TableError::into_retryable)?;
                }
                _ => silent.push(*group),
            }
        }
        // A table that has lost its nodes can be removed, unless another one needs its decision.
        if !silent.is_empty() {
            let overview = self.survey_members().await?;
            let mut statuses = overview.group_statuses();
            statuses.retain(|group, _| !groups.contains(group));
            let mut open = statuses.values().flat_map(|status| status.summary().open);
            if open.any(|id| silent.contains(&id.primary)) {
                return Err(TableError::Unavailable(format!(
                    "another table has a transaction that an unavailable partition of table {name} \
                     decides; start its nodes, or use `synod give-up`"
                )));
            }
        }
        Ok(Some(ClosedTable { table, at, is_complete: silent.is_empty() }))
    }
}

impl RetryContext<'_> {
    /// Reopens a partition if the removal of its table has been abandoned.
    pub(super) async fn on_closed(self, group: GroupId, at_ms: u64) -> Result<(), TableError> {
        self.backoff("the table is being removed").await?;
        let age = Duration::from_millis(self.router.clock().now_ms().abs_diff(at_ms));
        if has_group(&*self.router.refresh(self.name).await?, group) && age > CLOSED_FOR {
            let reopened = self.write(group, &Command::Reopen { closed_at_ms: at_ms }).await;
            reopened.map_err(TableError::into_retryable)?;
        }
        Ok(())
    }
}

/// Leaves out the groups that no table has.
fn with_tables(catalog: &Catalog, groups: &[GroupId]) -> Vec<(String, GroupId)> {
    let table_of = |group| catalog.tables.iter().find(|table| has_group(table, group));
    groups.iter().filter_map(|group| Some((table_of(*group)?.name.clone(), *group))).collect()
}

fn has_group(table: &Table, group: GroupId) -> bool {
    table.all_partitions().any(|own| own.group == group)
}

/// A removal gives up after half of this time.
const CLOSED_FOR: Duration = Duration::from_secs(30);
/// It covers an election, and leaves the removal time before its client gives up.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
