//! Takes and scans snapshots of one table, with the pause and the views of `capture.rs`.
//!
//! A transaction that is prepared in the table may be decided in another one. Those primaries are captured
//! within the same pause, and released once their decisions are read. No other partition is involved.

use std::collections::BTreeSet;

use futures_util::future::{join_all, try_join_all};
use synod_base::{GroupId, NodeId, Wire};
use synod_client::Kv;
use synod_request::groups::{BackupCall, Call, CallError, LEDGER_KEY, Outcome, PartitionKind};
use synod_request::rows::{PAGE_BYTES, Page, Span, ViewQuery, ViewStatus};

use super::capture::leaders;
use super::records::Records;
use super::scan::{MAX_CONCURRENT_SCANS, check_span};
use super::{CapturedPartition, Router};
use crate::ask::Reply;
use crate::catalog::MAX_PARTITIONS;
use crate::error::{TableError, ensure};
use crate::scan::Order;
use crate::snapshot::{SnapshotCall, Source, TableSnapshot};

impl Router {
    pub(super) async fn call_snapshot(
        &self,
        table: &str,
        call: SnapshotCall,
    ) -> Result<Reply, TableError> {
        let notify = async |snapshot: TableSnapshot, call| {
            self.notify_views(snapshot.view_id(table), &snapshot.nodes, call).await;
            Ok(Reply::Done)
        };
        let result = match call {
            SnapshotCall::Take { seed } => {
                self.take_snapshot(table, seed).await.map(Reply::Snapshot)
            }
            SnapshotCall::Scan { snapshot, span } => {
                self.scan_snapshot(table, &snapshot, span, false).await.map(Reply::Page)
            }
            SnapshotCall::ScanWithDeadlines { snapshot, span } => {
                self.scan_snapshot(table, &snapshot, span, true).await.map(Reply::Page)
            }
            SnapshotCall::Renew(snapshot) => notify(snapshot, BackupCall::Renew).await,
            SnapshotCall::Release(snapshot) => notify(snapshot, BackupCall::Release).await,
        };
        match result.map_err(TableError::into_retryable) {
            // After this error, a client would send the same seed to another node.
            Err(TableError::Unavailable(why)) => Ok(Reply::NoSnapshot(why)),
            result => result,
        }
    }

    async fn take_snapshot(&self, table: &str, seed: u64) -> Result<TableSnapshot, TableError> {
        let (mut snapshot, mut primaries) = (TableSnapshot::new(seed), Vec::new());
        let result = self.fill_snapshot(table, &mut snapshot, &mut primaries).await;
        let nodes = primaries.iter().map(|primary| primary.node).collect();
        self.notify_views(snapshot.primaries_view_id(), &nodes, BackupCall::Release).await;
        if result.is_err() {
            self.notify_views(snapshot.view_id(table), &snapshot.nodes, BackupCall::Release).await;
        }
        result.map(|()| snapshot)
    }

    /// Also after a failure, `snapshot` and `primaries` name the nodes that may have views.
    async fn fill_snapshot(
        &self,
        name: &str,
        snapshot: &mut TableSnapshot,
        primaries: &mut Vec<CapturedPartition>,
    ) -> Result<(), TableError> {
        let (overview, _) = self.collect_overview().await?;
        let Records { ledger_revision, mut catalog, .. } = self.read_catalog().await?;
        let table = catalog.table(name)?.clone();
        if table.kind() != PartitionKind::ROWS {
            return Err(TableError::no_rows());
        }
        let mut others = std::mem::replace(&mut catalog.tables, vec![table]);
        let mut own = leaders(&catalog, &overview, false)?;
        snapshot.nodes.extend(own.iter().map(|partition| partition.node));
        let (id, primaries_id) = (snapshot.view_id(name), snapshot.primaries_view_id());
        let views = self.pause_all(id, &mut own).await?;

        let prepared = views.iter().flat_map(|(.., status)| &status.prepared);
        let deciding = BTreeSet::from_iter(prepared.map(|id| id.primary));
        others.retain(|other| {
            other.name != name && other.all_partitions().any(|one| deciding.contains(&one.group))
        });
        catalog.tables = others;
        *primaries = leaders(&catalog, &overview, false)?;
        primaries.retain(|partition| deciding.contains(&partition.group));
        let decisions = self.pause_all(primaries_id, primaries).await?;

        let mut confirms = Vec::from_iter(own.iter().map(|one| self.confirm(id, one)));
        confirms.extend(primaries.iter().map(|one| self.confirm(primaries_id, one)));
        try_join_all(confirms).await?;
        let ledger = self.kv.get(LEDGER_KEY).await?.1;
        if ledger.is_none_or(|ledger| ledger.mod_revision != ledger_revision) {
            return Err(TableError::Unavailable("the tables kept changing".into()));
        }
        let committed = decisions.into_iter().flat_map(|(.., status)| status.committed);
        snapshot.set_sources(&views, committed.collect());
        Ok(())
    }

    async fn pause_all(
        &self,
        id: u64,
        partitions: &mut [CapturedPartition],
    ) -> Result<Vec<(GroupId, NodeId, ViewStatus)>, TableError> {
        let pauses = Vec::from_iter(partitions.iter_mut().map(|partition| async move {
            self.pause(id, partition, false).await?;
            let CapturedPartition { group, node, .. } = *partition;
            Ok((group, node, self.query_view(id, group, node, ViewQuery::Status).await?))
        }));
        try_join_all(pauses).await
    }

    async fn scan_snapshot(
        &self,
        table: &str,
        snapshot: &TableSnapshot,
        mut span: Span,
        with_deadlines: bool,
    ) -> Result<Page, TableError> {
        check_span(&span)?;
        let sources = snapshot.sources.iter().filter(|source| source.span.contains(&span.from));
        let (id, sources) = (snapshot.view_id(table), Vec::from_iter(sources));
        let is_valid = (1..=MAX_PARTITIONS).contains(&sources.len());
        ensure(is_valid, || format!("this is not a snapshot of table {table}"))?;
        let target_bytes = (PAGE_BYTES / sources.len()).max(MIN_SCAN_BYTES) as u32;
        let next = sources[0].span.to.clone().filter(|end| span.contains(end));
        let mut page = Page { rows: Vec::new(), next };
        for some in sources.chunks(MAX_CONCURRENT_SCANS) {
            span.to = page.next.clone().or(span.to);
            check_span(&span)?;
            let scans =
                Vec::from_iter(some.iter().map(|Source { group, node, committed, .. }| {
                    let (span, committed) = (span.clone(), committed.clone());
                    let query = match with_deadlines {
                        true => ViewQuery::ScanWithDeadlines { span, committed, target_bytes },
                        false => ViewQuery::Scan { span, committed, target_bytes },
                    };
                    self.query_view::<Page>(id, *group, *node, query)
                }));
            for more in try_join_all(scans).await? {
                page.rows.extend(more.rows);
                page.next = page.next.into_iter().chain(more.next).min();
            }
            page.rows.retain(|(key, _)| page.next.as_ref().is_none_or(|next| key < next));
            page.rows.sort_by(|a, b| a.0.cmp(&b.0));
            Order::Ascending.trim(&mut page, usize::MAX);
        }
        Ok(page)
    }

    /// `Invalid` means that another try is pointless.
    async fn query_view<T: Wire>(
        &self,
        backup: u64,
        group: GroupId,
        node: NodeId,
        query: ViewQuery,
    ) -> Result<T, TableError> {
        let call = BackupCall::Export { group, request: query.to_bytes() };
        match self.call(node, Call::Backup { backup, call }).await {
            Ok(Outcome::Answer(answer)) => {
                T::from_bytes(answer).map_err(|_| TableError::unexpected())
            }
            Ok(_) => Err(TableError::unexpected()),
            Err(CallError::Malformed | CallError::OutdatedNode(_)) => {
                Err(TableError::Invalid(format!("node {node} runs an older version of Synod")))
            }
            Err(CallError::NoReplica) => Err(TableError::Invalid(format!(
                "node {node} has restarted, or the snapshot has expired"
            ))),
            Err(error) => Err(TableError::Unavailable(format!("node {node}: {error}"))),
        }
    }

    async fn notify_views(&self, backup: u64, nodes: &BTreeSet<NodeId>, call: BackupCall) {
        let call = Call::Backup { backup, call };
        let calls = nodes.iter().take(MAX_PARTITIONS).map(|node| self.call(*node, call.clone()));
        join_all(Vec::from_iter(calls)).await;
    }
}

/// A page ends where the first of its partitions stops, so smaller scans would read most rows twice.
const MIN_SCAN_BYTES: usize = 4096;
