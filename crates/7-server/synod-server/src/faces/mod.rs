//! What a server offers is a list of faces: each is a protocol, or some pages, in a folder of its own.
//!
//! A face brings routes for the client port, or listeners of its own, its metrics, and what runs beside them.
//! The server gives it the node, limits, and word when to end. A face that is off is not made.

pub(crate) mod alerts;
mod compaction;
mod console;
pub(crate) mod consul;
mod coordination;
mod directory;
pub(crate) mod dns;
pub(crate) mod etcd;
mod health;
mod jobs;
mod json;
pub(crate) mod redis;
mod reflection;
pub(crate) mod services;
mod tables;

use std::pin::Pin;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use synod_api::etcd::service::is_grpc;
use synod_client::NodeHandle;
use synod_client::tls::Tls;
use synod_net::auth::Passwords;
use synod_registry::View;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::Status;

use crate::data_folder::DataFolder;
use crate::metrics::Metrics;
use crate::options::ServerOptions;
pub(crate) use coordination::Objects;

/// Those of a node. `None` is one that its options turn off.
const OF_A_NODE: &[fn(&Context<'_>) -> Option<Face>] = &[
    etcd::face,
    json::face,
    coordination::face,
    reflection::face,
    health::face,
    compaction::face,
    console::face,
    alerts::face,
    jobs::pages,
    jobs::worker,
    services::face,
    tables::face,
];

/// What a face is made from.
pub(crate) struct Context<'a> {
    /// What the server was told.
    pub options: &'a ServerOptions,
    /// The node behind it.
    pub node: &'a NodeHandle,
    /// The registry as this node has it: one copy for all faces.
    pub services: &'a View,
    /// The way to tables: one for all faces.
    pub tables: &'a synod_tables::Router,
    /// The alerts as this node knows them.
    pub alerts: &'a alerts::Lookout,
    /// Counters and sources of ids: the same for all faces.
    pub objects: &'a Objects,
    /// Where it registers its own.
    pub metrics: &'a Arc<Metrics>,
    /// Knows users' passwords.
    pub passwords: &'a Arc<Passwords>,
    /// Held by this process.
    pub folder: &'a DataFolder,
    /// Where clients are told to connect.
    pub client_urls: &'a [String],
    /// For connections to the client ports of other nodes, if they speak TLS.
    pub tls: Option<&'a Tls>,
    /// Whether nobody but this machine can reach the server.
    pub is_loopback: bool,
    /// Turns true when the server ends.
    pub stop: &'a watch::Receiver<bool>,
}

/// One protocol, or some pages.
pub(crate) struct Face {
    /// What it answers on the client port.
    pub routes: Router,
    /// What runs beside that: a service, or [`accept`](synod_net::accept::accept) on a socket of its own. It ends
    /// soon after it was told to.
    pub task: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Face {
    /// One that only answers.
    pub(crate) fn new(routes: Router) -> Self {
        Face { routes, task: Box::pin(std::future::ready(())) }
    }

    /// With something that runs beside it.
    pub(crate) fn with_task(self, task: impl Future<Output = ()> + Send + 'static) -> Self {
        Face { task: Box::pin(task), ..self }
    }
}

/// The faces of a node, begun in `tasks`. What comes back is theirs on the client port.
pub(crate) fn start(context: &Context<'_>, tasks: &mut JoinSet<()>) -> Router {
    let mut routes = Router::new();
    for face in OF_A_NODE.iter().filter_map(|face| face(context)) {
        routes = routes.merge(face.routes);
        tasks.spawn(face.task);
    }
    routes.fallback(nothing_here)
}

/// What a port for metrics alone answers.
pub(crate) fn for_metrics(context: &Context<'_>) -> Router {
    health::routes(context).fallback(nothing_here)
}

/// The answer where no face has a route.
async fn nothing_here(headers: HeaderMap) -> Response {
    if is_grpc(&headers) {
        return Status::unimplemented("").into_http();
    }
    text(StatusCode::NOT_FOUND, "404 page not found\n")
}

/// An answer of plain text.
pub(crate) fn text(status: StatusCode, text: impl Into<Body>) -> Response {
    respond(status, "text/plain; charset=utf-8", text)
}

const JSON: &str = "application/json";

fn respond(status: StatusCode, content_type: &'static str, body: impl Into<Body>) -> Response {
    let content_type = HeaderValue::from_static(content_type);
    let body: Body = body.into();
    (status, [(CONTENT_TYPE, content_type)], body).into_response()
}

#[cfg(test)]
mod tests;
