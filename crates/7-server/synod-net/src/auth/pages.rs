//! Access control for web pages. If authentication is enabled, the browser is challenged for a name and
//! password (HTTP `Basic`), and the user must have the page's permission.

use axum::body::Body;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use synod_client::NodeHandle;
use synod_request::RequestError;
use synod_state::auth::{AuthQuestion, AuthRefusal, Permission};

/// Fails unless the user behind `node` has the permission. This needs no leader.
pub async fn authorize(node: &NodeHandle, needs: Permission) -> Result<(), RequestError> {
    node.authorize(AuthQuestion::IsPermitted(needs)).await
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
