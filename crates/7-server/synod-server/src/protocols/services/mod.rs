//! A node's work for the service registry: xDS (`xds.rs`), confirming drains (`routes.rs`), health
//! checks (`probes.rs`), the HTTP API (`api.rs`), and telling clients who holds up a drain (`grpc.rs`).
//!
//! Nothing is written until a service is registered, so a node used only as etcd has no keys of its own.

mod api;
mod check_url;
mod grpc;
mod http_check;
mod probes;
mod routes;
mod xds;

use std::io;
use std::sync::Arc;
use std::time::Duration;

pub use probes::Probes;
use routes::NodeRoutes;
use synod_client::Embedded;
use synod_client::background::{LoopStatus, catch_panic};
use synod_protocol::{Context, Protocol, Service, Sockets};
use synod_registry::{Registry, View};

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let registry = Registry::new(&Embedded::new(context.node.clone()));
    let view = context.services.clone();
    let routes = Arc::new(NodeRoutes::new(view.clone()));
    let apis = api::routes(context).merge(grpc::routes(context));
    let service = Service::new(xds::routes(context, routes.clone()).merge(apis));
    let name = format!("node {}", context.name);
    let probes = Probes::new(context.check_commands);
    let checks = check(registry.clone(), view.clone(), probes);
    let drains = async move { route(&registry, &view, &name, &routes).await };
    Ok(service
        .with_internal_loop(context, "services", drains)
        .with_loop(context, "services", checks))
}

async fn route(registry: &Registry<Embedded>, view: &View, name: &str, routes: &NodeRoutes) {
    tokio::select! {
        () = view.wait_for(|all| (!all.services().is_empty()).then_some(())) => {}
        () = routes.first_complaint() => {}
    }
    let status = LoopStatus::new("drains");
    loop {
        match status.record(registry.router(None, name).await) {
            // Its note outlasts the node by a lease: the time for its clients to connect again.
            Some(router) => router.run(view, routes, std::future::pending()).await,
            None => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

/// The checker keeps no state of its own, so it is restarted after a panic too.
async fn check(registry: Registry<Embedded>, view: View, probes: Probes) {
    loop {
        // A checker that runs, or waits for its turn, does not return. So each start ends the failure.
        let status = LoopStatus::new("health-checks");
        match catch_panic(registry.check(&view, probes.clone())).await {
            Ok(error) => status.fail_now(error),
            Err(panic) => status.fail_now(panic),
        }
        tokio::time::sleep(RESTART_DELAY).await;
    }
}

const RETRY_DELAY: Duration = Duration::from_millis(200);
const RESTART_DELAY: Duration = Duration::from_secs(10);
