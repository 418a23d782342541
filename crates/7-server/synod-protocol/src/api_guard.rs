//! Access control and responses for a protocol's API on the client port.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use serde::Serialize;
use serde_json::Value;
use synod_client::NodeHandle;
use synod_client::audit;
use synod_net::auth::AuthSnapshot;
use synod_net::auth::logins::{Logins, basic};
use synod_net::response::{JSON, respond};
use synod_node::{Identity, RequestError};
use synod_state::auth::{Access, AuthQuestion, Permission};
use synod_state::kv::KeyRange;
use tokio::sync::watch;

use crate::Context;
use crate::objects::ObjectError;
use crate::tcp_port::wait_until_ready;

/// Checks the sender of a request before its body is read.
#[derive(Clone)]
pub struct ApiGuard {
    node: NodeHandle,
    logins: Logins,
    users: watch::Receiver<AuthSnapshot>,
    is_ready: watch::Receiver<bool>,
}

impl ApiGuard {
    /// For the users of this node.
    pub fn new(context: &Context) -> Self {
        ApiGuard {
            node: context.node.clone(),
            logins: Logins::new(context.passwords.clone()),
            users: context.users.clone(),
            is_ready: context.is_ready.clone(),
        }
    }

    /// Until the node has caught up after its start, its users and roles may be outdated.
    pub async fn wait_until_ready(&self) -> Result<(), RequestError> {
        if wait_until_ready(&self.is_ready).await { Ok(()) } else { Err(RequestError::NoLeader) }
    }

    /// Returns the sender and the unread body. A password takes precedence over a certificate.
    #[doc(hidden)]
    pub async fn identify(&self, request: Request) -> Result<(Identity, Body), ObjectError> {
        self.wait_until_ready().await?;
        let (parts, body) = request.into_parts();
        let who = match basic(&parts.headers).filter(|_| self.users.borrow().enabled) {
            Some((name, password)) => self.logins.log_in(name, password).await?,
            None => self.logins.who(&parts.extensions, None).await?,
        };
        Ok((who, body))
    }

    /// Returns the body if the sender has read permission on `key`.
    pub async fn admit_reader(&self, request: Request, key: &str) -> Result<Bytes, ObjectError> {
        let needs = Permission { access: Access::Read, range: KeyRange::one(key.to_owned()) };
        self.admit(request, AuthQuestion::IsPermitted(needs)).await
    }

    /// Returns the body if the sender has the root role. A request that is not a read is audited.
    pub async fn admit_root(&self, request: Request) -> Result<Bytes, ObjectError> {
        self.admit(request, AuthQuestion::IsRoot).await
    }

    /// Returns the body if the sender has the right that the request `needs`.
    #[doc(hidden)]
    pub async fn admit(&self, request: Request, needs: AuthQuestion) -> Result<Bytes, ObjectError> {
        let is_change = needs == AuthQuestion::IsRoot && !request.method().is_safe();
        let (who, body) = self.identify(request).await?;
        self.node.on_behalf_of(who).authorize(needs).await?;
        let body = to_bytes(body, MAX_BODY_BYTES).await.map_err(|_| {
            let why = format!("the request exceeds the limit of {MAX_BODY_BYTES} bytes");
            ObjectError::new(StatusCode::PAYLOAD_TOO_LARGE, why)
        })?;
        if is_change {
            audit::mark_change(
                &redact(serde_json::from_slice(&body).unwrap_or_default()).to_string(),
            );
        }
        Ok(body)
    }
}

/// Keeps the fields of a request, but of its texts only those that are known to be names.
fn redact(value: Value) -> Value {
    match value {
        Value::Object(mut fields) => {
            for (field, value) in &mut fields {
                if !(value.is_string() && NAME_FIELDS.contains(&field.as_str())) {
                    *value = redact(value.take());
                }
            }
            Value::Object(fields)
        }
        Value::String(_) | Value::Array(_) => "...".into(),
        other => other,
    }
}

/// The answer or the error, as JSON.
pub fn json_response(answer: Result<impl Serialize, ObjectError>) -> Response {
    match answer {
        Ok(answer) => respond(StatusCode::OK, JSON, format!("{}\n", serde_json::json!(answer))),
        Err(error) => error.into_response(),
    }
}

const MAX_BODY_BYTES: usize = 256 * 1024;
const NAME_FIELDS: [&str; 9] =
    ["name", "team", "durability", "kind", "table", "topic", "queue", "prefix", "user"];

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn only_names_reach_the_audit_log() {
        let shard = |url: &str| json!({ "add_shard": { "name": "s1", "url": url, "keep": true } });
        assert_eq!(super::redact(shard("mysql://app:secret@db")), shard("..."));
    }
}
