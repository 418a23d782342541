//! Each rule of Paxos, on one replica that receives handmade messages.

use bytes::Bytes;
use synod_base::ConsensusProtocol::Paxos;
use synod_base::{Entry, EntryKind, LogIndex, NodeId, Term, Wire};

use super::message::{Body, EntryId, LogSummary, Packet, Segment};
use crate::Epoch;
use crate::core::*;
use crate::tests::cluster::Cluster;
use crate::tests::host::{FIRST, Host, TICKS, first_disk};

const PREPARE: Body = Body::Prepare { is_transfer: false };

fn id(index: u64, ballot: u64) -> EntryId {
    EntryId { index: LogIndex(index), term: Term(ballot) }
}

fn segment(after: EntryId, ballots: &[u64]) -> Segment {
    let entries = ballots.iter().zip(after.index.0 + 1..).map(|(ballot, index)| Entry {
        index: LogIndex(index),
        term: Term(*ballot),
        kind: EntryKind::Normal,
        payload: Bytes::from_static(b"x"),
    });
    Segment { after, entries: entries.collect() }
}

fn summary(last: EntryId) -> LogSummary {
    LogSummary { start: FIRST, decided: FIRST, last }
}

fn encoded(from: u64, ballot: u64, decided: u64, body: Body) -> Bytes {
    let (to, from, decided) = (NodeId(1), NodeId(from), LogIndex(decided));
    let epoch = Epoch { number: 0, protocol: Paxos };
    Packet { body, to, from, ballot: Term(ballot), decided }.encode(epoch).body
}

impl Host {
    /// Node 1 of five voters and the learner 9. It has seen ballot 4, and has entries from index 11 on.
    fn acceptor(ballots: &[u64]) -> Host {
        let mut disk = first_disk(Paxos, &[1, 2, 3, 4, 5]);
        disk.engine.membership.learners.push(NodeId(9));
        (disk.hard_state.term, disk.entries) = (Term(4), segment(FIRST, ballots).entries);
        Host::new(NodeId(1), 1, disk)
    }

    /// It has sent its prepare for ballot 5.
    fn proposer(ballots: &[u64]) -> Host {
        let mut host = Host::acceptor(ballots);
        host.core.campaign();
        for from in [2, 3] {
            let log = summary(FIRST);
            host.exchange(from, 4, Body::ProbeResponse { probe: Term(4), is_granted: true, log });
        }
        host
    }

    /// Nodes 2 and 3 have promised ballot 5, with logs that end at `last`.
    fn promised(ballots: &[u64], last: EntryId) -> Host {
        let mut host = Host::proposer(ballots);
        for from in [2, 3] {
            host.exchange(from, 5, Body::Promise(summary(last)));
        }
        host
    }

    fn exchange(&mut self, from: u64, ballot: u64, body: Body) -> Vec<(u64, Body)> {
        self.core.step(NodeId(from), encoded(from, ballot, 10, body)).unwrap();
        self.sent()
    }

    fn sent(&mut self) -> Vec<(u64, Body)> {
        self.process_outputs();
        let bodies = self.outbox.drain(..).map(|sent| Epoch::split(sent.message.body).unwrap().1);
        bodies
            .map(|body| Packet::decode(body.unwrap()).unwrap())
            .map(|p| (p.to.0, p.body))
            .collect()
    }

    fn ballots(&self) -> Vec<u64> {
        self.disk.entries.iter().map(|entry| entry.term.0).collect()
    }

    fn is_leader(&self) -> bool {
        self.core.status().role == Role::Leader
    }
}

#[test]
fn a_ballot_is_promised_to_one_proposer_even_after_a_crash() {
    let mut host = Host::acceptor(&[2]);
    assert_eq!(host.exchange(2, 5, PREPARE), [(2, Body::Promise(summary(id(11, 2))))]);
    assert_eq!(host.exchange(3, 5, PREPARE), [(3, Body::Nack)]);
    assert_eq!(host.crash(1, 0).exchange(3, 5, PREPARE), [(3, Body::Nack)]);
}

#[test]
fn promises_and_acknowledgements_wait_for_the_disk() {
    let mut host = Host::acceptor(&[]);
    host.auto_sync = false;
    for request in [PREPARE, Body::Accept(segment(FIRST, &[5]))] {
        assert_eq!(host.exchange(2, 5, request.clone()), []);
        assert_eq!(host.exchange(2, 5, request), [], "a duplicate waits too");
        host.sync(usize::MAX);
        assert_eq!(host.sent().len(), 2);
    }
}

#[test]
fn nothing_is_accepted_below_the_promise() {
    let mut host = Host::acceptor(&[]);
    assert_eq!(host.exchange(2, 3, Body::Accept(segment(FIRST, &[3]))), [(2, Body::Nack)]);
    assert_eq!(host.ballots(), []);
}

#[test]
fn an_accept_raises_the_promise() {
    let mut host = Host::acceptor(&[]);
    host.exchange(2, 7, Body::Accept(segment(FIRST, &[3])));
    assert_eq!(host.crash(1, 0).exchange(3, 6, PREPARE), [(3, Body::Nack)]);
}

#[test]
fn a_stale_snapshot_is_installed_and_keeps_the_promise() {
    let mut host = Host::acceptor(&[]);
    host.exchange(2, 5, PREPARE);
    let (at, membership) = (id(20, 3), host.engine.membership.clone());
    host.exchange(4, 3, Body::InstallSnapshot { at, membership });
    assert_eq!(host.disk.start, at);
    assert_eq!(host.exchange(3, 5, PREPARE), [(3, Body::Nack)]);
}

#[test]
fn stale_repeated_and_learner_promises_do_not_count() {
    let mut host = Host::proposer(&[]);
    for (from, ballot) in [(2, 5), (2, 5), (3, 4), (9, 5), (3, 5)] {
        assert!(!host.is_leader());
        host.exchange(from, ballot, Body::Promise(summary(FIRST)));
    }
    assert!(host.is_leader());
}

#[test]
fn the_log_with_the_highest_ballot_is_adopted_completely_and_unchanged() {
    let mut host = Host::proposer(&[2, 2, 2]);
    host.exchange(3, 5, Body::Promise(summary(id(19, 2))));
    let sent = host.exchange(2, 5, Body::Promise(summary(id(12, 4))));
    assert_eq!(sent, [(2, Body::Fetch { after: FIRST })]);
    let sent = host.exchange(2, 5, Body::FetchResponse(segment(FIRST, &[3])));
    assert_eq!(sent, [(2, Body::Fetch { after: id(11, 3) })]);
    host.exchange(2, 5, Body::FetchResponse(segment(id(11, 3), &[4])));
    assert!(host.is_leader());
    assert_eq!(host.ballots(), [3, 4, 5]);
}

#[test]
fn adoption_removes_nothing_before_a_conflict() {
    let mut host = Host::promised(&[2, 2, 2], id(14, 2));
    host.exchange(3, 5, Body::FetchResponse(segment(FIRST, &[2])));
    assert_eq!(host.ballots(), [2, 2, 2]);
}

#[test]
fn a_higher_promise_ends_adoption_on_both_sides() {
    let mut proposer = Host::promised(&[], id(11, 2));
    proposer.exchange(4, 6, PREPARE);
    proposer.exchange(3, 5, Body::FetchResponse(segment(FIRST, &[2])));
    assert_eq!((proposer.is_leader(), proposer.ballots()), (false, vec![]));

    let mut source = Host::acceptor(&[2]);
    source.exchange(2, 5, PREPARE);
    source.exchange(3, 6, PREPARE);
    assert_eq!(source.exchange(2, 5, Body::Fetch { after: FIRST }), [(2, Body::Nack)]);
}

#[test]
fn a_proposer_needs_a_quorum_of_the_membership_that_it_adopts() {
    let mut host = Host::promised(&[], id(12, 2));
    let mut changes = segment(FIRST, &[2, 2]);
    for (entry, node) in changes.entries.iter_mut().zip([6, 7]) {
        let change = MembershipChange::of(vec![MemberChange::AddVoter(NodeId(node))]);
        (entry.kind, entry.payload) = (EntryKind::Membership, change.to_bytes());
    }
    assert!(host.exchange(3, 5, Body::FetchResponse(changes)).contains(&(6, PREPARE)));
    assert!(!host.is_leader(), "three of six have promised");
    host.exchange(6, 5, Body::Promise(summary(FIRST)));
    assert!(host.is_leader());
}

#[test]
fn a_proposer_gives_up_when_its_source_has_accepted_entries_of_the_same_ballot() {
    let mut host = Host::promised(&[], id(11, 2));
    host.exchange(3, 5, Body::FetchResponse(segment(FIRST, &[2, 5])));
    assert_eq!((host.is_leader(), host.ballots()), (false, vec![]));
}

#[test]
fn an_unanswered_fetch_is_repeated_once_per_half_election_timeout() {
    let mut host = Host::promised(&[], id(11, 2));
    (1..TICKS.election).for_each(|_| host.core.tick());
    let sent = host.sent();
    assert_eq!(sent.iter().filter(|(_, body)| matches!(body, Body::Fetch { .. })).count(), 1);
}

#[test]
fn an_adopted_entry_is_decided_only_with_one_of_the_new_ballot() {
    let mut host = Host::promised(&[2], FIRST);
    for (last, decided) in [(id(11, 2), 10), (id(12, 5), 12)] {
        for from in [2, 3] {
            host.exchange(from, 5, Body::Accepted(last));
        }
        assert_eq!(host.core.status().commit_index, LogIndex(decided));
    }
}

#[test]
fn a_follower_decides_only_entries_that_match_the_leader() {
    let mut host = Host::acceptor(&[2, 2]);
    for body in [Body::Accept(segment(FIRST, &[2])), Body::Decide(id(12, 5))] {
        host.core.step(NodeId(2), encoded(2, 5, 12, body)).unwrap();
        assert_eq!(host.core.status().commit_index, LogIndex(11));
    }
}

#[test]
fn a_completed_write_does_not_count_for_the_entries_that_replaced_it() {
    let mut host = Host::acceptor(&[]);
    host.auto_sync = false;
    host.exchange(2, 5, Body::Accept(segment(FIRST, &[5])));
    host.exchange(3, 6, Body::Accept(segment(FIRST, &[6])));
    host.exchange(3, 6, Body::Decide(id(11, 6)));
    for applied in [FIRST, id(11, 6)] {
        host.sync(1);
        host.process_outputs();
        assert_eq!(host.engine.at, applied);
    }
}

#[test]
fn a_heartbeat_past_the_end_of_the_log_reports_lost_entries() {
    let beat = encoded(2, 5, 12, Body::Heartbeat { round: 1, decided: LogIndex(12) });
    let lost = StepError::LogLost { commit: LogIndex(12), last: LogIndex(11) };
    assert_eq!(Host::acceptor(&[2]).core.step(NodeId(2), beat), Err(lost));
}

#[test]
fn dueling_proposers_back_off_until_one_wins() {
    let mut cluster = Cluster::new(Paxos, 1, &[1, 2]);
    cluster.hosts.values_mut().for_each(|host| host.core.campaign());
    cluster.settle();
    assert_eq!(cluster.leader(), None);
    cluster.run_ticks(6 * TICKS.election as usize);
    assert!(cluster.leader().is_some());
}

#[test]
fn the_time_until_an_election_is_random() {
    let ticks = [1, 2, 3, 4, 5, 6, 7, 8].map(|seed| {
        let mut cluster = Cluster::new(Paxos, seed, &[1, 2]);
        let elected_at = (0..6 * TICKS.election).find(|_| {
            cluster.run_ticks(1);
            cluster.leader().is_some()
        });
        elected_at.unwrap()
    });
    assert_ne!(ticks, [ticks[0]; 8]);
}

#[test]
fn a_long_log_is_adopted_in_bounded_segments() {
    let mut cluster = Cluster::led_by(Paxos, 1, &[1, 2, 3], 1);
    cluster.isolated.insert(NodeId(3));
    cluster.host(1).core.propose(vec![Bytes::from(vec![0; 400_000]); 10]).unwrap();
    cluster.settle();
    cluster.isolated = [NodeId(1)].into();
    cluster.crash(2, 0);
    cluster.host(3).core.campaign();
    for _ in 0..20 {
        cluster.process_all();
        for delivery in std::mem::take(&mut cluster.network) {
            assert!(delivery.message.body.len() < 1 << 20);
            cluster.deliver(delivery);
        }
    }
    assert_eq!((cluster.leader(), cluster.host(3).payloads().len()), (Some(NodeId(3)), 10));
}

#[test]
fn arbitrary_and_damaged_messages_never_panic_a_replica() {
    for seed in synod_features::seeds(3000) {
        let rng = &mut fastrand::Rng::with_seed(seed);
        let mut host = match seed % 3 {
            0 => Host::acceptor(&[2, 3]),
            1 => Host::promised(&[2, 3], id(13, 4)),
            _ => Host::promised(&[2, 3], FIRST),
        };
        for _ in 0..30 {
            let (from, ballot) = (rng.u64(2..4), host.core.status().term.0);
            let mut bytes = encoded(from, ballot, rng.u64(8..15), arbitrary_body(rng)).to_vec();
            if rng.u32(..4) == 0 {
                let at = rng.usize(..bytes.len());
                bytes[at] = rng.u8(..);
            }
            let _ = host.core.step(NodeId(from), bytes.into());
            if rng.u32(..4) == 0 {
                host.core.tick();
                host.core.compact(LogIndex(rng.u64(10..14)));
            }
            while let Some(output) = host.core.take_output() {
                host.core.on_persisted(output.write.number);
                output.committed.iter().for_each(|entry| host.core.on_applied(entry.index));
            }
            host.core.check();
        }
    }
}

fn arbitrary_body(rng: &mut fastrand::Rng) -> Body {
    let indexes = [0, 10, 11, 12, 13, 14, u64::MAX];
    let [a, b, c] = [(); 3].map(|()| id(rng.choice(indexes).unwrap(), rng.u64(..6)));
    let log = LogSummary { start: a, decided: b, last: c };
    let entries = segment(id(rng.u64(10..13), rng.u64(1..4)), &[b.term.0, c.term.0]);
    let context = ReadContext { node: NodeId(rng.u64(1..3)), start_number: 1, counter: 1 };
    let membership = Membership::of_voters(vec![NodeId(rng.u64(..3)), NodeId(3)]);
    let bodies = [
        Body::Probe,
        Body::ProbeResponse { probe: a.term, is_granted: true, log },
        PREPARE,
        Body::Promise(log),
        Body::Nack,
        Body::Fetch { after: a },
        Body::FetchResponse(entries.clone()),
        Body::Accept(entries),
        Body::Accepted(a),
        Body::Mismatch { after: a.index, hint: b },
        Body::Decide(a),
        Body::Heartbeat { round: a.index.0, decided: b.index },
        Body::HeartbeatResponse { round: a.index.0 },
        Body::ReadIndex(context),
        Body::ReadIndexResponse { context, index: a.index },
        Body::InstallSnapshot { at: a, membership },
        Body::TakeOver,
    ];
    rng.choice(bodies).unwrap()
}
