//! [`Cluster`]: hosts with their routers and reconcilers, and asynchronous clients, for measurements.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::NodeId;
use synod_client::{ClusterClock, Inbound, NodeHandle};
use synod_node::{Node, Reply, RequestToken};
use synod_tables::{Router, reconcile};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::faults::MILLIS;
use crate::host::{Host, wall_clock};
use crate::network::LinkQuality;
use crate::world::{World, WorldOutput};

pub(crate) struct Cluster {
    pub world: World,
    /// Its clock follows the world's.
    pub runtime: Runtime,
    endpoints: BTreeMap<NodeId, (Endpoint, mpsc::Receiver<Inbound>)>,
    waiting: BTreeMap<RequestToken, oneshot::Sender<Reply>>,
    last_token: u64,
    /// With 0, clients run after every reply. Otherwise only at this interval, which is cheaper.
    pub client_interval_nanos: u64,
    pub clients: JoinSet<()>,
}

/// A client's access to one node.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub node: NodeHandle,
    pub router: Router,
}

impl Cluster {
    pub fn new(rng: &mut fastrand::Rng) -> Self {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .event_interval(u32::MAX)
            .build();
        Cluster {
            world: World::new(rng, LinkQuality::HEALTHY),
            runtime: runtime.expect("a runtime without sockets needs nothing"),
            endpoints: BTreeMap::new(),
            waiting: BTreeMap::new(),
            last_token: 0,
            client_interval_nanos: 0,
            clients: JoinSet::new(),
        }
    }

    pub fn start_host(&mut self, host: Host) {
        let id = host.id;
        self.world.hosts.insert(id, host);
        self.world.start(id).expect("a new host starts");
        let _entered = self.runtime.enter();
        let (node, inbox) = NodeHandle::new(INBOX);
        let clock = ClusterClock::unset();
        clock.set(wall_clock(id, self.world.now));
        let router = Router::new(node.clone().with_clock(clock));
        self.runtime.spawn(reconcile(router.clone()));
        self.endpoints.insert(id, (Endpoint { node, router }, inbox));
    }

    pub fn endpoint(&self, id: NodeId) -> Endpoint {
        self.endpoints[&id].0.clone()
    }

    pub fn node(&self, id: NodeId) -> &Node {
        &self.world.hosts[&id].process.as_ref().expect("the host is up").node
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
            let is_periodic = self.client_interval_nanos > 0;
            let step = if is_periodic { self.client_interval_nanos } else { TIMER_RESOLUTION };
            while (is_periodic || !has_reply) && self.world.step(end.min(began + step)) {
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

const INBOX: usize = synod_base::limits::MAX_WAITING_PROPOSALS;
const TIMER_RESOLUTION: u64 = 20 * MILLIS;
