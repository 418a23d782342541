//! `etcdserverpb.KV`.

use prost::Message;
use synod_client::NodeHandle;
use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::kv_server::Kv;
use synod_request::{RequestError, Response as NodeResponse};
use tonic::{Request, Response, Status};

use super::identity::node_for;
use super::large_range;
use crate::etcd::{Rejection, kv, txn};

/// Reads, writes, transactions, compaction.
#[derive(Clone, Debug)]
pub struct KvService {
    node: NodeHandle,
}

impl KvService {
    /// Creates a service that sends its requests to `node`.
    #[must_use]
    pub fn new(node: NodeHandle) -> Self {
        KvService { node }
    }

    /// A read has no effect, so its response can be dropped when there is no memory to keep it.
    fn admit_read<T: Message>(&self, response: T) -> Result<Response<T>, Rejection> {
        self.node.memory().admit(|| response.encoded_len()).or(Err(RequestError::Overloaded))?;
        Ok(Response::new(response))
    }
}

#[tonic::async_trait]
impl Kv for KvService {
    async fn range(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let request = kv::range_in_parts(request.into_inner())?;
        match node.request(request).await {
            Ok((from, NodeResponse::LargeRange(range))) => {
                Ok(large_range::answer(node.clone(), from, range))
            }
            reply => Ok(self.admit_read(kv::range_response(reply)?)?),
        }
    }

    async fn put(
        &self,
        request: Request<pb::PutRequest>,
    ) -> Result<Response<pb::PutResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let request = kv::put_request(request.into_inner())?;
        Ok(Response::new(kv::put_response(node.request(request).await)?))
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let request = kv::delete_range_request(request.into_inner())?;
        Ok(Response::new(kv::delete_range_response(node.request(request).await)?))
    }

    async fn txn(
        &self,
        request: Request<pb::TxnRequest>,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let request = txn::txn_request(request.into_inner())?;
        let is_read = matches!(request, synod_request::Request::ReadTxn { .. });
        let response = txn::txn_response(node.request(request).await)?;
        Ok(if is_read { self.admit_read(response)? } else { Response::new(response) })
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let request = kv::compact_request(request.get_ref())?;
        Ok(Response::new(kv::compact_response(node.request(request).await)?))
    }
}
