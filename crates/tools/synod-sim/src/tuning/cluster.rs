//! The cluster of these experiments: three hosts, a table of one partition, and clients.

use std::time::Duration;

use synod_base::{ConsensusProtocol, NodeId};
use synod_node::{Request, Start, Tuning};
use synod_state::kv::{Command, PutRequest};
use synod_tables::{Scheme, Tables};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub(super) use crate::cluster::Cluster;
use crate::cluster::Endpoint;
use crate::faults::MILLIS;
use crate::host::{Clock, Host, members};
use crate::network::LinkQuality;

pub(super) const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Group {
    Coordination,
    Partition,
}

pub(super) const GROUPS: [Group; 2] = [Group::Coordination, Group::Partition];

impl Cluster {
    pub(super) fn start(seed: u64, protocol: ConsensusProtocol, tunings: [Tuning; 3]) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut cluster = Cluster::new(&mut rng);
        for (id, tuning) in NODES.into_iter().zip(tunings) {
            let start = Start::Bootstrap(members(3), protocol, synod_base::FormatVersion::CURRENT);
            let mut host = Host::new(id, rng.u64(..), Clock::new(0, 0), start, LOG_BYTES);
            host.tuning = tuning;
            cluster.start_host(host);
            // The ticks of real nodes are out of phase.
            cluster.run_ms(rng.u64(1..100));
        }
        cluster.run_ms(5_000);
        let router = cluster.endpoint(NODES[0]).router;
        let created = cluster.finish(async move {
            router.create_table(TABLE, Scheme::Hash(1)).await?;
            router.consensus().await
        });
        assert_eq!(created.expect("a healthy cluster creates a table").tables[0].desired, protocol);
        cluster
    }

    /// Replaces all clients by one for each group on each of these nodes.
    pub(super) fn set_clients(&mut self, nodes: &[NodeId], pause_ms: u64) {
        self.clients = JoinSet::new();
        for (node, group) in nodes.iter().flat_map(|node| GROUPS.map(|group| (*node, group))) {
            let endpoint = self.endpoint(node);
            let client = async move {
                loop {
                    endpoint.clone().write(group).await;
                    sleep(Duration::from_millis(pause_ms)).await;
                }
            };
            self.clients.spawn_on(client, self.runtime.handle());
        }
    }

    /// Sets the one-way delay of all links.
    pub(super) fn set_delay_ms(&mut self, min: u64, max: u64) {
        self.world.network.quality = LinkQuality {
            min_delay: min * MILLIS,
            max_delay: max * MILLIS,
            ..LinkQuality::HEALTHY
        };
    }

    /// The leader and its term. All hosts must be up.
    pub(super) fn leader(&mut self, group: Group) -> (NodeId, u64) {
        if group == Group::Coordination {
            let status = self.node(NODES[0]).status();
            return (status.leader, status.term.0);
        }
        let router = self.endpoint(NODES[0]).router;
        let overview = self.finish(async move { router.overview().await }).expect("it is healthy");
        let (_, status) = overview.group_statuses().pop_first().expect("there is a partition");
        (status.node, status.report.applied.term.0)
    }

    /// The time until a write through this node succeeds.
    pub(super) fn write_ms(&mut self, node: NodeId, group: Group) -> u128 {
        self.finish(self.endpoint(node).write(group)).as_millis()
    }
}

impl Endpoint {
    /// Retries until it succeeds, and returns how long that took.
    async fn write(self, group: Group) -> Duration {
        let began = Instant::now();
        loop {
            let is_done = match group {
                Group::Coordination => {
                    let put = PutRequest { key: "key".into(), ..PutRequest::default() };
                    self.node.request(Request::Write(Command::Put(put))).await.is_ok()
                }
                Group::Partition => self.router.put_row(TABLE, 1_u64, "value").await.is_ok(),
            };
            if is_done {
                return began.elapsed();
            }
            sleep(Duration::from_millis(5)).await;
        }
    }
}

const TABLE: &str = "rows";
const LOG_BYTES: usize = 20_000;
