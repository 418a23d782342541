//! [`Front`]: what all connections of a node share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use synod_base::NodeId;
use synod_resp::tally::Tally;
use synod_tables::Router;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use crate::client::Client;
use crate::courier::Convoys;
use crate::hub::Hub;
use crate::session::Session;
use crate::{Counts, Ends, Host, locked};

/// See the module's text. There is one for each start of a node, since it numbers the node's batches.
pub struct Front {
    pub(crate) router: Router,
    pub(crate) me: NodeId,
    pub(crate) max_clients: usize,
    pub(crate) hub: Hub,
    pub(crate) convoys: Convoys,
    pub(crate) stats: Mutex<Tally>,
    pub(crate) monitors: Mutex<Vec<Arc<Client>>>,
    /// What `CONFIG SET` has said of settings that change nothing here.
    pub(crate) idle_settings: Mutex<BTreeMap<String, String>>,
    pub(crate) commands: AtomicU64,
    pub(crate) unavailable: AtomicU64,
    numbers: AtomicU64,
    register: Mutex<Register>,
}

#[derive(Default)]
struct Register {
    last_id: u64,
    clients: BTreeMap<u64, Arc<Client>>,
    /// The lowest is taken first: each lane that was ever used has a receipt.
    free_lanes: BTreeSet<u32>,
    is_stopped: bool,
}

impl Front {
    /// On this node, for so many connections.
    #[must_use]
    pub fn new(router: Router, me: NodeId, max_clients: usize) -> Arc<Self> {
        let (hub, convoys, stats, monitors, idle_settings, register) = Default::default();
        let [commands, unavailable, numbers] = [0, 0, 1].map(AtomicU64::new);
        Arc::new(Front {
            router,
            me,
            max_clients,
            hub,
            convoys,
            stats,
            monitors,
            idle_settings,
            commands,
            unavailable,
            numbers,
            register,
        })
    }

    /// Serves one connection until it ends.
    pub async fn serve(
        self: Arc<Self>,
        mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        ends: Ends,
        host: Box<dyn Host>,
    ) {
        match self.admit(ends) {
            Some((client, lane)) => {
                Box::pin(Session::new(self, client, lane, host, &mut stream).run()).await;
            }
            None => drop(stream.write_all(b"-ERR max number of clients reached\r\n").await),
        }
    }

    /// Connections answer what is under way, and end.
    pub fn stop(&self) {
        locked(&self.register).is_stopped = true;
        self.clients().iter().for_each(|client| client.kill());
    }

    /// What it has counted.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let clients = self.clients();
        Counts {
            connections: clients.len() as u64,
            blocked: clients.iter().filter(|client| client.board().is_blocked).count() as u64,
            commands: self.commands.load(Relaxed),
            unavailable: self.unavailable.load(Relaxed),
        }
    }

    pub(crate) fn clients(&self) -> Vec<Arc<Client>> {
        locked(&self.register).clients.values().cloned().collect()
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Relaxed)
    }

    fn admit(&self, ends: Ends) -> Option<(Arc<Client>, u32)> {
        let mut register = locked(&self.register);
        if register.is_stopped || register.clients.len() >= self.max_clients {
            return None;
        }
        let lane = register.free_lanes.pop_first().unwrap_or(register.clients.len() as u32);
        register.last_id += 1;
        let client = Arc::new(Client::new(register.last_id, ends));
        register.clients.insert(client.id, client.clone());
        Some((client, lane))
    }

    pub(crate) fn dismiss(&self, client: &Client, lane: u32) {
        let mut register = locked(&self.register);
        register.clients.remove(&client.id);
        register.free_lanes.insert(lane);
    }
}
