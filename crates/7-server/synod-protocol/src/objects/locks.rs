//! Locks, shared locks and semaphores whose lease the client keeps alive.

use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use synod_base::{LeaseId, Revision};
use synod_client::lock::{self, LockHeld};
use synod_client::{Embedded, Kv, OwnershipError, Session};

/// How to acquire a lock; also the body of the HTTP request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Wish {
    /// Seconds until it is free again if nobody keeps it.
    pub ttl: i64,
    /// Seconds to wait for it.
    pub wait: u64,
    pub shared: bool,
    pub permits: Option<u32>,
    pub take: u32,
}

impl Default for Wish {
    fn default() -> Self {
        Wish { ttl: 30, wait: 0, shared: false, permits: None, take: 1 }
    }
}

/// Takes it under the lease of this session, and says for how many seconds; `None` if somebody else has it.
pub async fn hold(
    kv: &Embedded,
    session: Session<Embedded>,
    name: &[u8],
    wish: &Wish,
) -> Result<Option<(LockHeld, i64)>, OwnershipError> {
    let (lease, wait) = (session.lease(), Duration::from_secs(wish.wait.min(MOST_SECONDS)));
    let held = tokio::select! {
        biased;
        held = enter(kv, name, wish, lease) => held?,
        () = session.lost() => return Err(OwnershipError::SessionLost),
        () = tokio::time::sleep(wait), if !wait.is_zero() => None,
    };
    let Some(held) = held else {
        session.close().await?;
        return Ok(None);
    };
    // From now on the caller keeps it alive.
    drop(session);
    let (_, ttl) = kv.lease_keep_alive(lease).await?;
    Ok(Some((held, ttl)))
}

async fn enter(
    kv: &Embedded,
    name: &[u8],
    wish: &Wish,
    lease: LeaseId,
) -> Result<Option<LockHeld>, OwnershipError> {
    let Wish { wait, shared, permits, take, .. } = *wish;
    match (wait, shared, permits) {
        (0, true, _) => lock::try_lock_shared(kv, name, lease).await,
        (0, _, Some(permits)) => lock::try_acquire(kv, name, lease, take, permits).await,
        (0, ..) => lock::try_lock(kv, name, lease).await,
        (_, true, _) => lock::lock_shared(kv, name, lease).await.map(Some),
        (_, _, Some(permits)) => lock::acquire(kv, name, lease, take, permits).await.map(Some),
        _ => lock::lock(kv, name, lease).await.map(Some),
    }
}

/// Releases it, and ends its lease.
pub async fn give_back(
    kv: &Embedded,
    key: &Bytes,
    token: Revision,
    lease: LeaseId,
) -> Result<(), OwnershipError> {
    lock::release_key(kv, key, token).await?;
    // It ends by itself otherwise.
    drop(kv.lease_revoke(lease).await);
    Ok(())
}

/// Who waits longer asks again.
const MOST_SECONDS: u64 = 3_600;
