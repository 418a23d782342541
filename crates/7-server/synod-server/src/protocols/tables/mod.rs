//! Tables: one method of gRPC for the SDK, JSON over HTTP for everybody else, and the reconciler beside them.
//!
//! The node's router may do everything, so whatever comes from outside passes `permissions.rs` first.

mod audit;
mod grpc;
pub(crate) mod healing;
mod http;
mod metered;
pub(super) mod permissions;
mod teams;
mod workflow_upkeep;
mod workflows;

use std::io;
use std::sync::Arc;

use synod_client::NodeHandle;
use synod_net::auth::AuthSnapshot;
use synod_net::auth::logins::Logins;
use synod_node::Readers;
use synod_protocol::{Context, Protocol, Service, Sockets};
use synod_tables::{ASK_PATH, reconcile_with};
use tokio::sync::watch;

pub(super) use healing::healing;
use healing::{Events, SETTINGS};
use metered::MeteredRouter;

use crate::methods::post;

pub(super) const PROTOCOL: Protocol = Protocol { settings: SETTINGS, ..Protocol::new(start) };

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let router = context.tables.clone();
    let counters = context.apis.counters("tables");
    let api = TableApi {
        node: context.node.clone(),
        router: context
            .metrics
            .with(|registry| MeteredRouter::new(router.clone(), counters, registry)),
        users: context.users.clone(),
        logins: Logins::new(context.passwords.clone()),
    };
    let readers: Readers = context.extensions().get()?;
    let expiry = router
        .clone()
        .expire_rows(context.node_id, move |now_ms| readers.with_expired_rows(now_ms));
    let healing = healing(&context.settings);
    let mut events = Events::new(context);
    let reconciler = reconcile_with(router, healing, move |event| events.report(event));
    let routes = http::routes().route(ASK_PATH, post(grpc::answer));
    Ok(workflow_upkeep::add_to(Service::new(routes.with_state(Arc::new(api))), context)
        .with_internal_loop(context, "reconciler", reconciler)
        .with_internal_loop(context, "row-expiry", expiry))
}

/// What the routes share.
struct TableApi {
    node: NodeHandle,
    router: MeteredRouter,
    users: watch::Receiver<AuthSnapshot>,
    logins: Logins,
}
