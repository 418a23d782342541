//! A gRPC server that stores nothing: tonic as it comes, on one thread, whose answers are as large
//! as a store's. Its rate is what generator, sockets and gRPC alone allow on a machine.

use std::net::SocketAddr;

use anyhow::Result;
use bytes::Bytes;
use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::kv_server::{Kv, KvServer};
use synod_proto::mvccpb::KeyValue;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

/// Where it listens.
#[derive(clap::Args)]
pub struct Arguments {
    address: SocketAddr,
}

/// Serves until it is killed.
pub fn run(arguments: &Arguments) -> Result<()> {
    let value = vec![1; crate::targets::TARGET_LOAD.value_bytes as usize].into();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let service = KvServer::new(NoStore { value });
    Ok(runtime.block_on(async { Server::builder().serve(arguments.address, service).await })?)
}

struct NoStore {
    /// Of every key.
    value: Bytes,
}

type Answer<M> = Result<Response<M>, Status>;

#[tonic::async_trait]
impl Kv for NoStore {
    async fn range(&self, request: Request<pb::RangeRequest>) -> Answer<pb::RangeResponse> {
        let (key, value) = (request.into_inner().key, self.value.clone());
        let kvs = vec![KeyValue { key, value, ..KeyValue::default() }];
        Ok(Response::new(pb::RangeResponse { header: HEADER, kvs, more: false, count: 1 }))
    }

    async fn put(&self, _: Request<pb::PutRequest>) -> Answer<pb::PutResponse> {
        Ok(Response::new(pb::PutResponse { header: HEADER, prev_kv: None }))
    }

    async fn txn(&self, _: Request<pb::TxnRequest>) -> Answer<pb::TxnResponse> {
        let put = pb::PutResponse { header: HEADER, prev_kv: None };
        let response = Some(pb::response_op::Response::ResponsePut(put));
        let responses = vec![pb::ResponseOp { response }];
        Ok(Response::new(pb::TxnResponse { header: HEADER, succeeded: true, responses }))
    }

    async fn delete_range(
        &self,
        _: Request<pb::DeleteRangeRequest>,
    ) -> Answer<pb::DeleteRangeResponse> {
        Err(Status::unimplemented("no load deletes"))
    }

    async fn compact(&self, _: Request<pb::CompactionRequest>) -> Answer<pb::CompactionResponse> {
        Err(Status::unimplemented("no load compacts"))
    }
}

const HEADER: Option<pb::ResponseHeader> = Some(pb::ResponseHeader {
    cluster_id: u64::MAX,
    member_id: u64::MAX,
    revision: 1_000_000,
    raft_term: 2,
});
