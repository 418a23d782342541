//! The desired state in the catalog, together with the state that the nodes report.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::{GroupId, NodeId, Wire, wire};
use synod_request::Member;
use synod_request::groups::{HostReport, ReplicaReport};
use synod_request::rows::Summary;

use crate::catalog::Catalog;
use crate::table::{Partition, Table};

/// The desired and the observed state of all tables.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Overview {
    /// The desired state.
    pub catalog: Catalog,
    /// Sorted by ID.
    pub members: Vec<Member>,
    /// The reports of the nodes that responded. Empty until a table exists.
    pub surveys: Vec<(NodeId, HostReport)>,
}

/// The state of a group as reported by its leader, or else by its most advanced replica.
#[derive(Clone, Copy, Debug)]
pub struct GroupStatus<'a> {
    /// The node that sent the report.
    pub node: NodeId,
    pub report: &'a ReplicaReport,
}

/// A pending change to the replicas of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    pub table: String,
    /// The index in the table's partitions.
    pub partition: usize,
    pub group: GroupId,
    /// The nodes that lose a replica.
    pub from: Vec<NodeId>,
    /// The nodes that gain a replica.
    pub to: Vec<NodeId>,
    /// The size of the partition's rows.
    pub bytes: u64,
}

impl GroupStatus<'_> {
    /// The partition's row count, size and open transactions.
    #[must_use]
    pub fn summary(&self) -> Summary {
        Summary::from_bytes(self.report.summary.clone()).unwrap_or_default()
    }

    /// Voters and learners.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.report.voters.iter().chain(&self.report.learners).copied()
    }
}

impl Overview {
    /// Leaves out all that concerns the other tables.
    #[doc(hidden)]
    pub fn retain_tables(&mut self, is_kept: &dyn Fn(&str) -> bool) {
        let Catalog { tables, ledger } = &mut self.catalog;
        tables.retain(|table| is_kept(&table.name));
        ledger.removed.retain(|table| is_kept(&table.name));
        ledger.retired.clear();
        let groups = tables.iter().flat_map(Table::all_partitions).map(|partition| partition.group);
        let groups = BTreeSet::from_iter(groups);
        for (_, report) in &mut self.surveys {
            report.replicas.retain(|replica| groups.contains(&replica.group));
        }
    }

    /// The status of every group for which a replica has responded.
    #[must_use]
    pub fn group_statuses(&self) -> BTreeMap<GroupId, GroupStatus<'_>> {
        let rank =
            |report: &ReplicaReport| (report.applied.term, report.leads, report.applied.index);
        let mut best = BTreeMap::new();
        for (node, survey) in &self.surveys {
            for report in &survey.replicas {
                let status = GroupStatus { node: *node, report };
                let known = best.entry(report.group).or_insert(status);
                if rank(report) > rank(known.report) {
                    *known = status;
                }
            }
        }
        best
    }

    /// `None` if that node has not answered.
    #[must_use]
    pub fn survey(&self, node: NodeId) -> Option<&HostReport> {
        self.surveys.iter().find(|(id, _)| *id == node).map(|(_, survey)| survey)
    }

    pub(crate) fn responding(&self) -> Vec<NodeId> {
        self.surveys.iter().map(|(node, _)| *node).collect()
    }

    /// The name of a member, or its ID if it is unnamed or removed.
    #[must_use]
    pub fn name(&self, node: NodeId) -> String {
        let named = self.members.iter().find(|m| m.id == node && !m.name.is_empty());
        named.map_or_else(|| node.to_string(), |member| member.name.clone())
    }

    /// Whether the group has a leader, and a majority of its voters has responded. A quiesced leader may not
    /// have noticed that its majority is gone.
    #[must_use]
    pub fn can_serve(&self, status: &GroupStatus<'_>) -> bool {
        let voters = &status.report.voters;
        let up = voters.iter().filter(|node| self.survey(**node).is_some()).count();
        status.report.leads && 2 * up > voters.len()
    }

    /// The number of partitions that cannot serve, not counting those that are being created or are deleted.
    #[must_use]
    pub fn unavailable_partitions(&self) -> usize {
        let statuses = self.group_statuses();
        let tables = self.catalog.tables.iter().filter(|table| !table.is_deleted());
        let started = tables.flat_map(|t| &t.partitions[..t.started_count()]);
        let statuses = started.map(|p| statuses.get(&p.group));
        statuses.filter(|status| !status.is_some_and(|status| self.can_serve(status))).count()
    }

    /// A table of which a partition would lack a running majority if this node lost its data.
    #[must_use]
    pub fn table_that_needs(&self, node: NodeId) -> Option<&Table> {
        let statuses = self.group_statuses();
        let needs = |partition: &Partition| {
            let status = statuses.get(&partition.group);
            let voters = status.map_or(&partition.nodes, |status| &status.report.voters);
            let has_replica = |own: &HostReport| {
                let found = own.replicas.binary_search_by_key(&partition.group, |one| one.group);
                // This node may have the last intact copy of a quarantined replica's file.
                found.is_ok_and(|index| own.replicas[index].remembers)
            };
            let is_up = |voter: &&NodeId| self.survey(**voter).is_some_and(has_replica);
            let others = voters.iter().filter(|voter| **voter != node).filter(is_up).count();
            // Without a leader, the voters may have changed since they were reported.
            let is_led = status.is_some_and(|status| status.report.leads);
            2 * others <= voters.len() && (voters.contains(&node) || !is_led)
        };
        self.catalog
            .tables
            .iter()
            .find(|table| !table.is_deleted() && table.all_partitions().any(needs))
    }

    /// The pending moves. For a dry run, change the members or sites first.
    #[must_use]
    pub fn moves(&self) -> Vec<Move> {
        let mut planned = self.catalog.clone();
        planned.rebalance(&self.members);
        let (group_statuses, mut moves) = (self.group_statuses(), Vec::new());
        for (table, planned) in self.catalog.tables.iter().zip(&planned.tables) {
            for (partition, (old, new)) in
                table.partitions.iter().zip(&planned.partitions).enumerate()
            {
                let status = group_statuses.get(&old.group);
                let voters = status.map_or(&old.nodes, |status| &status.report.voters);
                let mut from = status.map_or(old.nodes.clone(), |s| s.members().collect());
                from.retain(|node| !new.nodes.contains(node));
                let to: Vec<_> =
                    new.nodes.iter().copied().filter(|n| !voters.contains(n)).collect();
                // Nobody should wait for a deleted partition that is unavailable.
                let counts = !table.is_deleted() || status.is_some_and(|own| self.can_serve(own));
                if counts && (!from.is_empty() || !to.is_empty()) {
                    let bytes = status.map_or(0, |status| status.summary().bytes);
                    let (table, group) = (table.name.clone(), old.group);
                    moves.push(Move { table, partition, group, from, to, bytes });
                }
            }
        }
        moves
    }

    /// The number of partitions that a node stores, is a member of, or is assigned. At 0 it can be removed.
    #[must_use]
    pub fn held_by(&self, node: NodeId) -> usize {
        let planned = self.catalog.claims().into_iter().filter(|claim| claim.nodes.contains(&node));
        let mut groups: Vec<GroupId> = planned.map(|claim| claim.group).collect();
        let counted =
            self.group_statuses().into_values().filter(|s| s.members().any(|id| id == node));
        groups.extend(counted.map(|status| status.report.group));
        groups.extend(self.survey(node).iter().flat_map(|own| &own.replicas).map(|r| r.group));
        synod_base::sort::by(&mut groups, Ord::cmp);
        groups.dedup();
        groups.len()
    }
}

wire!(struct Overview { catalog, members, surveys });
