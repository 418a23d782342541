//! [`ApiRequest`]: authenticates the sender of a request, and only then reads its body.

use std::borrow::Cow;

use axum::body::{Body, to_bytes};
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequest, FromRequestParts, Path, Request};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use synod_api::etcd::service::Sender;
use synod_base::limits::LARGEST_REQUEST_BYTES;
use synod_client::{Embedded, NodeHandle, RequestError};
use synod_net::auth::logins::{Logins, basic};
use synod_node::Identity;
use synod_protocol::Context;
use synod_state::auth::AuthRefusal;

use super::{ApiError, Format, Traceparent, to_response};

pub(crate) type Answer = Result<Response, ApiError>;

/// serde also reads a struct from an array of its fields. For released bodies to stay valid in that form, a
/// new field must come last and have a default.
pub(crate) struct ApiRequest<B = Ignored>(pub Call, pub B);

#[derive(Deserialize)]
pub(crate) struct Ignored {}

/// A request without its body.
pub(crate) struct Call {
    pub who: Identity,
    /// With the sender's permissions.
    pub kv: Embedded,
    pub trace: Option<Traceparent>,
    format: Format,
    /// The parameters in the path.
    names: Vec<String>,
    uri: Uri,
}

/// The part of a router's state that authenticates.
#[derive(Clone)]
pub(crate) struct Callers {
    node: NodeHandle,
    logins: Logins,
}

impl<S: AsRef<Callers> + Send + Sync, B: DeserializeOwned> FromRequest<S> for ApiRequest<B> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let (call, body) = state.as_ref().admit(request).await?;
        Ok(ApiRequest(call, serde_json::from_slice(&body).map_err(ApiError::invalid)?))
    }
}

impl Callers {
    pub fn new(context: &Context) -> Self {
        Callers { node: context.node.clone(), logins: Logins::new(context.passwords.clone()) }
    }

    async fn admit(&self, request: Request) -> Result<(Call, Bytes), ApiError> {
        let (mut parts, body) = request.into_parts();
        let who = self.logins.who(&parts.extensions, basic(&parts.headers)).await?;
        // There is a sender only while authentication is enabled. IDs have no later check.
        if who == Identity::Nobody && parts.extensions.get::<Sender>().is_some() {
            return Err(RequestError::from(AuthRefusal::UserEmpty).into());
        }
        let kv = Embedded::new(self.node.on_behalf_of(who.clone()));
        let names = match Path::<Vec<(String, String)>>::from_request_parts(&mut parts, &()).await {
            Ok(Path(names)) => names.into_iter().map(|(_, name)| name).collect(),
            Err(PathRejection::MissingPathParams(_)) => Vec::new(),
            Err(error) => return Err(ApiError::with_status(error.status(), error.body_text())),
        };
        let (format, trace) = (Format::of(&parts.uri)?, Traceparent::of(&parts.headers));
        let body = read_body(body, LARGEST_REQUEST_BYTES, format).await?;
        Ok((Call { who, kv, trace, format, names, uri: parts.uri }, body))
    }
}

impl Call {
    /// The first parameter in the path.
    pub fn name(&self) -> &str {
        self.names.first().map_or("", String::as_str)
    }

    /// The second one, or else the last segment: a task may have the name of a route.
    pub fn id(&self) -> &str {
        let last = || self.uri.path().rsplit('/').next().unwrap_or_default();
        self.names.get(1).map_or_else(last, String::as_str)
    }

    pub fn parameter(&self, name: &str) -> Option<Cow<'_, str>> {
        parameter(&self.uri, name)
    }

    /// Writes the values in the format that was asked for.
    pub fn respond(&self, answer: &Value) -> Response {
        self.format.respond(answer)
    }
}

pub(crate) fn parameter<'a>(uri: &'a Uri, name: &str) -> Option<Cow<'a, str>> {
    form_urlencoded::parse(uri.query()?.as_bytes())
        .find(|(own, _)| own == name)
        .map(|(_, value)| value)
}

/// An empty body stands for `{}`.
pub(crate) async fn read_body(
    body: Body,
    max_bytes: usize,
    format: Format,
) -> Result<Bytes, ApiError> {
    let body = to_bytes(body, max_bytes).await.map_err(|_| {
        let reason = format!("the request body exceeds the limit of {max_bytes} bytes");
        ApiError::with_status(StatusCode::PAYLOAD_TOO_LARGE, reason)
    })?;
    let body = body.slice_ref(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body));
    Ok(if body.trim_ascii().is_empty() { "{}".into() } else { format.quote_values(body) })
}

pub(crate) fn check_count(field: &str, count: usize, limit: usize) -> Result<(), ApiError> {
    let error = || ApiError::invalid(format!("`{field}` exceeds the limit of {limit}"));
    (count <= limit).then_some(()).ok_or_else(error)
}

/// The response to a request that has no result.
pub(crate) fn done() -> Response {
    to_response(&json!({}))
}
