//! What others see of jobs: the status page of every node, and, of those that work, what workers fetch from
//! each other.

use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, StatusCode};
use axum::routing::any;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use synod_base::address::{self, Scheme, host_and_port};
use synod_client::{Embedded, Kv};
use synod_jobs::cluster::names::PREFIX;
use synod_state::auth::{Access, Permission};
use synod_state::kv::KeyRange;
use tokio::sync::watch;

use super::failpoints::Failpoints;
use super::host::host_of_this_process;
use super::serve::JobFiles;
use super::{JobMetrics, JobService, NodeFacts, page};
use crate::auth::Guard;
use crate::client::{ClientPort, PortOptions};
use crate::faces::{Context, Face};
use crate::html::{Html, Section};
use crate::metrics::ClientBytes;

/// The status page.
pub(crate) fn pages(context: &Context<'_>) -> Option<Face> {
    let node = context.node.clone();
    let needs = Permission { access: Access::Read, range: KeyRange::prefix(PREFIX) };
    let guard = Guard::new(node.clone(), context.passwords.clone(), needs);
    let pages =
        page::routes(Embedded::new(node), context.options.name.clone(), Section::Jobs.menu());
    Some(Face::new(guard.before(pages)))
}

/// The worker, which may be coordinator, too, unless this node takes no part in jobs.
pub(crate) fn worker(context: &Context<'_>) -> Option<Face> {
    // Who looks at all nodes of a cluster finds the same metrics everywhere: without a worker at zero.
    let metrics = context.metrics.with(JobMetrics::register);
    let options = &context.options.jobs;
    if !options.enabled {
        return None;
    }
    let folder = context.folder.jobs_path();
    let facts = NodeFacts {
        name: context.options.name.clone(),
        address: context.client_urls.first().map(|url| told_address(url)).unwrap_or_default(),
        tls: context.tls.cloned(),
        folder: folder.clone(),
        runs_commands: options.commands.unwrap_or(context.is_loopback),
        host: host_of_this_process(),
        failpoints: Failpoints::default(),
    };
    let kv = Embedded::new(context.node.clone());
    let service = JobService::new(kv, facts, options.clone(), context.stop.clone())
        .protecting(context.folder.state_paths());
    Some(Face::new(JobFiles::new(folder).routes()).with_task(service.counting_in(metrics).run()))
}

/// A URL as workers register it: what does not speak TLS is a mere `host:port`, as it always was.
pub(super) fn told_address(url: &str) -> String {
    let address = host_and_port(url);
    match address::scheme(url) {
        Ok(Some(Scheme::Tls)) => format!("https://{address}"),
        _ => address.to_owned(),
    }
}

/// The port of a worker without a node: the same, and whether it is alive.
pub(super) fn port_of_worker<K: Kv>(
    kv: K,
    facts: &NodeFacts,
    stop: watch::Receiver<bool>,
) -> ClientPort {
    // It has no console that a menu could lead to.
    let routes = page::routes(kv, facts.name.clone(), Html::default())
        .merge(JobFiles::new(facts.folder.clone()).routes())
        .route("/health", any(health))
        .fallback(async || nothing_here());
    let options = PortOptions {
        name: "worker port",
        max_connections: MAX_CONNECTIONS,
        first_request_timeout: FIRST_REQUEST_TIMEOUT,
        bypass: None,
        gate: None,
        needs_leader: None,
        // Nobody can ask for them.
        connections: Gauge::default(),
        connections_refused: Counter::default(),
        bytes: ClientBytes::default(),
    };
    ClientPort::new(routes, options, stop)
}

async fn health(method: Method) -> (StatusCode, Body) {
    match method {
        Method::GET => (StatusCode::OK, Body::from("{\"health\":\"true\"}")),
        _ => nothing_here(),
    }
}

fn nothing_here() -> (StatusCode, Body) {
    (StatusCode::NOT_FOUND, Body::from("404 page not found\n"))
}

/// Of a worker without a node.
const MAX_CONNECTIONS: usize = 1_024;
/// Its neighbours hold connections and ask nothing. One that is closed they make anew.
pub(super) const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
