//! Leases this gateway's shares of all limits. Each gateway has one record with its claims.
//!
//! These rules keep the sum of the shares in use within the whole:
//!
//! - A share is reduced before the write, and raised only after a write that is known to have succeeded.
//! - A write that raises a share or deletes a record succeeds only if no record has changed since the read.
//! - A share is valid for [`LEASE`] from before its write. Others delete a record once they have seen it
//!   unchanged for [`EXPIRY`], which is longer. Each gateway measures on its own monotonic clock.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use synod_base::{Revision, lock};
use synod_client::background::LoopStatus;
use synod_client::{ClientError, Kv};
use synod_request::RequestError;
use synod_request::kv::{
    Compare, CompareResult, CompareTarget, KeyRange, KeyValue, TxnOp, TxnRequest,
};
use tokio::time::{Instant, sleep, timeout};
use xxhash_rust::xxh3::xxh3_64;

use super::buckets::{Buckets, Denied};
use super::shares::Claim;
use crate::keys;
use crate::route::RateLimit;

/// The rate limits of one gateway.
#[derive(Debug)]
pub struct Limiter {
    key: Bytes,
    started: Instant,
    limits: Mutex<BTreeMap<String, Weak<Limit>>>,
}

/// One route's limit. Its share is returned when it is dropped.
#[derive(Debug)]
pub struct Limit {
    started: Instant,
    buckets: Mutex<Buckets>,
}

/// By route name.
type Claims = BTreeMap<String, Claim>;

/// What one round passes to the next.
#[derive(Default)]
struct Progress {
    /// When each record of another gateway was first seen at its revision.
    first_seen: BTreeMap<(Bytes, Revision), Duration>,
    renew_at: Duration,
    may_have_record: bool,
}

impl Limit {
    /// Takes a token from the bucket of `key`.
    pub fn admit(&self, key: &[u8]) -> Result<(), Denied> {
        lock(&self.buckets).admit(xxh3_64(key), self.started.elapsed())
    }

    /// Whether this gateway can admit requests at all.
    pub fn has_share(&self) -> bool {
        lock(&self.buckets).has_share(self.started.elapsed())
    }
}

impl Limiter {
    /// `id` must differ from that of every other gateway, including earlier runs of this one.
    #[must_use]
    pub fn new(id: u64) -> Self {
        let key = format!("{}{id:016x}", keys::SHARES).into();
        Limiter { key, started: Instant::now(), limits: Mutex::default() }
    }

    /// Adds or changes a route's limit. A changed limit keeps its share.
    pub fn limit(&self, route: &str, options: &RateLimit) -> Arc<Limit> {
        let mut limits = lock(&self.limits);
        if let Some(limit) = limits.get(route).and_then(Weak::upgrade) {
            lock(&limit.buckets).limit = options.clone();
            return limit;
        }
        let buckets = Mutex::new(Buckets::new(options.clone(), self.started.elapsed()));
        let limit = Arc::new(Limit { started: self.started, buckets });
        limits.insert(route.to_owned(), Arc::downgrade(&limit));
        limit
    }

    /// Renews and rebalances the shares until dropped. Without limits, it does not use the store.
    pub async fn run<K: Kv>(&self, kv: &K) {
        let (status, mut progress) = (LoopStatus::periodic("rate-limits"), Progress::default());
        let mut random = fastrand::Rng::with_seed(xxh3_64(&self.key));
        loop {
            // A failed round is repeated, and the shares expire if none succeeds.
            let round = timeout(STORE_TIMEOUT, self.round(kv, &mut progress)).await;
            status.record(round.unwrap_or(Err(RequestError::TimedOut.into())));
            sleep(POLL_INTERVAL.mul_f64(0.5 + random.f64())).await;
        }
    }

    async fn round<K: Kv>(&self, kv: &K, progress: &mut Progress) -> Result<(), ClientError> {
        let limits = self.limits_in_use();
        if limits.is_empty() && !progress.may_have_record {
            return Ok(());
        }
        let (header, mut records) = keys::list(kv, keys::SHARES).await?;
        let now = self.started.elapsed();
        let own = records.extract_if(.., |record| record.key == self.key).next();
        let expired = progress.take_expired(&mut records, now);
        let stored = own.as_ref().map(decode).unwrap_or_default();
        let others: Vec<Claims> = records.iter().map(decode).collect();
        let claim = |(route, limit): (&String, &Arc<Limit>)| {
            let others: Vec<_> = others.iter().filter_map(|all| all.get(route).copied()).collect();
            let held = stored.get(route).copied().unwrap_or_default();
            (route.clone(), held.next(lock(&limit.buckets).measure_demand(now), &others))
        };
        let claims: Claims = limits.iter().map(claim).collect();
        let any_claim = |test: fn(Claim, Claim) -> bool| {
            claims.iter().any(|(route, new)| stored.get(route).is_none_or(|old| test(*new, *old)))
        };
        if now < progress.renew_at && !any_claim(Claim::differs_from) {
            return Ok(());
        }

        let mut compare = vec![keys::unchanged(self.key.clone(), own.as_ref())];
        if !expired.is_empty() || any_claim(|new, old| new.share > old.share) {
            compare.push(no_write_since(header.revision));
        }
        let is_first =
            |route| expired.is_empty() && !others.iter().any(|all| all.contains_key(route));
        let mut success: Vec<_> = expired.iter().cloned().map(keys::delete).collect();
        success.push(self.write(&claims));
        // After a conflict the shares are still renewed, so that contention cannot make them expire.
        let reduced = without_increases(&claims, &stored);
        let renewal = TxnRequest {
            compare: compare[..1].to_vec(),
            success: vec![self.write(&reduced)],
            failure: Vec::new(),
        };
        for (route, limit) in &limits {
            lock(&limit.buckets).reduce_share(reduced[route].share, now);
        }
        (progress.renew_at, progress.may_have_record) = (now, true);
        let request = TxnRequest { compare, success, failure: Vec::new() };
        let granted = match kv.txn(request).await?.1.succeeded {
            true => &claims,
            false if kv.txn(renewal).await?.1.succeeded => &reduced,
            false => return Ok(()),
        };
        for (route, limit) in &limits {
            let mut buckets = lock(&limit.buckets);
            let is_unused = buckets.is_new() && is_first(route);
            buckets.set_share(granted[route].share, now + LEASE, self.started.elapsed());
            if is_unused {
                buckets.fill();
            }
        }
        (progress.renew_at, progress.may_have_record) =
            (now + RENEWAL_INTERVAL, !claims.is_empty());
        Ok(())
    }

    fn limits_in_use(&self) -> BTreeMap<String, Arc<Limit>> {
        let mut limits = lock(&self.limits);
        limits.retain(|_, limit| limit.strong_count() > 0);
        limits.iter().filter_map(|(route, limit)| Some((route.clone(), limit.upgrade()?))).collect()
    }

    fn write(&self, claims: &Claims) -> TxnOp {
        match claims.is_empty() {
            true => keys::delete(self.key.clone()),
            false => TxnOp::Put(keys::put(self.key.clone(), claims)),
        }
    }

    /// Returns all shares, so that others need not wait for their expiry. [`Limiter::run`] must have ended.
    pub async fn release<K: Kv>(&self, kv: &K) -> Result<(), ClientError> {
        for limit in self.limits_in_use().values() {
            lock(&limit.buckets).reduce_share(0, self.started.elapsed());
        }
        let success = vec![keys::delete(self.key.clone())];
        kv.txn(TxnRequest { compare: Vec::new(), success, failure: Vec::new() }).await.map(drop)
    }
}

impl Progress {
    /// Removes the records whose shares are no longer in use, and returns their keys.
    fn take_expired(&mut self, records: &mut Vec<KeyValue>, now: Duration) -> Vec<Bytes> {
        let version = |record: &KeyValue| (record.key.clone(), record.mod_revision);
        let since =
            |record| (version(record), *self.first_seen.get(&version(record)).unwrap_or(&now));
        self.first_seen = records.iter().map(since).collect();
        let expired =
            records.extract_if(.., |record| now >= self.first_seen[&version(record)] + EXPIRY);
        expired.take(MAX_DELETIONS).map(|record| record.key).collect()
    }
}

fn without_increases(claims: &Claims, stored: &Claims) -> Claims {
    let mut reduced = claims.clone();
    for (route, claim) in &mut reduced {
        claim.share = claim.share.min(stored.get(route).map_or(0, |old| old.share));
    }
    reduced
}

fn no_write_since(revision: Revision) -> Compare {
    let target = CompareTarget::Mod(revision.next());
    Compare { range: KeyRange::prefix(keys::SHARES), result: CompareResult::Less, target }
}

fn decode(record: &KeyValue) -> Claims {
    serde_json::from_slice(&record.value).unwrap_or_default()
}

/// Outlasts a leader election in the store.
const LEASE: Duration = Duration::from_secs(6);
/// Allows for clock rates that differ by 15%.
const EXPIRY: Duration = Duration::from_secs(7);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// Keeps a transaction below the store's limit on operations.
const MAX_DELETIONS: usize = 32;
