//! [`RedisService`]: the state shared by all Redis connections of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use synod_base::NodeId;
use synod_base::request_stats::RequestCounters;
use synod_tables::Router;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::Semaphore;

use crate::acl_log::AclLog;
use crate::client::Client;
use crate::latency::{SlowLog, Spikes};
use crate::node_settings::NodeSettings;
use crate::partition_client::Batcher;
use crate::running_scripts::RunningScripts;
use crate::session::{SentinelState, Session};
use crate::stats::{NodeStats, Traffic};
use crate::subscriptions::Subscriptions;
use crate::tracking::Tracking;
use crate::{ConnectionAddrs, Host, ServiceStats, locked};

/// Serves Redis connections. Create exactly one per start of a node, because it numbers the node's batches.
pub struct RedisService {
    pub(crate) router: Router,
    pub(crate) node_id: NodeId,
    pub(crate) max_clients: usize,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) batcher: Batcher,
    pub(crate) scripts: RunningScripts,
    /// Reads whose long replies a leader has dropped take turns, or it would drop them again.
    pub(crate) repeated_reads: Semaphore,
    pub(crate) stats: Mutex<NodeStats>,
    pub(crate) slow_log: Mutex<SlowLog>,
    pub(crate) acl_log: Mutex<AclLog>,
    pub(crate) spikes: Mutex<Spikes>,
    pub(crate) tracking: Tracking,
    pub(crate) sentinel: Mutex<SentinelState>,
    pub(crate) settings: NodeSettings,
    pub(crate) monitors: Mutex<Vec<Arc<Client>>>,
    /// Values given to `CONFIG SET` for settings that have no effect in Synod.
    pub(crate) ignored_settings: Mutex<BTreeMap<String, String>>,
    pub(crate) traffic: Arc<Traffic>,
    pub requests: Arc<RequestCounters>,
    pub(crate) unavailable: AtomicU64,
    numbers: AtomicU64,
    registry: Mutex<ClientRegistry>,
}

#[derive(Default)]
struct ClientRegistry {
    last_id: u64,
    clients: BTreeMap<u64, Arc<Client>>,
    /// The lowest is reused first, because every lane ever used keeps a stored receipt.
    free_lanes: BTreeSet<u32>,
    is_stopped: bool,
}

impl RedisService {
    /// Creates a service that accepts at most `max_clients` concurrent connections.
    #[must_use]
    pub fn new(router: Router, node_id: NodeId, max_clients: usize) -> Arc<Self> {
        Arc::new(RedisService {
            router,
            node_id,
            max_clients,
            subscriptions: Subscriptions::default(),
            tracking: Tracking::default(),
            sentinel: Mutex::default(),
            batcher: Batcher::default(),
            scripts: RunningScripts::default(),
            repeated_reads: Semaphore::new(MAX_REPEATED_READS),
            stats: Mutex::default(),
            slow_log: Mutex::default(),
            acl_log: Mutex::default(),
            spikes: Mutex::default(),
            monitors: Mutex::default(),
            settings: NodeSettings::default(),
            ignored_settings: Mutex::default(),
            traffic: Arc::default(),
            requests: Arc::default(),
            unavailable: AtomicU64::default(),
            registry: Mutex::default(),
            numbers: AtomicU64::new(1),
        })
    }

    /// Serves one connection until it ends.
    pub async fn serve(
        self: Arc<Self>,
        mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        addrs: ConnectionAddrs,
        host: Box<dyn Host>,
    ) {
        match self.register(addrs) {
            Some((client, lane)) => {
                let account = self.router.memory().new_account();
                let session =
                    Box::pin(Session::new(self, client, lane, host, &mut stream, &account).run());
                tokio::select! {
                    biased;
                    () = session => {}
                    () = account.evicted() => {}
                }
            }
            None => drop(stream.write_all(b"-ERR max number of clients reached\r\n").await),
        }
    }

    /// Rejects new connections, and closes each open one after its current commands.
    pub fn stop(&self) {
        locked(&self.registry).is_stopped = true;
        self.clients().iter().for_each(|client| client.kill());
    }

    /// Makes blocked, subscribed and tracking clients check their permissions.
    pub fn on_users_changed(&self) {
        for client in self.clients() {
            let state = client.state();
            if state.is_blocked || state.topics > 0 || state.is_tracking {
                client.notify.notify_one();
            }
        }
    }

    /// The current values of the metrics.
    #[must_use]
    pub fn counts(&self) -> ServiceStats {
        let clients = self.clients();
        ServiceStats {
            connections: clients.len() as u64,
            blocked: clients.iter().filter(|client| client.state().is_waiting()).count() as u64,
            commands: self.traffic.commands.load(Relaxed),
            unavailable: self.unavailable.load(Relaxed),
        }
    }

    pub(crate) fn clients(&self) -> Vec<Arc<Client>> {
        let registry = locked(&self.registry);
        registry.clients.values().filter(|client| !*client.has_ended.borrow()).cloned().collect()
    }

    /// Counts a connection that was closed because there are too many.
    pub fn on_rejected(&self) {
        self.traffic.rejected_connections.fetch_add(1, Relaxed);
    }

    pub(crate) fn client(&self, id: u64) -> Option<Arc<Client>> {
        locked(&self.registry).clients.get(&id).cloned()
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Relaxed)
    }

    fn register(&self, addrs: ConnectionAddrs) -> Option<(Arc<Client>, u32)> {
        let mut registry = locked(&self.registry);
        if registry.is_stopped || registry.clients.len() >= self.max_clients {
            self.on_rejected();
            return None;
        }
        self.traffic.connections.fetch_add(1, Relaxed);
        let lane = registry.free_lanes.pop_first().unwrap_or(registry.clients.len() as u32);
        registry.last_id += 1;
        let client = Arc::new(Client::new(registry.last_id, addrs));
        registry.clients.insert(client.id, client.clone());
        Some((client, lane))
    }

    pub(crate) fn unregister(&self, client: &Client, lane: u32) {
        let mut registry = locked(&self.registry);
        registry.clients.remove(&client.id);
        registry.free_lanes.insert(lane);
    }
}

/// A leader keeps two long replies of any size.
const MAX_REPEATED_READS: usize = 2;
