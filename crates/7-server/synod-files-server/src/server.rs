//! Starts the routes and the collector.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::Path;
use std::sync::Arc;

use axum::routing::post;
use synod_client::NodeHandle;
use synod_file_service::{FileService, ServiceOptions};
use synod_files::objects::OBJECT_CALL_PATH;
use synod_files::{CALL_PATH, Files, Layout};
use synod_net::auth::AuthSnapshot;
use synod_node::{Identity, Readers};
use synod_protocol::{ApiGuard, Context, Protocol, Service, Sockets};
use synod_s3::{Action, DAY_MS};
use tokio::sync::watch;

use crate::public::WithPublic;
use crate::rights::Authorized;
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
        multipart_timeout_seconds: 7 * 24 * 3600,
        expiry_day_ms: DAY_MS,
        first_token: RandomState::new().hash_one(0),
        run_blocking: synod_net::blocking::spawn_for_client,
    }
}

/// What the routes share.
pub(crate) struct FilesServer {
    pub service: FileService,
    pub node: NodeHandle,
    pub users: watch::Receiver<AuthSnapshot>,
    pub guard: ApiGuard,
    pub data_directory: Arc<Path>,
}

/// Gives other ports the node's files, with the same permissions.
#[derive(Clone)]
pub struct FileAccess(Arc<FilesServer>);

impl FileAccess {
    /// Fails if the node has no file service.
    pub fn new(context: &Context) -> io::Result<Self> {
        Ok(FileAccess(Arc::new(FilesServer {
            service: context.extensions().get::<FileService>()?,
            node: context.node.clone(),
            users: context.users.clone(),
            guard: ApiGuard::new(context),
            data_directory: context.data_directory.as_path().into(),
        })))
    }

    /// Where the node's uploads are buffered.
    #[must_use]
    pub fn data_directory(&self) -> Arc<Path> {
        self.0.data_directory.clone()
    }

    /// A client whose calls are authorized for this sender.
    #[must_use]
    pub fn files(&self, who: Identity) -> Files {
        Files::new(Authorized { server: self.0.clone(), who })
    }

    /// For one S3 request. It also allows what buckets and objects allow to everybody for this action.
    /// Without a sender it allows only that, even while authentication is disabled.
    #[must_use]
    pub fn with_public(&self, who: Option<Identity>, action: Action) -> Files {
        Files::new(WithPublic::new(self.0.clone(), who, action))
    }
}

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let FileAccess(server) = FileAccess::new(context)?;
    let service = server.service.clone();
    crate::console::section(server.clone()).register(context);
    crate::bucket_findings::register(context, server.clone());
    crate::lost_findings::register(context, service.clone());
    let routes = http::routes()
        .route(CALL_PATH, post(grpc::answer))
        .route(OBJECT_CALL_PATH, post(grpc::answer))
        .with_state(server);
    // An HTTP upload takes as long as its file needs.
    let routes = context.apis.count_http("files", routes, |request| request.method() == "PUT");
    Ok(Service::new(routes)
        .with_internal_loop(context, "files", async move { service.collect_garbage().await }))
}

/// With three replicas each, they spread evenly over a few dozen nodes.
const CHUNK_PARTITIONS: u32 = 32;
