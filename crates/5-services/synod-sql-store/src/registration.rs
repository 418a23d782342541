//! A router's leased key, with the catalog version that it has acknowledged, and its holds.
//!
//! The key's create revision is the router's *incarnation*. Commit decisions are conditional on it, so
//! deleting the key stops every commit that is under way, even if the router registers again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_base::{LeaseId, Revision};
use synod_client::background::LoopStatus;
use synod_client::mirror::{Mirror, Records};
use synod_client::{Kv, Session};
use synod_mysql_wire::{SqlError, code};
use synod_request::kv::{Event, EventKind, KeyRange, KeyValue, PutRequest, TxnOp};
use synod_sql::Catalog;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::requests::{RETRY_DELAY, execute, find, get, json, store_error};
use crate::{Store, keys};

/// What this router knows of its own key.
#[derive(Debug, Default)]
pub(crate) struct Registration {
    pub(crate) incarnation: Option<Revision>,
    pub(crate) is_closed: bool,
    pub(crate) lease: Option<LeaseId>,
}

impl<K: Kv> Store<K> {
    /// Waits until every registered router has acknowledged `version`, and returns their IDs. Any other
    /// router may still use an older catalog, and must be fenced in the shards.
    ///
    /// Fails with the code `LOCK_WAIT_TIMEOUT` if a router takes longer than `limit`.
    pub async fn wait_for_routers(
        &self,
        version: u64,
        limit: Duration,
    ) -> Result<Vec<u64>, SqlError> {
        let deadline = Instant::now() + limit;
        let routers: Mirror<Routers> = loop {
            match Mirror::open(&self.kv, KeyRange::prefix(keys::ROUTERS)).await {
                Ok(routers) => break routers,
                Err(error) if Instant::now() >= deadline => return Err(store_error(error)),
                Err(_) => sleep(RETRY_DELAY).await,
            }
        };
        let catalog = self.catalog();
        let all = routers.wait_for(|routers| routers.if_all_have_seen(version, &catalog));
        timeout_at(deadline, all).await.map_err(|_| {
            let message = format!(
                "a router has not acknowledged version {version} of the SQL catalog within {limit:?}; \
                 it is down, or has an open transaction on the table"
            );
            SqlError::new(code::LOCK_WAIT_TIMEOUT, message)
        })
    }

    pub(crate) async fn stay_registered(&self, routers: &Mirror<Routers>) {
        let registration = &self.shared.registration;
        let status = LoopStatus::new("sql-registration");
        loop {
            let opened = Session::open_for_control(&self.kv, LEASE_TTL_SECONDS).await;
            if let Ok(session) = opened.inspect_err(|error| status.fail(error)) {
                registration.lock().lease = Some(session.lease());
                tokio::select! {
                    biased;
                    () = session.lost() => {}
                    () = self.keep_key_current(session.lease(), routers, &status) => {}
                }
                // The lease is not revoked: if the key outlasts it, the incarnation continues.
                registration.lock().incarnation = None;
            }
            sleep(REGISTER_DELAY).await;
        }
    }

    /// Returns when the key cannot be written.
    async fn keep_key_current(
        &self,
        lease: LeaseId,
        routers: &Mirror<Routers>,
        status: &LoopStatus,
    ) {
        let (id, view) = (self.router_id(), &self.shared.view);
        let key = keys::router(id);
        loop {
            let acknowledged = view.lock().acknowledged;
            let holds = self.shared.holds.lock().own_numbers();
            let value = json(&RouterRecord { acknowledged, holds: Some(holds.clone()) });
            let put = PutRequest { key: key.clone().into(), value, lease, ..PutRequest::default() };
            let result = execute(&self.kv, vec![TxnOp::Put(put), get(key.clone())]).await;
            let Some(own) = status.record(result.as_ref()).and_then(|result| find(result, &key))
            else {
                return;
            };
            let incarnation = Some(own.create_revision);
            self.shared.registration.modify(|registration| registration.incarnation = incarnation);
            // The key may be deleted, or overwritten by a delayed request of this router.
            let replaced = routers.wait_for(|routers| {
                let is_intact = routers.keys.get(&id) == Some(own);
                (routers.revision >= own.mod_revision && !is_intact).then_some(())
            });
            tokio::select! {
                biased;
                () = view.wait_until(|view| view.acknowledged != acknowledged) => {}
                () = self.shared.holds.wait_until(|now| now.own_numbers() != holds) => {}
                () = replaced => self.shared.registration.lock().incarnation = None,
            }
        }
    }

    pub(crate) async fn deregister(&self) {
        self.shared.registration.lock().incarnation = None;
        let lease = self.shared.registration.lock().lease.take();
        if let Some(lease) = lease {
            // If this fails, the lease expires.
            drop(timeout(REVOKE_TIMEOUT, self.kv.lease_revoke(lease)).await);
        }
    }
}

#[derive(Serialize, Deserialize)]
struct RouterRecord {
    acknowledged: u64,
    /// Release 761868b does not write it.
    holds: Option<Range<u64>>,
}

/// The registered routers.
#[derive(Debug, Default)]
pub(crate) struct Routers {
    revision: Revision,
    keys: BTreeMap<u64, KeyValue>,
}

impl Routers {
    /// In ascending order.
    pub(crate) fn ids(&self) -> Vec<u64> {
        self.keys.keys().copied().collect()
    }

    /// The numbers of each router's open holds.
    pub(crate) fn holds(&self) -> BTreeMap<u64, Range<u64>> {
        let holds = |key: &KeyValue| serde_json::from_slice::<RouterRecord>(&key.value).ok()?.holds;
        self.keys.iter().filter_map(|(id, key)| Some((*id, holds(key)?))).collect()
    }

    /// The IDs of those that can read `catalog`.
    fn if_all_have_seen(&self, version: u64, catalog: &Catalog) -> Option<Vec<u64>> {
        let acknowledged = |(id, key): (&u64, &KeyValue)| {
            let record = serde_json::from_slice::<RouterRecord>(&key.value).ok()?;
            (record.acknowledged >= version).then_some(*id)
        };
        self.keys.iter().filter(|(_, key)| !is_excluded(key, catalog)).map(acknowledged).collect()
    }
}

/// Whether this is the key of a router that cannot read the catalog. It is fenced, not waited for.
pub(crate) fn is_excluded(router: &KeyValue, catalog: &Catalog) -> bool {
    let record = serde_json::from_slice::<RouterRecord>(&router.value);
    catalog.excludes_older_routers() && record.is_ok_and(|record| record.holds.is_none())
}

impl Records for Routers {
    fn load(revision: Revision, keys: Vec<KeyValue>) -> Self {
        let mut routers = Routers::default();
        keys.into_iter().for_each(|kv| routers.apply(Event { kind: EventKind::Put, kv }));
        Routers { revision, ..routers }
    }

    fn apply(&mut self, Event { kind, kv }: Event) {
        self.revision = kv.mod_revision;
        let name = keys::suffix(&kv.key, keys::ROUTERS);
        if let Some(id) = name.and_then(|name| u64::from_str_radix(name, 16).ok()) {
            match kind {
                EventKind::Put => self.keys.insert(id, kv),
                EventKind::Delete => self.keys.remove(&id),
            };
        }
    }
}

/// A dead router's prepared branches hold their row locks for about this long.
const LEASE_TTL_SECONDS: i64 = 5;
const REGISTER_DELAY: Duration = Duration::from_millis(250);
/// Bounds the shutdown of a node that has no quorum.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(1);
