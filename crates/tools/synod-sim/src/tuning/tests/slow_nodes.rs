//! A slow node hands over what it leads, and nothing else moves.

use synod_base::ConsensusProtocol::{self, Raft};
use synod_base::NodeId;
use synod_node::{Request, SlowPart, Tuning};

use crate::faults::{MILLIS, Recovery};
use crate::tuning::cluster::{Cluster, GROUPS, Group, NODES};

#[derive(Clone, Copy, Debug)]
enum Slowdown {
    Disk,
    /// Only the frames that the node sends are late, by less than an election timeout.
    SendingLink,
    /// A round trip outlasts an election timeout, and the reconciler's wait for a report.
    Links,
    Pauses,
}

impl Slowdown {
    const ALL: [Slowdown; 4] = [Self::Disk, Self::SendingLink, Self::Links, Self::Pauses];

    fn part(self) -> SlowPart {
        match self {
            Slowdown::Disk => SlowPart::Disk,
            Slowdown::SendingLink | Slowdown::Links => SlowPart::Network,
            Slowdown::Pauses => SlowPart::Processor,
        }
    }

    /// The delay of links grows in steps, because a sudden one is a silence that causes an election.
    fn begin(self, cluster: &mut Cluster, nodes: &[NodeId]) {
        for step in 1..=4 {
            let world = &mut cluster.world;
            for (&node, other) in nodes.iter().flat_map(|node| NODES.map(|other| (node, other))) {
                match self {
                    Slowdown::Disk => {
                        world.hosts.get_mut(&node).unwrap().sync_interval_nanos = 2_000 * MILLIS;
                    }
                    Slowdown::SendingLink => {
                        world.network.slow_down(node, other, step * 150 * MILLIS)
                    }
                    Slowdown::Links => {
                        world.network.slow_down(node, other, step * 300 * MILLIS);
                        world.network.slow_down(other, node, step * 300 * MILLIS);
                    }
                    Slowdown::Pauses if step == 1 && other == node => {
                        world.throttle(node, 300 * MILLIS, world.now + FAULT_MS * MILLIS);
                    }
                    Slowdown::Pauses => {}
                }
            }
            cluster.run_ms(500);
        }
    }
}

/// Returns a cluster in which one node leads both groups, and that node.
fn start(protocol: ConsensusProtocol, rules: Tuning) -> (Cluster, NodeId) {
    let mut cluster = Cluster::start(synod_features::seed(1), protocol, [rules; 3]);
    cluster.world.hosts.values_mut().for_each(|host| host.has_instant_tasks = true);
    cluster.run_ms(3_000);
    let [(old, _), (to, _)] = GROUPS.map(|group| cluster.leader(group));
    let leader = cluster.endpoint(old).node;
    cluster.finish(async move { leader.request(Request::MoveLeader { to }).await }).unwrap();
    cluster.run_ms(1_000);
    (cluster, to)
}

fn end_faults(cluster: &mut Cluster) {
    Recovery::HealNetwork.apply(&mut cluster.world);
    for node in NODES {
        Recovery::RestoreDiskSpeed(node).apply(&mut cluster.world);
    }
}

/// The term of each group. It needs no answer from another node.
fn terms(cluster: &Cluster, node: NodeId) -> Vec<u64> {
    cluster.node(node).log_ends().iter().map(|(_, _, last)| last.term.0).collect()
}

fn large(mut rules: Tuning) -> Tuning {
    rules.small_cluster_members = 2;
    rules
}

#[test]
fn a_slow_leader_hands_over_once_and_gets_its_partition_back_after_its_probation() {
    let variants =
        [(Raft, Tuning::ALL), (ConsensusProtocol::Paxos, Tuning::ALL), (Raft, large(Tuning::ALL))];
    for (slowdown, (protocol, rules)) in
        Slowdown::ALL.into_iter().flat_map(|one| variants.map(|variant| (one, variant)))
    {
        let what = format!("{slowdown:?}, {protocol}, {} members", rules.small_cluster_members);
        let (mut cluster, slow) = start(protocol, rules);
        let fast = Vec::from_iter(NODES.into_iter().filter(|node| *node != slow));
        cluster.set_clients(&fast, 100);
        slowdown.begin(&mut cluster, &[slow]);
        cluster.run_ms(13_000);
        let settled = terms(&cluster, fast[0]);
        for _ in 0..3 {
            for (node, group) in fast.iter().flat_map(|node| GROUPS.map(|group| (*node, group))) {
                let millis = cluster.write_ms(node, group);
                assert!(millis < 30, "{what}: a write to {group:?} took {millis} ms");
            }
            let parts = NODES.map(|node| cluster.node(node).tuning_status().slow_part);
            assert_eq!(
                parts,
                NODES.map(|node| (node == slow).then_some(slowdown.part())),
                "{what}"
            );
            cluster.run_ms((FAULT_MS - 15_000) / 3);
        }
        end_faults(&mut cluster);
        cluster.set_clients(&[], 0);
        cluster.run_ms(25_000);
        assert_eq!(terms(&cluster, fast[0]), settled, "{what}");
        assert_eq!(cluster.node(slow).tuning_status().slow_part, None, "{what}");
        cluster.run_ms(20_000);
        assert_eq!(cluster.leader(Group::Partition).0, slow, "{what}");
    }
}

#[test]
fn no_leader_moves_if_a_majority_is_equally_slow() {
    for (slowdown, count) in [Slowdown::Disk, Slowdown::SendingLink, Slowdown::Pauses]
        .into_iter()
        .flat_map(|slowdown| [(slowdown, 2), (slowdown, 3)])
    {
        let mut rules = Tuning::NONE;
        rules.slow_handover = true;
        let (mut cluster, leader) = start(Raft, rules);
        let mut nodes = NODES;
        nodes.sort_by_key(|node| *node != leader);
        cluster.set_clients(&[leader], 100);
        slowdown.begin(&mut cluster, &nodes[..count]);
        for _ in 0..FAULT_MS / 1_000 {
            cluster.run_ms(1_000);
            let moves = NODES.map(|node| cluster.node(node).tuning_status().is_handing_over);
            assert_eq!(moves, [false; 3], "{slowdown:?} on {count} nodes");
        }
    }
}

#[test]
fn a_slow_node_hands_over_while_another_is_on_probation() {
    let (mut cluster, first) = start(Raft, Tuning::ALL);
    cluster.set_clients(&NODES, 100);
    Slowdown::Disk.begin(&mut cluster, &[first]);
    cluster.run_ms(13_000);
    end_faults(&mut cluster);
    cluster.run_ms(3_000);
    let second = cluster.leader(Group::Partition).0;
    Slowdown::Disk.begin(&mut cluster, &[second]);
    cluster.run_ms(13_000);
    let moves = NODES.map(|node| cluster.node(node).tuning_status().is_handing_over);
    assert_eq!(moves, NODES.map(|node| node == first || node == second));
    for group in GROUPS {
        assert!(![first, second].contains(&cluster.leader(group).0), "{group:?}");
    }
}

#[test]
fn without_the_rule_a_slow_node_is_named_but_keeps_its_groups() {
    let (mut cluster, slow) = start(Raft, Tuning::NONE);
    cluster.set_clients(&[slow], 100);
    Slowdown::Disk.begin(&mut cluster, &[slow]);
    cluster.run_ms(15_000);
    assert_eq!(cluster.node(slow).tuning_status().slow_part, Some(SlowPart::Disk));
    end_faults(&mut cluster);
    assert_eq!(GROUPS.map(|group| cluster.leader(group).0), [slow; 2]);
}

const FAULT_MS: u64 = 45_000;
