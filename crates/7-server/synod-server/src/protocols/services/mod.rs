//! A node's work for the service registry: xDS (`xds.rs`), confirming drains (`routes.rs`), and health
//! checks (`probes.rs`).
//!
//! Nothing is written until a service is registered, so a node used only as etcd has no keys of its own.

mod check_url;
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
use synod_protocol::{Context, Protocol, Service, Sockets};
use synod_registry::{Registry, View};
use tokio::sync::oneshot;

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let registry = Registry::new(&Embedded::new(context.node.clone()));
    let (view, mut stop) = (context.services.clone(), context.stop.clone());
    let routes = Arc::new(NodeRoutes::new(view.clone()));
    let service = Service::new(xds::routes(context, routes.clone()));
    let name = format!("node {}", context.name);
    let probes = Probes::new(context.check_commands);
    Ok(service.with_task(async move {
        tokio::select! {
            () = route(&registry, &view, &name, &routes) => {}
            () = check(&registry, &view, probes) => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }))
}

async fn route(registry: &Registry<Embedded>, view: &View, name: &str, routes: &NodeRoutes) {
    tokio::select! {
        () = view.wait_for(|all| (!all.services().is_empty()).then_some(())) => {}
        () = routes.first_complaint() => {}
    }
    loop {
        match registry.router(None, name).await {
            // Its note outlasts the node by a lease: the time for its clients to connect again.
            Ok(router) => router.run(view, routes, std::future::pending()).await,
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

/// On a thread of its own: thousands of connections, handshakes and look-ups of names must not hold up the
/// node.
async fn check(registry: &Registry<Embedded>, view: &View, probes: Probes) {
    view.wait_for(|all| all.needs_checker().then_some(())).await;
    loop {
        let (registry, view, probes) = (registry.clone(), view.clone(), probes.clone());
        let (mut on_end, ended) = oneshot::channel();
        let body = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = match runtime {
                Ok(runtime) => runtime,
                Err(error) => return drop(on_end.send(error.to_string())),
            };
            runtime.block_on(async {
                tokio::select! {
                    error = registry.check(&view, probes) => drop(on_end.send(error.to_string())),
                    () = on_end.closed() => {}
                }
            });
            runtime.shutdown_background();
        };
        let why = match std::thread::Builder::new().name("synod-checks".into()).spawn(body) {
            Ok(_) => ended.await.unwrap_or_else(|_| "the health check thread panicked".to_owned()),
            Err(error) => error.to_string(),
        };
        tracing::warn!(
            "service health checks are paused on this node and will be restarted: {why}"
        );
        tokio::time::sleep(RESTART_DELAY).await;
    }
}

const RETRY_DELAY: Duration = Duration::from_millis(200);
const RESTART_DELAY: Duration = Duration::from_secs(10);
