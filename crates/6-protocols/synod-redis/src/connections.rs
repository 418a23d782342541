//! [`Connections`]: all Redis connections of a node, of whichever team, and the numbers that they share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use crate::client::Client;
use crate::{ConnectionAddrs, locked};

pub(crate) struct Connections {
    pub max_clients: usize,
    /// Counts the commands that were answered with `TRYAGAIN` or `UNKNOWN`.
    pub unavailable: AtomicU64,
    numbers: AtomicU64,
    registry: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    last_id: u64,
    clients: BTreeMap<u64, Arc<Client>>,
    /// The lowest is reused first, because every lane ever used keeps a stored receipt.
    free_lanes: BTreeSet<u32>,
    is_stopped: bool,
}

impl Connections {
    pub fn new(max_clients: usize) -> Self {
        Connections {
            max_clients,
            unavailable: AtomicU64::default(),
            numbers: AtomicU64::new(1),
            registry: Mutex::default(),
        }
    }

    /// Returns the client and its lane, unless there are too many or the node is stopping.
    pub fn register(&self, addrs: ConnectionAddrs) -> Option<(Arc<Client>, u32)> {
        let mut registry = locked(&self.registry);
        if registry.is_stopped || registry.clients.len() >= self.max_clients {
            return None;
        }
        let lane = registry.free_lanes.pop_first().unwrap_or(registry.clients.len() as u32);
        registry.last_id += 1;
        let client = Arc::new(Client::new(registry.last_id, addrs));
        registry.clients.insert(client.id, client.clone());
        Some((client, lane))
    }

    /// Gives a connection a new [`Client`], so that no reference from its old team reaches it.
    pub fn move_to_team(&self, old: &Client, team_id: Option<u32>) -> Arc<Client> {
        let mut registry = locked(&self.registry);
        let client = Arc::new(old.successor(team_id));
        client.state().is_killed |= registry.is_stopped;
        registry.clients.insert(client.id, client.clone());
        client
    }

    pub fn unregister(&self, client: &Client, lane: u32) {
        let mut registry = locked(&self.registry);
        registry.clients.remove(&client.id);
        registry.free_lanes.insert(lane);
    }

    /// Rejects new connections, and closes each open one after its current commands.
    pub fn stop(&self) {
        locked(&self.registry).is_stopped = true;
        self.clients(|_| true).iter().for_each(|client| client.kill());
    }

    /// The wanted clients that have not ended.
    pub fn clients(&self, is_wanted: impl Fn(&Client) -> bool) -> Vec<Arc<Client>> {
        let registry = locked(&self.registry);
        let all = registry.clients.values();
        all.filter(|client| is_wanted(client) && !*client.has_ended.borrow()).cloned().collect()
    }

    pub fn client(&self, id: u64) -> Option<Arc<Client>> {
        locked(&self.registry).clients.get(&id).cloned()
    }

    /// A lane serves one team after another, so the numbers of its tickets must grow across all teams.
    pub fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Relaxed)
    }
}
