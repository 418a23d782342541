//! `etcdserverpb.KV`.

use prost::Message;
use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::kv_server::Kv;
use synod_request::{RequestError, Response as NodeResponse};
use tonic::{Request, Response, Status};

use super::identity::caller;
use super::unary::unary_calls;
use super::{EtcdService, large_range};
use crate::etcd::{Rejection, kv, txn};

impl EtcdService {
    /// A read has no effect, so its response can be dropped when there is no memory to keep it.
    fn admit_read<T: Message>(&self, response: T) -> Result<Response<T>, Rejection> {
        self.node.memory().admit(|| response.encoded_len()).or(Err(RequestError::Overloaded))?;
        Ok(Response::new(response))
    }
}

#[tonic::async_trait]
impl Kv for EtcdService {
    unary_calls! {
        put(PutRequest) -> PutResponse:
            |message| kv::put_request(message)?, kv::put_response;
        delete_range(DeleteRangeRequest) -> DeleteRangeResponse:
            |message| kv::delete_range_request(message)?, kv::delete_range_response;
        compact(CompactionRequest) -> CompactionResponse:
            |message| kv::compact_request(&message)?, kv::compact_response;
    }

    async fn range(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        let who = caller(request.extensions())?;
        let request = kv::range_in_parts(request.into_inner())?;
        match self.node.begin_by(who.clone(), request).await {
            Ok((from, NodeResponse::LargeRange(range))) => {
                Ok(large_range::answer(self.node.on_behalf_of(who), from, range))
            }
            reply => Ok(self.admit_read(kv::range_response(reply)?)?),
        }
    }

    async fn txn(
        &self,
        request: Request<pb::TxnRequest>,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        let who = caller(request.extensions())?;
        let request = txn::txn_request(request.into_inner())?;
        let is_read = matches!(request, synod_request::Request::ReadTxn { .. });
        let response = txn::txn_response(self.node.begin_by(who, request).await)?;
        Ok(if is_read { self.admit_read(response)? } else { Response::new(response) })
    }
}
