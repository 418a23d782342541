//! Access control for web pages. If authentication is enabled, the browser is challenged for a name and
//! password (HTTP `Basic`), and the user must have the page's permission.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::{Router, body::Body};
use synod_api::etcd::service::Sender;
use synod_client::NodeHandle;
use synod_node::RequestError;
use synod_state::auth::{AuthQuestion, AuthRefusal, Permission};

use super::Passwords;
use super::logins::{Logins, basic};

/// Middleware that requires one permission.
pub struct Guard {
    node: NodeHandle,
    logins: Logins,
    needs: Permission,
}

impl Guard {
    /// For pages that show what this permission allows.
    pub fn new(node: NodeHandle, passwords: Arc<Passwords>, needs: Permission) -> Arc<Self> {
        Arc::new(Guard { node, logins: Logins::new(passwords), needs })
    }

    /// Puts the pages behind this guard.
    pub fn before(self: Arc<Self>, pages: Router) -> Router {
        pages.layer(from_fn_with_state(self, admit))
    }

    async fn check(&self, request: &Parts) -> Result<(), RequestError> {
        // A sender is always attached if authentication is enabled.
        if request.extensions.get::<Sender>().is_none() {
            return Ok(());
        }
        let who = self.logins.who(&request.extensions, basic(&request.headers)).await?;
        authorize(&self.node.on_behalf_of(who), self.needs.clone()).await
    }
}

/// Fails unless the user behind `node` has the permission. This needs no leader.
pub async fn authorize(node: &NodeHandle, needs: Permission) -> Result<(), RequestError> {
    node.request(synod_node::Request::AskAuth(AuthQuestion::IsPermitted(needs))).await.map(drop)
}

async fn admit(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    match guard.check(&parts).await {
        Ok(()) => next.run(Request::from_parts(parts, body)).await,
        Err(error) => refusal(&error),
    }
}

/// What a browser is told; it asks for name and password if those would help.
pub fn refusal(error: &RequestError) -> Response {
    let status = match error {
        RequestError::Forbidden(AuthRefusal::PermissionDenied) => StatusCode::FORBIDDEN,
        RequestError::Forbidden(_) => StatusCode::UNAUTHORIZED,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    let mut refused = (status, Body::from(format!("{error}\n"))).into_response();
    if status == StatusCode::UNAUTHORIZED {
        let ask = HeaderValue::from_static(CHALLENGE);
        refused.headers_mut().insert(WWW_AUTHENTICATE, ask);
    }
    refused
}

/// Makes a browser ask for name and password: once for all pages.
pub const CHALLENGE: &str = "Basic realm=\"synod\", charset=\"UTF-8\"";
