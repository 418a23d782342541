//! What is done to the cluster in each scenario. Everything in between is decided by the cores.

use super::cluster::{Cluster, VOTERS};
use crate::scenario::{Fault, Scenario};
use crate::trace::Trace;

/// Runs the scenario until every node knows that its value is chosen.
#[must_use]
pub fn run(scenario: &Scenario) -> Trace {
    let mut rng = fastrand::Rng::with_seed(scenario.seed);
    let mut cluster = Cluster::new(scenario, rng.fork());
    let mut voters = VOTERS;
    rng.shuffle(&mut voters);
    if scenario.fault == Some(Fault::Duel) {
        cluster.campaign(voters[0]);
        cluster.campaign(voters[1]);
    }
    let leader = cluster.run_until_agreed();
    match scenario.fault {
        None | Some(Fault::Duel) => cluster.propose(leader, &scenario.value),
        Some(Fault::Crash) => {
            // The next leader needs both remaining voters, so one copy is enough to keep the value.
            let reached = if voters[0] == leader { voters[1] } else { voters[0] };
            cluster.propose(leader, &scenario.value);
            cluster.crash(leader, reached);
            cluster.run_until_agreed();
            cluster.restart(leader);
        }
        Some(Fault::Partition) => {
            cluster.cut_off(leader);
            cluster.propose(leader, &scenario.value.other());
            let next_leader = cluster.run_until_agreed();
            cluster.propose(next_leader, &scenario.value);
            cluster.run_until_agreed();
            cluster.reconnect(leader);
        }
    }
    cluster.run_until_agreed();
    cluster.into_trace()
}
