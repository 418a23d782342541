//! Power failures, unreliable networks, and determinism.

use synod_base::{ConsensusProtocol, Entry, EntryKind, HardState, LogIndex, NodeId, Term, Wire};

use super::cluster::{Cluster, for_each_protocol};
use super::host::{Host, first_disk};
use crate::core::*;

#[test]
fn a_power_cut_of_all_nodes_keeps_everything_that_was_applied() {
    for_each_protocol(|protocol| {
        let mut cluster = Cluster::led_by(protocol, 3, &[1, 2, 3], 1);
        for n in 0..50 {
            cluster.propose(1, &format!("{n}")).unwrap();
            cluster.settle();
        }
        cluster.propose(1, "perhaps").unwrap();
        cluster.host(1).auto_sync = false;
        cluster.host(1).process_outputs();
        for id in 1..=3 {
            cluster.crash(id, 0);
            cluster.host(id).auto_sync = true;
        }
        cluster.heal();
        assert!(cluster.host(1).payloads().len() >= 51);
    });
}

#[test]
fn bad_networks_and_power_cuts_lose_no_committed_entry() {
    for_each_protocol(|protocol| {
        for seed in synod_features::seeds(60) {
            let voters: &[u64] = [&[1, 2, 3][..], &[1, 2, 3, 4, 5], &[1]][seed as usize % 3];
            let mut cluster = Cluster::new(protocol, seed, voters);
            cluster.run_random_steps(1500);
            cluster.heal();
        }
    });
}

#[test]
fn bad_networks_and_power_cuts_do_no_harm_while_members_change() {
    for_each_protocol(|protocol| {
        for seed in synod_features::seeds(40) {
            let mut cluster = Cluster::new(protocol, seed, &[1, 2, 3]);
            cluster.run_ticks(30);
            cluster.add_empty_node(4);
            cluster.add_empty_node(5);
            for _ in 0..12 {
                cluster.run_random_steps(120);
                let Some(leader) = cluster.leader() else { continue };
                // Nodes 1 to 3 stay voters; 4 and 5 come as learners or voters, alone or together.
                let mut changes = Vec::new();
                for _ in 0..cluster.rng.u64(1..=2) {
                    let node = NodeId(cluster.rng.u64(4..=5));
                    changes.push(match cluster.rng.bool() {
                        true => MemberChange::AddVoter(node),
                        false => MemberChange::AddLearner(node),
                    });
                }
                let _ = cluster.host(leader.0).core.propose_change(&MembershipChange::of(changes));
            }
            cluster.heal();
        }
    });
}

#[test]
fn one_seed_gives_one_trace() {
    for_each_protocol(|protocol| {
        for seed in synod_features::seeds(5) {
            let run = || {
                let mut cluster = Cluster::new(protocol, seed, &[1, 2, 3]);
                cluster.run_random_steps(2000);
                cluster.trace
            };
            assert_eq!(run(), run());
        }
    });
}

/// With a membership of two changes ago it could win an election that those of today do not hear of.
#[test]
fn who_has_forgotten_several_changes_knows_all_but_the_last_before_it_campaigns() {
    for_each_protocol(|protocol| {
        let five = &[1, 2, 3, 4, 5][..];
        for (voters, entries, expected) in [
            (five, vec![normal(11), normal(12)], five),
            (five, vec![normal(11), removed(12, 5), normal(13)], five),
            (five, vec![removed(11, 5), normal(12), removed(13, 4)], &[1, 2, 3, 4]),
            (five, vec![removed(11, 5), removed(12, 4), removed(13, 3), normal(14)], &[1, 2, 3]),
            // 1 may not know that 3 was removed, and have another entry in this one's place with 3's help.
            (&[1, 2, 3], vec![removed(11, 3), removed(12, 1)], &[1, 2]),
            (&[1, 2], vec![removed(11, 1)], &[1, 2]),
        ] {
            assert_eq!(known_at_start(protocol, voters, entries), expected);
        }
    });
}

fn normal(index: u64) -> Entry {
    let payload = bytes::Bytes::new();
    Entry { index: LogIndex(index), term: Term(2), kind: EntryKind::Normal, payload }
}

fn removed(index: u64, node: u64) -> Entry {
    changed(index, MemberChange::Remove(NodeId(node)))
}

fn changed(index: u64, change: MemberChange) -> Entry {
    let payload = MembershipChange::of(vec![change]).to_bytes();
    Entry { index: LogIndex(index), term: Term(2), kind: EntryKind::Membership, payload }
}

/// The voters that node 2 knows before anybody has told it anything.
fn known_at_start(protocol: ConsensusProtocol, voters: &[u64], entries: Vec<Entry>) -> Vec<u64> {
    let mut disk = first_disk(protocol, voters);
    disk.hard_state = HardState { term: Term(2), voted_for: NodeId::NONE };
    disk.entries = entries;
    let mut host = Host::new(NodeId(2), 1, disk);
    host.auto_sync = false;
    host.process_outputs();
    host.engine.membership.voters.iter().map(|id| id.0).collect()
}
