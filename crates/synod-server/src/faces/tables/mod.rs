//! Tables: one method of gRPC for the SDK, JSON over plain HTTP for everybody else, and the keeper beside them.
//!
//! The node's router may do everything, so whatever comes from outside passes `rights.rs` first.

mod grpc;
pub(super) mod rights;

use std::sync::Arc;

use axum::routing::post;
use synod_client::NodeHandle;
use synod_tables::{ASK_PATH, Router, keep};

use super::{Context, Face};

pub(super) fn face(context: &Context<'_>) -> Option<Face> {
    let (router, mut stop) = (context.tables.clone(), context.stop.clone());
    let door = Door { node: context.node.clone(), router: router.clone() };
    let routes = axum::Router::new().route(ASK_PATH, post(grpc::answer));
    Some(Face::new(routes.with_state(Arc::new(door))).with_task(async move {
        tokio::select! {
            () = keep(router) => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }))
}

/// What the routes share.
struct Door {
    node: NodeHandle,
    router: Router,
}
