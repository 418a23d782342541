//! gRPC's framing, for the methods whose messages are `Wire` bytes instead of protobuf.

use std::convert::Infallible;

use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use synod_base::Wire;
use tonic::Status;

use crate::response::respond;

/// The only message of a request. `None` if it is malformed, compressed or too long.
pub async fn read_message<T: Wire>(body: Body, max_bytes: usize) -> Option<T> {
    let body = to_bytes(body, PREFIX_BYTES + max_bytes).await.ok()?;
    let (&[compressed, length @ ..], message) = body.split_first_chunk::<PREFIX_BYTES>()?;
    let is_whole = compressed == 0 && u32::from_be_bytes(length) as usize == message.len();
    is_whole.then(|| T::from_bytes(body.slice(PREFIX_BYTES..)).ok())?
}

/// A response with these messages and the status OK.
pub fn respond_with(messages: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let data = messages.map(|message| Frame::data(frame(&message).into()));
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    let frames = data.chain(stream::iter([Frame::trailers(trailers)])).map(Ok::<_, Infallible>);
    respond(StatusCode::OK, "application/grpc", Body::new(StreamBody::new(frames)))
}

/// Puts the prefix before a message of less than 4 GiB.
pub fn frame(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

/// Before a message: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;
