//! Counts the bodies of requests and responses in their connection's memory account.
//!
//! Nothing waits here. An HTTP/2 stream that is not read fills its connection's window, and would block the
//! other streams, lease renewals among them. So a large request is refused while the budget is overdrawn,
//! and so is a large response to a `GET`. Handlers that produce bulk data wait before they produce it.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use axum::BoxError;
use axum::body::Body;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use hyper::body::Incoming;
use hyper::header::{HeaderValue, RETRY_AFTER};
use hyper::service::Service;
use hyper::{Method, Request, Response, StatusCode};
use synod_api::etcd::Rejection;
use synod_api::etcd::service::is_grpc;
use synod_base::memory::{MemoryExhausted, Reservation, SMALL_BYTES};
use synod_base::{MemoryBudget, lock};
use synod_client::audit::{Scope, Sink};
use synod_request::RequestError;
use tonic::Status;

use super::audited::AuditedRequest;
use super::calls::{BoxedAnswer, Calls};
use crate::api_error::{API_PREFIX, error_response, normalize};
use crate::response::text;

/// [`Calls`], with the bodies counted, and each request in an audit scope.
pub(super) struct CountedCalls {
    pub calls: Calls,
    pub audit: Arc<dyn Sink>,
    pub account: Arc<MemoryBudget>,
}

impl Service<Request<Incoming>> for CountedCalls {
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = CountedAnswer;

    fn call(&self, mut request: Request<Incoming>) -> CountedAnswer {
        let (account, is_grpc) = (self.account.clone(), is_grpc(request.headers()));
        let memory = RequestMemory(Arc::new(Shared { account, state: Mutex::default() }));
        if !is_grpc {
            request.extensions_mut().insert(memory.clone());
        }
        let can_refuse_response = request.method() == Method::GET
            && !MONITORING_PATHS.iter().any(|path| request.uri().path().starts_with(path));
        let is_api = !is_grpc
            && request.method() != Method::HEAD
            && request.uri().path().starts_with(API_PREFIX);
        let request =
            request.map(|body| RequestBody { body, read_bytes: 0, memory: memory.clone() });
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let mut audited = AuditedRequest { scope: Scope::new(self.audit.clone()), method, uri };
        let mut answer = audited.scope.enter(|| self.calls.call(request));
        if is_api {
            answer = Box::pin(async move { Ok(normalize(answer.await?).await) });
        }
        CountedAnswer { answer, audited, memory, is_grpc, is_api, can_refuse_response }
    }
}

/// The memory of one request. It is an extension of every request other than gRPC's.
#[derive(Clone)]
pub struct RequestMemory(Arc<Shared>);

struct Shared {
    account: Arc<MemoryBudget>,
    state: Mutex<State>,
}

#[derive(Default)]
enum State {
    #[default]
    Small,
    Counted(Reservation),
    Refused,
    /// The handler makes its own reservations.
    Streaming,
    Answered,
}

impl RequestMemory {
    /// For a handler that streams its bodies: stops counting them, and returns the connection's account.
    pub fn into_account(self) -> MemoryBudget {
        *lock(&self.0.state) = State::Streaming;
        MemoryBudget::clone(&self.0.account)
    }

    fn on_read(&self, bytes: usize) -> Result<(), MemoryExhausted> {
        let mut state = lock(&self.0.state);
        if matches!(*state, State::Small | State::Counted(_)) {
            self.0.account.admit(|| bytes).inspect_err(|_| *state = State::Refused)?;
            match &mut *state {
                State::Counted(reservation) => reservation.resize(bytes),
                small => *small = State::Counted(self.0.account.charge(bytes)),
            }
        }
        Ok(())
    }
}

/// A request's body. What has been read of it counts until the response begins.
pub struct RequestBody {
    body: Incoming,
    read_bytes: usize,
    memory: RequestMemory,
}

impl RequestBody {
    fn on_end(&self) {
        if self.read_bytes > SMALL_BYTES
            && let State::Counted(reservation) = &mut *lock(&self.memory.0.state)
        {
            reservation.set_waits_for_client(false);
        }
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose()?;
        let bytes = frame.as_ref().and_then(Frame::data_ref).map_or(0, Bytes::len);
        self.read_bytes = self.read_bytes.saturating_add(bytes);
        if bytes > 0 && self.read_bytes > SMALL_BYTES {
            self.memory.on_read(self.read_bytes.min(MAX_COUNTED_BYTES))?;
        }
        if frame.is_none() {
            self.on_end();
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        self.on_end();
    }
}

pub(super) struct CountedAnswer {
    answer: BoxedAnswer,
    audited: AuditedRequest,
    memory: RequestMemory,
    is_grpc: bool,
    is_api: bool,
    can_refuse_response: bool,
}

impl Future for CountedAnswer {
    type Output = Result<Response<ResponseBody>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let CountedAnswer { answer, audited, .. } = &mut *self;
        let Ok(response) = ready!(audited.scope.enter(|| answer.as_mut().poll(context)));
        let scope = audited.finish(&response);
        let account = self.memory.0.account.clone();
        let length = || response.body().size_hint().lower() as usize;
        let state = std::mem::replace(&mut *lock(&self.memory.0.state), State::Answered);
        let (response, account) = match state {
            State::Streaming if length() == 0 => (response, None),
            State::Refused => (refusal(self.is_grpc, self.is_api), None),
            _ if self.can_refuse_response && account.admit(length).is_err() => {
                (refusal(false, self.is_api), None)
            }
            _ => (response, Some(account)),
        };
        Poll::Ready(Ok(response.map(|body| ResponseBody { body, scope, sent_bytes: 0, account })))
    }
}

fn refusal(is_grpc: bool, is_api: bool) -> Response<Body> {
    if is_grpc {
        return Status::from(Rejection::from(RequestError::Overloaded)).into_http();
    }
    let mut response = match is_api {
        true => error_response(StatusCode::SERVICE_UNAVAILABLE, &MemoryExhausted.to_string()),
        false => text(StatusCode::SERVICE_UNAVAILABLE, format!("{MemoryExhausted}\n")),
    };
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    response
}

/// A response's body. Each frame counts until it has been written to the socket.
pub(super) struct ResponseBody {
    body: Body,
    scope: Scope,
    sent_bytes: usize,
    account: Option<Arc<MemoryBudget>>,
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let ResponseBody { body, scope, .. } = &mut *self;
        let mut frame = ready!(scope.enter(|| Pin::new(body).poll_frame(context)));
        if let Some(Ok(frame)) = &mut frame
            && let Some(data) = frame.data_mut()
        {
            self.sent_bytes = self.sent_bytes.saturating_add(data.len());
            if self.sent_bytes > SMALL_BYTES
                && let Some(account) = &self.account
            {
                *data = account.charge(data.len()).attach(std::mem::take(data));
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Operators need these most when memory is short.
const MONITORING_PATHS: [&str; 2] = ["/metrics", "/console"];
/// No handler keeps more of a body.
const MAX_COUNTED_BYTES: usize = 16 * 1024 * 1024;
