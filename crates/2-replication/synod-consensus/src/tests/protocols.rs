//! Where the protocols differ, and how a live group changes from one to the other.

use synod_base::ConsensusProtocol::{self, Paxos, Raft};
use synod_base::{LogIndex, NodeId, Wire};

use super::cluster::{Cluster, for_each_protocol};
use super::host::TICKS;
use crate::core::MemberChange::SetProtocol;
use crate::core::*;
use crate::{Heartbeat, describe, heartbeat};

const ELECTION: usize = TICKS.election as usize;

fn other(protocol: ConsensusProtocol) -> ConsensusProtocol {
    if protocol == Raft { Paxos } else { Raft }
}

/// The leader is gone, only the links to node 5 work, and node 5 lacks an entry.
fn hub_that_is_behind(protocol: ConsensusProtocol, seed: u64) -> Cluster {
    let mut cluster = Cluster::led_by(protocol, seed, &[1, 2, 3, 4, 5], 1);
    cluster.isolated.insert(NodeId(5));
    cluster.propose(1, "missed").unwrap();
    cluster.settle();
    (cluster.isolated, cluster.hub) = ([NodeId(1)].into(), Some(NodeId(5)));
    cluster
}

/// The default election timeout is one second.
#[test]
fn a_hub_that_is_behind_takes_writes_with_paxos_while_raft_stalls() {
    for seed in synod_features::seeds(20) {
        let mut paxos = hub_that_is_behind(Paxos, seed);
        paxos.run_ticks(2 * ELECTION);
        paxos.propose(5, "new").unwrap();
        paxos.settle();
        assert_eq!(paxos.host(2).payloads(), ["missed", "new"]);

        let mut raft = hub_that_is_behind(Raft, seed);
        raft.run_ticks(30 * ELECTION);
        assert_eq!(raft.leader(), None);
    }
}

#[test]
fn a_proposer_that_needs_compacted_entries_raises_no_ballot() {
    let mut cluster = hub_that_is_behind(Paxos, 1);
    let term = cluster.status(2).term;
    (2..=4).for_each(|id| cluster.host(id).compact(LogIndex(12)));
    cluster.run_ticks(10 * ELECTION);
    assert_eq!((cluster.leader(), cluster.status(2).term), (None, term));
    cluster.heal();
}

#[test]
fn paxos_sends_no_more_messages_than_raft() {
    let count = |protocol, is_lazy| {
        let mut cluster = Cluster::led_by(protocol, 1, &[1, 2, 3], 1);
        if is_lazy {
            cluster.host(1).core.send_commits_lazily();
        }
        cluster.message_count = 0;
        for round in 0..60 {
            cluster.propose(1, "x").unwrap();
            cluster.read(1 + round % 3).unwrap();
            cluster.run_ticks(1);
        }
        cluster.message_count
    };
    for is_lazy in [false, true] {
        assert!(count(Paxos, is_lazy) <= count(Raft, is_lazy));
    }
}

#[test]
fn fifty_changes_keep_the_leader_its_term_and_every_request_and_wait_for_no_timer() {
    for voters in [&[1][..], &[1, 2, 3]] {
        let mut cluster = Cluster::led_by(Raft, 1, voters, 1);
        let (term, mut writes, mut protocol) = (cluster.status(1).term, 0, Raft);
        for round in 0..50 {
            protocol = other(protocol);
            let change = MembershipChange::of(vec![SetProtocol(protocol)]);
            cluster.host(1).core.propose_change(&change).unwrap();
            for step in 0..5 {
                writes += usize::from(cluster.propose(1, "x").is_ok());
                for id in voters.iter().filter(|_| step == round % 5) {
                    cluster.read(*id).unwrap();
                }
                cluster.process_all();
                std::mem::take(&mut cluster.network).into_iter().for_each(|d| cluster.deliver(d));
            }
            cluster.settle();
            for host in cluster.hosts.values() {
                let status = host.core.status();
                assert_eq!((status.leader, status.term), (NodeId(1), term));
                assert_eq!(host.core.protocol(), protocol);
                assert_eq!((host.payloads().len(), host.reads.len()), (writes, round + 1));
            }
        }
    }
}

#[test]
fn a_replica_that_missed_the_change_helps_to_elect_the_next_leader() {
    for_each_protocol(|protocol| {
        let mut cluster = Cluster::led_by(protocol, 1, &[1, 2, 3], 1);
        cluster.isolated.insert(NodeId(3));
        let membership = cluster.change(1, &[SetProtocol(other(protocol))]);
        cluster.host(2).compact(LogIndex(12));
        cluster.isolated = [NodeId(1)].into();
        cluster.run_ticks(4 * ELECTION);
        assert_eq!(cluster.leader(), Some(NodeId(2)));
        assert_eq!(cluster.host(3).engine.membership, membership);
        cluster.crash(3, 0);
        assert_eq!(cluster.host(3).core.protocol(), other(protocol));
    });
}

#[test]
fn a_group_that_has_always_run_raft_keeps_the_released_bytes() {
    let membership = Membership::of_voters(vec![NodeId(u64::MAX)]);
    assert_eq!(membership.to_bytes(), [&[1][..], &[0xff; 8], &[0; 4]].concat());
    let paxos = membership.with_protocol(Paxos);
    assert_eq!(Membership::from_bytes(paxos.to_bytes()), Ok(paxos));

    let mut cluster = Cluster::led_by(Raft, 1, &[1, 2], 1);
    (0..TICKS.heartbeat).for_each(|_| cluster.host(1).core.tick());
    cluster.process_all();
    let expected = [&[8][..], &NodeId(2).to_bytes(), &NodeId(1).to_bytes(), &[2, 11, 0]].concat();
    assert_eq!(cluster.network[0].message.body, expected);
}

#[test]
fn messages_of_both_protocols_are_described_and_classified() {
    let trace = |protocol| {
        let mut cluster = Cluster::new(protocol, 1, &[1, 2]);
        cluster.host(1).core.campaign();
        let mut names = Vec::new();
        for step in 0..12 {
            if step == 10 {
                cluster.read(1).unwrap();
            }
            cluster.process_all();
            for delivery in std::mem::take(&mut cluster.network) {
                let name = describe(&delivery.message.body).unwrap().name;
                let class = heartbeat(&delivery.message.body);
                assert_eq!(class == Some(Heartbeat::Beat), name == "Heartbeat");
                assert_eq!(class == Some(Heartbeat::Answer), name == "HeartbeatResponse");
                names.push(name);
                cluster.deliver(delivery);
            }
        }
        names.join(" ")
    };
    assert_eq!(
        trace(Paxos),
        "Probe ProbeResponse Prepare Promise Accept Accepted Decide Heartbeat HeartbeatResponse"
    );
    assert!(
        trace(Raft).starts_with("PreVote PreVoteResponse RequestVote RequestVoteResponse Append")
    );
}
