//! Health, version and metrics over plain HTTP, as etcd's own.

use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::header::{ACCEPT, ALLOW, VARY};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use synod_api::etcd::{API_VERSION, CLUSTER_VERSION};
use synod_client::NodeHandle;
use synod_net::response::{JSON, respond, text};
use synod_node::{Request, Response as NodeResponse};
use synod_protocol::Service;

use super::ServerContext;
use crate::health::{NodeHealth, StopCheck, Unhealthy};
use crate::methods::get;
use crate::metrics::{Format, Metrics};

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    Some(Service::new(routes(context)))
}

/// The pages alone, for a port that has nothing else.
pub(crate) fn routes(context: &ServerContext<'_>) -> Router {
    let (local, dialer) = (context.replacer.local, context.replacer.dialer.clone());
    let stop_check = Arc::new(StopCheck::new(context.node.clone(), local, dialer));
    Router::new()
        .route("/health", get(health).with_state(context.health.clone()))
        .route("/livez", get(live).with_state(context.health.clone()))
        .route("/readyz", get(ready).with_state(context.health.clone()))
        .route("/can-stop", get(can_stop).with_state(stop_check))
        .route("/version", get(version))
        .route("/metrics", get(metrics))
        .method_not_allowed_fallback(only_get)
        .with_state((context.node.clone(), context.node_metrics.clone()))
}

/// What there is to ask.
type Server = State<(NodeHandle, Arc<Metrics>)>;

async fn health(State(node): State<NodeHealth>, RawQuery(query): RawQuery) -> Response {
    let asks = |wanted: &str| query.iter().flat_map(|q| q.split('&')).any(|q| q == wanted);
    let mut result = match asks("serializable=true") {
        true => node.check_local().await,
        false => node.check_current().await,
    };
    if result.is_ok() && !asks("exclude=NOSPACE") {
        result = node.check_space().await;
    }
    let reason = result.err().map(|reason| reason.to_string());
    let status = if reason.is_some() { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
    // The reasons are fixed words and error texts of ours, but quotes must not break the JSON.
    let escaped = reason.as_deref().unwrap_or("").replace('\\', "\\\\").replace('"', "\\\"");
    let body = format!("{{\"health\":\"{}\",\"reason\":\"{escaped}\"}}", reason.is_none());
    respond(status, JSON, body)
}

async fn live(State(node): State<NodeHealth>) -> Response {
    probe(node.check_local().await)
}

async fn ready(State(node): State<NodeHealth>) -> Response {
    probe(node.check_ready().await)
}

async fn can_stop(State(check): State<Arc<StopCheck>>) -> Response {
    match check.run().await {
        Ok(warnings) => text(StatusCode::OK, format!("ok\n{warnings}")),
        Err(reason) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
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
    metrics.cluster_format.set(node.summary().unwrap_or_default().format.0.into());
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

fn probe(result: Result<(), Unhealthy>) -> Response {
    match result {
        Ok(()) => text(StatusCode::OK, "ok\n"),
        Err(reason) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}
