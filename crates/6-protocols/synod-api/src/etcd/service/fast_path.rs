//! The fast path for Put, Range and Txn, which are nearly all of a store's load.
//!
//! A message that arrives in one frame is decoded in place, and its response gets an exactly sized buffer.
//! This skips the router, the codec's buffers and streams, but calls the same `EtcdService`. Any other
//! request (fragmented, compressed, too large or malformed) is passed to tonic unchanged.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes};
use futures_util::{StreamExt, stream};
use http_body::{Body as HttpBody, Frame};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use prost::Message;
use synod_client::NodeHandle;
use synod_proto::etcdserverpb::kv_server::KvServer;
use tonic::body::Body;
use tonic::codegen::http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use tonic::codegen::{Service, http};
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::{Response, Status};

use super::identity::sender;
use super::message_limit::MessageLimit;
use super::{EtcdService, MESSAGE_OVERHEAD_BYTES, is_grpc, large_range};

/// A method that has a fast path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FastCall {
    /// `KV.Put`.
    Put,
    /// `KV.Range`.
    Range,
    /// `KV.Txn`.
    Txn,
}

impl FastCall {
    /// Classifies a request; `None` if it is not eligible.
    pub fn of<B>(request: &http::Request<B>) -> Option<Self> {
        let call = match request.uri().path() {
            "/etcdserverpb.KV/Put" => FastCall::Put,
            "/etcdserverpb.KV/Range" => FastCall::Range,
            "/etcdserverpb.KV/Txn" => FastCall::Txn,
            _ => return None,
        };
        let headers = request.headers();
        let is_plain = is_grpc(headers) && !headers.contains_key(&ENCODING);
        (is_plain && request.method() == http::Method::POST).then_some(call)
    }
}

/// Serves [`FastCall`]s with the same responses as [`routes`](super::routes).
#[derive(Debug)]
pub struct FastPath {
    kv: EtcdService,
    slow_path: MessageLimit<KvServer<EtcdService>>,
}

/// Frames already read from a body, which must be replayed on the slow path.
type BufferedFrames = Vec<Result<Frame<Bytes>, Status>>;

impl FastPath {
    /// Creates the fast path for a node with this request size limit.
    #[must_use]
    pub fn new(node: &NodeHandle, max_request_bytes: usize) -> Self {
        let max_bytes = max_request_bytes + MESSAGE_OVERHEAD_BYTES;
        let kv = EtcdService { node: node.clone() };
        let service = KvServer::new(kv.clone()).max_decoding_message_size(max_bytes);
        FastPath { kv, slow_path: MessageLimit { service, max_bytes } }
    }

    /// Serves a request that [`FastCall::of`] classified as `call`.
    pub async fn answer(
        &self,
        call: FastCall,
        mut request: http::Request<Body>,
    ) -> http::Response<Body> {
        let taken = match self.only_message(request.body_mut()).await {
            Ok(data) => {
                macro_rules! if_it_decodes {
                    ($method:ident) => {
                        if let Ok(message) = Message::decode(data.slice(PREFIX_BYTES..)) {
                            let sender = sender(request.extensions());
                            // The next request reuses their memory while it is in the CPU's cache.
                            drop((request, data));
                            return respond(self.kv.$method(sender, message).await);
                        }
                    };
                }
                match call {
                    FastCall::Put => if_it_decodes!(put_by),
                    FastCall::Range => if_it_decodes!(range_by),
                    FastCall::Txn => if_it_decodes!(txn_by),
                }
                vec![Ok(Frame::data(data))]
            }
            Err(taken) => taken,
        };
        // Boxed, because this future is copied for every request.
        Box::pin(self.answer_with_tonic(request, taken)).await
    }

    async fn answer_with_tonic(
        &self,
        request: http::Request<Body>,
        taken: BufferedFrames,
    ) -> http::Response<Body> {
        let whole = |rest| StreamBody::new(stream::iter(taken).chain(BodyStream::new(rest)));
        let mut slow_path = self.slow_path.clone();
        let Ok(()) = poll_fn(|cx| slow_path.poll_ready(cx)).await;
        let Ok(answer) = slow_path.call(request.map(|rest| Body::new(whole(rest)))).await;
        answer
    }

    /// Returns the message with its prefix if the body is exactly one message in one frame.
    async fn only_message(&self, body: &mut Body) -> Result<Bytes, BufferedFrames> {
        let data = match body.frame().await {
            Some(Ok(frame)) => frame.into_data().map_err(|trailers| vec![Ok(trailers)])?,
            other => return Err(Vec::from_iter(other)),
        };
        if !self.is_one_message(&data) {
            return Err(vec![Ok(Frame::data(data))]);
        }
        while !body.is_end_stream() {
            match body.frame().await {
                None => *body = Body::empty(),
                // Some clients end a request with an empty frame.
                Some(Ok(frame)) if frame.data_ref().is_some_and(Bytes::is_empty) => {}
                Some(more) => return Err(vec![Ok(Frame::data(data)), more]),
            }
        }
        Ok(data)
    }

    fn is_one_message(&self, data: &[u8]) -> bool {
        let Some((&[0, length @ ..], message)) = data.split_first_chunk::<PREFIX_BYTES>() else {
            return false;
        };
        let length = u32::from_be_bytes(length) as usize;
        length == message.len() && length <= self.slow_path.max_bytes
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

/// The body of a successful response. The variant is the next frame to send.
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

/// gRPC's message prefix: a compression flag and the length.
const PREFIX_BYTES: usize = 5;

static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
