//! Streams a large range response as one gRPC message. The node knows the length prefix before it reads any
//! value, so the message is encoded in parts as the client reads, and is never in memory as a whole. A
//! stalled client costs a cursor and the parts that are on their way.
//!
//! Concatenated protobuf messages decode as one, so the parts are the header, batches of keys, and the
//! remaining fields. The service returns an empty response with a [`LargeResponse`] extension, which
//! [`stream`] turns into the body.

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::Stream;
use futures_util::stream::unfold;
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use synod_client::NodeHandle;
use synod_proto::etcdserverpb as pb;
use synod_request::kv::{LargeRange, RangePart, RangeRest};
use synod_request::{Header, Request, Response as NodeResponse};
use tonic::body::Body;
use tonic::codegen::http;
use tonic::{Response, Status};

use crate::etcd::error::{Rejection, unexpected};
use crate::etcd::header::header;
use crate::etcd::kv::key_value;

/// A response whose keys have not been read yet.
#[derive(Clone, Debug)]
struct LargeResponse {
    node: NodeHandle,
    from: Header,
    range: LargeRange,
}

/// Returns a placeholder response for [`stream`] to replace.
pub(super) fn answer(
    node: NodeHandle,
    from: Header,
    range: LargeRange,
) -> Response<pb::RangeResponse> {
    let mut response = Response::new(pb::RangeResponse::default());
    response.extensions_mut().insert(LargeResponse { node, from, range });
    response
}

/// Replaces the body if the response has a [`LargeResponse`] extension.
pub(super) fn stream(mut response: http::Response<Body>) -> http::Response<Body> {
    match response.extensions_mut().remove::<LargeResponse>() {
        None => response,
        Some(answer) => response.map(|_| Body::new(StreamBody::new(frames(answer)))),
    }
}

/// The next frame to send.
enum Next {
    Begin(LargeResponse),
    Keys { answer: LargeResponse, rest: RangeRest, bytes_left: u64 },
    End(LargeResponse),
    Trailers(Status),
}

fn frames(answer: LargeResponse) -> impl Stream<Item = Result<Frame<Bytes>, Status>> + Send {
    unfold(Some(Next::Begin(answer)), async |next| match next? {
        Next::Begin(answer) => Some(match begin(&answer) {
            Ok(data) => {
                let (rest, bytes_left) = (answer.range.rest.clone(), answer.range.listed_bytes);
                (Ok(Frame::data(data)), Some(Next::Keys { answer, rest, bytes_left }))
            }
            Err(status) => trailers(&status),
        }),
        Next::Keys { answer, rest, bytes_left } => Some(match keys(&answer, rest).await {
            Ok((data, rest)) => {
                let bytes_left = bytes_left.checked_sub(data.len() as u64);
                let next = match (rest, bytes_left) {
                    (Some(rest), Some(bytes_left)) => Next::Keys { answer, rest, bytes_left },
                    (None, Some(0)) => Next::End(answer),
                    _ => Next::Trailers(Status::internal(
                        "the response length does not match the announced length",
                    )),
                };
                (Ok(Frame::data(data)), Some(next))
            }
            Err(status) => trailers(&status),
        }),
        Next::End(answer) => {
            let end = Frame::data(end(&answer).encode_to_vec().into());
            Some((Ok(end), Some(Next::Trailers(Status::ok("")))))
        }
        Next::Trailers(status) => Some(trailers(&status)),
    })
}

/// The length of the message, and its header.
fn begin(answer: &LargeResponse) -> Result<Bytes, Status> {
    let first = pb::RangeResponse { header: header(&answer.from), ..Default::default() };
    let others = first.encoded_len() + end(answer).encoded_len();
    let length = answer.range.listed_bytes + others as u64;
    let length = u32::try_from(length).map_err(|_| too_long())?;
    let mut data = BytesMut::new();
    data.put_u8(0);
    data.put_u32(length);
    data.put(&first.encode_to_vec()[..]);
    Ok(data.freeze())
}

/// The error for a response that overflows gRPC's 32-bit length prefix.
pub(super) fn too_long() -> Status {
    Status::resource_exhausted(
        "the response exceeds the limit of 4 GiB; request a smaller range or set a limit",
    )
}

/// Encodes the next batch of keys, and returns the cursor for the rest.
async fn keys(
    answer: &LargeResponse,
    rest: RangeRest,
) -> Result<(Bytes, Option<RangeRest>), Status> {
    // The port counts the part from when it exists.
    let _reserved =
        answer.node.memory().reserve(answer.range.listed_bytes.min(PART_BYTES) as usize).await;
    match answer.node.request(Request::RangePart(rest)).await {
        Ok((_, NodeResponse::RangePart(RangePart { kvs, rest }))) => {
            let kvs = kvs.into_iter().map(key_value).collect();
            let part = pb::RangeResponse { kvs, ..Default::default() };
            Ok((part.encode_to_vec().into(), rest))
        }
        other => {
            let rejection = unexpected::<()>(other).err();
            Err(rejection.unwrap_or(Rejection::UnexpectedAnswer).into())
        }
    }
}

/// The fields that follow the keys.
fn end(answer: &LargeResponse) -> pb::RangeResponse {
    let LargeRange { count, more, .. } = answer.range;
    pb::RangeResponse { count, more, ..Default::default() }
}

/// The last frame, with the gRPC status.
fn trailers(status: &Status) -> (Result<Frame<Bytes>, Status>, Option<Next>) {
    let mut headers = http::HeaderMap::new();
    let added = status.add_header(&mut headers);
    (added.map(|()| Frame::trailers(headers)), None)
}

/// The estimate for a part: most are smaller, and one with a large value is larger.
const PART_BYTES: u64 = 1024 * 1024;
