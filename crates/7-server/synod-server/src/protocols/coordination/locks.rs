//! Locks, shared locks and semaphores. Whoever holds one over HTTP keeps its lease alive.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use synod_base::{LeaseId, Revision};
use synod_client::{Kv, OwnershipError, Session};
use synod_protocol::json_response;
use synod_protocol::objects::ObjectError;
use synod_protocol::objects::locks::{Wish, hold, unlock_and_revoke};

use super::{CoordinationApi, ParsedRequest};

/// Clients may send back all that was answered when it was taken.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Held {
    lease: String,
    token: Option<i64>,
    #[serde(rename = "key")]
    _key: Option<IgnoredAny>,
    #[serde(rename = "ttl")]
    _ttl: Option<IgnoredAny>,
}

fn lease(text: &str) -> LeaseId {
    LeaseId(i64::from_str_radix(text, 16).unwrap_or(0))
}

pub(super) async fn take(State(api): State<CoordinationApi>, request: Request) -> Response {
    let taken = async {
        let parsed: ParsedRequest<Wish> = api.read(request).await?;
        let session = Session::open(&parsed.kv, parsed.body.ttl).await?;
        let lease = session.lease();
        let held = hold(&parsed.kv, session, parsed.name().as_bytes(), &parsed.body).await?;
        let (held, ttl) =
            held.ok_or_else(|| ObjectError::conflict("the lock is held by another client"))?;
        let key = String::from_utf8_lossy(&held.key).into_owned();
        let token = held.revision.0;
        Ok(json!({ "key": key, "token": token, "lease": lease.to_string(), "ttl": ttl }))
    };
    json_response(taken.await)
}

pub(super) async fn keep(State(api): State<CoordinationApi>, request: Request) -> Response {
    let kept = async {
        let parsed: ParsedRequest<Held> = api.read(request).await?;
        let lease = lease(&parsed.body.lease);
        if let Some(token) = parsed.body.token {
            let (_, held) = parsed.kv.get(format!("{}/{lease}", parsed.name())).await?;
            if held.is_none_or(|held| held.create_revision != Revision(token)) {
                return Err(ObjectError::conflict("the lock is not held with this token"));
            }
        }
        match parsed.kv.lease_keep_alive(lease).await? {
            (_, ttl @ 1..) => Ok(json!({ "ttl": ttl })),
            _ => Err(OwnershipError::SessionLost.into()),
        }
    };
    json_response(kept.await)
}

pub(super) async fn release(State(api): State<CoordinationApi>, request: Request) -> Response {
    let released = async {
        let parsed: ParsedRequest<Held> = api.read(request).await?;
        let lease = lease(&parsed.body.lease);
        let key = format!("{}/{lease}", parsed.name()).into();
        let missing = || ObjectError::new(StatusCode::BAD_REQUEST, "missing field `token`");
        let token = parsed.body.token.ok_or_else(missing)?;
        unlock_and_revoke(&parsed.kv, &key, Revision(token), lease).await?;
        Ok::<Value, ObjectError>(json!({}))
    };
    json_response(released.await)
}
