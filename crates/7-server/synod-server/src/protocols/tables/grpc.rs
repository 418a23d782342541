//! The method that the SDK calls. Its messages are the `Wire` bytes of an `Ask` and of its result.
//!
//! Only a rejected sender gets a gRPC error status, with etcd's message, so that clients know to log in
//! again.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use http_body::Frame;
use http_body_util::StreamBody;
use synod_api::etcd::Rejection;
use synod_api::etcd::service::is_grpc;
use synod_base::Wire;
use synod_net::origin::is_cross_site;
use synod_net::response::{respond, text};
use synod_node::RequestError;
use synod_tables::{Ask, MAX_ASK_BYTES, Reply, TableError, Tables};
use tonic::Status;

use super::{TableApi, permissions};

pub(super) async fn answer(State(api): State<Arc<TableApi>>, request: Request) -> Response {
    if !is_grpc(request.headers()) || is_cross_site(&request) {
        return text(StatusCode::NOT_FOUND, "404 page not found\n");
    }
    match ask(&api, request).await {
        Ok(result) => to_response(&result),
        Err(error @ RequestError::Forbidden(_)) => Status::from(Rejection::from(error)).into_http(),
        Err(error) => to_response(&Err(TableError::Unavailable(error.to_string()))),
    }
}

async fn ask(
    api: &TableApi,
    mut request: Request,
) -> Result<Result<Reply, TableError>, RequestError> {
    let who = permissions::caller(request.extensions_mut().remove())?;
    let body = to_bytes(request.into_body(), PREFIX_BYTES + MAX_ASK_BYTES).await;
    let Some(ask) = body.ok().as_ref().and_then(read) else {
        let why =
            format!("the request is malformed, unsupported, or larger than {MAX_ASK_BYTES} bytes");
        return Ok(Err(TableError::Invalid(why)));
    };
    permissions::check(&api.node, who.as_ref(), &ask).await?;
    Ok(api.router.ask(ask).await)
}

fn read(body: &Bytes) -> Option<Ask> {
    let (&[packed, length @ ..], message) = body.split_first_chunk::<PREFIX_BYTES>()?;
    let is_whole = packed == 0 && u32::from_be_bytes(length) as usize == message.len();
    is_whole.then(|| Ask::from_bytes(body.slice(PREFIX_BYTES..)).ok())?
}

fn to_response(result: &Result<Reply, TableError>) -> Response {
    let message = result.to_bytes();
    let data = Bytes::from([&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat());
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    let frames = [Frame::data(data), Frame::trailers(trailers)].map(Ok::<_, Infallible>);
    let body = StreamBody::new(futures_util::stream::iter(frames));
    respond(StatusCode::OK, "application/grpc", Body::new(body))
}

/// Before a message: whether it is packed, and its length.
const PREFIX_BYTES: usize = 5;
