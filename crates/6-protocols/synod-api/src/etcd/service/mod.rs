//! The gRPC services: async glue between tonic and a node, without logic of their own.
//!
//! A request is converted, sent to the node's inbox, and its reply converted back; no task is spawned.
//! Streams are driven by polling their responses. The server handles what needs a clock: deadlines
//! (`grpc-timeout`) and ending calls that require a leader (`hasleader`).

mod auth;
mod cluster;
mod election;
mod fast_path;
mod health;
mod identity;
mod kv;
mod large_range;
mod lease;
mod lock;
mod maintenance;
mod message_limit;
mod unary;
mod watch;
mod watch_body;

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

pub use auth::Credentials;
pub use fast_path::{FastCall, FastPath};
pub use identity::{Sender, sender};
pub use message_limit::is_grpc;

use message_limit::MessageLimit;

/// Implements every service except Auth, each in its own file.
#[derive(Clone, Debug)]
struct EtcdService {
    node: NodeHandle,
}

/// The margin above the request limit, as in etcd, within which a message is still decoded and gets the
/// "request is too large" error. Larger messages are rejected unread.
pub const MESSAGE_OVERHEAD_BYTES: usize = 512 * 1024;

/// The largest message that is decoded with the default request limit.
pub const MAX_DECODED_BYTES: usize = MAX_REQUEST_BYTES + MESSAGE_OVERHEAD_BYTES;

/// The routes of all services for one node. Unknown methods return UNIMPLEMENTED, and non-gRPC requests
/// 404.
#[must_use]
pub fn routes(node: &NodeHandle) -> Routes {
    services(node, MAX_REQUEST_BYTES).prepare()
}

/// Like [`routes`], with the Auth service and another request size limit.
#[must_use]
pub fn routes_with_users(
    node: &NodeHandle,
    max_request_bytes: usize,
    credentials: Arc<dyn Credentials>,
) -> Routes {
    let max_bytes = max_request_bytes + MESSAGE_OVERHEAD_BYTES;
    let service = AuthServer::new(auth::AuthService { node: node.clone(), credentials });
    let service = service.max_decoding_message_size(max_bytes);
    services(node, max_request_bytes).add_service(MessageLimit { service, max_bytes }).prepare()
}

fn services(node: &NodeHandle, max_request_bytes: usize) -> Routes {
    let max_bytes = max_request_bytes + MESSAGE_OVERHEAD_BYTES;
    macro_rules! limited {
        ($server:ident) => {
            MessageLimit {
                service: $server::new(EtcdService { node: node.clone() })
                    .max_decoding_message_size(max_bytes)
                    .max_encoding_message_size(usize::MAX),
                max_bytes,
            }
        };
    }
    Routes::new(limited!(KvServer))
        .add_service(limited!(WatchServer))
        .add_service(limited!(LeaseServer))
        .add_service(limited!(ClusterServer))
        .add_service(limited!(MaintenanceServer))
        .add_service(limited!(LockServer))
        .add_service(limited!(ElectionServer))
        .add_service(limited!(HealthServer))
}

#[cfg(test)]
mod tests;
