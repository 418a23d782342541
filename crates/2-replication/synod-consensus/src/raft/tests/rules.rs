//! Rules of Raft that need handmade messages.

use bytes::Bytes;
use raft::eraftpb::MessageType;
use synod_base::{Entry, EntryKind, HardState, LogIndex, NodeId, Term};

use super::messages::encoded;
use crate::ConsensusProtocol::Raft;
use crate::core::*;
use crate::tests::cluster::Cluster;
use crate::tests::host::{Host, first_disk};

#[test]
fn a_restart_keeps_the_vote_the_term_and_the_entries() {
    let mut cluster = Cluster::led_by(Raft, 3, &[1, 2, 3], 1);
    cluster.propose(1, "kept").unwrap();
    cluster.settle();
    let before = cluster.status(2);
    let hard_state = cluster.host(2).disk.hard_state;
    assert_eq!((hard_state.term, hard_state.voted_for), (Term(2), NodeId(1)));
    cluster.crash(2, 0);
    let after = cluster.status(2);
    assert_eq!((after.term, after.last_index), (before.term, before.last_index));
    // It still refuses another candidate of that term.
    let vote = super::messages::encoded(raft::eraftpb::MessageType::MsgRequestVote, 3, 2, 2, |m| {
        (m.index, m.log_term) = (99, 2)
    });
    cluster.host(2).core.step(NodeId(3), vote).unwrap();
    cluster.host(2).process_outputs();
    assert_eq!(cluster.host(2).disk.hard_state, hard_state);
    cluster.heal();
    assert_eq!(cluster.host(2).payloads().len(), 2);
}

/// Raft paper, figure 8: an entry of an older term on a majority may still be overwritten.
#[test]
fn no_entry_of_an_older_term_is_committed_by_counting() {
    let mut disk = first_disk(Raft, &[1, 2, 3, 4, 5]);
    disk.hard_state = HardState { term: Term(3), voted_for: NodeId::NONE };
    let payload = Bytes::from_static(b"of term 2");
    let (index, kind) = (LogIndex(11), EntryKind::Normal);
    disk.entries.push(Entry { index, term: Term(2), kind, payload });
    let mut leader = Host::new(NodeId(1), 1, disk);
    leader.core.campaign();
    leader.process_outputs();
    for kind in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
        for from in [2, 3] {
            leader.core.step(NodeId(from), encoded(kind, from, 1, 4, |_| {})).unwrap();
        }
        leader.process_outputs();
    }
    assert_eq!(leader.core.status().role, Role::Leader);
    let ack = |leader: &mut Host, from: u64, index: u64| {
        let ack = encoded(MessageType::MsgAppendResponse, from, 1, 4, |m| m.index = index);
        leader.core.step(NodeId(from), ack).unwrap();
        leader.process_outputs();
        leader.core.status().commit_index
    };
    for from in [2, 3, 4] {
        assert_eq!(ack(&mut leader, from, 11), LogIndex(10), "four of five hold it");
    }
    assert_eq!(ack(&mut leader, 2, 12), LogIndex(10));
    assert_eq!(ack(&mut leader, 3, 12), LogIndex(12), "with an entry of its own term");
}

#[test]
fn a_stale_snapshot_does_not_leave_the_log_behind_the_engine() {
    let mut cluster = Cluster::led_by(Raft, 3, &[1, 2, 3], 1);
    let (mut far, mut late) = (Vec::new(), Vec::new());
    cluster.isolated.insert(NodeId(3));
    for n in 0..20 {
        cluster.propose(1, &format!("{n}")).unwrap();
        cluster.settle();
    }
    let at = cluster.host(1).engine.at;
    let engine = cluster.host(1).engine.clone();
    let message = cluster.host(1).core.snapshot_message(NodeId(3), at, &engine.membership);
    late.push((message.unwrap(), engine));
    // Meanwhile node 3 has heard of a later term.
    far.push(encoded(MessageType::MsgRequestVote, 2, 3, 9, |_| {}));
    cluster.run_ticks(12);
    for body in far {
        cluster.host(3).core.step(NodeId(2), body).unwrap();
    }
    cluster.host(3).process_outputs();
    assert_eq!(cluster.status(3).term, Term(9));
    for (message, engine) in late {
        let delivery =
            crate::tests::host::Delivery { from: NodeId(1), message, engine: Some(engine) };
        cluster.host(3).receive(delivery).unwrap();
        cluster.host(3).process_outputs();
    }
    assert_eq!(cluster.host(3).disk.start, at);
    assert_eq!(cluster.status(3).applied_index, at.index);
    cluster.crash(3, 0);
    cluster.heal();
}
