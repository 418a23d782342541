//! One seed of the sites workload: setup, commands during faults, healing, and the final checks.

use std::time::Duration;

use fastrand::Rng;
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep_until};

use super::operator::Operator;
use super::workload::Workload;
use super::world::Shared;
use super::{convergence, faults, rollback};
use crate::run::Report;

pub(crate) fn run(seed: u64) -> Report {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime without sockets needs nothing").block_on(async {
        let mut rng = Rng::with_seed(seed);
        let shared = Shared::new(rng.fork());
        tokio::select! {
            biased;
            () = shared.run_sites() => {}
            () = run_phases(&shared, rng) => {}
        }
        let mut world = shared.lock();
        let mut counters = std::mem::take(&mut world.oracle.counters);
        for name in COUNTED.split(' ') {
            counters.entry(name).or_default();
        }
        let simulated = world.started_at.elapsed().as_nanos() as u64;
        let violations = std::mem::take(&mut world.oracle.violations);
        Report { seed, trace: world.trace, simulated, counters, violations }
    })
}

async fn run_phases(shared: &Shared, mut rng: Rng) {
    let (mut operator, changes_links) = (Operator::new(shared.clone(), rng.fork()), rng.bool());
    operator.set_up(changes_links).await;
    let heal_at = Instant::now() + Duration::from_millis(rng.u64(2_000..7_000));
    let clients = shared.spawn(Workload::new(rng.fork()).run(shared.clone()));
    let faults = shared.spawn(faults::inject(shared.clone(), rng.fork()));
    while changes_links && Instant::now() < heal_at {
        shared.pause(800).await;
        let _complete_or_not = operator.change().await;
    }
    sleep_until(heal_at).await;

    faults.abort();
    shared.lock().cuts.clear();
    shared.lock().fault_percent = 0;
    shared.lock().max_delay_ms = 5;
    if changes_links {
        let repaired = operator.repair().await;
        shared.lock().oracle.require(repaired.is_ok(), "site-link", || format!("{repaired:?}"));
    }
    shared.pause(500).await;
    clients.abort();

    convergence::check(shared).await;
    if rng.u32(..5) == 0 {
        rollback::check(shared).await;
    }
    let counters = &shared.lock().oracle.counters;
    let is_exact =
        ["replies_uncertain", "replies_unchecked"].iter().all(|name| !counters.contains_key(name));
    assert!(changes_links || is_exact, "with fixed links, the oracle predicts every reply");
}

/// Coverage counters: each event must occur in some seed.
const COUNTED: &str = "replies_exact replies_uncertain vector_checks batches_complete \
    batches_partial batches_stale batches_stalled deadlines_applied deleted_writes_resent \
    members_staged keys_staged messages_cut messages_lost requests_duplicated patches_lost \
    clock_jumps late_links unlinks restores rollbacks";
