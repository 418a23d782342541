//! The faults of one router: freezes, delayed requests and lost responses. `shards.rs` uses them too.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::ready;
use std::time::Duration;

use fastrand::Rng;
use synod_base::LeaseId;
use synod_client::{
    Answer, ClientError, Consistency, Deleted, Embedded, Kv, LeaseGranted, LeaseTimeToLive,
    RequestError, WatchSpec, Watcher,
};
use synod_request::kv::{
    DeleteRangeRequest, KeyValue, PutRequest, RangeRequest, RangeResult, TxnRequest, TxnResult,
};
use tokio::time::{Instant, sleep, sleep_until};

use crate::run::programs::work::{Shared, note};

/// A router's access to the store and to the shards.
#[derive(Clone, Debug)]
pub(super) struct Link {
    kv: Embedded,
    pub(super) observations: Shared,
    faults: Arc<Mutex<Faults>>,
}

#[derive(Debug)]
struct Faults {
    random: Rng,
    frozen_until: Instant,
}

impl Link {
    pub(super) fn new(kv: Embedded, observations: Shared, random: Rng) -> Link {
        let faults = Arc::new(Mutex::new(Faults { random, frozen_until: Instant::now() }));
        Link { kv, observations, faults }
    }

    pub(super) fn random(&self) -> Rng {
        self.faults().random.fork()
    }

    pub(super) fn count(&self, name: &'static str) {
        note(&self.observations).sql.count(name);
    }

    /// True once in `one_in` calls, and never after healing.
    pub(super) fn fails(&self, one_in: u32) -> bool {
        !note(&self.observations).is_healed && self.random().u32(..one_in) == 0
    }

    pub(super) async fn delay(&self, most_millis: u64) {
        sleep(Duration::from_millis(self.random().u64(1..=most_millis))).await;
    }

    /// Now and then stops the router, usually for longer than its lease.
    pub(super) fn maybe_freeze(&self) {
        if self.fails(300) {
            self.count("routers_frozen");
            let length = Duration::from_millis(self.random().u64(3_000..12_000));
            self.faults().frozen_until = Instant::now() + length;
        }
    }

    /// Runs `work`, except while the router is frozen.
    pub(super) async fn unless_frozen<T>(&self, work: impl Future<Output = T>) -> T {
        let (mut work, mut thaw) = (pin!(work), pin!(sleep_until(Instant::now())));
        poll_fn(|context| {
            let frozen_until = self.faults().frozen_until;
            if frozen_until > Instant::now() {
                thaw.as_mut().reset(frozen_until);
                ready!(thaw.as_mut().poll(context));
            }
            work.as_mut().poll(context)
        })
        .await
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().expect("nothing panics under this lock")
    }
}

impl Kv for Link {
    async fn range(&self, request: RangeRequest, consistency: Consistency) -> Answer<RangeResult> {
        self.kv.range(request, consistency).await
    }

    async fn put(&self, request: PutRequest) -> Answer<Option<KeyValue>> {
        self.kv.put(request).await
    }

    async fn delete(&self, request: DeleteRangeRequest) -> Answer<Deleted> {
        self.kv.delete(request).await
    }

    async fn txn(&self, request: TxnRequest) -> Answer<TxnResult> {
        if self.fails(15) {
            let link = self.clone();
            tokio::spawn(async move {
                link.delay(MAX_DELAY_MS).await;
                drop(link.kv.txn(request).await);
            });
            return Err(RequestError::TimedOut.into());
        }
        let answer = self.kv.txn(request).await;
        if self.fails(15) { Err(RequestError::TimedOut.into()) } else { answer }
    }

    async fn lease_grant(&self, id: LeaseId, ttl_seconds: i64) -> Answer<LeaseGranted> {
        self.kv.lease_grant(id, ttl_seconds).await
    }

    async fn lease_revoke(&self, id: LeaseId) -> Answer<()> {
        self.kv.lease_revoke(id).await
    }

    /// The session renews its lease in a task of its own, which must freeze with the router.
    async fn lease_keep_alive(&self, id: LeaseId) -> Answer<i64> {
        self.unless_frozen(self.kv.lease_keep_alive(id)).await
    }

    async fn lease_time_to_live(&self, id: LeaseId, keys: bool) -> Answer<LeaseTimeToLive> {
        self.kv.lease_time_to_live(id, keys).await
    }

    async fn watch(&self, spec: WatchSpec) -> Result<Watcher, ClientError> {
        self.kv.watch(spec).await
    }
}

/// Longer than a router's lease.
pub(super) const MAX_DELAY_MS: u64 = 8_000;
