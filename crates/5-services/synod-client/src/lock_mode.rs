//! Read-write locks and semaphores on the wait queue of `queue.rs`.
//!
//! Each waiter stores its mode in its key's value, and works out from its predecessors whether its request
//! is granted. Predecessors can only leave, so a grant is never withdrawn. The order is strictly FIFO.

use bytes::Bytes;
use synod_base::LeaseId;
use synod_request::kv::{KeyRange, KeyValue, RangeRequest, SortOrder, SortTarget};
use synod_request::{Happened, Header};

use crate::changes::ChangeListener;
use crate::error::ClientError;
use crate::kv::{Consistency, Kv};
use crate::lock::LockHeld;
use crate::queue::{self, OwnershipError, Waiter, WaiterGuard, is_waiter, queue_prefix};

/// The access that a waiter requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LockMode {
    /// Shared with other readers.
    Read,
    /// Excludes all other waiters.
    Write,
    /// Some of a semaphore's permits.
    Permits {
        wanted: u32,
        /// The total. Invariant: `1 <= wanted <= of`.
        of: u32,
    },
}

impl LockMode {
    /// The stored value. An empty one, as a plain lock writes it, means `Write`.
    fn value(self) -> Bytes {
        match self {
            LockMode::Read => Bytes::from_static(READ),
            LockMode::Write => Bytes::new(),
            LockMode::Permits { wanted, .. } => wanted.to_string().into(),
        }
    }

    /// Whether this request is compatible with all of its predecessors.
    fn is_granted(self, before: &[KeyValue]) -> bool {
        match self {
            LockMode::Read => before.iter().all(|waiter| waiter.value == READ),
            LockMode::Write => before.is_empty(),
            LockMode::Permits { wanted, of } => {
                // A waiter without a permit count takes all permits.
                let permits = |waiter: &KeyValue| number(&waiter.value).unwrap_or(u64::from(of));
                before.iter().map(permits).sum::<u64>() + u64::from(wanted) <= u64::from(of)
            }
        }
    }
}

/// Joins the queue and waits until the request is granted.
pub(crate) async fn acquire<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    mode: LockMode,
) -> Result<LockHeld, OwnershipError> {
    let mut guard = enqueue(kv, name, lease, mode).await?;
    if let Some(header) = guard.waiter.first {
        return Ok(held(guard.disarm(), header));
    }
    let mut changes = ChangeListener::deletions(kv, KeyRange::prefix(queue_prefix(name))).await?;
    loop {
        if let Some(header) = check_acquired(kv, name, &guard.waiter, mode).await? {
            return Ok(held(guard.disarm(), header));
        }
        changes.next().await?;
    }
}

/// Like [`acquire`], but leaves the queue instead of waiting.
pub(crate) async fn try_acquire<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    mode: LockMode,
) -> Result<Option<LockHeld>, OwnershipError> {
    let mut guard = enqueue(kv, name, lease, mode).await?;
    let entered = match guard.waiter.first {
        Some(header) => Some(header),
        None => check_acquired(kv, name, &guard.waiter, mode).await?,
    };
    if let Some(header) = entered {
        return Ok(Some(held(guard.disarm(), header)));
    }
    let waiter = guard.disarm();
    if waiter.created {
        queue::dequeue(kv, &waiter.key, waiter.revision).await?;
    }
    Ok(None)
}

/// A lease has one key per queue, so a second request with another mode fails.
pub(crate) async fn enqueue<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    mode: LockMode,
) -> Result<WaiterGuard<K>, OwnershipError> {
    let guard = queue::enqueue(kv, name, lease, mode.value()).await?;
    if guard.waiter.value == mode.value() {
        return Ok(guard);
    }
    let message = "this lease already holds or is waiting for this lock or semaphore, with a \
                   different mode or number of permits"
        .to_owned();
    let code = "FailedPrecondition".to_owned();
    Err(ClientError::Status { code, message, happened: Happened::No }.into())
}

/// Returns a header if the request is granted, and an error if the waiter's key is gone.
pub(crate) async fn check_acquired<K: Kv>(
    kv: &K,
    name: &[u8],
    waiter: &Waiter,
    mode: LockMode,
) -> Result<Option<Header>, OwnershipError> {
    let request = RangeRequest {
        range: KeyRange::prefix(queue_prefix(name)),
        sort_order: SortOrder::Ascend,
        sort_target: SortTarget::Create,
        max_create_revision: waiter.revision,
        ..RangeRequest::default()
    };
    let (header, found) = kv.range(request, Consistency::Linearizable).await?;
    let prefix = queue_prefix(name);
    let waiters: Vec<KeyValue> =
        found.kvs.into_iter().filter(|found| is_waiter(&prefix, found)).collect();
    match waiters.split_last() {
        Some((own, before)) if own.key == waiter.key => {
            Ok(mode.is_granted(before).then_some(header))
        }
        _ => Err(OwnershipError::SessionLost),
    }
}

/// Converts a granted waiter into the caller's handle.
pub(crate) fn held(waiter: Waiter, header: Header) -> LockHeld {
    LockHeld { key: waiter.key, revision: waiter.revision, header }
}

fn number(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

const READ: &[u8] = b"read";

#[cfg(test)]
mod tests {
    use super::*;

    fn prefix(values: &[&'static str]) -> Vec<KeyValue> {
        let waiter =
            |value: &&'static str| KeyValue { value: (*value).into(), ..KeyValue::default() };
        values.iter().map(waiter).collect()
    }

    #[test]
    fn readers_share_and_writers_do_not() {
        assert!(LockMode::Read.is_granted(&prefix(&["read", "read"])));
        assert!(!LockMode::Read.is_granted(&prefix(&["read", "", "read"])));
        assert!(LockMode::Write.is_granted(&[]) && !LockMode::Write.is_granted(&prefix(&["read"])));
    }

    #[test]
    fn permits_are_never_more_than_there_are() {
        let wants = |wanted| LockMode::Permits { wanted, of: 5 };
        assert!(
            wants(2).is_granted(&prefix(&["1", "2"])) && !wants(3).is_granted(&prefix(&["1", "2"]))
        );
        // A plain lock on the same name has all of them.
        assert!(!wants(1).is_granted(&prefix(&[""])));
    }
}
