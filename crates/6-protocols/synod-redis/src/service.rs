//! [`RedisService`]: what a node keeps for the connections to one Redis, the shared one or a team's.
//!
//! Only `connections` and `requests` are common to all services of a node, so a new field is divided by team.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use synod_base::NodeId;
use synod_base::request_stats::RequestCounters;
use synod_tables::{REDIS_TABLE, Router, Table, TableError};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::Semaphore;

use crate::acl_log::AclLog;
use crate::client::Client;
use crate::connections::Connections;
use crate::latency::{SlowLog, Spikes};
use crate::node_settings::NodeSettings;
use crate::partition_client::{Batcher, Commits};
use crate::running_scripts::RunningScripts;
use crate::session::{SentinelState, Session};
use crate::stats::{NodeStats, Traffic};
use crate::subscriptions::Subscriptions;
use crate::teams::{Team, TeamServices};
use crate::tracking::Tracking;
use crate::{ConnectionAddrs, Host, ServiceStats, locked};

/// Serves Redis connections. Create exactly one per start of a node, because it numbers the node's batches.
pub struct RedisService {
    pub(crate) router: Router,
    pub(crate) node_id: NodeId,
    pub(crate) connections: Arc<Connections>,
    /// `None` for the shared keys.
    pub(crate) team: Option<Team>,
    /// Only the service of the shared keys has any.
    pub(crate) teams: Mutex<TeamServices>,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) batcher: Batcher,
    pub(crate) commits: Commits,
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
}

impl RedisService {
    /// Creates a service that accepts at most `max_clients` concurrent connections.
    #[must_use]
    pub fn new(router: Router, node_id: NodeId, max_clients: usize) -> Arc<Self> {
        Arc::new(RedisService::empty(router, node_id, Arc::new(Connections::new(max_clients))))
    }

    /// A new service for a team on the same node.
    pub(crate) fn for_team(&self, team: Team) -> Arc<Self> {
        let empty =
            RedisService::empty(self.router.clone(), self.node_id, self.connections.clone());
        Arc::new(RedisService { team: Some(team), requests: self.requests.clone(), ..empty })
    }

    fn empty(router: Router, node_id: NodeId, connections: Arc<Connections>) -> Self {
        RedisService {
            router,
            node_id,
            connections,
            team: None,
            teams: Mutex::default(),
            subscriptions: Subscriptions::default(),
            tracking: Tracking::default(),
            sentinel: Mutex::default(),
            batcher: Batcher::default(),
            commits: Commits::default(),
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
        }
    }

    /// Serves one connection until it ends.
    pub async fn serve(
        self: Arc<Self>,
        mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        addrs: ConnectionAddrs,
        host: Box<dyn Host>,
    ) {
        match self.connections.register(addrs) {
            Some((client, lane)) => {
                self.traffic.connections.fetch_add(1, Relaxed);
                let account = self.router.memory().new_account();
                let session =
                    Box::pin(Session::new(self, client, lane, host, &mut stream, &account).run());
                tokio::select! {
                    biased;
                    () = session => {}
                    () = account.evicted() => {}
                }
            }
            None => {
                self.on_rejected();
                drop(stream.write_all(b"-ERR max number of clients reached\r\n").await);
            }
        }
    }

    /// Rejects new connections, and closes each open one after its current commands.
    pub fn stop(&self) {
        self.connections.stop();
    }

    /// Makes blocked, subscribed and tracking clients check their permissions, and forgets deleted teams.
    pub fn on_users_changed(&self, has_team: impl Fn(&str) -> bool) {
        locked(&self.teams).retain(|team| has_team(&team.name));
        for client in self.connections.clients(|_| true) {
            let state = client.state();
            if state.is_blocked || state.topics > 0 || state.is_tracking {
                client.notify.notify_one();
            }
        }
    }

    /// The current values of the metrics, which include all teams.
    #[must_use]
    pub fn counts(&self) -> ServiceStats {
        let clients = self.connections.clients(|_| true);
        ServiceStats {
            connections: clients.len() as u64,
            blocked: clients.iter().filter(|client| client.state().is_waiting()).count() as u64,
            commands: self.traffic.commands.load(Relaxed) + locked(&self.teams).commands(),
            unavailable: self.connections.unavailable.load(Relaxed),
        }
    }

    /// Counts a connection that was closed because there are too many.
    pub fn on_rejected(&self) {
        self.traffic.rejected_connections.fetch_add(1, Relaxed);
    }

    /// The clients of this service, and of no other team's.
    pub(crate) fn clients(&self) -> Vec<Arc<Client>> {
        self.connections.clients(|client| client.team_id == self.team_id())
    }

    pub(crate) fn client(&self, id: u64) -> Option<Arc<Client>> {
        self.connections.client(id).filter(|client| client.team_id == self.team_id())
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.connections.next_number()
    }

    pub(crate) fn team_id(&self) -> Option<u32> {
        self.team.as_ref().map(|team| team.id)
    }

    pub(crate) fn table_name(&self) -> &str {
        self.team.as_ref().map_or(REDIS_TABLE, |team| &team.table_name)
    }

    /// Its table, if that is cached.
    pub(crate) fn last_table(&self) -> Option<Arc<Table>> {
        let table = self.router.last_keyspace_named(self.table_name());
        table.filter(|table| self.team.as_ref().is_none_or(|team| team.owns(table)))
    }

    /// Its table, from the cache if possible. It creates none.
    pub(crate) async fn table(&self) -> Result<Arc<Table>, TableError> {
        match (self.last_table(), &self.team) {
            (Some(table), _) => Ok(table),
            (None, Some(team)) => Box::pin(team.read_table(&self.router)).await,
            (None, None) => self.router.keyspace(false).await,
        }
    }
}

/// A leader keeps two long replies of any size.
const MAX_REPEATED_READS: usize = 2;
