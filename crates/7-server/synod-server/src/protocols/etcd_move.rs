//! The gRPC method through which `synod move` copies an etcd into the key-value store. Only root may call it.

use std::io;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use synod_api::etcd::Rejection;
use synod_api::etcd::service::is_grpc;
use synod_base::Wire;
use synod_base::limits::LARGEST_REQUEST_BYTES;
use synod_client::NodeHandle;
use synod_net::grpc_frames::{read_message, respond_with};
use synod_net::response::text;
use synod_node::{Request as NodeRequest, Response as NodeResponse};
use synod_protocol::{Context, Protocol, Service, Sockets};
use synod_state::auth::AuthQuestion;
use synod_state::kv::follow::{FOLLOW_PATH, FollowRefusal, FollowResult};
use tonic::Status;

use super::tables::permissions::caller;
use crate::methods::post;

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let routes = axum::Router::new().route(FOLLOW_PATH, post(answer));
    Ok(Service::new(routes.with_state(context.node.clone())))
}

async fn answer(State(node): State<NodeHandle>, request: Request) -> Response {
    if !is_grpc(request.headers()) {
        return text(StatusCode::NOT_FOUND, "404 page not found\n");
    }
    match follow(&node, request).await {
        Ok(result) => respond_with(futures_util::stream::iter([result.to_bytes()])),
        Err(rejection) => Status::from(rejection).into_http(),
    }
}

async fn follow(node: &NodeHandle, mut request: Request) -> Result<FollowResult, Rejection> {
    let node = node.on_behalf_of(caller(request.extensions_mut().remove())?.unwrap_or_default());
    node.authorize(AuthQuestion::IsRoot).await?;
    let Some(command) = read_message(request.into_body(), LARGEST_REQUEST_BYTES).await else {
        return Ok(Err(FollowRefusal::Invalid("the request is malformed or above 10 MiB".into())));
    };
    match node.request(NodeRequest::Follow(command)).await?.1 {
        NodeResponse::Follow(result) => Ok(result),
        _ => Err(Rejection::UnexpectedAnswer),
    }
}
