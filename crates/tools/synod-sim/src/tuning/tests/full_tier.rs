//! The measurements that simulate many minutes. The gate leaves them to `.ci/run core`.

use synod_base::ConsensusProtocol::{self, Raft};
use synod_node::Tuning;

use super::led_after;
use crate::tuning::cluster::{Cluster, GROUPS, Group, NODES};
use crate::tuning::experiments::{Disturbance, Failure, SETTLE_MS, other_than};

#[test]
fn a_failed_leader_is_replaced_sooner_only_with_the_rule_for_that_failure() {
    let mut only_refusals = Tuning::NONE;
    only_refusals.fast_failover = true;
    let mut only_timeout = Tuning::NONE;
    only_timeout.election_timeout = true;
    for protocol in ConsensusProtocol::ALL {
        for (rules, failure, expected_ms) in [
            (Tuning::NONE, Failure::Killed, 700..2_000),
            (only_refusals, Failure::Killed, 0..250),
            (only_refusals, Failure::Silent, 700..2_000),
            (only_timeout, Failure::Silent, 350..700),
        ] {
            let mut cluster = Cluster::start(1, protocol, [rules; 3]);
            cluster.run_ms(SETTLE_MS);
            for group in GROUPS {
                let outage = cluster.median_outage_ms(group, failure, 5);
                assert!(expected_ms.contains(&outage), "{protocol} {rules:?} {group:?}: {outage}");
            }
        }
    }
}

#[test]
fn sudden_delays_cause_no_election_at_the_lowest_timeout() {
    for protocol in ConsensusProtocol::ALL {
        let mut cluster = Cluster::start(1, protocol, [Tuning::ALL; 3]);
        cluster.run_ms(SETTLE_MS);
        assert_eq!(cluster.node(NODES[0]).tuning_status().election_timeout.as_millis(), 440);
        assert_eq!(cluster.needless_elections(Disturbance::Delays, 1, 3), 0);
    }
}

#[test]
fn repeated_long_stalls_cause_fewer_elections_than_with_fixed_timeouts() {
    for protocol in ConsensusProtocol::ALL {
        let [fixed, tuned] = [Tuning::NONE, Tuning::ALL].map(|rules| {
            Cluster::start(1, protocol, [rules; 3]).needless_elections(
                Disturbance::LongStalls,
                1,
                12,
            )
        });
        assert!(tuned < fixed, "{protocol}: {tuned} and {fixed}");
    }
}

#[test]
fn leaders_move_to_their_clients_once_per_cooldown_and_stay_there() {
    for protocol in ConsensusProtocol::ALL {
        let mut cluster = Cluster::start(1, protocol, [Tuning::ALL; 3]);
        let first = cluster.spread_over_zones();
        let (assigned, before) = (cluster.leader(Group::Partition).0, cluster.terms());
        assert_eq!(led_after(&mut cluster, first, 45), GROUPS);
        assert!(cluster.median_latencies_ms(first).iter().all(|millis| *millis < 50));
        let second = other_than(&[first, assigned]);
        assert_eq!(led_after(&mut cluster, second, 240), []);
        assert_eq!(led_after(&mut cluster, second, 480), GROUPS);
        assert_eq!(cluster.terms() - before, 4, "each group has moved twice");
        cluster.set_clients(&[], 0);
        cluster.run_ms(330_000);
        assert_eq!(cluster.leader(Group::Partition).0, assigned);
    }
}

#[test]
fn no_leader_moves_on_a_local_network_or_if_a_node_does_not_take_part() {
    let mut local = Cluster::start(1, Raft, [Tuning::ALL; 3]);
    let node = other_than(&GROUPS.map(|group| local.leader(group).0));
    assert_eq!(led_after(&mut local, node, 70), []);
    let mut mixed = Cluster::start(1, Raft, [Tuning::ALL, Tuning::NONE, Tuning::ALL]);
    let node = mixed.spread_over_zones();
    assert_eq!(led_after(&mut mixed, node, 70), []);
}

#[test]
fn leaders_move_to_their_clients_and_stay_there_in_a_large_cluster() {
    let mut cluster = Cluster::start(1, Raft, as_large_cluster());
    let (node, before) = (cluster.spread_over_zones(), cluster.terms());
    assert_eq!(led_after(&mut cluster, node, 70), GROUPS);
    assert_eq!(led_after(&mut cluster, node, 320), GROUPS);
    assert_eq!(cluster.terms() - before, 2);
}

#[test]
fn voters_that_skip_ticks_start_elections_neither_early_nor_late() {
    for protocol in ConsensusProtocol::ALL {
        let mut cluster = Cluster::start(1, protocol, as_large_cluster());
        cluster.run_ms(SETTLE_MS);
        // A restart resets the adaptive timeout, so kills come last.
        for (failure, expected_ms) in [(Failure::Silent, 350..800), (Failure::Killed, 0..250)] {
            let outage = cluster.median_outage_ms(Group::Coordination, failure, 3);
            assert!(expected_ms.contains(&outage), "{protocol}: {outage}");
        }
        assert_eq!(cluster.needless_elections(Disturbance::Delays, 1, 2), 0);
    }
}

fn as_large_cluster() -> [Tuning; 3] {
    let mut rules = Tuning::ALL;
    rules.small_cluster_members = 0;
    [rules; 3]
}
