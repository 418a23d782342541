//! Plans the reconciler's operations from the current overview and the history of earlier ones.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::{ConsensusProtocol, GroupId, LogStart, NodeId};
use synod_request::rows::{Key, Span, TxnId};

use super::preferred_leaders::PreferredLeaders;
use super::repairs::Quarantined;
use crate::catalog::MAX_PARTITIONS;
use crate::consensus::TableConsensus;
use crate::overview::{GroupStatus, Overview};
use crate::table::{Partition, Scheme, Splitting, Table};

/// A step toward the desired state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    /// Complete the pending creation, split or merge of this table.
    Finish(String),
    /// Tell the partitions of this table that it is deleted or undeleted.
    Mark(String),
    /// Have the partitions of this table build and remove indexes.
    UpdateIndexes(String),
    Reconfigure {
        table: String,
        group: GroupId,
        voters: Vec<NodeId>,
    },
    SetConsensus {
        table: String,
        group: GroupId,
        protocol: ConsensusProtocol,
    },
    /// Discard the replica on `node`, which leaves these voters.
    Rebuild {
        table: String,
        group: GroupId,
        node: NodeId,
        voters: Vec<NodeId>,
    },
    RemoveReplicas(NodeId, Vec<(GroupId, Option<LogStart>)>),
    Retire(Vec<GroupId>),
    ResolveTxn {
        table: String,
        group: GroupId,
        id: TxnId,
    },
    /// Split after `bytes`, or at the median of recent requests if that is `None`.
    Split {
        table: String,
        group: GroupId,
        span: Span,
        bytes: Option<u64>,
    },
    Merge {
        table: String,
        at: Key,
    },
}

/// The history kept between rounds. Times are relative to an arbitrary origin.
#[derive(Debug, Default)]
pub(super) struct Planner {
    meters: BTreeMap<GroupId, RateMeter>,
    /// Since when these neighbours have been small and cold.
    cold: BTreeMap<(GroupId, GroupId), Duration>,
    /// Since when these transactions have been open.
    open: BTreeMap<(GroupId, TxnId), Duration>,
}

/// A sample of a leader's call counter, and the calls per second in the window before it.
#[derive(Clone, Copy, Debug)]
struct RateMeter {
    leader: NodeId,
    calls: u64,
    at: Duration,
    rate: u64,
}

/// The state of one planning pass.
struct Round<'a> {
    now: Duration,
    overview: &'a Overview,
    preferred: &'a PreferredLeaders,
    quarantined: &'a Quarantined,
    /// The groups that have a leader.
    led: BTreeMap<GroupId, GroupStatus<'a>>,
    old: Planner,
    new: &'a mut Planner,
    operations: Vec<Operation>,
}

impl Planner {
    pub fn plan(
        &mut self,
        now: Duration,
        overview: &Overview,
        consensus: &[TableConsensus],
        preferred: &PreferredLeaders,
        quarantined: &Quarantined,
    ) -> Vec<Operation> {
        let mut led = overview.group_statuses();
        led.retain(|_, status| status.report.leads);
        let old = std::mem::take(self);
        let mut round = Round {
            now,
            overview,
            preferred,
            quarantined,
            led,
            old,
            new: self,
            operations: Vec::new(),
        };
        round.plan_removals();
        for table in &overview.catalog.tables {
            for partition in &table.partitions {
                round.plan_partition(table, partition);
            }
            match table.settings.scheme {
                _ if !table.is_settled() => {
                    round.operations.push(Operation::Finish(table.name.clone()))
                }
                _ if table.is_deleted() => {}
                Scheme::Range(when) => round.plan_splits_and_merges(table, when),
                Scheme::Hash(_) | Scheme::Modulo(_) | Scheme::Slots(_) => {}
            }
        }
        // After the moves, because only a group's first operation starts.
        consensus.iter().for_each(|table| round.plan_protocol(table));
        // A handover elsewhere in the table must not reset the merge timer of two neighbors.
        let busy = overview.catalog.tables.iter().filter(|table| !table.is_settled());
        for pair in busy.flat_map(|table| table.partitions.windows(2)) {
            round.new.cold.extend(round.old.cold.remove_entry(&(pair[0].group, pair[1].group)));
        }
        round.operations
    }
}

impl Round<'_> {
    /// Deletes replicas that are no longer members of their group, and retired groups.
    fn plan_removals(&mut self) {
        for (node, survey) in &self.overview.surveys {
            // A replica whose state is unreadable is in no report.
            let quarantined = self.quarantined.iter().filter(|(host, _)| host == node);
            let groups = survey.replicas.iter().map(|report| report.group);
            let groups = groups.chain(quarantined.map(|(_, group)| *group));
            let led = groups.filter_map(|group| self.led.get(&group));
            let out = led.filter(|s| s.report.remembers && s.members().all(|id| id != *node));
            let out: Vec<_> = out.map(|s| (s.report.group, Some(s.report.applied))).collect();
            self.operations
                .extend((!out.is_empty()).then_some(Operation::RemoveReplicas(*node, out)));
        }
        let retired = &self.overview.catalog.ledger.retired;
        self.operations.extend((!retired.is_empty()).then(|| Operation::Retire(retired.clone())));
    }

    /// A change needs all members of its group. Without them it would only delay other operations.
    fn plan_protocol(&mut self, table: &TableConsensus) {
        let is_up = |node| self.overview.survey(node).is_some();
        let can_change =
            |group: &GroupId| self.led.get(group).is_some_and(|s| s.members().all(is_up));
        self.operations.extend(table.pending().filter(can_change).map(|group| {
            Operation::SetConsensus { table: table.name.clone(), group, protocol: table.desired }
        }));
    }

    fn plan_partition(&mut self, table: &Table, partition: &Partition) {
        let group = partition.group;
        let Some(status) = self.led.get(&group).copied() else { return };
        if let Some(voters) = self.target_voters(partition, status) {
            self.operations.push(Operation::Reconfigure {
                table: table.name.clone(),
                group,
                voters,
            });
        }
        for id in status.summary().open {
            let since = self.old.open.get(&(group, id)).copied().unwrap_or(self.now);
            self.new.open.insert((group, id), since);
            if self.now - since >= ABANDONED_AFTER {
                self.operations.push(Operation::ResolveTxn {
                    table: table.name.clone(),
                    group,
                    id,
                });
            }
        }
        let (leader, calls) = (status.node, status.report.calls);
        let mut meter = RateMeter { leader, calls, at: self.now, rate: 0 };
        match self.old.meters.get(&group).filter(|old| old.leader == leader && old.calls <= calls) {
            Some(old) if self.now - old.at < RATE_WINDOW => meter = *old,
            Some(old) => {
                meter.rate =
                    ((calls - old.calls) as f64 / (self.now - old.at).as_secs_f64()) as u64;
            }
            None => {}
        }
        self.new.meters.insert(group, meter);
    }

    /// The voters to move to now, leader first. `None` if no change is needed or possible.
    fn target_voters(&self, partition: &Partition, status: GroupStatus<'_>) -> Option<Vec<NodeId>> {
        let is_available =
            |node: &NodeId| self.overview.survey(*node).is_some_and(|own| !own.is_full);
        let has = &status.report.voters;
        let mut voters = partition.nodes.clone();
        if !voters.iter().all(|node| has.contains(node) || is_available(node)) {
            // Keep the current voters until all target nodes are available.
            voters = has.clone();
            synod_base::sort::by_key(&mut voters, |node| *node != status.node);
        }
        let is_intact = |node: &NodeId| !self.quarantined.contains(&(*node, partition.group));
        let is_usable = |node: &NodeId| is_available(node) && is_intact(node);
        let can_lead = |node: &NodeId| is_usable(node) && !self.preferred.is_slow(*node);
        if !voters.iter().any(is_intact) {
            // The voters that should leave may have the last intact copies.
            let is_kept =
                |node: &NodeId| !voters.contains(node) && self.overview.survey(*node).is_some();
            let kept = Vec::from_iter(has.iter().copied().filter(is_kept));
            voters.extend(kept);
        }
        let preferred = self.preferred.of(partition.group, status.node).filter(can_lead);
        // The successor that a slow node has chosen stays, which saves a second move.
        let has_slow_first = voters.first().is_some_and(|node| self.preferred.is_slow(*node));
        let preferred = preferred.or(has_slow_first.then_some(status.node).filter(can_lead));
        let leader = voters.iter().position(|node| Some(*node) == preferred);
        let leader = leader.or_else(|| voters.iter().position(can_lead));
        let leader = leader.or_else(|| voters.iter().position(is_usable));
        let leader = leader.or_else(|| voters.iter().position(is_available))?;
        voters.swap(0, leader);
        let is_converged = status.members().count() == voters.len()
            && voters.iter().all(|node| has.contains(node))
            && voters[0] == status.node;
        (!is_converged).then_some(voters)
    }

    fn plan_splits_and_merges(&mut self, table: &Table, when: Splitting) {
        let mut before = None;
        for (index, partition) in table.partitions.iter().enumerate() {
            let (group, neighbour) = (partition.group, before.take());
            let Some(status) = self.led.get(&group) else { continue };
            let (size, rate) = (status.summary(), self.new.meters[&group].rate);
            before = Some((group, size.bytes, rate));
            let bytes = (size.bytes > when.bytes).then_some(size.bytes / 2);
            // The table of transactions has load without rows.
            if (size.rows > 1 || table.is_internal())
                && (bytes.is_some() || rate > when.rate)
                && self.led.len() < MAX_PARTITIONS
            {
                let (table, span) = (table.name.clone(), table.span(index));
                self.operations.push(Operation::Split { table, group, span, bytes });
            } else if let Some((left, its_bytes, its_rate)) = neighbour
                && !partition.is_pinned
                && size.bytes + its_bytes <= when.bytes / 4
                && rate + its_rate <= when.rate / 4
            {
                let since = self.old.cold.get(&(left, group)).copied().unwrap_or(self.now);
                self.new.cold.insert((left, group), since);
                if (self.now - since).as_secs() >= when.merge_after_seconds {
                    let (table, at) = (table.name.clone(), partition.from.clone());
                    self.operations.push(Operation::Merge { table, at });
                }
            }
        }
    }
}

/// A transaction that stays open this long is resolved even if nothing waits for it.
const ABANDONED_AFTER: Duration = Duration::from_secs(5);

const RATE_WINDOW: Duration = Duration::from_secs(2);
