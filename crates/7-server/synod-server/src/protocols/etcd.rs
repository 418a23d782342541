//! etcd's API: gRPC, as `synod-api` has it.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use synod_api::etcd::service::{FastCall, FastPath, routes_with_users};
use synod_net::port::{BoxedAnswer, Bypass, RequestBody};
use synod_protocol::Service;

use super::ServerContext;
use crate::metrics::Metrics;

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    // The client port has one fallback for all protocols.
    Some(Service::new(routes(context).reset_fallback()))
}

/// All services, with their calls counted.
pub(super) fn routes(context: &ServerContext<'_>) -> Router {
    let max_request_bytes = context.options.rules.max_request_bytes;
    let passwords = context.passwords.clone();
    let routes = routes_with_users(&context.node, max_request_bytes, passwords);
    routes.into_axum_router().layer(from_fn_with_state(context.node_metrics.clone(), count))
}

/// Put, Range and Txn, without the router.
pub(crate) fn bypass(context: &ServerContext<'_>) -> Arc<dyn Bypass> {
    let fast_path = FastPath::new(&context.node, context.options.rules.max_request_bytes);
    Arc::new(MeteredFastPath { fast_path, metrics: context.node_metrics.clone() })
}

struct MeteredFastPath {
    fast_path: FastPath,
    metrics: Arc<Metrics>,
}

impl std::fmt::Debug for MeteredFastPath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.fast_path.fmt(f)
    }
}

impl Bypass for MeteredFastPath {
    fn answer(self: Arc<Self>, call: FastCall, request: Request<RequestBody>) -> BoxedAnswer {
        Box::pin(async move {
            let counted = self.metrics.calls.begin(request.uri().path());
            let answer = self.fast_path.answer(call, request.map(tonic::body::Body::new)).await;
            Ok(match counted {
                Some(counted) => counted.follow(answer),
                None => answer.map(Body::new),
            })
        })
    }
}

async fn count(State(metrics): State<Arc<Metrics>>, request: Request, next: Next) -> Response {
    let call = metrics.calls.begin(request.uri().path());
    let answer = next.run(request).await;
    match call {
        Some(call) => call.follow(answer),
        None => answer,
    }
}
