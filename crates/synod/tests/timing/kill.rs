//! `kill -9` under load, on the real binary: of the leader, of all nodes, of a follower, in turns.
//!
//! SYNOD_KILL_CYCLES says how often (3, or 9 in the area `core`; 50 by hand or by night, best with a release
//! binary in SYNOD_BIN: a start reads the whole history, which a debug binary does slowly). In every
//! cycle writes must resume within the promised time; SYNOD_KILL_LENIENT=1 only says so if they did not,
//! for a machine that is too slow or too busy for any promise about time.

use std::collections::BTreeMap;
use std::time::Duration;

use synod::Revision;
use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::load::{
    Load, Stored, WriteOutcome, check_against, read_all, round_prefix, value_of,
};
use synod_testkit::{TIMEOUT, print_uncaptured, wait_for};

/// Who is killed in a cycle.
#[derive(Clone, Copy, Debug)]
enum Victim {
    Leader,
    All,
    Follower,
}

#[test]
fn no_acknowledged_write_is_lost_by_kills_and_writes_resume() {
    let _exclusive = crate::exclusive();
    let cycles = std::env::var("SYNOD_KILL_CYCLES")
        .map_or(synod_features::by_tier(3, 9), |n| n.parse().expect("a number"));
    let mut cluster = Cluster::start(3);
    let load = Load::start(CLIENTS, &cluster.clients());
    let mut late = Vec::new();
    for cycle in 0..cycles {
        let victim = [Victim::Leader, Victim::All, Victim::Follower][cycle as usize % 3];
        load.begin_round(cycle);
        wait_for_writes(&load, cycle, WRITES_BEFORE_KILL);
        let outage = kill_and_restart(&mut cluster, victim, &load);
        wait_for_writes(&load, cycle, WRITES_BEFORE_KILL + load.acknowledged(cycle));
        load.begin_round(cycle + 1);
        // Outcomes first: what is acknowledged while the read is under way need not be in it.
        let outcomes = load.outcomes(cycle);
        let stored = read_all(&cluster.clients(), &round_prefix(cycle));
        assert_eq!(check_against(&outcomes, &stored), Ok(()), "after cycle {cycle}, {victim:?}");
        let Outage { first, every } = outage;
        println!(
            "cycle {cycle}: {victim:?} killed; a write acknowledged after {first:.1?}, every client \
             served after {every:.1?}; {} writes checked",
            outcomes.len()
        );
        if first > PROMISE {
            late.push(format!("cycle {cycle}, {victim:?}: {first:.1?}"));
        }
    }
    let outcomes = load.stop();
    for node in &cluster.nodes {
        let stored = read_all(&[node.client()], "load/");
        assert_eq!(check_against(&outcomes, &stored), Ok(()), "at the end, {}", node.name);
    }
    check_promise(&late, cycles);
}

/// What was lost has been looked for before: that would be worse news.
fn check_promise(late: &[String], cycles: u32) {
    let verdict = format!("writes resumed later than {PROMISE:?} in {} of {cycles}", late.len());
    if std::env::var("SYNOD_KILL_LENIENT").is_ok_and(|value| value == "1") {
        if !late.is_empty() {
            print_uncaptured(&format!("{verdict}, let pass by SYNOD_KILL_LENIENT=1: {late:?}"));
        }
        return;
    }
    assert!(late.is_empty(), "{verdict}: {late:?}");
}

#[test]
fn the_check_of_this_test_notices_what_it_is_there_for() {
    let key = "load/0000/a".to_owned();
    let stored = |value: String, revision| {
        let mod_revision = Revision(revision);
        BTreeMap::from([(key.clone(), Stored { value, mod_revision })])
    };
    let outcomes = |outcome| BTreeMap::from([(key.clone(), outcome)]);
    let acknowledged = outcomes(WriteOutcome::Acknowledged(Revision(7)));
    assert!(check_against(&acknowledged, &stored(value_of(&key), 7)).is_ok());
    for (outcomes, stored) in [
        (&acknowledged, BTreeMap::new()),
        (&acknowledged, stored(value_of(&key), 8)),
        (&acknowledged, stored("another value".to_owned(), 7)),
        (&outcomes(WriteOutcome::NotDone), stored(value_of(&key), 7)),
    ] {
        assert!(check_against(outcomes, &stored).is_err(), "{outcomes:?} {stored:?}");
    }
}

fn wait_for_writes(load: &Load, round: u32, writes: usize) {
    wait_for("acknowledged writes", TIMEOUT, || (load.acknowledged(round) >= writes).then_some(()));
}

/// How long nobody, and somebody, was not served.
struct Outage {
    /// Until the first acknowledgement of any client.
    first: Duration,
    /// Until every client had one.
    every: Duration,
}

/// Kills, waits until every client is served again, and until all nodes run.
fn kill_and_restart(cluster: &mut Cluster, victim: Victim, load: &Load) -> Outage {
    let leader = cluster.wait_for_leader();
    let follower = (leader + 1) % cluster.nodes.len();
    let victims: Vec<usize> = match victim {
        Victim::Leader => vec![leader],
        Victim::Follower => vec![follower],
        Victim::All => (0..cluster.nodes.len()).collect(),
    };
    victims.iter().for_each(|&number| cluster.nodes[number].kill());
    if matches!(victim, Victim::All) {
        cluster.nodes.iter_mut().for_each(Node::start);
    }
    // Not earlier: what the last of the victims acknowledged while it still lived is no resumption.
    // So the time runs from the death of the leader, or from the moment all processes are up again.
    load.expect_pause();
    let first = wait_for("a write after the kill", HARD_BOUND, || {
        load.resumed().into_iter().flatten().min()
    });
    let every = wait_for("a write of every client", TIMEOUT, || {
        load.resumed().into_iter().collect::<Option<Vec<_>>>()?.into_iter().max()
    });
    if !matches!(victim, Victim::All) {
        victims.iter().for_each(|&number| cluster.nodes[number].start());
    }
    victims.iter().for_each(|&number| cluster.nodes[number].wait_ready());
    Outage { first, every }
}

const CLIENTS: usize = 6;

/// In each cycle, so that the kill comes in the middle of a busy time.
const WRITES_BEFORE_KILL: usize = 200;

/// Writes resume within this at default settings: after a leader's death, and after all processes are up
/// again.
const PROMISE: Duration = Duration::from_secs(3);

/// Longer than this is a fault on any machine, also where SYNOD_KILL_LENIENT is set.
const HARD_BOUND: Duration = Duration::from_secs(10);
