//! Middleware that rejects non-gRPC requests, and messages that are too large or too deeply nested.
//!
//! These services share a port with web pages. A browser lets any site send a form or plain text there
//! without a CORS preflight, but not a gRPC content type. All other content types therefore get a 404.
//!
//! A message whose length prefix exceeds `max_bytes` is rejected with the code and text of etcd's gRPC
//! library. tonic's own limit would return "out of range", which clients interpret as a compacted revision.
//! A transaction that exceeds the decoder's recursion limit gets the same error as one that validation
//! finds too deep.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::{Either, MapOk, Ready, TryFutureExt, ready as at_once};
use http_body::{Body as HttpBody, Frame};
use synod_request::kv::Refusal;
use tonic::body::Body;
use tonic::codegen::{Service, StdError, http};
use tonic::server::NamedService;
use tonic::{Code, Status};

use super::{large_range, watch_body};
use crate::etcd::Rejection;

/// Applies these checks to the requests of a service.
#[derive(Clone, Debug)]
pub(super) struct MessageLimit<S> {
    pub(super) service: S,
    /// Per message, not per stream.
    pub(super) max_bytes: usize,
}

impl<S: NamedService> NamedService for MessageLimit<S> {
    const NAME: &'static str = S::NAME;
}

type Response = http::Response<Body>;

impl<S> Service<http::Request<Body>> for MessageLimit<S>
where
    S: Service<http::Request<LimitedBody>, Response = Response>,
{
    type Response = Response;
    type Error = S::Error;
    type Future =
        Either<Ready<Result<Response, S::Error>>, MapOk<S::Future, fn(Response) -> Response>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if !is_grpc(request.headers()) {
            return Either::Left(at_once(Ok(not_found())));
        }
        let checker = LengthChecker::new(self.max_bytes);
        let request = request.map(|body| LimitedBody { body, checker });
        Either::Right(self.service.call(request).map_ok(finish))
    }
}

/// Whether the request has a gRPC content type.
#[must_use]
pub fn is_grpc(headers: &http::HeaderMap) -> bool {
    let content_type = headers.get(http::header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// The same response as for an unknown HTTP path.
fn not_found() -> Response {
    let text = "404 page not found\n".to_owned();
    let mut response = http::Response::new(Body::new(text));
    *response.status_mut() = http::StatusCode::NOT_FOUND;
    let content_type = http::HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(http::header::CONTENT_TYPE, content_type);
    response
}

fn finish(response: Response) -> Response {
    map_recursion_error(watch_body::stream(large_range::stream(response)))
}

/// Replaces the decoder's recursion error, which has another code and a long list of field names.
fn map_recursion_error(response: Response) -> Response {
    // Only a trailers-only response has a status in its headers.
    match Status::from_header_map(response.headers()) {
        Some(status)
            if status.code() == Code::Internal
                && status.message().ends_with("recursion limit reached") =>
        {
            Status::from(Rejection::from(Refusal::TooDeep)).into_http()
        }
        _ => response,
    }
}

/// A body that fails at the first length prefix that exceeds the limit.
pub(super) struct LimitedBody {
    body: Body,
    checker: LengthChecker,
}

impl HttpBody for LimitedBody {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let frame = match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
            Some(frame) => frame?,
            None => return Poll::Ready(None),
        };
        if let Some(data) = frame.data_ref() {
            self.checker.follow(data)?;
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

/// Tracks message boundaries across the frames of a body.
struct LengthChecker {
    max_bytes: usize,
    /// The compression flag and length, of which `prefix_bytes` have arrived.
    prefix: [u8; 5],
    prefix_bytes: usize,
    /// Remaining in the current message.
    bytes_left: usize,
}

impl LengthChecker {
    fn new(max_bytes: usize) -> Self {
        LengthChecker { max_bytes, prefix: [0; 5], prefix_bytes: 0, bytes_left: 0 }
    }

    fn follow(&mut self, mut data: &[u8]) -> Result<(), Status> {
        while !data.is_empty() {
            if self.bytes_left > 0 {
                let taken = self.bytes_left.min(data.len());
                self.bytes_left -= taken;
                data = &data[taken..];
                continue;
            }
            let taken = (self.prefix.len() - self.prefix_bytes).min(data.len());
            self.prefix[self.prefix_bytes..][..taken].copy_from_slice(&data[..taken]);
            self.prefix_bytes += taken;
            data = &data[taken..];
            if self.prefix_bytes == self.prefix.len() {
                self.prefix_bytes = 0;
                let [_, length @ ..] = self.prefix;
                self.bytes_left = u32::from_be_bytes(length) as usize;
                if self.bytes_left > self.max_bytes {
                    return Err(Status::resource_exhausted(format!(
                        "grpc: received message larger than max ({} vs. {})",
                        self.bytes_left, self.max_bytes
                    )));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::MAX_DECODED_BYTES;
    use super::*;

    #[test]
    fn lengths_are_found_wherever_a_body_is_cut() {
        let message = |length: usize| {
            let mut bytes = vec![0];
            bytes.extend((length as u32).to_be_bytes());
            bytes
        };
        let mut body = message(3);
        body.extend(b"abc");
        body.extend(message(0));
        body.extend(message(MAX_DECODED_BYTES));
        body.extend(vec![0; MAX_DECODED_BYTES]);
        let fits = body.len();
        body.extend(message(MAX_DECODED_BYTES + 1));
        for chunk in [1, 2, 3, 7, 4096, body.len()] {
            let mut checker = LengthChecker::new(MAX_DECODED_BYTES);
            assert!(body[..fits].chunks(chunk).all(|data| checker.follow(data).is_ok()));
            let refused = body[fits..].chunks(chunk).find_map(|data| checker.follow(data).err());
            let refused = refused.expect("one byte too many");
            assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
            assert_eq!(
                refused.message(),
                "grpc: received message larger than max (2097153 vs. 2097152)"
            );
        }
    }
}
