//! `etcdserverpb.Maintenance`.

use std::pin::Pin;

use futures_util::{Stream, stream};
use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::alarm_request::AlarmAction;
use synod_proto::etcdserverpb::maintenance_server::Maintenance;
use synod_request::Request as NodeRequest;
use tonic::{Request, Response, Status};

use super::EtcdService;
use super::identity::{node_for, require_root};
use super::unary::unary_calls;
use crate::etcd::Rejection;
use crate::etcd::maintenance;

#[tonic::async_trait]
impl Maintenance for EtcdService {
    unary_calls! {
        status(StatusRequest) -> StatusResponse:
            |_| NodeRequest::Status, maintenance::status_response;
        hash_kv(HashKvRequest) -> HashKvResponse:
            |message| maintenance::hash_kv_request(&message), maintenance::hash_kv_response;
        move_leader(MoveLeaderRequest) -> MoveLeaderResponse:
            |message| maintenance::move_leader_request(&message), maintenance::move_leader_response;
    }

    async fn alarm(
        &self,
        request: Request<pb::AlarmRequest>,
    ) -> Result<Response<pb::AlarmResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let request = request.get_ref();
        if request.action != AlarmAction::Get as i32 {
            require_root(&node).await?;
        }
        let reply = node.request(maintenance::alarm_request(request)?).await;
        Ok(Response::new(maintenance::alarm_response(request, reply)?))
    }

    async fn defragment(
        &self,
        request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        require_root(&node).await?;
        let reply = node.request(NodeRequest::Status).await;
        Ok(Response::new(maintenance::defragment_response(reply)?))
    }

    async fn hash(
        &self,
        request: Request<pb::HashRequest>,
    ) -> Result<Response<pb::HashResponse>, Status> {
        require_root(&node_for(&self.node, request.extensions())?).await?;
        let everything = maintenance::hash_kv_request(&pb::HashKvRequest::default());
        Ok(Response::new(maintenance::hash_response(self.node.request(everything).await)?))
    }

    type SnapshotStream = Pin<Box<dyn Stream<Item = Result<pb::SnapshotResponse, Status>> + Send>>;

    async fn snapshot(
        &self,
        request: Request<pb::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        require_root(&node_for(&self.node, request.extensions())?).await?;
        let chunks = self.node.snapshot().ok_or(maintenance::SNAPSHOT_UNSUPPORTED)?;
        let chunks = chunks.map_err(Rejection::from)?;
        let answers = stream::try_unfold(chunks, async |mut chunks| {
            let chunk = chunks.next().await.map_err(Rejection::from)?;
            let answer = chunk.map(|chunk| maintenance::snapshot_response(chunks.version(), chunk));
            Ok(answer.map(|answer| (answer, chunks)))
        });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn downgrade(
        &self,
        request: Request<pb::DowngradeRequest>,
    ) -> Result<Response<pb::DowngradeResponse>, Status> {
        require_root(&node_for(&self.node, request.extensions())?).await?;
        Err(maintenance::downgrade_refusal(request.get_ref()).into())
    }
}
