//! The short way of the three calls that are nearly all of a store's load: Put, Range and Txn.
//!
//! A request whose message comes in one piece is decoded where it lies, and its answer gets a buffer
//! of its own size: no router, no codec's buffers, no streams. It reaches the same [`KvService`]. Every other
//! request (in pieces, packed, too long, malformed) goes to tonic as it came, and is answered there.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes};
use futures_util::{StreamExt, stream};
use http_body::{Body as HttpBody, Frame};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use prost::Message;
use synod_client::NodeHandle;
use synod_proto::etcdserverpb::kv_server::{Kv, KvServer};
use tonic::body::Body;
use tonic::codegen::http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use tonic::codegen::{Service, http};
use tonic::metadata::{GRPC_CONTENT_TYPE, MetadataMap};
use tonic::{Request, Response, Status};

use super::message_limit::MessageLimit;
use super::{KvService, MESSAGE_OVERHEAD_BYTES, is_grpc, large_range};

/// A call that can take the short way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShortCall {
    /// `KV.Put`.
    Put,
    /// `KV.Range`.
    Range,
    /// `KV.Txn`.
    Txn,
}

impl ShortCall {
    /// Which of them a request is.
    pub fn of<B>(request: &http::Request<B>) -> Option<Self> {
        let call = match request.uri().path() {
            "/etcdserverpb.KV/Put" => ShortCall::Put,
            "/etcdserverpb.KV/Range" => ShortCall::Range,
            "/etcdserverpb.KV/Txn" => ShortCall::Txn,
            _ => return None,
        };
        let headers = request.headers();
        let is_plain = is_grpc(headers) && !headers.contains_key(&ENCODING);
        (is_plain && request.method() == http::Method::POST).then_some(call)
    }
}

/// Answers them as [`routes_for`](super::routes_for) does.
#[derive(Debug)]
pub struct Shortcut {
    kv: KvService,
    long_way: MessageLimit<KvServer<KvService>>,
}

/// What was read of a body, and has to be read again on the long way.
type Taken = Vec<Result<Frame<Bytes>, Status>>;

impl Shortcut {
    /// For a node that takes requests of so many bytes.
    #[must_use]
    pub fn new(node: &NodeHandle, max_request_bytes: usize) -> Self {
        let max_bytes = max_request_bytes + MESSAGE_OVERHEAD_BYTES;
        let kv = KvService::new(node.clone());
        let service = KvServer::new(kv.clone()).max_decoding_message_size(max_bytes);
        Shortcut { kv, long_way: MessageLimit { service, max_bytes } }
    }

    /// The answer to a request that is this call.
    pub async fn answer(
        &self,
        call: ShortCall,
        mut request: http::Request<Body>,
    ) -> http::Response<Body> {
        let mut taken = Taken::new();
        if let Some(message) = self.only_message(request.body_mut(), &mut taken).await {
            macro_rules! if_it_decodes {
                ($method:ident) => {
                    if let Ok(message) = Message::decode(message) {
                        let sender = std::mem::take(request.extensions_mut());
                        let asked = Request::from_parts(MetadataMap::new(), sender, message);
                        return respond(self.kv.$method(asked).await);
                    }
                };
            }
            match call {
                ShortCall::Put => if_it_decodes!(put),
                ShortCall::Range => if_it_decodes!(range),
                ShortCall::Txn => if_it_decodes!(txn),
            }
        }
        let whole = |rest| StreamBody::new(stream::iter(taken).chain(BodyStream::new(rest)));
        let mut long_way = self.long_way.clone();
        let Ok(()) = poll_fn(|cx| long_way.poll_ready(cx)).await;
        let Ok(answer) = long_way.call(request.map(|rest| Body::new(whole(rest)))).await;
        answer
    }

    /// The message, if the body is just that, in one piece.
    async fn only_message(&self, body: &mut Body, taken: &mut Taken) -> Option<Bytes> {
        taken.push(body.frame().await?);
        let data = taken[0].as_ref().ok()?.data_ref()?;
        let (&[0, length @ ..], message) = data.split_first_chunk::<PREFIX_BYTES>()? else {
            return None;
        };
        let length = u32::from_be_bytes(length) as usize;
        if length != message.len() || length > self.long_way.max_bytes {
            return None;
        }
        let message = data.slice(PREFIX_BYTES..);
        while !body.is_end_stream() {
            match body.frame().await {
                None => *body = Body::empty(),
                // Some clients end a request with a piece that holds nothing.
                Some(Ok(frame)) if frame.data_ref().is_some_and(Bytes::is_empty) => {}
                Some(more) => {
                    taken.push(more);
                    return None;
                }
            }
        }
        Some(message)
    }
}

fn respond(answer: Result<Response<impl Message>, Status>) -> http::Response<Body> {
    let (metadata, message, extensions) = match answer {
        Ok(answer) => answer.into_parts(),
        Err(status) => return status.into_http(),
    };
    let Ok(length) = u32::try_from(message.encoded_len()) else {
        return large_range::too_long().into_http();
    };
    let mut data = Vec::with_capacity(PREFIX_BYTES + length as usize);
    data.put_u8(0);
    data.put_u32(length);
    message.encode(&mut data).expect("a vector grows");
    let mut response = http::Response::new(Body::new(Unary::Message(data.into())));
    *response.headers_mut() = metadata.into_headers();
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    *response.extensions_mut() = extensions;
    large_range::stream(response)
}

/// The body of a call that went well, by what is sent next.
enum Unary {
    Message(Bytes),
    Trailers,
    Nothing,
}

impl HttpBody for Unary {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match std::mem::replace(&mut *self, Unary::Nothing) {
            Unary::Message(data) => {
                *self = Unary::Trailers;
                Some(Ok(Frame::data(data)))
            }
            Unary::Trailers => {
                let mut trailers = HeaderMap::with_capacity(1);
                trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
                Some(Ok(Frame::trailers(trailers)))
            }
            Unary::Nothing => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Unary::Nothing)
    }
}

/// Before a message: whether it is packed, and its length.
const PREFIX_BYTES: usize = 5;

static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
