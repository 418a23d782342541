//! The wait queue behind locks and elections. It follows etcd's recipe, so etcd's clients can share a queue
//! with ours.
//!
//! Each waiter writes `<name>/<lease id in hex>` with its lease, and the lowest create revision is the
//! owner. A waiter watches only its predecessor, so a release wakes one waiter. It also watches its own
//! key, whose deletion means that its session is lost. Each watch starts at the revision of the preceding
//! read, so no deletion is missed.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use synod_base::{Backoff, LeaseId, Revision};
use synod_request::kv::{
    Compare, CompareTarget, DeleteRangeRequest, EventKind, KeyRange, KeyValue, PutRequest,
    RangeRequest, SortOrder, SortTarget, TxnOp, TxnOpResult, TxnRequest,
};
use synod_request::{Header, RequestError, WatchSpec};
use thiserror::Error;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::error::ClientError;
use crate::kv::{Consistency, Kv};
use crate::swap::{UNEXPECTED, last_read, read, unchanged};
use crate::watcher::Watcher;

/// How often in a row a watch may be ended by the server before the waiter gives up.
const MAX_WATCHES_ENDED: u32 = 16;

/// A lock or leadership could not be acquired, or was lost.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum OwnershipError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The lease ended, which deleted the waiter's key. Start again with a new lease.
    #[error("session lost: its lease expired or was revoked")]
    SessionLost,
    /// The caller is no longer the owner, and must stop acting as one.
    #[error("no longer the owner")]
    NotOwner,
}

/// An entry in the queue of one name. The first entry is the owner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Waiter {
    /// `<name>/<lease id in hex>`.
    pub key: Bytes,
    /// The key's create revision: the queue order, and the fencing token.
    pub revision: Revision,
    /// The key's value at the time of enqueuing.
    pub value: Bytes,
    /// This call wrote the key; it was not there before.
    pub created: bool,
    /// The revision at which this call created or touched the key.
    mod_revision: Revision,
    /// Set if it was first in the queue at that revision, so that no further read is needed.
    pub first: Option<Header>,
    /// Its predecessor at that revision, if known.
    before: Option<KeyValue>,
}

/// How the expiry of a waiter's lease is detected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseMonitor {
    /// A session cancels the wait.
    Session,
    /// The waiter watches its own key.
    KeyWatch,
}

/// `<name>/`, the prefix of all waiters' keys.
pub(crate) fn queue_prefix(name: &[u8]) -> Bytes {
    let mut prefix = BytesMut::with_capacity(name.len() + 1);
    prefix.put_slice(name);
    prefix.put_u8(b'/');
    prefix.freeze()
}

/// Joins the queue, or finds this lease's existing entry, so a retry after an unknown outcome is safe. If
/// the future is dropped while the request is in flight, the entry is removed again.
pub(crate) async fn enqueue<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    value: Bytes,
) -> Result<WaiterGuard<K>, OwnershipError> {
    let (kv, name) = (kv.clone(), Bytes::copy_from_slice(name));
    let enqueuing = async move {
        let waiter = write_waiter(&kv, &name, lease, value).await?;
        let armed = waiter.created;
        Ok(WaiterGuard { kv, waiter, armed })
    };
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return enqueuing.await };
    let (sender, guard) = oneshot::channel();
    // Dropping the result, here or in the channel, runs its guard.
    runtime.spawn(async move { drop(sender.send(enqueuing.await)) });
    guard.await.unwrap_or(Err(ClientError::Request(RequestError::Stopped).into()))
}

async fn write_waiter<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    value: Bytes,
) -> Result<Waiter, OwnershipError> {
    let mut key = queue_prefix(name).to_vec();
    key.extend_from_slice(format!("{lease}").as_bytes());
    let key = Bytes::from(key);
    let put = PutRequest { key: key.clone(), value, lease, ..PutRequest::default() };
    let touch = PutRequest { value: Bytes::new(), ignore_value: true, ..put.clone() };
    let read = RangeRequest { range: KeyRange::one(key.clone()), ..RangeRequest::default() };
    let prefix = queue_prefix(name);
    let first = RangeRequest {
        range: KeyRange::prefix(prefix.clone()),
        limit: 1,
        sort_order: SortOrder::Ascend,
        sort_target: SortTarget::Create,
        keys_only: true,
        ..RangeRequest::default()
    };
    // A new waiter is last, so the last two keys include its predecessor.
    let last = RangeRequest { limit: 2, sort_order: SortOrder::Descend, ..first.clone() };
    let reads = [first, last, read].map(TxnOp::Range);
    let request = TxnRequest {
        compare: vec![created_at(&key, Revision(0))],
        success: [vec![TxnOp::Put(put)], reads.to_vec()].concat(),
        // Touch the key, so that the cleanup of a canceled call with this lease does not delete it.
        failure: [vec![TxnOp::Put(touch)], reads.to_vec()].concat(),
    };
    let (header, mut result) = kv.txn(request).await.map_err(session_lost_if_no_lease)?;
    let own = last_read(result.responses.pop().as_ref())?.ok_or(UNEXPECTED)?;
    let last = match result.responses.pop() {
        Some(TxnOpResult::Range(found)) => found.kvs,
        _ => return Err(UNEXPECTED.into()),
    };
    let before = match &last[..] {
        [last, before] if last.key == own.key && is_waiter(&prefix, before) => Some(before.clone()),
        _ => None,
    };
    let first = last_read(result.responses.pop().as_ref())?;
    let first = first.filter(|first| first.key == own.key).map(|_| header);
    let KeyValue { create_revision: revision, mod_revision, value, .. } = own;
    Ok(Waiter { key, revision, value, created: result.succeeded, mod_revision, first, before })
}

/// Waits until the waiter is first in its queue. Returns the header of the read that showed this.
///
/// On an error or cancellation, a key that `enqueue` created is deleted, so that it blocks no successor.
pub(crate) async fn wait_for_turn<K: Kv>(
    kv: &K,
    name: &[u8],
    mut guard: WaiterGuard<K>,
    monitor: LeaseMonitor,
) -> Result<(Header, Waiter), OwnershipError> {
    let header = match guard.waiter.first {
        Some(header) => header,
        None => wait_for_predecessors(kv, name, &guard.waiter, monitor).await?,
    };
    Ok((header, guard.disarm()))
}

/// Deletes the waiter's key if it still has this create revision, and returns whether it did.
pub(crate) async fn dequeue<K: Kv>(
    kv: &K,
    key: &Bytes,
    revision: Revision,
) -> Result<(Header, bool), ClientError> {
    let request = TxnRequest {
        compare: vec![created_at(key, revision)],
        success: vec![TxnOp::DeleteRange(DeleteRangeRequest {
            range: KeyRange::one(key.clone()),
            prev_kv: false,
        })],
        failure: Vec::new(),
    };
    let (header, result) = kv.txn(request).await?;
    Ok((header, result.succeeded))
}

/// Waits until the waiter's key is deleted.
pub(crate) async fn wait_until_gone<K: Kv>(
    kv: &K,
    key: &Bytes,
    revision: Revision,
) -> Result<(), ClientError> {
    let mut watches_ended = 0;
    loop {
        let mut watcher = watch_deletions(kv, key, Revision(0)).await?;
        let (_, own) = kv.get(key.clone()).await?;
        if own.is_none_or(|own| own.create_revision != revision) {
            return Ok(());
        }
        match next_deletion_of(&mut watcher).await {
            Ok(()) => return Ok(()),
            Err(error) => tolerate_ended_watch(&mut watches_ended, error)?,
        }
    }
}

/// A comparison that requires this create revision (0: the key must not exist).
pub(crate) fn created_at(key: &Bytes, revision: Revision) -> Compare {
    crate::swap::equals(key, CompareTarget::Create(revision))
}

/// A write under a lease that is gone means that the session is lost.
pub(crate) fn session_lost_if_no_lease(error: ClientError) -> OwnershipError {
    if error.is_lease_not_found() { OwnershipError::SessionLost } else { error.into() }
}

async fn wait_for_predecessors<K: Kv>(
    kv: &K,
    name: &[u8],
    waiter: &Waiter,
    monitor: LeaseMonitor,
) -> Result<Header, OwnershipError> {
    let mut known = waiter.before.clone().map(|before| (waiter.mod_revision, before));
    let mut own_watcher: Option<Watcher> = None;
    let mut watches_ended = 0;
    loop {
        let (seen, before) = match known.take() {
            Some(known) => known,
            None => match predecessor(kv, name, waiter).await? {
                (header, None) => return Ok(header),
                (header, Some(before)) => (header.revision, before),
            },
        };
        // Watch from the revision of the read, so that no deletion is missed.
        let mut before_watcher = watch_deletions(kv, &before.key, seen).await;
        if let (LeaseMonitor::KeyWatch, None, Ok(_)) = (monitor, &own_watcher, &before_watcher) {
            own_watcher = Some(watch_deletions(kv, &waiter.key, seen).await?);
        }
        let ended = match &mut before_watcher {
            Err(error) => Some(error.clone()),
            Ok(before_watcher) => tokio::select! {
                biased;
                gone = next_deletion(&mut own_watcher) => match gone {
                    Ok(()) => return Err(OwnershipError::SessionLost),
                    Err(error) => Some(error),
                },
                gone = next_deletion_of(before_watcher) => gone.err(),
            },
        };
        if let Some(error) = ended {
            tolerate_ended_watch(&mut watches_ended, error)?;
            own_watcher = None;
        }
    }
}

/// The waiter directly before this one. Fails if this one's key is gone.
async fn predecessor<K: Kv>(
    kv: &K,
    name: &[u8],
    waiter: &Waiter,
) -> Result<(Header, Option<KeyValue>), OwnershipError> {
    let request = RangeRequest {
        range: KeyRange::prefix(queue_prefix(name)),
        limit: 1,
        sort_order: SortOrder::Descend,
        sort_target: SortTarget::Create,
        max_create_revision: Revision(waiter.revision.0 - 1),
        keys_only: true,
        ..RangeRequest::default()
    };
    let prefix = queue_prefix(name);
    let success = vec![read(&waiter.key), TxnOp::Range(request.clone())];
    let (header, mut result) = kv.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
    let before = last_read(result.responses.pop().as_ref())?;
    check_waiter(waiter, last_read(result.responses.pop().as_ref())?)?;
    if before.as_ref().is_none_or(|found| is_waiter(&prefix, found)) {
        return Ok((header, before));
    }
    // An unrelated key, such as a counter, has the same prefix: search past it.
    let request = RangeRequest { limit: 0, ..request };
    let (header, found) = kv.range(request, Consistency::Linearizable).await?;
    Ok((header, found.kvs.into_iter().find(|found| is_waiter(&prefix, found))))
}

fn check_waiter(waiter: &Waiter, found: Option<KeyValue>) -> Result<(), OwnershipError> {
    let is_there = found.is_some_and(|found| found.create_revision == waiter.revision);
    is_there.then_some(()).ok_or(OwnershipError::SessionLost)
}

/// Whether a key is a waiter, as opposed to an unrelated key under the same prefix.
pub(crate) fn is_waiter(prefix: &[u8], found: &KeyValue) -> bool {
    let name = found.key.get(prefix.len()..).unwrap_or_default();
    found.lease != LeaseId::NONE && name == format!("{}", found.lease).as_bytes()
}

/// Leaves the queue, unless the same lease has enqueued again.
async fn dequeue_if_unchanged<K: Kv>(kv: K, waiter: Waiter) {
    let range = KeyRange::one(waiter.key.clone());
    let request = TxnRequest {
        compare: vec![unchanged(&waiter.key, waiter.mod_revision)],
        success: vec![TxnOp::DeleteRange(DeleteRangeRequest { range, prev_kv: false })],
        failure: Vec::new(),
    };
    let mut backoff = BACKOFF.with_jitter(waiter.mod_revision.0 as u64);
    let deadline = tokio::time::Instant::now() + DEQUEUE_TIMEOUT;
    // Retry, or all successors would wait until the lease ends.
    while kv.txn(request.clone()).await.is_err() && tokio::time::Instant::now() < deadline {
        sleep(backoff.next_delay()).await;
    }
}

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(30));
const DEQUEUE_TIMEOUT: Duration = Duration::from_secs(120);

/// Watches for deletions of `key` after the revision `seen` (0: from now on).
async fn watch_deletions<K: Kv>(
    kv: &K,
    key: &Bytes,
    seen: Revision,
) -> Result<Watcher, ClientError> {
    let start_revision = if seen == Revision(0) { seen } else { seen.next() };
    let range = KeyRange::one(key.clone());
    kv.watch(WatchSpec { range, start_revision, no_put: true, ..WatchSpec::default() }).await
}

/// Never completes without a watcher.
async fn next_deletion(watcher: &mut Option<Watcher>) -> Result<(), ClientError> {
    match watcher {
        Some(watcher) => next_deletion_of(watcher).await,
        None => std::future::pending().await,
    }
}

async fn next_deletion_of(watcher: &mut Watcher) -> Result<(), ClientError> {
    loop {
        let batch = watcher.next().await?;
        if batch.events.iter().any(|event| event.event.kind == EventKind::Delete) {
            return Ok(());
        }
    }
}

fn tolerate_ended_watch(watches_ended: &mut u32, error: ClientError) -> Result<(), ClientError> {
    *watches_ended += 1;
    match error {
        ClientError::WatchCanceled { .. } if *watches_ended < MAX_WATCHES_ENDED => Ok(()),
        error => Err(error),
    }
}

/// Removes the waiter from the queue when dropped.
#[derive(Debug)]
pub(crate) struct WaiterGuard<K: Kv> {
    kv: K,
    pub waiter: Waiter,
    armed: bool,
}

impl<K: Kv> WaiterGuard<K> {
    /// Keeps the waiter in the queue.
    pub(crate) fn disarm(&mut self) -> Waiter {
        self.armed = false;
        self.waiter.clone()
    }
}

impl<K: Kv> Drop for WaiterGuard<K> {
    fn drop(&mut self) {
        // Without a runtime (a simulated world) the key goes when its lease ends.
        if let (true, Ok(runtime)) = (self.armed, tokio::runtime::Handle::try_current()) {
            let (kv, waiter) = (self.kv.clone(), self.waiter.clone());
            runtime.spawn(dequeue_if_unchanged(kv, waiter));
        }
    }
}
