//! Gives up the data of one partition of which no copy is left. Only an operator starts this.
//!
//! A partition that serves loses the unreadable parts of its segment files. One that can never have a
//! majority again restarts from its best remaining replica, or empty. A member that is only down may return
//! with the data, so nothing is given up until it has been started or removed.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{ConsensusProtocol, GroupId, LogIndex, LogStart, NodeId, Term, Wire};
use synod_request::groups::{BackupCall, Call, CallError, LeaderCall, PartitionKind};
use synod_request::repair::{
    FilePrefix, LogBounds, Loss, RepairCall, Reset, SalvageCursor, SalvageStep,
};
use synod_request::rows::{Command, Step};

use super::Router;
use crate::error::{TableError, ensure};
use crate::overview::{GroupStatus, Overview};
use crate::restore::RestoredCatalog;
use crate::table::Table;

struct GiveUp<'a> {
    router: &'a Router,
    overview: &'a Overview,
    table: &'a Table,
    index: usize,
    group: GroupId,
    dry_run: bool,
}

impl Router {
    pub(super) async fn give_up_partition(
        &self,
        name: &str,
        index: usize,
        dry_run: bool,
    ) -> Result<Vec<Loss>, TableError> {
        let (_, kind, protocol) = self.read_definition(name).await?;
        let (overview, _) = self.collect_overview().await?;
        let table = overview.catalog.table(name)?;
        let unknown = || TableError::Invalid(format!("table {name} has no partition {index}"));
        let group = table.all_partitions().nth(index).ok_or_else(unknown)?.group;
        let work = GiveUp { router: self, overview: &overview, table, index, group, dry_run };
        let status = overview.group_statuses().remove(&group);
        let losses = match status.filter(|status| overview.can_serve(status)) {
            Some(leader) => work.give_up_segments(leader).await?,
            None => vec![work.restart_group(kind, protocol).await?],
        };
        if let Some(handover) = table.handover.as_ref().filter(|_| !dry_run) {
            // This fails while the other partition is lost too, and is repeated when that is given up.
            drop(self.retry_context(name).end_transfer_without_source(handover).await);
        }
        if !dry_run && !losses.is_empty() {
            self.mark_feeds_after_loss(name).await?;
            self.restart_indexes(name).await?;
        }
        Ok(losses)
    }
}

impl GiveUp<'_> {
    async fn give_up_segments(&self, leader: GroupStatus<'_>) -> Result<Vec<Loss>, TableError> {
        let (nodes, mut lost) = (self.overview.responding(), Vec::new());
        let mut files = BTreeMap::new();
        for node in Vec::from_iter(leader.members().filter(|member| nodes.contains(member))) {
            let Some(mut quarantines) = self.router.quarantines_on(node).await else {
                let name = self.overview.name(node);
                let why =
                    format!("{name} has not listed its damaged files; it is busy or outdated");
                return Err(TableError::Unavailable(why));
            };
            quarantines.retain(|one| one.group == self.group);
            files.extend(quarantines.into_iter().flat_map(|one| one.files));
        }
        if !files.is_empty() {
            self.require_up(|node| leader.members().any(|member| member == node))?;
            self.wait_for_replicas(leader).await?;
        }
        for file in files {
            if self.is_lost(&nodes, file).await? {
                lost.push(file.0);
            }
        }
        let mut losses = Vec::new();
        for file in lost {
            self.salvage(leader.node, file, &mut losses).await?;
        }
        Ok(merged(losses))
    }

    /// A failed search proves nothing if a repair has changed a copy meanwhile.
    async fn is_lost(&self, nodes: &[NodeId], file: (u64, FilePrefix)) -> Result<bool, TableError> {
        let before = self.checksums_of_copies(nodes, file).await?;
        if self.router.find_source(nodes, self.group, file).await.map_err(failed)?.is_some() {
            return Ok(false);
        }
        ensure(self.checksums_of_copies(nodes, file).await? == before, || {
            "a copy of a damaged file is being rewritten; run the command again".into()
        })?;
        Ok(true)
    }

    async fn checksums_of_copies(
        &self,
        nodes: &[NodeId],
        (file, whole): (u64, FilePrefix),
    ) -> Result<Vec<FilePrefix>, TableError> {
        let (range, mut ends) = ((FilePrefix::default(), whole), Vec::new());
        for &node in nodes {
            match self.router.checksums(node, self.group, file, range).await {
                Err(CallError::NoReplica) => {}
                borders => ends.extend(borders.map_err(failed)?.pop()),
            }
        }
        Ok(ends)
    }

    /// A replica that lags may be about to write an intact copy from its log.
    async fn wait_for_replicas(&self, leader: GroupStatus<'_>) -> Result<(), TableError> {
        let context = self.router.retry_context(&self.table.name);
        let lags = |(node, log): &(NodeId, LogBounds)| {
            leader.members().any(|member| member == *node)
                && log.is_open()
                && log.stored < Some(leader.report.applied.index)
        };
        while self.inspect().await?.iter().any(lags) {
            context.backoff("one of its replicas is still catching up").await?;
        }
        Ok(())
    }

    async fn salvage(
        &self,
        leader: NodeId,
        file: u64,
        losses: &mut Vec<Loss>,
    ) -> Result<(), TableError> {
        let first = SalvageCursor { file, ..SalvageCursor::default() };
        let mut next = Some(first);
        while let Some(at) = next
            && let Some(step) = self.best_step(leader, at).await?
        {
            let commands = if self.dry_run { Vec::new() } else { step.commands };
            for command in commands {
                let call = LeaderCall::Write(command);
                self.router.call_partition(&self.table.name, self.group, call).await?;
            }
            losses.extend(step.loss);
            next = step.next;
        }
        let is_done = self.dry_run || self.step(leader, first).await?.is_none();
        ensure(is_done, || "a compaction or an election interfered; run the command again".into())
    }

    /// The replicas may be damaged in different parts of the same file.
    async fn best_step(
        &self,
        leader: NodeId,
        at: SalvageCursor,
    ) -> Result<Option<SalvageStep>, TableError> {
        let Some(mut best) = self.step(leader, at).await? else { return Ok(None) };
        for node in self.overview.responding() {
            if best.loss.is_some()
                && node != leader
                && let Some(other) = self.step(node, at).await?
                && other.next.is_some()
                && other.loss < best.loss
            {
                best = other;
            }
        }
        Ok(Some(best))
    }

    async fn step(
        &self,
        node: NodeId,
        at: SalvageCursor,
    ) -> Result<Option<SalvageStep>, TableError> {
        match self.router.ask_replica(node, self.group, RepairCall::Salvage(at)).await {
            Err(CallError::NoReplica) => Ok(None),
            step => step.map_err(failed),
        }
    }

    async fn restart_group(
        &self,
        kind: PartitionKind,
        protocol: ConsensusProtocol,
    ) -> Result<Loss, TableError> {
        // Without a leader, nobody knows which members have a replica.
        self.require_up(|_| true)?;
        let (router, group, logs) = (self.router, self.group, self.inspect().await?);
        let survivor = logs
            .iter()
            .filter(|(_, log)| log.is_open())
            .max_by_key(|(_, log)| (log.last.term, log.last.index))
            .copied();
        let is_starting = self.is_being_created() && logs.iter().all(|(_, log)| log.is_open());
        let may_recover = is_starting || survivor.is_some_and(|best| self.can_elect(best, &logs));
        ensure(!may_recover, || {
            "the partition has enough replicas to recover by itself; nothing was given up".into()
        })?;
        let survivor = closed_ahead_of(survivor.map(|(_, log)| log), &logs).or(survivor);
        let loss = if survivor.is_some() { Loss::RecentWrites } else { Loss::Everything };
        if self.dry_run {
            return Ok(loss);
        }
        let after = position_after(&logs);
        // After a restart of their nodes they might be readable again, and form a second majority.
        for (node, log) in &logs {
            // Nor may an open replica form one with a survivor whose log is cut short.
            if !survivor
                .is_some_and(|(kept, best)| kept == *node || (best.is_open() && log.is_open()))
            {
                router
                    .call(*node, Call::Remove(vec![(group, Some(after))]))
                    .await
                    .map_err(failed)?;
            }
        }
        if let Some((node, _)) = survivor.filter(|(_, log)| !log.is_open()) {
            router.complete_on_replica(node, group, RepairCall::CommitLog).await.map_err(failed)?;
            // It takes writes at once then, which a reset could lose.
            if self.is_only_member(node).await? {
                return Ok(loss);
            }
        }
        let (node, first_commands) = match survivor {
            Some((node, _)) => {
                (self.store_whole_log(node).await.map(|()| node).map_err(failed)?, None)
            }
            // Two commands that run at the same time choose the same node.
            None => (self.overview.responding()[0], Some(self.first_commands())),
        };
        let reset = Reset { kind, protocol, after, first_commands };
        router.complete_on_replica(node, group, RepairCall::Reset(reset)).await.map_err(failed)?;
        Ok(loss)
    }

    async fn is_only_member(&self, node: NodeId) -> Result<bool, TableError> {
        let (overview, _) = self.router.collect_overview().await?;
        let mut reports = overview.survey(node).into_iter().flat_map(|own| &own.replicas);
        let report = reports.find(|one| one.group == self.group);
        let report = report.ok_or_else(|| failed(CallError::NoReplica))?;
        Ok(report.voters == [node] && report.learners.is_empty())
    }

    async fn store_whole_log(&self, node: NodeId) -> Result<(), CallError> {
        self.router.complete_on_replica(node, self.group, RepairCall::CommitLog).await?;
        // A capture writes all applied entries to the engine.
        for call in [BackupCall::Capture(self.group), BackupCall::Release] {
            self.router.call(node, Call::Backup { backup: self.group.0.into(), call }).await?;
        }
        Ok(())
    }

    /// Whether a majority of the voters has a replica that is readable, or can continue from the best one.
    fn can_elect(&self, (node, best): (NodeId, LogBounds), logs: &[(NodeId, LogBounds)]) -> bool {
        let mut reports = self.overview.survey(node).into_iter().flat_map(|own| &own.replicas);
        let Some(report) = reports.find(|one| one.group == self.group) else { return true };
        let usable = logs.iter().filter(|(node, log)| {
            report.voters.contains(node) && (log.is_open() || best.stored >= Some(log.start))
        });
        2 * usable.count() > report.voters.len()
    }

    /// Whether the reconciler may still create the group on a majority of its assigned nodes.
    fn is_being_created(&self) -> bool {
        let partition = self.table.all_partitions().nth(self.index);
        let nodes = partition.map_or(&[][..], |own| &own.nodes);
        let up = nodes.iter().filter(|node| self.overview.survey(**node).is_some()).count();
        self.index >= self.table.started_count() && 2 * up > nodes.len()
    }

    /// The target of a split starts without keys. A source starts as if it had handed its span over.
    fn first_commands(&self) -> Bytes {
        if self.index == self.table.partitions.len() {
            return Bytes::new();
        }
        let mut commands = vec![RestoredCatalog::first_command(self.table, self.index)];
        if let Some(handover) = self.table.handover.as_ref().filter(|own| own.giver == self.group) {
            let steps = [Step::Offer(handover.span.clone()), Step::Seal, Step::Clear];
            commands.extend(
                steps.map(|step| Command::Handover { number: handover.number, step }.to_bytes()),
            );
        }
        commands.concat().into()
    }

    async fn inspect(&self) -> Result<Vec<(NodeId, LogBounds)>, TableError> {
        let mut logs = Vec::new();
        for node in self.overview.responding() {
            match self.router.ask_replica(node, self.group, RepairCall::Inspect).await {
                Err(CallError::NoReplica) => {}
                log => logs.push((node, log.map_err(failed)?)),
            }
        }
        Ok(logs)
    }

    fn require_up(&self, may_have_copy: impl Fn(NodeId) -> bool) -> Result<(), TableError> {
        let started = self.overview.members.iter().filter(|member| !member.name.is_empty());
        started.filter(|member| may_have_copy(member.id)).try_for_each(|member| {
            ensure(self.overview.survey(member.id).is_some(), || {
                format!(
                    "member {} is down and may have a copy; start it, or if it is gone for good, \
                     run `synod members remove {} --force` first",
                    member.name, member.id
                )
            })
        })
    }
}

/// The best replica whose log has lost entries, if it has more before them than the best open one has in all.
fn closed_ahead_of(
    open: Option<LogBounds>,
    logs: &[(NodeId, LogBounds)],
) -> Option<(NodeId, LogBounds)> {
    let is_ahead = |log: &LogBounds| match open {
        Some(open) => log.stored > Some(open.last.index) && log.last.term >= open.last.term,
        None => log.stored.is_some(),
    };
    let ahead = logs.iter().filter(|(_, log)| !log.is_open() && is_ahead(log));
    ahead.max_by_key(|(_, log)| (log.last.term, log.stored)).copied()
}

fn position_after(logs: &[(NodeId, LogBounds)]) -> LogStart {
    let index = logs.iter().map(|(_, log)| log.last.index.0.min(u64::MAX / 2)).max().unwrap_or(0);
    let term = logs.iter().map(|(_, log)| log.term.0).max().unwrap_or(0);
    LogStart { index: LogIndex(index + SKIPPED_ENTRIES), term: Term(term + SKIPPED_TERMS) }
}

/// Sorts them, and joins adjacent ranges of records.
fn merged(mut losses: Vec<Loss>) -> Vec<Loss> {
    synod_base::sort::by(&mut losses, Ord::cmp);
    losses.dedup_by(|next, kept| match (*next, kept) {
        (Loss::Records { first, last: end }, Loss::Records { last, .. }) if first == *last + 1 => {
            *last = end;
            true
        }
        (next, kept) => next == *kept,
    });
    losses
}

fn failed(error: CallError) -> TableError {
    TableError::Invalid(format!("a replica failed: {error}; run the command again"))
}

/// Versions and transaction IDs derive from log positions, so those of the lost replicas must not recur.
const SKIPPED_ENTRIES: u64 = 1 << 36;
const SKIPPED_TERMS: u64 = 1 << 16;
