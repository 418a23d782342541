//! A few seeds in every test run; `cargo xtask sim` runs as many as one likes.

mod full_tier;
mod leases;
mod peer_reads;
mod scripted;

use crate::run::{Consensus, Kind, run};

#[test]
fn a_few_seeds_keep_every_promise() {
    for seed in 1..=synod_features::by_tier(1, 4) {
        let report = run(Kind::Keys, Consensus::Raft, seed);
        assert_eq!(report.violations, [], "cargo xtask sim --seeds 1 --first {seed} --verbose");
        assert!(report.counters["answered"] > 100, "seed {seed} hardly did anything");
    }
}

#[test]
fn seeds_that_found_bugs_in_topics_pass() {
    for (consensus, seed) in
        [(Consensus::Raft, 4), (Consensus::Paxos, 7), (Consensus::Changing, 35)]
    {
        assert_eq!(run(Kind::Topics, consensus, seed).violations, [], "{consensus:?} {seed}");
    }
}

#[test]
fn jobs_of_a_few_seeds_end_as_they_should() {
    let (seeds, mut done) = (synod_features::by_tier(1, 4), 0);
    for seed in 1..=seeds {
        let report = run(Kind::Jobs, Consensus::Raft, seed);
        let replay = format!("cargo xtask sim --jobs --seeds 1 --first {seed} --verbose");
        assert_eq!(report.violations, [], "{replay}");
        done += report.counters["jobs_done"];
    }
    assert!(done >= seeds, "the last job of each seed is not cancelled");
}
