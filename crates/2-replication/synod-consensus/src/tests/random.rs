//! Seeded runs with every kind of fault and change at once. Safety is checked after each step, and liveness
//! after the faults end. `SYNOD_CONSENSUS_SEEDS` sets the number of runs.
//!
//! Very long runs can hit a stall of Raft: a leader demotes itself, and the other voters miss that commit and
//! still need its vote, which its longer log denies them. No host demotes a voter.

use synod_base::{ConsensusProtocol, LogIndex, NodeId};

use super::cluster::Cluster;
use crate::core::MemberChange::{AddLearner, AddVoter, Remove, SetProtocol};
use crate::core::*;

#[test]
fn raft_is_safe_and_live_under_random_faults() {
    run_seeds(ConsensusProtocol::Raft, false);
}

#[test]
fn paxos_is_safe_and_live_under_random_faults() {
    run_seeds(ConsensusProtocol::Paxos, false);
}

#[test]
fn protocol_changes_are_safe_and_live_under_random_faults() {
    run_seeds(ConsensusProtocol::Raft, true);
}

fn run_seeds(protocol: ConsensusProtocol, changes_protocol: bool) {
    let seeds = std::env::var("SYNOD_CONSENSUS_SEEDS").map_or(100, |n| n.parse().unwrap());
    let (mut entries, mut terms, mut epochs) = (0, 0, 0);
    for seed in synod_features::seeds(seeds) {
        let outcome = std::panic::catch_unwind(|| {
            let voters = &[1, 2, 3, 4, 5][..[3, 5, 2, 4][seed as usize % 4]];
            let mut cluster = Cluster::new(protocol, seed, voters);
            (voters.len() as u64 + 1..=NODES).for_each(|id| cluster.add_empty_node(id));
            cluster.hosts.values_mut().for_each(|host| host.auto_sync = false);
            for round in 0..600 {
                inject_fault(&mut cluster);
                make_request(&mut cluster, round, changes_protocol);
                advance(&mut cluster);
            }
            (cluster.hub, cluster.isolated) = Default::default();
            cluster.hosts.values_mut().for_each(|host| host.auto_sync = true);
            // A pending change may still remove the next leader.
            cluster.run_ticks(100);
            cluster.heal();
            let engine = &cluster.hosts[&cluster.leader().unwrap()].engine;
            for id in engine.membership.all() {
                assert_eq!(cluster.hosts[&id].engine.membership, engine.membership);
                assert_eq!(cluster.hosts[&id].core.protocol(), engine.membership.epoch.protocol);
            }
            (engine.at, engine.membership.epoch.number)
        });
        let (at, epoch) = outcome.unwrap_or_else(|_| panic!("seed {seed} failed"));
        (entries, terms, epochs) = (entries + at.index.0, terms + at.term.0, epochs + epoch);
    }
    let is_eventful =
        entries > 40 * seeds && terms > 4 * seeds && (epochs > seeds) == changes_protocol;
    assert!(is_eventful, "too little happened: {entries} entries, {terms} terms, {epochs} epochs");
}

fn inject_fault(cluster: &mut Cluster) {
    let (id, count) = (cluster.rng.u64(1..=NODES), cluster.rng.usize(..3));
    match cluster.rng.u32(..200) {
        0..4 => cluster.crash(id, count),
        4..6 => cluster.isolated.extend([NodeId(id)]),
        6..8 => cluster.isolated.extend(cluster.leader()),
        8 => cluster.hub = Some(NodeId(id)),
        9..15 => (cluster.hub, cluster.isolated) = Default::default(),
        15..25 => cluster.host(id).core.campaign(),
        25..30 => {
            let applied = cluster.host(id).engine.at.index;
            cluster.host(id).compact(LogIndex(applied.0.saturating_sub(4 * count as u64)));
        }
        _ => {}
    }
}

/// Asks every node, so that deposed leaders get requests too.
fn make_request(cluster: &mut Cluster, round: u32, changes_protocol: bool) {
    for id in 1..=NODES {
        let rng = &mut cluster.rng;
        let [node, other] = [(); 2].map(|()| NodeId(rng.u64(1..=NODES)));
        let step = rng.choice([AddVoter, AddVoter, AddVoter, AddLearner, Remove]).unwrap()(node);
        let protocol = rng.choice(ConsensusProtocol::ALL).unwrap();
        let mut changes = Vec::new();
        match rng.u32(..100) {
            0..25 => drop(cluster.propose(id, &format!("{id} {round}"))),
            25..30 => drop(cluster.read(id)),
            30 => cluster.host(id).core.transfer_leader(node),
            31..35 => changes.push(step),
            35 => changes.extend([step, AddVoter(other)]),
            36..41 if changes_protocol => changes.push(SetProtocol(protocol)),
            _ => {}
        }
        if !changes.is_empty() {
            let _ = cluster.host(id).core.propose_change(&MembershipChange::of(changes));
        }
    }
}

/// Clocks, disks and messages each advance at a random pace.
fn advance(cluster: &mut Cluster) {
    cluster.process_all();
    for host in cluster.hosts.values_mut() {
        host.reads.clear();
        if cluster.rng.bool() {
            host.core.tick();
        }
        host.sync([0, 1, usize::MAX, usize::MAX][cluster.rng.usize(..4)]);
    }
    for delivery in std::mem::take(&mut cluster.network) {
        // One in sixteen takes long enough to outlive its term.
        let hash = delivery.message.body.iter().fold(0u8, |sum, byte| sum.wrapping_add(*byte));
        let is_delayed = cluster.rng.u32(..100) < if hash % 16 == 0 { 90 } else { 15 };
        match cluster.rng.u32(..25) {
            _ if is_delayed => cluster.network.push(delivery),
            0 if delivery.engine.is_none() => {}
            1 => {
                cluster.network.push(delivery.clone());
                cluster.deliver(delivery);
            }
            _ => cluster.deliver(delivery),
        }
    }
    cluster.process_all();
}

const NODES: u64 = 5;
