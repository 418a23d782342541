//! Starts a worker, inside a node or as a dedicated process, and builds the routes that it serves.

use std::path::PathBuf;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{Method, StatusCode};
use axum::routing::any;
use futures_util::future::BoxFuture;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use synod_base::address::{self, Scheme, host_and_port};
use synod_client::tls::Tls;
use synod_client::{Embedded, Kv, Remote};
use synod_jobs::input::Confinement;
use synod_net::html::Html;
use synod_net::origin::OriginGuard;
use synod_net::port::{ClientBytes, ClientPort, PortOptions};
use tokio::sync::{oneshot, watch};

use super::access::{JobAccess, TokenIssuer};
use super::failpoints::Failpoints;
use super::host::host_of_this_process;
use super::serve::JobFiles;
use super::{ClusterData, JobMetrics, JobService, JobsOptions, NodeFacts, page};

/// The status pages of a node and the tokens of jobs, for users who may read the job records.
pub fn status_pages(issuer: TokenIssuer, name: String, menu: Html) -> Router {
    let (kv, access) = (Embedded::new(issuer.node.clone()), JobAccess::in_node(issuer.clone()));
    page::routes(kv, access, name, menu).merge(issuer.routes())
}

/// A worker that has not started yet. Any worker may be elected coordinator.
///
/// Its futures are boxed so that they are compiled in this crate, not in the caller's.
pub struct Worker {
    pub name: String,
    /// Where other workers fetch its map outputs.
    pub url: String,
    /// For fetching from other workers over TLS.
    pub tls: Option<Tls>,
    /// Where map outputs are stored.
    pub folder: PathBuf,
    /// Whether only this machine can reach it. If so, jobs may run programs by default, unless they are
    /// confined to directories.
    pub is_loopback: bool,
    pub options: JobsOptions,
    pub confinement: Confinement,
    /// The worker ends when this becomes true.
    pub stop: watch::Receiver<bool>,
}

impl Worker {
    /// The routes for the node's client port, and the worker's task.
    pub fn in_node(
        self,
        issuer: TokenIssuer,
        data: ClusterData,
        metrics: JobMetrics,
    ) -> (Router, BoxFuture<'static, ()>) {
        let (kv, access) = (Embedded::new(issuer.node.clone()), JobAccess::in_node(issuer));
        let service = JobService::new(kv, self.facts(access.clone()), self.options, self.stop);
        let task = service.with_data(data).confined(self.confinement).counting_in(metrics).run();
        (
            JobFiles::new(self.folder, access, &advertised_address(&self.url)).routes(),
            Box::pin(task),
        )
    }

    /// The port and the task of a worker without a node. The port serves as long as the task runs.
    /// `ready` is sent once the records have been read. After `drain` becomes true, the task ends as
    /// soon as no job needs this worker.
    pub fn dedicated(
        self,
        kv: Remote,
        ready: oneshot::Sender<()>,
        drain: watch::Receiver<bool>,
    ) -> (ClientPort, BoxFuture<'static, ()>) {
        let facts = self.facts(JobAccess::dedicated(kv.clone()));
        if facts.runs_commands {
            self.warn_of_reduced_sandbox();
        }
        let (keep_serving, stop_port) = watch::channel(false);
        let port = port_of_worker(kv.clone(), &facts, stop_port);
        let service = JobService::new(kv.clone(), facts, self.options, self.stop)
            .with_data(kv.into())
            .confined(self.confinement)
            .draining_when(drain)
            .notifying_when_following(ready);
        let task = async move {
            service.run().await;
            drop(keep_serving);
        };
        (port, Box::pin(task))
    }

    /// Whether jobs may run programs on this worker.
    pub fn runs_commands(&self) -> bool {
        let is_open = self.is_loopback && self.confinement.directories.is_none();
        self.options.commands.unwrap_or(is_open)
    }

    /// `synod doctor` asks only nodes, so a dedicated worker logs what its sandbox lacks.
    fn warn_of_reduced_sandbox(&self) {
        let mut confinement = self.confinement.clone();
        confinement.protected.push(self.folder.clone());
        if let Some(sandbox) = &mut confinement.sandbox {
            // The worker has not asked its cluster yet.
            sandbox.has_users = false;
        }
        match confinement.promise() {
            Ok(Some(promise)) if !promise.is_full => {
                tracing::warn!("the commands of jobs {}", promise.text);
            }
            Ok(_) => {}
            Err(error) => tracing::warn!("cannot examine the sandbox of commands: {error}"),
        }
    }

    fn facts(&self, access: JobAccess) -> NodeFacts {
        NodeFacts {
            name: self.name.clone(),
            address: advertised_address(&self.url),
            tls: self.tls.clone(),
            access,
            folder: self.folder.clone(),
            runs_commands: self.runs_commands(),
            host: host_of_this_process(),
            failpoints: Failpoints::default(),
        }
    }
}

/// The address that a worker registers. Without TLS it is a bare `host:port`, as in earlier releases.
fn advertised_address(url: &str) -> String {
    let address = host_and_port(url);
    match address::scheme(url) {
        Ok(Some(Scheme::Tls)) => format!("https://{address}"),
        _ => address.to_owned(),
    }
}

/// The port of a dedicated worker: status pages, map outputs, logs and `/health`.
pub(super) fn port_of_worker<K: Kv>(
    kv: K,
    facts: &NodeFacts,
    stop: watch::Receiver<bool>,
) -> ClientPort {
    // It has no console that a menu could lead to.
    let routes = page::routes(kv, facts.access.clone(), facts.name.clone(), Html::default())
        .merge(JobFiles::new(facts.folder.clone(), facts.access.clone(), &facts.address).routes())
        .route("/health", any(health))
        .fallback(async || nothing_here());
    let options = PortOptions {
        dispatcher: synod_net::threads::Dispatcher::default(),
        name: "worker port",
        audit_log: synod_net::audit::AuditLog::start(&facts.name, None),
        max_connections: MAX_CONNECTIONS,
        first_request_timeout: FIRST_REQUEST_TIMEOUT,
        origin_guard: OriginGuard::new(std::slice::from_ref(&facts.address)),
        bypass: None,
        authenticator: None,
        needs_leader: None,
        // A dedicated worker does not export these metrics.
        connections: Gauge::default(),
        connections_refused: Counter::default(),
        bytes: ClientBytes::default(),
    };
    // A worker has no node, and the memory of its tasks is limited separately.
    ClientPort::new(routes, options, synod_base::MemoryBudget::new(u64::MAX), stop)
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

/// The connection limit of a dedicated worker.
const MAX_CONNECTIONS: usize = 1_024;
/// How long a connection may stay open without a first request. Neighbours' failure detectors hold idle
/// connections, and reconnect when one is closed.
pub const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
