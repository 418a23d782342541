//! What is refused before a service sees it: what is no call, and messages that are too long or nested too
//! deep.
//!
//! Whoever serves these services serves pages at the same port. A browser lets any page send a form or plain
//! text there without asking, but nothing that calls itself gRPC: only that is a call, the rest finds
//! nothing.
//!
//! Each message of a gRPC body is announced by its length. What announces more than `max_bytes`
//! is refused then, with the code and the words of etcd's own gRPC library; tonic's own bound would say
//! "out of range", which clients take for a revision that was compacted. And a transaction that is nested
//! deeper than the decoder goes is told the same as one that the state refuses.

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

use super::large_range;
use crate::etcd::Rejection;

/// A service whose requests are held to the bounds.
#[derive(Clone, Debug)]
pub(super) struct MessageLimit<S> {
    pub(super) service: S,
    /// Of one message.
    pub(super) max_bytes: usize,
}

impl<S: NamedService> NamedService for MessageLimit<S> {
    const NAME: &'static str = S::NAME;
}

type Response = http::Response<Body>;

impl<S> Service<http::Request<Body>> for MessageLimit<S>
where
    S: Service<http::Request<Measured>, Response = Response>,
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
            return Either::Left(at_once(Ok(nothing_here())));
        }
        let announced = Announced::new(self.max_bytes);
        let request = request.map(|body| Measured { body, announced });
        Either::Right(self.service.call(request).map_ok(finish))
    }
}

/// Whether a request with these headers is a call of gRPC.
#[must_use]
pub fn is_grpc(headers: &http::HeaderMap) -> bool {
    let content_type = headers.get(http::header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// As any path of HTTP that is not there.
fn nothing_here() -> Response {
    let text = "404 page not found\n".to_owned();
    let mut response = http::Response::new(Body::new(text));
    *response.status_mut() = http::StatusCode::NOT_FOUND;
    let content_type = http::HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(http::header::CONTENT_TYPE, content_type);
    response
}

fn finish(response: Response) -> Response {
    tell_depth(large_range::stream(response))
}

/// The decoder has a code of its own for a message that is nested too deep, and a long list of names.
fn tell_depth(response: Response) -> Response {
    // Only an answer that is nothing but a refusal has a status here.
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

/// A body that ends with an error where it announces too long a message.
pub(super) struct Measured {
    body: Body,
    announced: Announced,
}

impl HttpBody for Measured {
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
            self.announced.follow(data)?;
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

/// Where in a row of messages a body has got to.
struct Announced {
    max_bytes: usize,
    /// Whether the message is packed, and its length, as far as they have come.
    prefix: [u8; 5],
    prefix_bytes: usize,
    /// Of the present message.
    bytes_left: usize,
}

impl Announced {
    fn new(max_bytes: usize) -> Self {
        Announced { max_bytes, prefix: [0; 5], prefix_bytes: 0, bytes_left: 0 }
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
        for piece in [1, 2, 3, 7, 4096, body.len()] {
            let mut announced = Announced::new(MAX_DECODED_BYTES);
            assert!(body[..fits].chunks(piece).all(|data| announced.follow(data).is_ok()));
            let refused = body[fits..].chunks(piece).find_map(|data| announced.follow(data).err());
            let refused = refused.expect("one byte too many");
            assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
            assert_eq!(
                refused.message(),
                "grpc: received message larger than max (2097153 vs. 2097152)"
            );
        }
    }
}
