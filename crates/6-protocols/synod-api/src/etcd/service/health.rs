//! `grpc.health.v1.Health`: a node serves when it knows a leader.
//!
//! `Watch` would need a timer. The protocol allows omitting it, and clients then treat an open connection
//! as healthy.

use futures_util::stream;
use synod_proto::grpc::health::v1 as pb;
use synod_proto::grpc::health::v1::health_check_response::ServingStatus;
use synod_proto::grpc::health::v1::health_server::Health;
use synod_request::Request as NodeRequest;
use tonic::{Request, Response, Status};

use super::EtcdService;
use crate::etcd::Rejection;
use crate::etcd::maintenance::is_serving;

/// The services that can be asked for; the empty name means the server as a whole.
const SERVICES: [&str; 9] = [
    "",
    "etcdserverpb.KV",
    "etcdserverpb.Watch",
    "etcdserverpb.Lease",
    "etcdserverpb.Cluster",
    "etcdserverpb.Maintenance",
    "v3lockpb.Lock",
    "v3electionpb.Election",
    "grpc.health.v1.Health",
];

const WATCH_UNSUPPORTED: Rejection =
    Rejection::Unsupported("synod: Health.Watch is not supported; use Health.Check");

#[tonic::async_trait]
impl Health for EtcdService {
    async fn check(
        &self,
        request: Request<pb::HealthCheckRequest>,
    ) -> Result<Response<pb::HealthCheckResponse>, Status> {
        if !SERVICES.contains(&request.get_ref().service.as_str()) {
            return Err(Rejection::UnknownService.into());
        }
        let serving = is_serving(self.node.request(NodeRequest::Status).await)?;
        let status = if serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        Ok(Response::new(pb::HealthCheckResponse { status: status.into() }))
    }

    type WatchStream = stream::Empty<Result<pb::HealthCheckResponse, Status>>;

    async fn watch(
        &self,
        _: Request<pb::HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        Err(WATCH_UNSUPPORTED.into())
    }
}
