//! `v3lockpb.Lock`: runs `synod-client`'s lock on the server. A canceled call leaves the queue.

use synod_base::LeaseId;
use synod_client::{Embedded, Kv, lock};
use synod_proto::v3lockpb as pb;
use synod_proto::v3lockpb::lock_server::Lock;
use tonic::{Request, Response, Status};

use super::EtcdService;
use super::identity::node_for;
use crate::etcd::Rejection;
use crate::etcd::header::header;
use crate::etcd::kv;

/// Time to live of a lease granted to a caller that brings none, in seconds: etcd's default.
const DEFAULT_SESSION_TTL_SECONDS: i64 = 60;

/// The caller's lease, or a new one, which nobody keeps alive.
pub(super) async fn session(kv: &Embedded, lease: i64) -> Result<LeaseId, Rejection> {
    if lease != 0 {
        return Ok(LeaseId(lease));
    }
    let (_, granted) = kv.lease_grant(LeaseId::NONE, DEFAULT_SESSION_TTL_SECONDS).await?;
    Ok(granted.id)
}

#[tonic::async_trait]
impl Lock for EtcdService {
    async fn lock(
        &self,
        request: Request<pb::LockRequest>,
    ) -> Result<Response<pb::LockResponse>, Status> {
        let kv = Embedded::new(node_for(&self.node, request.extensions())?);
        let request = request.into_inner();
        kv::check_size(&request)?;
        let lease = session(&kv, request.lease).await?;
        let held = lock::lock(&kv, &request.name, lease).await.map_err(Rejection::from)?;
        Ok(Response::new(pb::LockResponse { header: header(&held.header), key: held.key }))
    }

    async fn unlock(
        &self,
        request: Request<pb::UnlockRequest>,
    ) -> Result<Response<pb::UnlockResponse>, Status> {
        let kv = Embedded::new(node_for(&self.node, request.extensions())?);
        let key = request.into_inner().key;
        let delete = synod_proto::etcdserverpb::DeleteRangeRequest { key, ..Default::default() };
        let request = kv::delete_range_request(delete)?;
        let response = kv::delete_range_response(kv.node().request(request).await)?;
        Ok(Response::new(pb::UnlockResponse { header: response.header }))
    }
}
