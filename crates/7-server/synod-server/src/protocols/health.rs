//! Health, version and metrics over plain HTTP, as etcd's own.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::header::{ACCEPT, ALLOW, VARY};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use synod_api::etcd::{API_VERSION, CLUSTER_VERSION};
use synod_client::NodeHandle;
use synod_net::response::{JSON, respond, text};
use synod_node::{Request, RequestError, Response as NodeResponse};
use synod_protocol::Service;
use synod_state::kv::{KeyRange, RangeRequest};

use super::ServerContext;
use crate::metrics::{Format, Metrics};

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    Some(Service::new(routes(context)))
}

/// The pages alone, for a port that has nothing else.
pub(crate) fn routes(context: &ServerContext<'_>) -> Router {
    Router::new()
        .route("/health", get(health))
        .route("/livez", get(live))
        .route("/readyz", get(ready))
        .route("/version", get(version))
        .route("/metrics", get(metrics))
        .method_not_allowed_fallback(only_get)
        .with_state((context.node.clone(), context.node_metrics.clone()))
}

/// What there is to ask.
type Server = State<(NodeHandle, Arc<Metrics>)>;

async fn health(State((node, _)): Server, RawQuery(query): RawQuery) -> Response {
    let asks = |wanted: &str| query.iter().flat_map(|q| q.split('&')).any(|q| q == wanted);
    let ignore_room = asks("exclude=NOSPACE");
    let reason = check(&node, asks("serializable=true"), ignore_room).await.err();
    let reason = reason.map(|reason| reason.to_string());
    let status = if reason.is_some() { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
    // The reasons are fixed words and error texts of ours, but quotes must not break the JSON.
    let escaped = reason.as_deref().unwrap_or("").replace('\\', "\\\\").replace('"', "\\\"");
    let body = format!("{{\"health\":\"{}\",\"reason\":\"{escaped}\"}}", reason.is_none());
    respond(status, JSON, body)
}

async fn live(State((node, _)): Server) -> Response {
    probe(check(&node, true, true).await)
}

async fn ready(State((node, _)): Server) -> Response {
    probe(check(&node, false, true).await)
}

async fn version() -> Response {
    let body = format!(
        "{{\"etcdserver\":\"{API_VERSION}\",\"etcdcluster\":\"{CLUSTER_VERSION}\",\"synod\":\"{}\"}}",
        env!("CARGO_PKG_VERSION")
    );
    respond(StatusCode::OK, JSON, body)
}

async fn metrics(State((node, metrics)): Server, headers: HeaderMap) -> Response {
    let accept = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let format = Format::negotiate(accept);
    if let Ok((_, NodeResponse::Consensus(protocol))) = node.request(Request::Consensus).await {
        metrics.set_consensus(protocol);
    }
    let status = node.request(Request::Status).await;
    let node = match &status {
        Ok((header, NodeResponse::Status(status))) => Some((header, status)),
        _ => None,
    };
    let page = respond(StatusCode::OK, format.content_type(), format.convert(metrics.render(node)));
    ([(VARY, HeaderValue::from_static("Accept"))], page).into_response()
}

async fn only_get() -> Response {
    let refused = text(StatusCode::METHOD_NOT_ALLOWED, "method not allowed\n");
    ([(ALLOW, HeaderValue::from_static("GET, HEAD"))], refused).into_response()
}

/// The messages are etcd's.
#[derive(Debug, thiserror::Error)]
enum Unhealthy {
    #[error("RAFT NO LEADER")]
    NoLeader,
    #[error("RANGE ERROR:no answer in time")]
    ReadTimedOut,
    #[error("ALARM NOSPACE")]
    NoSpace,
    #[error("RANGE ERROR:{0}")]
    ReadFailed(RequestError),
}

/// Reads a key as a client would.
async fn check(node: &NodeHandle, serializable: bool, ignore_room: bool) -> Result<(), Unhealthy> {
    let request = Request::Range {
        request: RangeRequest {
            range: KeyRange::one("health"),
            limit: 1,
            keys_only: true,
            ..RangeRequest::default()
        },
        linearizable: !serializable,
    };
    match tokio::time::timeout(HEALTH_TIMEOUT, node.request(request)).await {
        Ok(Ok(_)) => {}
        Ok(Err(RequestError::NoLeader)) => return Err(Unhealthy::NoLeader),
        Ok(Err(error)) => return Err(Unhealthy::ReadFailed(error)),
        Err(_) => return Err(Unhealthy::ReadTimedOut),
    }
    if ignore_room {
        return Ok(());
    }
    let Ok((_, NodeResponse::Status(status))) = node.request(Request::Status).await else {
        return Ok(());
    };
    // The alarm may outlast its reason, this does not.
    let is_over_quota = status.quota_alarm && status.stored_bytes > status.quota_bytes;
    match status.disk_full || is_over_quota {
        true => Err(Unhealthy::NoSpace),
        false => Ok(()),
    }
}

fn probe(result: Result<(), Unhealthy>) -> Response {
    match result {
        Ok(()) => text(StatusCode::OK, "ok\n"),
        Err(reason) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
