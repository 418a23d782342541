//! What is to be done, given one look at the cluster and what earlier ones have shown.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::{GroupId, LogStart, NodeId};
use synod_request::rows::{Key, Span, TxnId};

use crate::catalog::MAX_PARTITIONS;
use crate::overview::{Overview, Standing};
use crate::table::{Partition, Scheme, Splitting, Table};

/// One piece of work.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Chore {
    /// What the catalog has begun for this table.
    Finish(String),
    Steer {
        table: String,
        group: GroupId,
        voters: Vec<NodeId>,
    },
    Dismiss(NodeId, Vec<(GroupId, Option<LogStart>)>),
    Retire(Vec<GroupId>),
    Settle {
        table: String,
        group: GroupId,
        id: TxnId,
    },
    /// After so many bytes; else where the requests divide.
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

/// What earlier looks have shown. Times count from any moment.
#[derive(Debug, Default)]
pub(super) struct Memory {
    meters: BTreeMap<GroupId, Meter>,
    /// Since when these neighbours have been small and cold.
    cold: BTreeMap<(GroupId, GroupId), Duration>,
    /// Since when these transactions have been open.
    open: BTreeMap<(GroupId, TxnId), Duration>,
}

/// A leader's count of calls, and the rate before it was read.
#[derive(Clone, Copy, Debug)]
struct Meter {
    leader: NodeId,
    calls: u64,
    at: Duration,
    rate: u64,
}

/// One look, being worked through.
struct Round<'a> {
    now: Duration,
    overview: &'a Overview,
    /// Of groups with a leader.
    led: BTreeMap<GroupId, Standing<'a>>,
    old: Memory,
    new: &'a mut Memory,
    chores: Vec<Chore>,
}

impl Memory {
    pub fn chores(&mut self, now: Duration, overview: &Overview) -> Vec<Chore> {
        let mut led = overview.standings();
        led.retain(|_, standing| standing.report.leads);
        let old = std::mem::take(self);
        let mut round = Round { now, overview, led, old, new: self, chores: Vec::new() };
        round.clear_away();
        for table in &overview.catalog.tables {
            for partition in &table.partitions {
                round.tend(table, partition);
            }
            match table.settings.scheme {
                _ if !table.is_settled() => round.chores.push(Chore::Finish(table.name.clone())),
                Scheme::Range(when) => round.reshape(table, when),
                Scheme::Hash(_) | Scheme::Modulo(_) | Scheme::Slots(_) => {}
            }
        }
        // Another handover between them does not warm up two neighbours.
        let busy = overview.catalog.tables.iter().filter(|table| !table.is_settled());
        for pair in busy.flat_map(|table| table.partitions.windows(2)) {
            round.new.cold.extend(round.old.cold.remove_entry(&(pair[0].group, pair[1].group)));
        }
        round.chores
    }
}

impl Round<'_> {
    /// Replicas that their groups have let go, and groups that are over.
    fn clear_away(&mut self) {
        for (node, survey) in &self.overview.surveys {
            let led = survey.replicas.iter().filter_map(|report| self.led.get(&report.group));
            let out = led.filter(|s| s.report.remembers && s.members().all(|id| id != *node));
            let out: Vec<_> = out.map(|s| (s.report.group, Some(s.report.applied))).collect();
            self.chores.extend((!out.is_empty()).then_some(Chore::Dismiss(*node, out)));
        }
        let retired = &self.overview.catalog.ledger.retired;
        self.chores.extend((!retired.is_empty()).then(|| Chore::Retire(retired.clone())));
    }

    fn tend(&mut self, table: &Table, partition: &Partition) {
        let group = partition.group;
        let Some(standing) = self.led.get(&group).copied() else { return };
        if let Some(voters) = self.goal(partition, standing) {
            self.chores.push(Chore::Steer { table: table.name.clone(), group, voters });
        }
        for id in standing.summary().open {
            let since = self.old.open.get(&(group, id)).copied().unwrap_or(self.now);
            self.new.open.insert((group, id), since);
            if self.now - since >= ABANDONED_AFTER {
                self.chores.push(Chore::Settle { table: table.name.clone(), group, id });
            }
        }
        let (leader, calls) = (standing.node, standing.report.calls);
        let mut meter = Meter { leader, calls, at: self.now, rate: 0 };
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

    /// The voters that it can have now, the leader first, unless it has them.
    fn goal(&self, partition: &Partition, standing: Standing<'_>) -> Option<Vec<NodeId>> {
        let is_fit = |node: &NodeId| self.overview.survey(*node).is_some_and(|own| !own.is_full);
        let has = &standing.report.voters;
        let mut voters = partition.nodes.clone();
        if !voters.iter().all(|node| has.contains(node) || is_fit(node)) {
            // It stays where it is until all who are to get it are there.
            voters = has.clone();
            voters.sort_by_key(|node| *node != standing.node);
        }
        let leader = voters.iter().position(is_fit)?;
        voters.swap(0, leader);
        let is_there = standing.members().count() == voters.len()
            && voters.iter().all(|node| has.contains(node))
            && voters[0] == standing.node;
        (!is_there).then_some(voters)
    }

    fn reshape(&mut self, table: &Table, when: Splitting) {
        let mut before = None;
        for (place, partition) in table.partitions.iter().enumerate() {
            let (group, neighbour) = (partition.group, before.take());
            let Some(standing) = self.led.get(&group) else { continue };
            let (size, rate) = (standing.summary(), self.new.meters[&group].rate);
            before = Some((group, size.bytes, rate));
            let bytes = (size.bytes > when.bytes).then_some(size.bytes / 2);
            if size.rows > 1
                && (bytes.is_some() || rate > when.rate)
                && self.led.len() < MAX_PARTITIONS
            {
                let (table, span) = (table.name.clone(), table.span(place));
                self.chores.push(Chore::Split { table, group, span, bytes });
            } else if let Some((left, its_bytes, its_rate)) = neighbour
                && !partition.is_pinned
                && size.bytes + its_bytes <= when.bytes / 4
                && rate + its_rate <= when.rate / 4
            {
                let since = self.old.cold.get(&(left, group)).copied().unwrap_or(self.now);
                self.new.cold.insert((left, group), since);
                if (self.now - since).as_secs() >= when.merge_after_seconds {
                    let (table, at) = (table.name.clone(), partition.from.clone());
                    self.chores.push(Chore::Merge { table, at });
                }
            }
        }
    }
}

/// A transaction that nobody waits for is ended after so long.
const ABANDONED_AFTER: Duration = Duration::from_secs(5);

const RATE_WINDOW: Duration = Duration::from_secs(2);
