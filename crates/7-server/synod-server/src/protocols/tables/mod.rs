//! Tables: one method of gRPC for the SDK, JSON over HTTP for everybody else, and the reconciler beside them.
//!
//! The node's router may do everything, so whatever comes from outside passes `rights.rs` first.

mod counted;
mod grpc;
mod http;
mod rights;

use std::io;
use std::sync::Arc;

use axum::routing::post;
use synod_client::NodeHandle;
use synod_net::auth::logins::Logins;
use synod_protocol::{Context, Protocol, Service, Sockets};
use synod_tables::{ASK_PATH, reconcile};

use counted::Counted;

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let (router, mut stop) = (context.tables.clone(), context.stop.clone());
    let door = Door {
        node: context.node.clone(),
        router: context.metrics.with(|registry| Counted::new(router.clone(), registry)),
        logins: Logins::new(context.passwords.clone()),
    };
    let routes = http::routes().route(ASK_PATH, post(grpc::answer));
    Ok(Service::new(routes.with_state(Arc::new(door))).with_task(async move {
        tokio::select! {
            () = reconcile(router) => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }))
}

/// What the routes share.
struct Door {
    node: NodeHandle,
    router: Counted,
    logins: Logins,
}
