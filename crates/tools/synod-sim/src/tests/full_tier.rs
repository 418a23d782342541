//! Every workload replays. In the gate, each simulation checks this on its first seed.

use crate::run::{Consensus, Kind, run};

#[test]
fn a_seed_run_twice_gives_the_same_trace() {
    for kind in [
        Kind::Keys,
        Kind::Jobs,
        Kind::Programs,
        Kind::Tables,
        Kind::Redis,
        Kind::RedisMove,
        Kind::RedisAsync,
        Kind::Topics,
        Kind::Files,
        Kind::Tasks,
        Kind::Shop,
        Kind::Workflows,
        Kind::Sql,
    ] {
        let (first, second) = (run(kind, Consensus::Raft, 5), run(kind, Consensus::Raft, 5));
        assert_eq!((first.trace, first.counters), (second.trace, second.counters), "{kind:?}");
        assert_ne!(first.trace, run(kind, Consensus::Raft, 6).trace);
    }
}

#[test]
fn linked_sites_pass_and_replay() {
    for kind in [Kind::Sites, Kind::RedisSites] {
        let (first, second) = (run(kind, Consensus::Raft, 5), run(kind, Consensus::Raft, 5));
        assert_eq!(first.violations, [], "{kind:?}");
        assert_eq!((first.trace, first.counters), (second.trace, second.counters), "{kind:?}");
    }
}
