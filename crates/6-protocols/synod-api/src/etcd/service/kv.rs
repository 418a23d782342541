//! `etcdserverpb.KV`.

use prost::Message;
use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::kv_server::Kv;
use synod_request::{RequestError, Response as NodeResponse};
use tonic::{Request, Response, Status};

use super::identity::{Sender, sender};
use super::unary::unary_calls;
use super::{EtcdService, large_range};
use crate::etcd::{Rejection, kv, txn};

/// The calls of the fast path, which needs no boxed future.
impl EtcdService {
    pub(super) async fn put_by(
        &self,
        sender: Sender,
        request: pb::PutRequest,
    ) -> Result<Response<pb::PutResponse>, Status> {
        let reply = self.node.begin_by(sender.identity()?, kv::put_request(request)?);
        Ok(Response::new(kv::put_response(reply.await)?))
    }

    pub(super) async fn range_by(
        &self,
        sender: Sender,
        request: pb::RangeRequest,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        let who = sender.identity()?;
        let request = kv::range_in_parts(request)?;
        match self.node.begin_by(who.clone(), request).await {
            Ok((from, NodeResponse::LargeRange(range))) => {
                Ok(large_range::answer(self.node.on_behalf_of(who), from, range))
            }
            reply => Ok(self.admit_read(kv::range_response(reply)?)?),
        }
    }

    pub(super) async fn txn_by(
        &self,
        sender: Sender,
        request: pb::TxnRequest,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        let who = sender.identity()?;
        let request = txn::txn_request(request)?;
        let is_read = matches!(request, synod_request::Request::ReadTxn { .. });
        let response = txn::txn_response(self.node.begin_by(who, request).await)?;
        Ok(if is_read { self.admit_read(response)? } else { Response::new(response) })
    }

    /// A read has no effect, so its response can be dropped when there is no memory to keep it.
    fn admit_read<T: Message>(&self, response: T) -> Result<Response<T>, Rejection> {
        self.node.memory().admit(|| response.encoded_len()).or(Err(RequestError::Overloaded))?;
        Ok(Response::new(response))
    }
}

#[tonic::async_trait]
impl Kv for EtcdService {
    unary_calls! {
        delete_range(DeleteRangeRequest) -> DeleteRangeResponse:
            |message| kv::delete_range_request(message)?, kv::delete_range_response;
        compact(CompactionRequest) -> CompactionResponse:
            |message| kv::compact_request(&message)?, kv::compact_response;
    }

    async fn put(
        &self,
        request: Request<pb::PutRequest>,
    ) -> Result<Response<pb::PutResponse>, Status> {
        self.put_by(sender(request.extensions()), request.into_inner()).await
    }

    async fn range(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        self.range_by(sender(request.extensions()), request.into_inner()).await
    }

    async fn txn(
        &self,
        request: Request<pb::TxnRequest>,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        self.txn_by(sender(request.extensions()), request.into_inner()).await
    }
}
