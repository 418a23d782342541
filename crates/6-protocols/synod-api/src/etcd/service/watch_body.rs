//! Encodes the responses of a watch stream. tonic's encoder keeps a buffer of the size of the largest
//! message for as long as a stream is open, which no memory budget counts.
//!
//! The service returns an empty response with a [`WatchBody`] extension, which [`stream`] makes the body.

use std::sync::{Arc, Mutex};
use std::task::Poll;

use bytes::{BufMut, Bytes};
use futures_util::stream::{BoxStream, StreamExt, poll_fn};
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use synod_proto::etcdserverpb::WatchResponse;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

use super::large_range::too_long;

/// An extension must be `Clone` and `Sync`.
#[derive(Clone)]
pub(super) struct WatchBody(Arc<Mutex<Body>>);

impl WatchBody {
    pub(super) fn new(mut responses: BoxStream<'static, Result<WatchResponse, Status>>) -> Self {
        let (mut end, mut has_ended) = (None::<Status>, false);
        let frames = poll_fn(move |context| {
            let mut data = Vec::new();
            while end.is_none() && data.len() < FRAME_BYTES {
                end = match responses.poll_next_unpin(context) {
                    Poll::Ready(Some(next)) => next.and_then(|one| encode(&one, &mut data)).err(),
                    Poll::Ready(None) => Some(Status::ok("")),
                    Poll::Pending => break,
                };
            }
            if !data.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(Bytes::from(data)))));
            }
            let Some(status) = &end else { return Poll::Pending };
            if std::mem::replace(&mut has_ended, true) {
                return Poll::Ready(None);
            }
            let mut trailers = http::HeaderMap::new();
            Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
        });
        WatchBody(Arc::new(Mutex::new(Body::new(StreamBody::new(frames)))))
    }
}

/// Replaces the body if the response has a [`WatchBody`] extension.
pub(super) fn stream(mut response: http::Response<Body>) -> http::Response<Body> {
    if let Some(WatchBody(body)) = response.extensions_mut().remove::<WatchBody>() {
        *response.body_mut() = std::mem::take(&mut *body.lock().expect("it is locked only here"));
    }
    response
}

fn encode(response: &WatchResponse, data: &mut Vec<u8>) -> Result<(), Status> {
    let length = u32::try_from(response.encoded_len()).map_err(|_| too_long())?;
    data.reserve(1 + size_of::<u32>() + length as usize);
    data.put_u8(0);
    data.put_u32(length);
    response.encode(data).expect("a vector has room");
    Ok(())
}

/// Responses that are ready share a frame up to this size.
const FRAME_BYTES: usize = 32 * 1024;
