//! The gRPC method that tells a client which routers still use a draining instance.

use axum::Router;
use axum::extract::{Request, State};
use axum::response::Response;
use synod_api::etcd::Rejection;
use synod_api::etcd::service::is_grpc;
use synod_client::{ClientError, Embedded, NodeHandle};
use synod_net::grpc_frames::{read_message, respond_with};
use synod_net::response::not_found;
use synod_node::Identity;
use synod_protocol::Context;
use synod_registry::{Registry, RegistryError, USERS_PATH};
use tonic::Status;

use crate::methods::post;
use crate::protocols::tables::permissions::caller;

pub(super) fn routes(context: &Context) -> Router {
    Router::new().route(USERS_PATH, post(answer)).with_state(context.node.clone())
}

async fn answer(State(node): State<NodeHandle>, request: Request) -> Response {
    let (mut parts, body) = request.into_parts();
    if !is_grpc(&parts.headers) {
        return not_found(parts.headers).await;
    }
    let who = match caller(parts.extensions.remove()) {
        Ok(who) => who.unwrap_or(Identity::Nobody),
        Err(error) => return Status::from(Rejection::from(error)).into_http(),
    };
    let Some((service, id)) = read_message::<(String, String)>(body, MAX_CALL_BYTES).await else {
        return Status::invalid_argument("the call is malformed or too large").into_http();
    };
    let registry = Registry::new(&Embedded::new(node.on_behalf_of(who)));
    match registry.answer_users_call(&service, &id).await {
        Ok(reply) => respond_with(futures_util::stream::iter([reply])),
        // With etcd's messages, the client knows when to log in again or to try another node.
        Err(RegistryError::Client(ClientError::Request(error))) => {
            Status::from(Rejection::from(error)).into_http()
        }
        Err(error) => Status::internal(error.to_string()).into_http(),
    }
}

const MAX_CALL_BYTES: usize = 64 * 1024;
