//! `Store`: one router's handle on the shared records. This file has its life cycle and catalog reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join5;
use synod_base::Revision;
use synod_client::Kv;
use synod_client::background::essential;
use synod_client::mirror::Mirror;
use synod_mysql_wire::SqlError;
use synod_request::kv::KeyRange;
use synod_sql::Catalog;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::catalog_records::{CatalogRecords, deleted};
use crate::commit::Commits;
use crate::holds::Holds;
use crate::ids::KnownCounters;
use crate::keys;
use crate::marks::FollowedDecisions;
use crate::monitor::Monitor;
use crate::recovery::Recovery;
use crate::registration::Registration;
use crate::requests::{STORE_TIMEOUT, execute, find, get, store_error};
use crate::turns::Turns;
use crate::usage::{Usage, View};

/// One router's handle on the catalog, the ID counters and the commit decisions. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Store<K> {
    pub(crate) kv: K,
    pub(crate) shared: Arc<Shared>,
}

#[derive(Debug)]
pub(crate) struct Shared {
    router_id: u64,
    next_number: AtomicU64,
    pub(crate) view: Arc<Monitor<View>>,
    pub(crate) registration: Monitor<Registration>,
    pub(crate) commits: Monitor<Commits>,
    pub(crate) counters: Monitor<KnownCounters>,
    pub(crate) holds: Monitor<Holds>,
    pub(crate) turns: Monitor<Turns>,
    pub(crate) decisions: Monitor<FollowedDecisions>,
    /// Keeps `view` up to date.
    follower: JoinHandle<()>,
}

impl<K: Kv> Store<K> {
    /// Starts to follow the catalog. Must be called inside a tokio runtime. No other process, past or
    /// present, may have the same `router_id`.
    pub fn start(kv: K, router_id: u64) -> Self {
        let view = Arc::<Monitor<View>>::default();
        let mirror = Mirror::start(&kv, KeyRange::prefix(keys::CATALOG));
        let shared = Shared {
            router_id,
            next_number: AtomicU64::new(1),
            follower: tokio::spawn(essential("sql-catalog", follow(mirror, view.clone()))),
            view,
            registration: Monitor::default(),
            commits: Monitor::default(),
            counters: Monitor::default(),
            holds: Monitor::default(),
            turns: Monitor::default(),
            decisions: Monitor::default(),
        };
        Store { kv, shared: Arc::new(shared) }
    }

    /// The underlying key-value store.
    pub fn kv(&self) -> &K {
        &self.kv
    }

    /// The ID given to [`start`](Self::start).
    pub fn router_id(&self) -> u64 {
        self.shared.router_id
    }

    /// Keeps the router registered, resolves abandoned branches and deletes old decisions. Does nothing
    /// while the catalog has no shard, or after [`close`](Self::close). Never returns.
    pub async fn run(&self, shards: &impl Recovery) {
        let Shared { view, registration, .. } = &*self.shared;
        loop {
            view.wait_until(|view| !view.catalog.shards.is_empty()).await;
            let routers = Mirror::start(&self.kv, KeyRange::prefix(keys::ROUTERS));
            let work = Box::pin(join5(
                self.stay_registered(&routers),
                self.recover(shards, &routers),
                self.clean_up(shards, &routers),
                self.follow_holds(&routers),
                self.drop_unused_decisions(),
            ));
            tokio::select! {
                biased;
                () = registration.wait_until(|registration| registration.is_closed) => break,
                () = view.wait_until(|view| view.catalog.shards.is_empty()) => {}
                _ = work => {}
            }
            self.deregister().await;
        }
        std::future::pending().await
    }

    /// Deregisters for good, so that the other routers need not wait for this one's lease to expire.
    pub async fn close(&self) {
        self.shared.registration.modify(|registration| registration.is_closed = true);
        self.deregister().await;
    }

    /// The newest valid catalog that this router has seen. It has no shard until it is loaded.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.shared.view.lock().catalog.clone()
    }

    /// Waits until the catalog has been read from the local node, which needs no leader. Fails while the
    /// stored catalog is damaged.
    pub async fn loaded(&self) -> Result<(), SqlError> {
        self.catalog_at(FIRST_REVISION).await.map(drop)
    }

    /// A catalog that contains every change acknowledged before this call.
    pub async fn refresh(&self) -> Result<Arc<Catalog>, SqlError> {
        Ok(self.read_catalog().await?.0)
    }

    /// Waits until this router has a catalog newer than `version`.
    pub async fn wait_for_newer(&self, version: u64) {
        self.shared.view.wait_until(|view| view.catalog.version > version).await;
    }

    /// Starts a statement or a transaction.
    pub fn enter(&self) -> Usage {
        Usage::enter(&self.shared.view)
    }

    /// The current catalog and its root's mod revision.
    pub(crate) async fn read_catalog(&self) -> Result<(Arc<Catalog>, Revision), SqlError> {
        let existed = self.catalog().version > 0;
        let result = execute(&self.kv, vec![get(keys::ROOT)]).await?;
        match find(&result, keys::ROOT) {
            Some(root) => self.catalog_at(root.mod_revision).await,
            None if existed => Err(deleted()),
            None => self.catalog_at(FIRST_REVISION).await,
        }
    }

    pub(crate) async fn catalog_at(
        &self,
        revision: Revision,
    ) -> Result<(Arc<Catalog>, Revision), SqlError> {
        let reached = self.shared.view.wait_for(|view| {
            (view.revision >= revision).then(|| Ok((view.checked_catalog()?, view.root_revision)))
        });
        let reached = timeout(STORE_TIMEOUT, reached).await;
        reached.map_err(|_| store_error("timed out reading the SQL catalog"))?
    }

    /// An ID that no other call on any router returns.
    pub(crate) fn unique_id(&self) -> String {
        let number = self.shared.next_number.fetch_add(1, Ordering::Relaxed);
        format!("{}{number}", keys::transaction_prefix(self.router_id()))
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.follower.abort();
    }
}

async fn follow(mirror: Mirror<CatalogRecords>, view: Arc<Monitor<View>>) {
    let publish = |records: &CatalogRecords| {
        View::publish(&view, records);
        None
    };
    mirror.wait_for(publish).await
}

/// The revision of an empty store.
const FIRST_REVISION: Revision = Revision(1);
