//! The admin port of a standalone gateway: `/metrics` and `/ready`.

use std::convert::Infallible;
use std::future::{pending, ready};
use std::io;
use std::sync::Arc;

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus_client::registry::Registry;
use synod_net::accept::accept;
use synod_net::listen::Bound;
use synod_net::origin::OriginGuard;
use tokio::sync::Semaphore;

use crate::mesh::readiness;
use crate::state::{Phase, State};

/// Serves until dropped.
pub(crate) async fn listen(state: &Arc<State>, bound: Bound) -> io::Result<()> {
    let serve = |socket| {
        let (state, guard) = (state.clone(), OriginGuard::default());
        let service = service_fn(move |request| {
            ready(Ok::<_, Infallible>(match guard.check(&request, false) {
                Ok(()) => respond(&state, request.uri().path()),
                Err(refusal) => refusal.response(),
            }))
        });
        let connection =
            Builder::new().timer(TokioTimer::new()).serve_connection(TokioIo::new(socket), service);
        async { drop(connection.await) }
    };
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    accept(bound.into_tokio()?.socket, slots, pending(), drop, serve).await
}

fn respond(state: &State, path: &str) -> Response<String> {
    let is_ready = state.phase() == Phase::Serving && state.routes().version.is_some();
    let (status, content_type, body) = match path {
        "/metrics" => (StatusCode::OK, OPEN_METRICS, metrics(state)),
        "/ready" if is_ready => match readiness::problem(state) {
            None => (StatusCode::OK, TEXT, "ready\n".into()),
            Some(why) => (StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("not ready: {why}\n")),
        },
        "/ready" => (StatusCode::SERVICE_UNAVAILABLE, TEXT, "not ready\n".into()),
        _ => (StatusCode::NOT_FOUND, TEXT, "use /metrics or /ready\n".into()),
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn metrics(state: &State) -> String {
    let (mut registry, mut text) = (Registry::default(), String::new());
    state.metrics.register(&mut registry);
    state.supervisor.iter().for_each(|own| own.register(&mut registry));
    prometheus_client::encoding::text::encode(&mut text, &registry)
        .expect("a string accepts all writes");
    text
}

const MAX_CONNECTIONS: usize = 256;
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const TEXT: &str = "text/plain";
