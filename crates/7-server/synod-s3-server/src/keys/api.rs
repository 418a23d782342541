//! Lists, creates, imports and deletes access keys. Users manage their own, and root manages all.
//!
//! A secret is returned once, by the request that creates it.

use std::sync::Arc;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::get;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_client::audit;
use synod_node::{Identity, RequestError};
use synod_protocol::objects::ObjectError;
use synod_protocol::{ApiGuard, json_response};
use synod_state::auth::{AuthQuestion, AuthRefusal};

use super::table::{AccessKey, AccessKeys, KeyPair};

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Change {
    /// For this user.
    Create(String),
    Import {
        user: String,
        access_key_id: String,
        secret_access_key: String,
    },
    Delete(String),
}

pub(crate) fn routes(keys: Arc<AccessKeys>, guard: ApiGuard) -> Router {
    Router::new().route("/synod/v1/access-keys", get(answer).post(answer)).with_state((keys, guard))
}

async fn answer(
    State((keys, guard)): State<(Arc<AccessKeys>, ApiGuard)>,
    request: Request,
) -> Response {
    json_response(serve(&keys, &guard, request).await)
}

async fn serve(
    keys: &AccessKeys,
    guard: &ApiGuard,
    request: Request,
) -> Result<Value, ObjectError> {
    let is_change = request.method() == Method::POST;
    let (who, body) = guard.identify(request).await?;
    let is_root = match keys.node.on_behalf_of(who.clone()).authorize(AuthQuestion::IsRoot).await {
        Err(RequestError::Forbidden(AuthRefusal::PermissionDenied)) => false,
        other => other.map(|()| true)?,
    };
    let manages =
        |user: &str| is_root || matches!(&who, Identity::User { name, .. } if **name == *user);
    if !is_change {
        let visible = keys.list().await?.into_iter().filter(|key| manages(&key.user));
        return Ok(json!({ "keys": Value::from_iter(visible.map(|key| describe(keys, &key))) }));
    }
    match serde_json::from_slice(&to_bytes(body, MAX_BODY_BYTES).await.unwrap_or_default()) {
        Ok(Change::Create(user)) if manages(&user) => {
            audit::mark_change(&format!("create a key for {user}"));
            let key = keys.create(user).await?;
            let mut described = describe(keys, &key);
            described["secret_access_key"] = key.secret.into();
            Ok(described)
        }
        Ok(Change::Create(_)) => {
            Err(ObjectError::new(StatusCode::FORBIDDEN, "cannot create a key for another user"))
        }
        Ok(Change::Import { user, access_key_id, secret_access_key }) if is_root => {
            let pair = KeyPair::new(access_key_id, secret_access_key)
                .map_err(|why| ObjectError::new(StatusCode::BAD_REQUEST, why))?;
            audit::mark_change(&format!("import the key {} for {user}", pair.id));
            Ok(describe(keys, &keys.import(user, pair).await?))
        }
        // Another user could take the ID that an application is about to get.
        Ok(Change::Import { .. }) => {
            Err(ObjectError::new(StatusCode::FORBIDDEN, "only root can import a key"))
        }
        Ok(Change::Delete(id)) => match keys.read(&id).await?.filter(|key| manages(&key.user)) {
            Some(key) => {
                audit::mark_change(&format!("delete the key {id} of {}", key.user));
                keys.delete(&id).await.map(|()| json!({}))
            }
            None => Err(ObjectError::new(
                StatusCode::NOT_FOUND,
                format!("the access key {id:?} does not exist"),
            )),
        },
        // Other messages may quote a secret.
        Err(error) if error.to_string().starts_with("unknown field") => {
            Err(ObjectError::new(StatusCode::BAD_REQUEST, error.to_string()))
        }
        Err(_) => Err(ObjectError::new(StatusCode::BAD_REQUEST, EXPECTED)),
    }
}

fn describe(keys: &AccessKeys, key: &AccessKey) -> Value {
    json!({
        "access_key_id": key.id, "user": key.user, "created_ms": key.created_ms,
        "valid": keys.owner(key).is_some(),
    })
}

const MAX_BODY_BYTES: usize = 16 * 1024;
const EXPECTED: &str =
    r#"expected {"create": "USER"}, {"import": {...}} or {"delete": "ACCESS_KEY_ID"}"#;
