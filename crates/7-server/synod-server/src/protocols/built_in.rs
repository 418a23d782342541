//! Starts the built-in services and the protocols, and serves their routes on the client port.

use std::io;
use std::ops::Deref;
use std::sync::Arc;

use synod_client::background::essential;
use synod_net::port::{NeedsLeader, PortOptions};
use synod_net::preconditions;
use synod_net::response::not_found;
use synod_net::supervisor::Supervisor;
use synod_net::tls::Acceptor;
use synod_protocol::outside::GateState;
use synod_protocol::{Context, Protocol, Service};
use synod_storage::engine::{Engine, EngineError};
use synod_storage::files::FileStore;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::{
    alerts, background, backups, compaction, endpoints, etcd, file_scrub, file_sync, health, jobs,
    json, memory, quarantine, security_warnings, topic_metrics,
};
use crate::data_folder::DataFolder;
use crate::extra_options::ExtraOptions;
use crate::health::NodeHealth;
use crate::listeners::Listeners;
use crate::metrics::Metrics;
use crate::options::ServerOptions;
use crate::peer::Replacer;
use crate::pki::{self, AuthGate};

/// Each returns `None` if the options disable it.
const BUILT_IN: &[fn(&ServerContext<'_>) -> Option<Service>] = &[
    etcd::start,
    json::start,
    health::start,
    memory::start,
    compaction::start,
    backups::start,
    file_scrub::start,
    file_sync::start,
    quarantine::start,
    alerts::start,
    topic_metrics::start,
    jobs::worker,
    pki::start,
    crate::original::start,
];

/// A [`Context`], and the internals that only built-in services may use.
pub(crate) struct ServerContext<'a> {
    pub shared: Context,
    pub options: &'a ServerOptions,
    pub extra: &'a ExtraOptions,
    pub engine: &'a Arc<dyn Engine>,
    pub files: &'a Arc<FileStore>,
    pub replacer: &'a Replacer,
    pub health: &'a NodeHealth,
    pub folder: &'a DataFolder,
    pub node_metrics: &'a Arc<Metrics>,
    pub alert_state: &'a alerts::AlertState,
    pub supervisor: &'a Supervisor,
    /// Sets the state of [`Context::outside`].
    pub gate: &'a watch::Sender<GateState>,
    /// Stops the node with this error.
    pub fail: &'a mpsc::Sender<EngineError>,
    /// Whether only this machine can reach the server.
    pub is_loopback: bool,
}

impl Deref for ServerContext<'_> {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.shared
    }
}

/// Spawns everything that serves clients on the current runtime. `open` asks for no client certificate.
pub(crate) fn start(
    mut context: ServerContext<'_>,
    protocols: &[Protocol],
    mut listeners: Listeners,
    open: Option<Acceptor>,
) -> io::Result<JoinSet<()>> {
    let (certifying, server, extra) = (context.acceptor.clone(), context.options, context.extra);
    let acceptor_of = |port: &str| match pki::requires_certificate(server, &extra.settings, port) {
        true => certifying.clone(),
        false => open.clone(),
    };
    endpoints::provide_security(&context);
    let built_in = BUILT_IN.iter().filter_map(|start| start(&context));
    let mut all = built_in.fold(security_warnings::start(&context, &listeners), Service::merge);
    all = all.merge(super::slow_node::start(&context));
    for protocol in protocols {
        context.shared.acceptor = acceptor_of(pki::port_name(protocol).unwrap_or("client"));
        all = all.merge((protocol.start)(&context, &mut listeners.protocols)?);
    }

    let election_timeout = context.options.timing.election_timeout();
    let options = PortOptions {
        bypass: Some(etcd::bypass(&context)),
        needs_leader: Some(NeedsLeader::new(context.has_leader.clone(), election_timeout)),
        ..context.port_options.clone()
    };
    background::register(&context);
    // The menu and the list of checks are complete only now.
    let pages = synod_console::routes(&context)?.merge(jobs::pages(&context));
    let routes = preconditions::enforce(all.routes.merge(pages));
    // The test of access rights takes the list of routes from this line.
    tracing::trace!(target: "routes", "client port: {routes:?}");
    context.shared.acceptor = acceptor_of("client");
    let routes = routes.fallback(not_found);
    let client_port = endpoints::serve_client_port(&context, options, &routes, &mut listeners)?;

    let options = PortOptions { name: "metrics port", ..context.port_options.clone() };
    let routes = health::routes(&context).fallback(not_found);
    context.shared.acceptor = acceptor_of("metrics");
    let metrics_port = context.serve_http(options, routes, listeners.metrics)?;

    let early = metrics_port.merge(pki::enable_authentication(&context));
    let mut tasks = JoinSet::from_iter(early.tasks);
    let gate = AuthGate::new(&context.settings, &context.users);
    for task in all.tasks.into_iter().chain(client_port.tasks) {
        let (gate, mut stop) = (gate.clone(), context.stop.clone());
        tasks.spawn(async move {
            let is_open = tokio::select! {
                biased;
                is_open = gate.opens() => is_open,
                _ = stop.wait_for(|stop| *stop) => false,
            };
            if is_open {
                // A plug-in may have added to the list directly.
                essential("plugin", task).await;
            }
        });
    }
    Ok(tasks)
}
