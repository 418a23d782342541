//! Scripted schedules for bugs that seeds have found, which `REGRESSIONS.md` lists.
//!
//! A script runs real services on a healthy simulated cluster. It forces the order of events by holding their
//! requests to the node, so it does not depend on the cluster's seed. All time is virtual.

mod catalog_size;
mod consumers;
mod full_disks;
mod link;
mod merges;
mod producers;
mod tasks;
mod transactions;

use synod_base::{ConsensusProtocol, NodeId};
use synod_client::ClusterClock;
use synod_node::Start;

use crate::cluster::Cluster;
use crate::host::{Clock, Host, members, wall_clock};
use link::Link;

/// Runs a script on a cluster of `N` nodes. It fails after a minute of virtual time.
fn run_script<const N: usize, F>(script: impl FnOnce([Link; N]) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let mut rng = fastrand::Rng::with_seed(1);
    let mut cluster = Cluster::new(&mut rng);
    let ids: [NodeId; N] = std::array::from_fn(|index| NodeId(index as u64 + 1));
    for id in ids {
        let start = Start::Bootstrap(
            members(N as u64),
            ConsensusProtocol::Raft,
            synod_base::FormatVersion::CURRENT,
        );
        cluster.start_host(Host::new(id, rng.u64(..), Clock::new(0, 0), start, LOG_BYTES));
    }
    cluster.run_ms(5_000);
    let links = ids.map(|id| {
        let _entered = cluster.runtime.enter();
        let clock = ClusterClock::unset();
        clock.set(wall_clock(id, cluster.world.now));
        Link::new(id, cluster.endpoint(id).node.with_clock(clock), cluster.node(id).readers())
    });
    cluster.finish(script(links));
}

const LOG_BYTES: usize = 1 << 20;
