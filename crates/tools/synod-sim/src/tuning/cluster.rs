//! [`Cluster`]: three hosts with their reconcilers, a table of one partition, and clients.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::{ConsensusProtocol, NodeId};
use synod_client::{Inbound, NodeHandle};
use synod_node::{Node, Reply, Request, RequestToken, Start, Tuning};
use synod_state::kv::{Command, PutRequest};
use synod_tables::{Router, Scheme, Tables, reconcile};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::faults::MILLIS;
use crate::host::{Clock, Host, members};
use crate::network::LinkQuality;
use crate::world::{World, WorldOutput};

pub(super) const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Group {
    Coordination,
    Partition,
}

pub(super) const GROUPS: [Group; 2] = [Group::Coordination, Group::Partition];

pub(super) struct Cluster {
    pub world: World,
    /// Its clock follows the world's.
    runtime: Runtime,
    endpoints: BTreeMap<NodeId, (Endpoint, mpsc::Receiver<Inbound>)>,
    waiting: BTreeMap<RequestToken, oneshot::Sender<Reply>>,
    last_token: u64,
    clients: JoinSet<()>,
}

/// A client's access to one node.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub node: NodeHandle,
    router: Router,
}

impl Cluster {
    pub fn start(seed: u64, protocol: ConsensusProtocol, tunings: [Tuning; 3]) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let mut cluster = Cluster {
            world: World::new(&mut rng, LinkQuality::HEALTHY),
            runtime: runtime.expect("a runtime without sockets needs nothing"),
            endpoints: BTreeMap::new(),
            waiting: BTreeMap::new(),
            last_token: 0,
            clients: JoinSet::new(),
        };
        for (id, tuning) in NODES.into_iter().zip(tunings) {
            let start = Start::Bootstrap(members(3), protocol);
            let mut host = Host::new(id, rng.u64(..), Clock::new(0, 0), start, LOG_BYTES);
            host.tuning = tuning;
            cluster.world.hosts.insert(id, host);
            cluster.world.start(id).expect("a new host starts");
            // The ticks of real nodes are out of phase.
            cluster.run_ms(rng.u64(1..100));
            let _entered = cluster.runtime.enter();
            let (node, inbox) = NodeHandle::new(INBOX);
            let router = Router::new(node.clone());
            cluster.runtime.spawn(reconcile(router.clone()));
            cluster.endpoints.insert(id, (Endpoint { node, router }, inbox));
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

    pub fn endpoint(&self, id: NodeId) -> Endpoint {
        self.endpoints[&id].0.clone()
    }

    pub fn node(&self, id: NodeId) -> &Node {
        &self.world.hosts[&id].process.as_ref().expect("the host is up").node
    }

    /// Replaces all clients by one for each group on each of these nodes.
    pub fn set_clients(&mut self, nodes: &[NodeId], pause_ms: u64) {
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
    pub fn set_delay_ms(&mut self, min: u64, max: u64) {
        self.world.network.quality = LinkQuality {
            min_delay: min * MILLIS,
            max_delay: max * MILLIS,
            ..LinkQuality::HEALTHY
        };
    }

    /// The leader and its term. All hosts must be up.
    pub fn leader(&mut self, group: Group) -> (NodeId, u64) {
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
    pub fn write_ms(&mut self, node: NodeId, group: Group) -> u128 {
        self.finish(self.endpoint(node).write(group)).as_millis()
    }

    /// Runs the cluster until the future is complete.
    pub fn finish<T: Send + 'static>(
        &mut self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let (task, deadline) = (self.runtime.spawn(work), self.world.now + 60_000 * MILLIS);
        while !task.is_finished() {
            assert!(self.world.now < deadline, "no result within a minute");
            self.run_ms(1);
        }
        self.runtime.block_on(task).expect("the task does not panic")
    }

    pub fn run_ms(&mut self, millis: u64) {
        let end = self.world.now + millis * MILLIS;
        while self.world.now < end {
            let (began, mut has_reply) = (self.world.now, false);
            while !has_reply && self.world.step(end.min(began + TIMER_RESOLUTION)) {
                for output in self.world.take_outputs() {
                    if let WorldOutput::Reply(_, token, reply) = output
                        && let Some(waiting) = self.waiting.remove(&token)
                    {
                        has_reply |= waiting.send(*reply).is_ok();
                    }
                }
            }
            self.run_clients(Duration::from_nanos(self.world.now - began));
        }
        assert_eq!(self.world.violations, []);
    }

    fn run_clients(&mut self, passed: Duration) {
        self.runtime.block_on(async {
            tokio::time::advance(passed).await;
            tokio::task::yield_now().await;
        });
        for (id, (_, inbox)) in &mut self.endpoints {
            while let Ok(Inbound::Request(request, reply)) = inbox.try_recv() {
                self.last_token += 1;
                if self.world.ask(*id, RequestToken(self.last_token), request) {
                    self.waiting.insert(RequestToken(self.last_token), reply);
                }
            }
        }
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
const INBOX: usize = 1_000;
const TIMER_RESOLUTION: u64 = 20 * MILLIS;
