//! Decides whether every group keeps a majority without one node. It does no IO.
//!
//! A group with one or two members never does, and waiting would not change that. It gets a warning, so that
//! one unreplicated topic does not block all upgrades.

use std::collections::BTreeMap;

use synod_base::{GroupId, NodeId};
use synod_node::Member;

use super::replicas::{Fault, Replicas};

/// The consequences of stopping a node, each with the groups that it affects.
#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct Verdict(BTreeMap<Risk, Vec<Group>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Risk {
    /// The majority would depend on this voter.
    Voter(NodeId, Fault),
    /// The majority would depend on a member that does not vote yet.
    Learner(NodeId),
    NoRedundancy,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Group {
    Coordination,
    Partition(GroupId),
}

impl Verdict {
    /// `healthy` lists the members that have caught up with the coordination group.
    pub fn of(node: NodeId, members: &[Member], healthy: &[NodeId], replicas: &Replicas) -> Self {
        let mut verdict = Verdict::default();
        let [voters, learners]: [Vec<NodeId>; 2] = [false, true].map(|is_learner| {
            members.iter().filter(|one| one.is_learner == is_learner).map(|one| one.id).collect()
        });
        let fault = |voter| (!healthy.contains(&voter)).then_some(Fault::Down);
        verdict.add(Group::Coordination, risks(node, &voters, &learners, fault));
        for (group, status) in replicas.groups() {
            let fault = |voter| fault(voter).or(replicas.fault(voter, group));
            let (voters, learners) = (&status.report.voters, &status.report.learners);
            verdict.add(Group::Partition(group), risks(node, voters, learners, fault));
        }
        verdict
    }

    pub fn is_safe(&self) -> bool {
        self.0.keys().all(|risk| *risk == Risk::NoRedundancy)
    }

    /// One line for each obstacle, or for each warning if there is no obstacle.
    pub fn describe(&self, members: &[Member]) -> String {
        let name = |node: NodeId| {
            let named = members.iter().find(|one| one.id == node && !one.name.is_empty());
            named.map_or_else(|| node.to_string(), |member| member.name.clone())
        };
        let lines = self.0.iter().filter_map(|(risk, groups)| {
            let groups = describe_groups(groups);
            let cause = match *risk {
                Risk::Voter(node, fault) => format!("{} {fault}", name(node)),
                Risk::Learner(node) => format!("{} is still joining", name(node)),
                Risk::NoRedundancy => {
                    return self.is_safe().then(|| format!(
                        "warning: with fewer than three replicas, {groups} will be unavailable\n"
                    ));
                }
            };
            Some(format!("{groups} would have no majority, because {cause}\n"))
        });
        lines.collect()
    }

    fn add(&mut self, group: Group, risks: Vec<Risk>) {
        for risk in risks {
            self.0.entry(risk).or_default().push(group);
        }
    }
}

fn risks(
    node: NodeId,
    voters: &[NodeId],
    learners: &[NodeId],
    fault: impl Fn(NodeId) -> Option<Fault>,
) -> Vec<Risk> {
    let others = voters.iter().copied().filter(|voter| *voter != node);
    let mut risks: Vec<Risk> =
        others.filter_map(|voter| Some(Risk::Voter(voter, fault(voter)?))).collect();
    if !voters.contains(&node) || 2 * (voters.len() - 1 - risks.len()) > voters.len() {
        return Vec::new();
    }
    if risks.is_empty() {
        risks.extend(learners.iter().copied().map(Risk::Learner));
        risks.push(Risk::NoRedundancy);
    }
    risks
}

/// Names no table or topic, because the route needs no authentication.
fn describe_groups(groups: &[Group]) -> String {
    match groups {
        [Group::Coordination] => "the coordination group".to_owned(),
        [Group::Coordination, rest @ ..] => {
            format!("the coordination group and {}", describe_groups(rest))
        }
        [Group::Partition(group)] => format!("1 partition (group {group})"),
        _ => format!("{} partitions", groups.len()),
    }
}

#[cfg(test)]
mod tests {
    use synod_base::{LogIndex, LogStart, Term};
    use synod_tables::{HostReport, ReplicaReport};

    use super::*;
    use crate::health::replicas::NodeReport;

    const GROUP: GroupId = GroupId(7);
    const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    /// One group with these applied indexes, which the first node leads.
    fn reports(applied: [u64; 3]) -> Vec<NodeReport> {
        let report = |(node, index)| {
            let replica = ReplicaReport {
                group: GROUP,
                leads: node == NODES[0],
                rests: false,
                remembers: true,
                applied: LogStart { term: Term(1), index: LogIndex(index) },
                voters: NODES.to_vec(),
                learners: Vec::new(),
                calls: 0,
                summary: bytes::Bytes::new(),
            };
            let host = HostReport { replicas: vec![replica], ..HostReport::default() };
            NodeReport { node, host, quarantined: Vec::new() }
        };
        NODES.into_iter().zip(applied).map(report).collect()
    }

    fn observed(reports: Vec<NodeReport>) -> Replicas {
        let mut replicas = Replicas::default();
        replicas.on_reports(reports);
        replicas
    }

    fn can_stop(replicas: &Replicas) -> [bool; 3] {
        let members = NODES.map(|id| Member { id, ..Member::default() });
        NODES.map(|node| Verdict::of(node, &members, &NODES, replicas).is_safe())
    }

    #[test]
    fn a_follower_counts_once_it_reaches_the_position_first_observed() {
        let mut replicas = observed(reports([50, 50, 10]));
        assert_eq!((can_stop(&replicas), replicas.lagging_on(NODES[2])), ([false, false, true], 1));
        replicas.on_reports(reports([90, 80, 50]));
        assert_eq!((can_stop(&replicas), replicas.lagging_on(NODES[2])), ([true; 3], 0));
    }

    #[test]
    fn a_quarantined_or_missing_replica_does_not_count() {
        let (mut quarantined, mut missing) = (reports([50; 3]), reports([50; 3]));
        quarantined[1].quarantined.push(GROUP);
        missing[1].host.replicas.clear();
        for reports in [quarantined, missing] {
            assert_eq!(can_stop(&observed(reports)), [false, true, false]);
        }
    }

    #[test]
    fn readiness_does_not_wait_for_a_group_without_an_intact_leader() {
        let (mut quarantined, mut leaderless) = (reports([50, 50, 10]), reports([50, 50, 10]));
        quarantined[0].quarantined.push(GROUP);
        leaderless[0].host.replicas[0].leads = false;
        for reports in [quarantined, leaderless] {
            assert_eq!(observed(reports).lagging_on(NODES[2]), 0);
        }
    }

    #[test]
    fn the_lag_is_unknown_without_the_report_of_the_leader() {
        for (silent, is_known) in [(0, false), (1, true), (2, false)] {
            let mut reports = reports([50; 3]);
            reports.remove(silent);
            assert_eq!(observed(reports).is_lag_known(NODES[2], &NODES), is_known);
        }
    }

    #[test]
    fn five_voters_can_spare_a_second_node_and_four_cannot() {
        let voters = [1, 2, 3, 4, 5].map(NodeId);
        let fault = |node| (node == voters[1]).then_some(Fault::Down);
        assert_eq!(risks(voters[0], &voters, &[], fault), []);
        assert_eq!(
            risks(voters[0], &voters[..4], &[], fault),
            [Risk::Voter(voters[1], Fault::Down)]
        );
    }

    #[test]
    fn two_voters_wait_for_a_third_that_is_joining() {
        assert_eq!(risks(NODES[0], &NODES[..2], &[], |_| None), [Risk::NoRedundancy]);
        assert!(
            risks(NODES[0], &NODES[..2], &NODES[2..], |_| None).contains(&Risk::Learner(NODES[2]))
        );
    }
}
