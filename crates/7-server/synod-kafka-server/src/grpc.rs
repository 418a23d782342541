//! The gRPC method that carries Kafka requests from the SDK and the command line.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use synod_api::etcd::Rejection;
use synod_api::etcd::service::{Sender, is_grpc};
use synod_base::Wire;
use synod_kafka::CloseReason;
use synod_net::grpc_frames::{read_message, respond_with};
use synod_net::response::not_found;
use synod_node::{Identity, RequestError};
use synod_state::auth::AuthRefusal;
use synod_topics::MAX_CALL_BYTES;
use tonic::Status;

use crate::client::Client;
use crate::server::KafkaServer;

pub(crate) async fn answer(State(server): State<Arc<KafkaServer>>, request: Request) -> Response {
    if !is_grpc(request.headers()) {
        return not_found(request.headers().clone()).await;
    }
    match call(&server, request).await {
        Ok(response) => respond_with(futures_util::stream::iter([response.to_bytes()])),
        Err(status) => status.into_http(),
    }
}

async fn call(server: &KafkaServer, mut request: Request) -> Result<Bytes, Status> {
    // With etcd's messages, clients know when to log in again or to try another node.
    let rejected = |error: RequestError| Status::from(Rejection::from(error));
    let who = match request.extensions_mut().remove() {
        None => Identity::Nobody,
        Some(Sender(Ok(Identity::Nobody))) => return Err(rejected(AuthRefusal::UserEmpty.into())),
        Some(Sender(who)) => who.map_err(|refusal| rejected(refusal.into()))?,
    };
    let message = read_message(request.into_body(), MAX_CALL_BYTES).await.ok_or_else(|| {
        Status::invalid_argument(format!("the request is malformed or over {MAX_CALL_BYTES} bytes"))
    })?;
    if !server.port.wait_until_ready().await {
        return Err(rejected(RequestError::NoLeader));
    }
    let result = server.broker.call(&Client::new(server, who, None), message).await;
    result.map_err(|reason| match reason {
        CloseReason::NotAuthenticated => rejected(AuthRefusal::InvalidToken.into()),
        CloseReason::Unavailable | CloseReason::Behind => rejected(RequestError::NoLeader),
        other => Status::invalid_argument(other.to_string()),
    })
}
