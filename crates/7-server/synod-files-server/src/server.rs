//! Starts the routes and the collector.

use std::io;
use std::sync::Arc;

use axum::routing::post;
use synod_client::NodeHandle;
use synod_file_service::{FileService, ServiceOptions};
use synod_files::{CALL_PATH, Layout};
use synod_net::auth::AuthSnapshot;
use synod_node::Readers;
use synod_protocol::{ApiGuard, Context, Protocol, Service, Sockets};
use tokio::sync::watch;

use crate::{grpc, http};

/// It has no listener and no settings.
pub const PROTOCOL: Protocol = Protocol::new(start);

/// For the service of a real node.
#[must_use]
pub fn service_options(readers: Readers) -> ServiceOptions {
    ServiceOptions {
        readers,
        layout: Layout::DEFAULT,
        chunk_partitions: CHUNK_PARTITIONS,
        upload_timeout_seconds: 60,
        run_blocking: synod_net::blocking::spawn_for_client,
    }
}

/// What the routes share.
pub(crate) struct FilesServer {
    pub service: FileService,
    pub node: NodeHandle,
    pub users: watch::Receiver<AuthSnapshot>,
    pub guard: ApiGuard,
}

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let service = context.extensions().get::<FileService>()?;
    let server = Arc::new(FilesServer {
        service: service.clone(),
        node: context.node.clone(),
        users: context.users.clone(),
        guard: ApiGuard::new(context),
    });
    crate::console::section().register(context);
    let routes = http::routes().route(CALL_PATH, post(grpc::answer)).with_state(server);
    // An HTTP upload takes as long as its file needs.
    let routes = context.apis.count_http("files", routes, |request| request.method() == "PUT");
    Ok(Service::new(routes)
        .with_background(context, async move { service.collect_garbage().await }))
}

/// With three replicas each, they spread evenly over a few dozen nodes.
const CHUNK_PARTITIONS: u32 = 32;
