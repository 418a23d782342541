//! The responses that the gateway makes itself. They repeat nothing from the request, and name no address.

use std::time::Duration;

use bytes::Bytes;
use h2::Reason;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use hyper::{HeaderMap, Response, StatusCode};
use synod_routing::actions::ExpandError;
use synod_routing::breaker::Unavailable;
use synod_routing::rate_limit::Denied;
use tonic::Code;

use super::grpc;
use crate::upstream::UpstreamError;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rejection {
    Malformed(&'static str),
    TargetTooLong,
    BodyTooLarge,
    SlowRequest,
    UnsupportedConnect,
    Loop,
    NoRoute,
    CallerDenied,
    RateLimited {
        retry_after: Duration,
    },
    RateLimitUnavailable,
    Unavailable(Unavailable),
    OutOfMemory,
    Unreachable,
    UpstreamFailed,
    /// The instance has reset the HTTP/2 stream.
    Reset(Reason),
    CannotBuffer,
    Timeout,
    Unauthorized,
    Forbidden,
    AuthUnavailable,
    NoSecret,
    NotFound,
    MethodNotAllowed,
    FilesUnavailable,
}

impl Rejection {
    /// The HTTP status, the gRPC status, a stable name, and a message that needs no percent-encoding.
    fn describe(self) -> (u16, Code, &'static str, &'static str) {
        use Code::{DeadlineExceeded, Internal, ResourceExhausted, Unimplemented};
        let unavailable = |name, message| (503, Code::Unavailable, name, message);
        match self {
            Self::Malformed(message) => (400, Internal, "malformed-request", message),
            Self::TargetTooLong => (414, Internal, "uri-too-long", "the URI exceeds 32 KiB"),
            Self::BodyTooLarge => {
                (413, ResourceExhausted, "body-too-large", "the body exceeds the route's limit")
            }
            Self::SlowRequest => {
                (408, DeadlineExceeded, "slow-request", "the request body arrived too slowly")
            }
            Self::UnsupportedConnect => {
                (501, Unimplemented, "unsupported", "CONNECT is supported only for WebSocket")
            }
            Self::Loop => (508, Internal, "loop", "the route leads back to a gateway"),
            Self::NoRoute => {
                (404, Unimplemented, "no-route", "no route matches this host and path")
            }
            Self::CallerDenied => {
                (403, Code::PermissionDenied, "mesh-denied", "no rule of the mesh allows this call")
            }
            Self::RateLimited { .. } => {
                (429, ResourceExhausted, "rate-limited", "the rate limit is exceeded")
            }
            Self::RateLimitUnavailable => {
                unavailable("rate-limit-unavailable", "this gateway has no share of the rate limit")
            }
            Self::Unavailable(Unavailable::NoInstance) => {
                unavailable("no-instance", "the service has no healthy instance")
            }
            Self::Unavailable(Unavailable::Overloaded) => {
                unavailable("overloaded", "the service has too many open requests")
            }
            Self::Unavailable(Unavailable::CircuitOpen) => {
                unavailable("circuit-open", "the service keeps failing; try again later")
            }
            Self::OutOfMemory => {
                unavailable("out-of-memory", "the gateway has too many large transfers")
            }
            Self::Unreachable => unavailable("unreachable", "cannot connect to the service"),
            Self::UpstreamFailed => {
                (502, Code::Unavailable, "upstream-failed", "no valid response from the service")
            }
            Self::Reset(reason) => (
                502,
                grpc::code_of_reset(reason),
                "upstream-failed",
                "the service has reset the stream",
            ),
            Self::Unauthorized => {
                (401, Code::Unauthenticated, "unauthorized", "valid credentials are required")
            }
            Self::Forbidden => (403, Code::PermissionDenied, "forbidden", "access is denied"),
            Self::AuthUnavailable => {
                unavailable("auth-unavailable", "cannot check the credentials now")
            }
            Self::NoSecret => {
                unavailable("no-secret", "a secret of this route is missing or invalid")
            }
            Self::NotFound => (404, Unimplemented, "not-found", "there is no such file"),
            Self::MethodNotAllowed => (405, Unimplemented, "method-not-allowed", "use GET or HEAD"),
            Self::FilesUnavailable => {
                unavailable("files-unavailable", "the gateway cannot read the file")
            }
            Self::CannotBuffer => {
                unavailable("cannot-buffer", "the gateway has no room for the request body")
            }
            Self::Timeout => {
                (504, DeadlineExceeded, "timeout", "the service did not respond in time")
            }
        }
    }

    pub fn status(self) -> u16 {
        self.describe().0
    }

    pub fn name(self) -> &'static str {
        self.describe().2
    }

    /// Whether the rest of an HTTP/1 connection cannot be trusted.
    pub fn closes_connection(self) -> bool {
        matches!(self.status(), 400 | 408 | 413 | 414 | 501) || self == Self::CannotBuffer
    }

    pub fn grpc_trailers(self) -> HeaderMap {
        let (_, code, _, message) = self.describe();
        let mut trailers = HeaderMap::new();
        trailers.insert(grpc::STATUS, (code as i32).into());
        trailers.insert("grpc-message", HeaderValue::from_static(message));
        trailers
    }

    pub fn response(self, is_grpc: bool) -> Response<Bytes> {
        let (status, _, name, message) = self.describe();
        let mut response = Response::default();
        let content_type = if is_grpc {
            *response.headers_mut() = self.grpc_trailers();
            "application/grpc"
        } else {
            *response.status_mut() =
                StatusCode::from_u16(status).expect("the table has valid codes");
            *response.body_mut() = format!("{message}\n").into();
            "text/plain"
        };
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        headers.insert(ERROR_HEADER, HeaderValue::from_static(name));
        if self == Rejection::MethodNotAllowed {
            headers.insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        }
        if let Rejection::RateLimited { retry_after } = self {
            let seconds = (retry_after.as_secs_f64().ceil() as u64).max(1);
            headers.insert(RETRY_AFTER, seconds.into());
            headers.insert("ratelimit-remaining", 0.into());
            headers.insert("ratelimit-reset", seconds.into());
        }
        response
    }
}

impl From<ExpandError> for Rejection {
    fn from(error: ExpandError) -> Self {
        match error {
            ExpandError::Path => Rejection::Malformed("the path cannot be rewritten"),
            ExpandError::Secret => Rejection::NoSecret,
        }
    }
}

impl From<Denied> for Rejection {
    fn from(denied: Denied) -> Self {
        match denied {
            Denied::Exceeded { retry_after } => Rejection::RateLimited { retry_after },
            Denied::NoShare => Rejection::RateLimitUnavailable,
        }
    }
}

impl From<Unavailable> for Rejection {
    fn from(reason: Unavailable) -> Self {
        Rejection::Unavailable(reason)
    }
}

impl From<&UpstreamError> for Rejection {
    fn from(error: &UpstreamError) -> Self {
        match error {
            UpstreamError::Http2(error) if error.is_reset() && error.is_remote() => {
                error.reason().map_or(Rejection::UpstreamFailed, Rejection::Reset)
            }
            _ => Rejection::UpstreamFailed,
        }
    }
}

pub(super) const ERROR_HEADER: &str = "synod-gateway-error";
