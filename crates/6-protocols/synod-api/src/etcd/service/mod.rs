//! The gRPC services: async glue between tonic and a node, nothing is decided here.
//!
//! A request is one call of a conversion, one message to the node's inbox, one conversion back; no
//! task is spawned for it. Streams are driven by whoever polls their responses. What needs a clock is for
//! the server that carries these routes: deadlines (`grpc-timeout`), and the end of calls that need a
//! leader (`hasleader`).

mod auth;
mod cluster;
mod election;
mod health;
mod identity;
mod kv;
mod large_range;
mod lease;
mod lock;
mod maintenance;
mod message_limit;
mod shortcut;
mod watch;

use std::sync::Arc;

use synod_base::limits::MAX_REQUEST_BYTES;
use synod_client::NodeHandle;
use synod_proto::etcdserverpb::auth_server::AuthServer;
use synod_proto::etcdserverpb::cluster_server::ClusterServer;
use synod_proto::etcdserverpb::kv_server::KvServer;
use synod_proto::etcdserverpb::lease_server::LeaseServer;
use synod_proto::etcdserverpb::maintenance_server::MaintenanceServer;
use synod_proto::etcdserverpb::watch_server::WatchServer;
use synod_proto::grpc::health::v1::health_server::HealthServer;
use synod_proto::v3electionpb::election_server::ElectionServer;
use synod_proto::v3lockpb::lock_server::LockServer;
use tonic::service::Routes;

pub use auth::{AuthService, Credentials};
pub use cluster::ClusterService;
pub use election::ElectionService;
pub use health::HealthService;
pub use identity::{Sender, sender};
pub use kv::KvService;
pub use lease::LeaseService;
pub use lock::LockService;
pub use maintenance::MaintenanceService;
pub use message_limit::is_grpc;
pub use shortcut::{ShortCall, Shortcut};
pub use watch::WatchService;

use message_limit::MessageLimit;

/// A message may be larger than a request by so much, as in etcd, so that a request that is too large gets
/// our own answer. What declares more is refused unread.
pub const MESSAGE_OVERHEAD_BYTES: usize = 512 * 1024;

/// Largest message that is decoded, in bytes, unless a node takes other requests than by default.
pub const MAX_DECODED_BYTES: usize = MAX_REQUEST_BYTES + MESSAGE_OVERHEAD_BYTES;

/// All services over one node. Methods and services that are not here answer UNIMPLEMENTED, and nothing but
/// gRPC finds any.
#[must_use]
pub fn routes(node: &NodeHandle) -> Routes {
    routes_for(node, MAX_REQUEST_BYTES)
}

/// The same for a node that takes requests of so many bytes.
#[must_use]
pub fn routes_for(node: &NodeHandle, max_request_bytes: usize) -> Routes {
    services(node, max_request_bytes).prepare()
}

/// The same, and users and roles.
#[must_use]
pub fn routes_with_users(
    node: &NodeHandle,
    max_request_bytes: usize,
    credentials: Arc<dyn Credentials>,
) -> Routes {
    let max_bytes = max_request_bytes + MESSAGE_OVERHEAD_BYTES;
    let service = AuthServer::new(AuthService::new(node.clone(), credentials));
    let service = service.max_decoding_message_size(max_bytes);
    services(node, max_request_bytes).add_service(MessageLimit { service, max_bytes }).prepare()
}

fn services(node: &NodeHandle, max_request_bytes: usize) -> Routes {
    let max_bytes = max_request_bytes + MESSAGE_OVERHEAD_BYTES;
    macro_rules! limited {
        ($server:ident, $service:ident) => {
            MessageLimit {
                service: $server::new($service::new(node.clone()))
                    .max_decoding_message_size(max_bytes)
                    .max_encoding_message_size(usize::MAX),
                max_bytes,
            }
        };
    }
    Routes::new(limited!(KvServer, KvService))
        .add_service(limited!(WatchServer, WatchService))
        .add_service(limited!(LeaseServer, LeaseService))
        .add_service(limited!(ClusterServer, ClusterService))
        .add_service(limited!(MaintenanceServer, MaintenanceService))
        .add_service(limited!(LockServer, LockService))
        .add_service(limited!(ElectionServer, ElectionService))
        .add_service(limited!(HealthServer, HealthService))
}

#[cfg(test)]
mod tests;
