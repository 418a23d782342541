//! Locks, shared locks and semaphores. Whoever holds one over HTTP keeps its lease alive.

use axum::extract::{Request, State};
use axum::response::Response;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_base::{LeaseId, Revision};
use synod_client::{Kv, OwnershipError, Session};
use synod_protocol::objects::ObjectError;
use synod_protocol::objects::locks::{Wish, give_back, hold};

use super::{Asked, Door, say};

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
            held.ok_or_else(|| ObjectError::conflict("the lock is held by another client"))?;
        let key = String::from_utf8_lossy(&held.key).into_owned();
        let token = held.revision.0;
        Ok(json!({ "key": key, "token": token, "lease": lease.to_string(), "ttl": ttl }))
    };
    say(taken.await)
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
        Ok::<Value, ObjectError>(json!({}))
    };
    say(released.await)
}
