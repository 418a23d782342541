//! Executes the operations recorded in the catalog: table creation, splits, merges and group removal.
//!
//! Every step is idempotent and may run on any node at any time. The reconciler therefore needs no lock,
//! and a request that finds a stuck handover completes it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use synod_base::{GroupId, NodeId};
use synod_request::groups::{Call, CallError, ConsensusProtocol, LeaderCall, PartitionKind};
use synod_request::rows::{
    Answer, Command, Cursor, Key, MAX_PAGE_ROWS, OutboxCommand, Query, RowChunk, Span, Step,
};
use tokio::time::{sleep, timeout};

use super::{RetryContext, Router};
use crate::catalog::Catalog;
use crate::draft::is_draft;
use crate::error::TableError;
use crate::restore::RestoredCatalog;
use crate::table::{Handover, Partition, Scheme, Settings, Table};

impl Router {
    /// Its partitions start in the background. Without a protocol, it gets that of the coordination group.
    pub(super) async fn create(
        &self,
        name: &str,
        settings: Settings,
        protocol: Option<ConsensusProtocol>,
    ) -> Result<(), TableError> {
        if is_draft(name) {
            self.require_drafts().await?;
        }
        let roster = self.roster().await?;
        // Validate with a dry run first, because the survey starts group traffic between the nodes.
        let names = [name];
        let mut trial = self.read_tables(&names).await?.catalog;
        trial.tables.retain(|table| !table.is_deleted());
        trial.create(name, settings, &roster.members)?;
        self.make_room_for(name, trial.table(name)?.partitions.len()).await?;
        let protocol = protocol.unwrap_or(roster.protocol);
        self.check_support(protocol, &roster).await?;
        // Should somebody have deleted the ledger, a new table must still not get an old one's groups.
        let highest = self.highest_group(&roster.members).await;
        let is_redis = matches!(settings.scheme, Scheme::Slots(_));
        let kind = if is_redis { PartitionKind::REDIS } else { PartitionKind::ROWS };
        let created = self.edit_known_tables(&names, |records, members| {
            records.catalog.ledger.last_number = records.catalog.ledger.last_number.max(highest);
            records.create(name, kind, settings, protocol, members)
        });
        let (router, table) = (self.clone(), created.await?);
        // If this fails, the reconciler completes it.
        tokio::spawn(async move { router.finish_creation(&table, kind, protocol).await });
        Ok(())
    }

    async fn finish_creation(
        &self,
        table: &Table,
        kind: PartitionKind,
        protocol: ConsensusProtocol,
    ) -> Result<(), TableError> {
        self.start_partitions(table, kind, protocol).await?;
        self.update_catalog(&[&table.name], |catalog| catalog.mark_bootstrapped(table)).await
    }

    pub(crate) async fn begin_split(
        &self,
        name: &str,
        at: &Key,
        is_pinned: bool,
    ) -> Result<(), TableError> {
        self.make_room_for(name, 1).await?;
        self.edit_tables(&[name], |some, _| some.catalog.split(name, at, is_pinned, &some.others))
            .await
    }

    pub(crate) async fn begin_merge(&self, name: &str, at: &Key) -> Result<(), TableError> {
        self.edit_tables(&[name], |some, _| some.catalog.merge(name, at)).await
    }

    /// Completes the table's pending creation, split or merge.
    pub(crate) async fn finish(&self, name: &str) -> Result<(), TableError> {
        let (table, kind, protocol) = self.read_definition(name).await?;
        if !table.is_founded {
            return self.finish_creation(&table, kind, protocol).await;
        }
        let Some(handover) = &table.handover else { return Ok(()) };
        if handover.is_split() {
            self.bootstrap(kind, protocol, std::slice::from_ref(&handover.taker)).await;
        }
        let context = self.retry_context(name);
        context.transfer(handover).await?;
        context.with_new_deadline().release_outbox(handover).await?;
        while handover.is_split()
            && context.with_new_deadline().step(handover, handover.giver, Step::Clear).await?
                == Answer::Retry
        {}
        self.update_catalog(&[name], |catalog| catalog.complete_handover(handover.number)).await
    }

    /// Creates the groups of a table's new partitions, and waits until each has committed an entry.
    pub(super) async fn start_partitions(
        &self,
        table: &Table,
        kind: PartitionKind,
        protocol: ConsensusProtocol,
    ) -> Result<(), TableError> {
        let first = LeaderCall::Write(RestoredCatalog::first_command(table, 0));
        for some in table.partitions[table.started_count()..].chunks(MAX_CONCURRENT_ASSIGNMENTS) {
            self.bootstrap(kind, protocol, some).await;
            let context = self.retry_context(&table.name);
            let calls = some.iter().map(|one| context.call_leader(one.group, first.clone(), false));
            try_join_all(Vec::from_iter(calls)).await?;
        }
        Ok(())
    }

    /// Asks every member to delete these groups, and forgets them once all have acknowledged.
    pub(crate) async fn retire(&self, groups: Vec<GroupId>) -> Result<(), TableError> {
        let call = Call::Remove(groups.iter().map(|group| (*group, None)).collect());
        let members = self.roster().await?.members;
        let started = members.iter().filter(|member| !member.name.is_empty());
        let calls: Vec<_> = started.map(|member| self.call(member.id, call.clone())).collect();
        let unreachable =
            join_all(calls).await.iter().filter(|result| result.is_err()).count() as u32;
        let groups = BTreeSet::from_iter(groups);
        let updated = self.update_catalog(&[], |Catalog { ledger, .. }| {
            ledger
                .removed
                .retain(|table| unreachable > table.minority || !groups.contains(&table.group));
            ledger.retired.retain(|group| unreachable > 0 || !groups.contains(group));
        });
        updated.await?;
        match unreachable {
            0 => Ok(()),
            _ => Err(TableError::Unavailable(format!("{unreachable} members are not responding"))),
        }
    }

    /// Records the end of an operation that this node has seen in the catalog, so a local read is enough.
    /// If its table was renamed meanwhile, the reconciler repeats the operation under the new name.
    pub(super) async fn update_catalog(
        &self,
        names: &[&str],
        change: impl Fn(&mut Catalog),
    ) -> Result<(), TableError> {
        let updated = self.edit_known_tables(names, |records, _| {
            change(&mut records.catalog);
            Ok(())
        });
        updated.await
    }

    /// Creates the initial replicas. An unreachable node later gets its replica from the leader.
    async fn bootstrap(
        &self,
        kind: PartitionKind,
        protocol: ConsensusProtocol,
        partitions: &[Partition],
    ) {
        let nodes = BTreeSet::from_iter(partitions.iter().flat_map(|p| &p.nodes));
        let create_on = |node: NodeId| {
            let own = partitions.iter().filter(|partition| partition.nodes.contains(&node));
            let groups = own.map(|own| (own.group, own.nodes.clone())).collect();
            let call = Call::Create { kind, protocol, groups };
            async move {
                // Before the first table, hosts have not heard of each other.
                if self.call(node, call.clone()).await == Err(CallError::Unreachable) {
                    sleep(STUCK_AFTER).await;
                    drop(self.call(node, call).await);
                }
            }
        };
        let calls: Vec<_> = nodes.into_iter().copied().map(create_on).collect();
        join_all(calls).await;
    }
}

impl RetryContext<'_> {
    /// Handles a partition that does not serve the keys in the cached table. The target of a handover knows
    /// first that it is complete, so requests need not wait for the catalog update.
    pub(super) async fn follow_handover(self) -> Result<(), TableError> {
        self.backoff("it is being created, split or merged").await?;
        let table = self.router.refresh(self.name).await?;
        let Some(handover) = &table.handover else { return Ok(()) };
        let asked = async {
            match self.started_at.elapsed() > STUCK_AFTER {
                true => self.transfer(handover).await.map(|()| None),
                false => self.step_target(handover, Step::Expect(handover.span.clone())).await,
            }
        };
        // The request may be for other keys, and the target may not exist yet.
        if timeout(STUCK_AFTER + self.started_at.elapsed(), asked).await == Ok(Ok(None))
            && let Some((_, copy)) = self.router.cache_mut().tables.get_mut(self.name)
        {
            Arc::make_mut(copy).apply_handover(handover.number);
        }
        Ok(())
    }

    /// Copies rows until the target serves the span.
    async fn transfer(self, handover: &Handover) -> Result<(), TableError> {
        let (number, giver) = (handover.number, handover.giver);
        let expect = Step::Expect(handover.span.clone());
        let mut wanted = self.step_target(handover, expect.clone()).await?;
        if wanted.is_some() && handover.is_split() {
            Box::pin(self.prepare_indexes(handover)).await?;
        }
        self.step(handover, giver, Step::Offer(handover.span.clone())).await?;
        let mut behind = 0;
        while let Some(from) = wanted {
            let context = self.with_new_deadline();
            behind += u32::from(matches!(from, Cursor::Journal(_)));
            let mut answer = context.read(giver, &Query::NextChunk { number, from }).await?;
            if let Answer::LastChunk(last) = answer {
                let inherit = OutboxCommand::Inherit { number, source: last.1 };
                context.write(handover.taker.group, &Command::Outbox(inherit)).await?;
                answer = Answer::RowChunk(last.0);
            }
            let Answer::RowChunk(chunk) = answer else {
                // Somebody else has finished it.
                let is_over = context.step_target(handover, expect).await?.is_none();
                return if is_over { Ok(()) } else { Err(TableError::unexpected()) };
            };
            let should_seal = chunk.is_caught_up || behind > MAX_JOURNAL_CHUNKS;
            wanted = context.step_target(handover, Step::Ingest(chunk)).await?;
            if should_seal && wanted.is_some() {
                context.retry_on_lock(giver, || context.step(handover, giver, Step::Seal)).await?;
            }
        }
        Ok(())
    }

    /// After a partition was given up: if the source no longer has the span, the target serves it with the
    /// rows that it has.
    pub(super) async fn end_transfer_without_source(
        self,
        handover: &Handover,
    ) -> Result<(), TableError> {
        let expect = Step::Expect(handover.span.clone());
        let Some(from) = self.step_target(handover, expect).await? else { return Ok(()) };
        self.step(handover, handover.giver, Step::Offer(handover.span.clone())).await?;
        let query = Query::NextChunk { number: handover.number, from: from.clone() };
        if self.read(handover.giver, &query).await? == Answer::Nothing {
            let last = RowChunk { from, next: None, is_caught_up: true, rows: Vec::new() };
            self.step_target(handover, Step::Ingest(last)).await?;
        }
        Ok(())
    }

    /// Returns the position that the target needs next, or `None` if it has everything.
    async fn step_target(
        self,
        handover: &Handover,
        step: Step,
    ) -> Result<Option<Cursor>, TableError> {
        match self.step(handover, handover.taker.group, step).await? {
            Answer::NextCursor(cursor) => Ok(Some(cursor)),
            Answer::Done | Answer::OutboxHeld => Ok(None),
            _ => Err(TableError::unexpected()),
        }
    }

    async fn step(
        self,
        handover: &Handover,
        of: GroupId,
        step: Step,
    ) -> Result<Answer, TableError> {
        self.write(of, &Command::Handover { number: handover.number, step }).await
    }

    /// The first key of a span that is preceded by `bytes` of rows and their index entries, and by at least
    /// one row.
    pub(crate) async fn key_after(
        self,
        group: GroupId,
        mut span: Span,
        mut bytes: u64,
    ) -> Result<Option<Key>, TableError> {
        let indexes = self.router.indexes_of_group(group).await?.indexes;
        loop {
            let context = self.with_new_deadline();
            let query = Query::Scan { span: span.clone(), limit: MAX_PAGE_ROWS as u32 };
            let answer = context.read_in_line(group, &query).await?;
            let Answer::Page(page) = answer else { return Ok(None) };
            for (key, value) in page.rows {
                if bytes == 0 {
                    return Ok(Some(key));
                }
                let entries: usize = indexes.iter().map(|one| one.entry_bytes(&key, &value)).sum();
                bytes = bytes.saturating_sub((key.stored().len() + value.len() + entries) as u64);
            }
            let Some(next) = page.next else { return Ok(None) };
            span.from = next;
        }
    }

    /// The key that would divide a partition's requests in two.
    pub(crate) async fn load_split_key(self, group: GroupId) -> Result<Option<Key>, TableError> {
        match self.read(group, &Query::LoadSplitKey).await? {
            Answer::Key(key) => Ok(Some(key)),
            _ => Ok(None),
        }
    }
}

pub(super) const MAX_CONCURRENT_ASSIGNMENTS: usize = 128;

/// A source that changes faster than it is copied is sealed after this many journal chunks.
const MAX_JOURNAL_CHUNKS: u32 = 1000;

/// The final steps of a handover take less than this, unless the node that drives it has failed.
const STUCK_AFTER: Duration = Duration::from_millis(200);
