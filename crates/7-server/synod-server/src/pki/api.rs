//! Root's routes for join tokens and users' certificates. None of them returns the authority's key.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_client::NodeHandle;
use synod_client::audit::mark_change;
use synod_client::tls::WORKER_NAME;
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_protocol::objects::ObjectError;
use synod_protocol::{ApiGuard, Service, json_response};
use synod_state::auth::AuthQuestion;
use tokio::sync::watch;

use super::JoinTokens;
use super::authority::{Ca, MAX_LIFETIME};
use crate::methods::{get, post};
use crate::protocols::ServerContext;

#[derive(Clone)]
struct Api {
    guard: ApiGuard,
    passwords: Arc<Passwords>,
    tokens: Option<JoinTokens>,
    node: NodeHandle,
    users: watch::Receiver<AuthSnapshot>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum TokenChange {
    Create { ttl_seconds: u64 },
    Delete(String),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CertificateRequest {
    user: String,
    #[serde(default)]
    worker: bool,
    ttl_seconds: u64,
}

pub(crate) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let api = Api {
        guard: ApiGuard::new(context),
        passwords: context.passwords.clone(),
        tokens: context.extensions().get().ok(),
        node: context.node.clone(),
        users: context.users.clone(),
    };
    let routes = Router::new()
        .route("/synod/v1/join-tokens", get(answer).merge(post(answer)))
        .route(CERTIFICATES_PATH, post(answer));
    Some(Service::new(routes.with_state(api)))
}

async fn answer(State(api): State<Api>, request: Request) -> Response {
    json_response(match request.uri().path() {
        CERTIFICATES_PATH => api.issue(request).await,
        _ if request.method() == Method::POST => api.change_tokens(request).await,
        _ => api.list_tokens(request).await,
    })
}

impl Api {
    async fn list_tokens(&self, request: Request) -> Result<Value, ObjectError> {
        self.guard.admit_root(request).await?;
        let tokens = self.tokens()?.list().await?;
        let tokens = tokens.iter().map(|(id, expires)| json!({ "id": id, "expires_ms": expires }));
        Ok(json!({ "tokens": Value::from_iter(tokens) }))
    }

    async fn change_tokens(&self, request: Request) -> Result<Value, ObjectError> {
        let body = self.guard.admit_root(request).await?;
        match serde_json::from_slice::<TokenChange>(&body).map_err(invalid)? {
            TokenChange::Create { ttl_seconds } => {
                let (token, expires_ms) = self.tokens()?.create(lifetime(ttl_seconds)?).await?;
                mark_change(&format!("create the join token {} for {ttl_seconds} s", token.id));
                Ok(json!({ "id": token.id, "token": token.to_string(), "expires_ms": expires_ms }))
            }
            TokenChange::Delete(id) => match self.tokens()?.delete(&id).await? {
                true => {
                    // An unknown ID is not recorded, because it may be a whole token.
                    mark_change(&format!("delete the join token {id}"));
                    Ok(json!({ "id": id }))
                }
                false => Err(ObjectError::new(StatusCode::NOT_FOUND, "no join token has this ID")),
            },
        }
    }

    async fn issue(&self, request: Request) -> Result<Value, ObjectError> {
        let body = self.guard.admit_root(request).await?;
        let CertificateRequest { user, worker, ttl_seconds } =
            serde_json::from_slice(&body).map_err(invalid)?;
        if user.is_empty() {
            return Err(invalid("the user name is empty"));
        }
        let authority = &self.tokens()?.authority;
        let hosts = Vec::from_iter(worker.then(|| WORKER_NAME.to_owned()));
        // The user may have been deleted or created through another node just now.
        self.node.request(synod_node::Request::AskAuth(AuthQuestion::Status)).await?;
        let owner = (user.as_str(), self.users.borrow().generation(&user));
        let issued = authority.issue(Ca::Clients, Some(owner), &hosts, lifetime(ttl_seconds)?);
        let issued = issued.map_err(invalid)?;
        Ok(json!({ "certificate": issued.certificate, "key": issued.key }))
    }

    /// While authentication is disabled everybody passes as root, and a token would outlast that.
    fn tokens(&self) -> Result<&JoinTokens, ObjectError> {
        self.tokens.as_ref().filter(|_| self.passwords.is_auth_enabled()).ok_or_else(|| {
            ObjectError::conflict("this needs a node with --secure, and authentication enabled")
        })
    }
}

fn lifetime(seconds: u64) -> Result<Duration, ObjectError> {
    match (1..=MAX_LIFETIME.as_secs()).contains(&seconds) {
        true => Ok(Duration::from_secs(seconds)),
        false => Err(invalid("the lifetime must be from 1 second to 3650 days")),
    }
}

fn invalid(why: impl ToString) -> ObjectError {
    ObjectError::new(StatusCode::BAD_REQUEST, why.to_string())
}

const CERTIFICATES_PATH: &str = "/synod/v1/certificates";
