//! Locks, shared locks and semaphores. Whoever holds one over HTTP keeps its lease alive.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_base::{LeaseId, Revision};
use synod_client::lock::{self, LockHeld};
use synod_client::{Embedded, Kv, OwnershipError, Session};

use super::refused::Refused;
use super::{Asked, Door, say};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(in crate::faces) struct Wish {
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

/// What was answered when it was taken.
#[derive(Deserialize)]
struct Held {
    lease: String,
    token: i64,
}

#[derive(Deserialize)]
struct Kept {
    lease: String,
}

fn lease(text: &str) -> LeaseId {
    LeaseId(i64::from_str_radix(text, 16).unwrap_or(0))
}

pub(super) async fn take(State(door): State<Door>, request: Request) -> Response {
    let taken = async {
        let asked: Asked<Wish> = door.read(request).await?;
        let session = Session::open(&asked.kv, asked.body.ttl).await?;
        let lease = session.lease();
        let held = hold(&asked.kv, session, asked.name().as_bytes(), &asked.body).await?;
        let (held, ttl) =
            held.ok_or_else(|| Refused::conflict("the lock is held by another client"))?;
        let key = String::from_utf8_lossy(&held.key).into_owned();
        let token = held.revision.0;
        Ok(json!({ "key": key, "token": token, "lease": lease.to_string(), "ttl": ttl }))
    };
    say(taken.await)
}

/// Takes it under the lease of this session, and says for how many seconds; `None` if somebody else has it.
pub(in crate::faces) async fn hold(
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

pub(super) async fn keep(State(door): State<Door>, request: Request) -> Response {
    let kept = async {
        let asked: Asked<Kept> = door.read(request).await?;
        match asked.kv.lease_keep_alive(lease(&asked.body.lease)).await? {
            (_, ttl @ 1..) => Ok(json!({ "ttl": ttl })),
            _ => Err(OwnershipError::SessionLost.into()),
        }
    };
    say(kept.await)
}

pub(super) async fn release(State(door): State<Door>, request: Request) -> Response {
    let released = async {
        let asked: Asked<Held> = door.read(request).await?;
        let lease = lease(&asked.body.lease);
        let key = format!("{}/{lease}", asked.name()).into();
        give_back(&asked.kv, &key, Revision(asked.body.token), lease).await?;
        Ok::<Value, Refused>(json!({}))
    };
    say(released.await)
}

/// Releases it, and ends its lease.
pub(in crate::faces) async fn give_back(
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
