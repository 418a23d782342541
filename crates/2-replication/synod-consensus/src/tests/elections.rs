//! Elections and leadership transfers.

use synod_base::{LogIndex, NodeId, Term};

use super::cluster::{Cluster, for_each_protocol};
use super::host::TICKS;
use crate::core::*;

#[test]
fn groups_of_one_three_and_five_elect_one_leader_and_commit_in_its_term() {
    for_each_protocol(|protocol| {
        for voters in [&[1][..], &[1, 2, 3], &[1, 2, 3, 4, 5]] {
            let mut cluster = Cluster::new(protocol, 11, voters);
            cluster.run_ticks(3 * TICKS.election as usize);
            let leader = cluster.leader().expect("somebody leads");
            for &id in voters {
                let status = cluster.status(id);
                assert_eq!(status.leader, leader);
                assert_eq!(status.role == Role::Leader, NodeId(id) == leader);
                assert_eq!(status.applied_index, LogIndex(11), "the leader's first entry");
            }
            assert!(cluster.status(leader.0).committed_in_term);
        }
    });
}

#[test]
fn a_lone_voter_leads_as_soon_as_it_campaigns() {
    for_each_protocol(|protocol| {
        let cluster = Cluster::led_by(protocol, 1, &[7], 7);
        assert_eq!(cluster.status(7).term, Term(2), "the group began in term 1");
    });
}

#[test]
fn a_split_vote_is_repeated_after_one_heartbeat_interval() {
    for_each_protocol(|protocol| {
        let mut cluster = Cluster::new(protocol, 5, &[1, 2, 3]);
        cluster.isolated.insert(NodeId(3));
        cluster.host(1).core.campaign();
        cluster.host(2).core.campaign();
        cluster.settle();
        assert_eq!([1, 2].map(|id| cluster.status(id).role), [Role::Candidate; 2]);
        cluster.run_ticks(TICKS.heartbeat as usize);
        assert_eq!(cluster.leader(), Some(NodeId(2)));
    });
}

#[test]
fn a_node_that_was_cut_off_comes_back_without_disturbing_the_leader() {
    for_each_protocol(|protocol| {
        let mut cluster = Cluster::led_by(protocol, 5, &[1, 2, 3], 1);
        let term = cluster.status(1).term;
        cluster.isolated.insert(NodeId(3));
        cluster.run_ticks(10 * TICKS.election as usize);
        assert_eq!(cluster.status(3).term, term, "asking first does not raise the term");
        assert_eq!(cluster.status(3).role, Role::PreCandidate);
        cluster.isolated.clear();
        cluster.run_ticks(TICKS.election as usize);
        assert_eq!(cluster.status(1).role, Role::Leader);
        assert_eq!(cluster.status(1).term, term);
        assert_eq!(cluster.status(3).leader, NodeId(1));
    });
}

#[test]
fn a_leader_without_a_quorum_steps_down_and_another_is_elected() {
    for_each_protocol(|protocol| {
        let mut cluster = Cluster::led_by(protocol, 5, &[1, 2, 3], 1);
        cluster.isolated.insert(NodeId(1));
        cluster.run_ticks(4 * TICKS.election as usize);
        assert_ne!(cluster.status(1).role, Role::Leader);
        let leader = cluster.leader().expect("the other two elect one");
        assert_ne!(leader, NodeId(1));
        cluster.heal();
        assert_eq!(cluster.status(1).leader, cluster.leader().unwrap());
    });
}

#[test]
fn leadership_moves_to_the_named_node_and_proposals_wait_meanwhile() {
    for_each_protocol(|protocol| {
        let mut cluster = Cluster::led_by(protocol, 5, &[1, 2, 3], 1);
        cluster.host(1).core.transfer_leader(NodeId(2));
        assert_eq!(cluster.propose(1, "too early"), Err(ProposeError::Transferring));
        let change = MembershipChange::of(vec![MemberChange::AddLearner(NodeId(4))]);
        assert_eq!(cluster.host(1).core.propose_change(&change), Err(ProposeError::Transferring));
        cluster.settle();
        assert_eq!(cluster.leader(), Some(NodeId(2)));
        assert_eq!(cluster.propose(1, "too late"), Err(ProposeError::NotLeader));
        assert_eq!(cluster.propose(2, "now"), Ok(()));
    });
}

#[test]
fn election_timeouts_depend_on_the_seed_alone() {
    for_each_protocol(|protocol| {
        let first_candidates = |seed| {
            let mut cluster = Cluster::new(protocol, seed, &[1, 2, 3, 4, 5]);
            (0..40).find_map(|tick| {
                cluster.run_ticks(1);
                cluster.leader().map(|leader| (tick, leader))
            })
        };
        let outcomes: Vec<_> = (0..20).map(first_candidates).collect();
        assert_eq!(outcomes, (0..20).map(first_candidates).collect::<Vec<_>>());
        let different: std::collections::BTreeSet<_> = outcomes.iter().collect();
        assert!(different.len() > 5, "seeds differ: {different:?}");
    });
}

#[test]
fn a_majority_that_suspects_the_leader_elects_another_before_the_timeout() {
    for_each_protocol(|protocol| {
        let mut cluster = Cluster::led_by(protocol, 5, &[1, 2, 3], 1);
        cluster.isolated.insert(NodeId(1));
        cluster.host(3).core.suspect_leader(1);
        cluster.host(2).core.suspect_leader(u32::MAX);
        cluster.run_ticks(1);
        assert_eq!(cluster.status(2).leader, NodeId(3));
    });
}

#[test]
fn a_minority_that_suspects_the_leader_does_not_depose_it() {
    for_each_protocol(|protocol| {
        let mut cluster = Cluster::led_by(protocol, 5, &[1, 2, 3], 1);
        let term = cluster.status(1).term;
        for _ in 0..3 * TICKS.election {
            cluster.host(1).core.suspect_leader(0);
            cluster.host(3).core.suspect_leader(0);
            cluster.run_ticks(1);
        }
        assert_eq!((cluster.status(1).role, cluster.status(1).term), (Role::Leader, term));
    });
}

#[test]
fn a_learner_never_campaigns() {
    for_each_protocol(|protocol| {
        let mut cluster = Cluster::led_by(protocol, 5, &[1, 2], 1);
        cluster.add_empty_node(3);
        cluster.change(1, &[MemberChange::AddLearner(NodeId(3))]);
        cluster.isolated.extend([NodeId(1), NodeId(2)]);
        cluster.run_ticks(10 * TICKS.election as usize);
        cluster.host(3).core.campaign();
        assert_eq!(cluster.status(3).role, Role::Follower);
    });
}

/// It does not know that it is a voter now, and nobody can lead without its vote.
#[test]
fn a_promoted_learner_that_missed_its_promotion_gives_its_vote_whatever_its_timeout() {
    for_each_protocol(|protocol| {
        for seed in 0..40 {
            let mut cluster = Cluster::led_by(protocol, seed, &[1], 1);
            cluster.add_empty_node(2);
            cluster.change(1, &[MemberChange::AddLearner(NodeId(2))]);
            cluster.isolated.insert(NodeId(2));
            let membership = cluster.change(1, &[MemberChange::AddVoter(NodeId(2))]);
            assert_eq!(
                membership,
                Membership::of_voters(vec![NodeId(1), NodeId(2)]).with_protocol(protocol)
            );
            cluster.run_ticks(4 * TICKS.election as usize);
            assert_ne!(cluster.status(1).role, Role::Leader, "it hears from no majority");
            cluster.heal();
            assert_eq!(cluster.host(2).engine.membership, membership);
        }
    });
}

/// A request from its own leader would show the learner that it has none. Here only its timer can.
#[test]
fn a_learner_that_missed_its_promotion_votes_for_the_successor_of_a_dead_leader() {
    for_each_protocol(|protocol| {
        // The shortest of the ten timeouts matters. 100 draws miss it with a probability of 0.003 %.
        for seed in 0..100 {
            let mut cluster = Cluster::led_by(protocol, seed, &[1, 2], 1);
            cluster.add_empty_node(3);
            cluster.change(1, &[MemberChange::AddLearner(NodeId(3))]);
            cluster.run_ticks(2 * TICKS.heartbeat as usize);
            cluster.isolated.insert(NodeId(3));
            cluster.change(1, &[MemberChange::AddVoter(NodeId(3))]);
            cluster.run_ticks(2 * TICKS.heartbeat as usize);
            cluster.isolated = [NodeId(1)].into();
            cluster.run_ticks(6 * TICKS.election as usize);
            assert_eq!(cluster.status(2).role, Role::Leader, "seed {seed}");
        }
    });
}
