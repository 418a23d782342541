//! The transactions that routers tell each other about, through the store.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_client::Kv;
use synod_client::mirror::{Mirror, Records};
use synod_mysql_wire::SqlError;
use synod_request::kv::{Event, EventKind, KeyRange, KeyValue, PutRequest, TxnOp};
use synod_sql::ShardId;

use crate::requests::{delete, execute, json, store_error};
use crate::{Store, keys};

/// A transaction, or a statement outside of one. Times are the cluster's, and approximate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Participant {
    pub session: u32,
    pub started_ms: Option<u64>,
    /// Since when it has been waiting for the answer to one query.
    pub waiting_ms: Option<u64>,
    /// The shards' IDs of its connections.
    pub connections: Vec<(ShardId, u32)>,
    /// The shards on which it may have locked rows.
    pub locked: Vec<ShardId>,
    /// It holds locks through a second connection to a shard, so it can deadlock within one server unseen.
    #[serde(default)]
    pub has_second_connections: bool,
    /// Its query is a procedure, which must not be interrupted.
    #[serde(default)]
    pub runs_procedure: bool,
}

impl Participant {
    /// A deadlock that no server sees includes two of these, or one that has second connections.
    pub(super) fn waits_across_shards(&self) -> bool {
        self.waiting_ms.is_some() && self.connections.len() > 1
    }
}

/// One router's view of the published participants.
#[derive(Debug)]
pub struct WaitReports<K> {
    store: Store<K>,
    reports: Mirror<Reports>,
}

impl<K: Kv> WaitReports<K> {
    /// Starts to follow them.
    pub fn follow(store: &Store<K>) -> Self {
        let reports = Mirror::start(&store.kv, KeyRange::prefix(keys::WAITS));
        WaitReports { store: store.clone(), reports }
    }

    /// Those of the other routers.
    pub fn others(&self) -> Vec<Participant> {
        let own = keys::waits(self.store.router_id());
        self.reports.read(|reports| {
            let others = reports.0.iter().filter(|(key, _)| **key != own);
            others.flat_map(|(_, participants)| participants.clone()).collect()
        })
    }

    /// Replaces this router's report, unless it is the same.
    pub async fn publish(&self, own: &[Participant]) -> Result<(), SqlError> {
        let key = Bytes::from(keys::waits(self.store.router_id()));
        if self.reports.read(|reports| reports.0.get(&key).map_or(own.is_empty(), |it| it == own)) {
            return Ok(());
        }
        let lease = self.store.shared.registration.lock().lease;
        let lease = lease.ok_or_else(|| store_error("this node is not registered"))?;
        let change = match own {
            [] => delete(KeyRange::one(key)),
            _ => TxnOp::Put(PutRequest { key, value: json(&own), lease, ..PutRequest::default() }),
        };
        execute(&self.store.kv, vec![change]).await.map(drop)
    }
}

#[derive(Debug, Default)]
struct Reports(BTreeMap<Bytes, Vec<Participant>>);

impl Records for Reports {
    fn load(_: Revision, keys: Vec<KeyValue>) -> Self {
        let mut reports = Reports::default();
        keys.into_iter().for_each(|kv| reports.apply(Event { kind: EventKind::Put, kv }));
        reports
    }

    fn apply(&mut self, Event { kind, kv }: Event) {
        self.0.remove(&kv.key);
        if kind == EventKind::Put {
            match serde_json::from_slice(&kv.value) {
                Ok(participants) => _ = self.0.insert(kv.key, participants),
                Err(error) => tracing::warn!("cannot read a router's report of waits: {error}"),
            }
        }
    }
}
