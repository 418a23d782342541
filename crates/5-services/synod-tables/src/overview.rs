//! The catalog beside what the nodes say they have.

use std::collections::BTreeMap;

use synod_base::{GroupId, NodeId, Wire, wire};
use synod_request::Member;
use synod_request::groups::{Report, Survey};
use synod_request::rows::Summary;

use crate::catalog::Catalog;

/// One look at the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Overview {
    /// How it should be.
    pub catalog: Catalog,
    /// By id.
    pub members: Vec<Member>,
    /// Of those that have answered. Nobody is asked before there is a table.
    pub surveys: Vec<(NodeId, Survey)>,
}

/// A group, as its leader sees it, or else the replica that has come furthest.
#[derive(Clone, Copy, Debug)]
pub struct Standing<'a> {
    /// Whose word it is.
    pub node: NodeId,
    /// What it says.
    pub report: &'a Report,
}

/// A partition that is not where it belongs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// Of which table.
    pub table: String,
    /// Its place in that.
    pub partition: usize,
    /// Its group.
    pub group: GroupId,
    /// Who gives a replica up.
    pub from: Vec<NodeId>,
    /// Who gets one.
    pub to: Vec<NodeId>,
    /// Of its rows.
    pub bytes: u64,
}

impl Standing<'_> {
    /// What its rows amount to.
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
    /// Of every group of which a replica has answered.
    #[must_use]
    pub fn standings(&self) -> BTreeMap<GroupId, Standing<'_>> {
        let rank = |report: &Report| (report.applied.term, report.leads, report.applied.index);
        let mut best = BTreeMap::new();
        for (node, survey) in &self.surveys {
            for report in &survey.replicas {
                let standing = Standing { node: *node, report };
                let known = best.entry(report.group).or_insert(standing);
                if rank(report) > rank(known.report) {
                    *known = standing;
                }
            }
        }
        best
    }

    /// `None` if that node has not answered.
    #[must_use]
    pub fn survey(&self, node: NodeId) -> Option<&Survey> {
        self.surveys.iter().find(|(id, _)| *id == node).map(|(_, survey)| survey)
    }

    /// The name of a member; the id of one that has none, or is none any more.
    #[must_use]
    pub fn name(&self, node: NodeId) -> String {
        let named = self.members.iter().find(|m| m.id == node && !m.name.is_empty());
        named.map_or_else(|| node.to_string(), |member| member.name.clone())
    }

    /// What has yet to move. To see what would, change members or sites first.
    #[must_use]
    pub fn moves(&self) -> Vec<Move> {
        let mut planned = self.catalog.clone();
        planned.rebalance(&self.members);
        let (standings, mut moves) = (self.standings(), Vec::new());
        for (table, planned) in self.catalog.tables.iter().zip(&planned.tables) {
            for (partition, (old, new)) in
                table.partitions.iter().zip(&planned.partitions).enumerate()
            {
                let standing = standings.get(&old.group);
                let voters = standing.map_or(&old.nodes, |standing| &standing.report.voters);
                let mut from = standing.map_or(old.nodes.clone(), |s| s.members().collect());
                from.retain(|node| !new.nodes.contains(node));
                let to: Vec<_> =
                    new.nodes.iter().copied().filter(|n| !voters.contains(n)).collect();
                if !from.is_empty() || !to.is_empty() {
                    let bytes = standing.map_or(0, |standing| standing.summary().bytes);
                    let (table, group) = (table.name.clone(), old.group);
                    moves.push(Move { table, partition, group, from, to, bytes });
                }
            }
        }
        moves
    }

    /// How many partitions a node has, is counted on for, or is to get. With none it may be taken away.
    #[must_use]
    pub fn held_by(&self, node: NodeId) -> usize {
        let planned = self.catalog.claims().into_iter().filter(|claim| claim.nodes.contains(&node));
        let mut groups: Vec<GroupId> = planned.map(|claim| claim.group).collect();
        let counted = self.standings().into_values().filter(|s| s.members().any(|id| id == node));
        groups.extend(counted.map(|standing| standing.report.group));
        groups.extend(self.survey(node).iter().flat_map(|own| &own.replicas).map(|r| r.group));
        groups.sort_unstable();
        groups.dedup();
        groups.len()
    }
}

wire!(struct Overview { catalog, members, surveys });
