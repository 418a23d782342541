//! A channel's state for one instance: its connection, calls in flight and outlier ejection.

use std::error::Error;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use synod_base::{Backoff, lock};
use synod_client::Access;
use synod_client::remote::connect_for_http2;
use tokio::time::{Instant, timeout};

use crate::options::ChannelOptions;
use crate::replay::ReplayBody;

#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) address: String,
    open: AtomicU32,
    /// Consecutive calls that were canceled before any response.
    abandoned_calls: AtomicU32,
    /// Locked while connecting, so that concurrent calls share the outcome.
    connection: tokio::sync::Mutex<Option<SendRequest<ReplayBody>>>,
    ejection: Mutex<Option<Ejection>>,
}

#[derive(Clone, Debug)]
struct Ejection {
    at: Instant,
    /// How long other instances are preferred. Doubles if the instance fails again afterward.
    duration: Duration,
    /// Earlier ejections since the last success.
    repeats: u32,
    cause: EndpointError,
}

/// Why an instance cannot be used. Cloned for every call that waited for the same connection.
#[derive(Clone, Debug, thiserror::Error)]
enum EndpointError {
    #[error("{0}")]
    Connect(Arc<std::io::Error>),
    #[error("timed out while connecting")]
    ConnectTimeout,
    #[error("{}", describe(.0))]
    Http(Arc<hyper::Error>),
    #[error("the instance is not responding")]
    Unresponsive,
}

/// Counts a call as in flight until dropped.
#[derive(Debug)]
pub(crate) struct CallGuard(pub(crate) Arc<Endpoint>);

/// An attempt ended without a response.
#[derive(Debug)]
pub(crate) struct AttemptError {
    /// If false, the instance certainly did not execute the call.
    pub(crate) may_have_begun: bool,
    pub(crate) reason: String,
}

impl Endpoint {
    pub(crate) fn new(address: String) -> Arc<Self> {
        let (open, abandoned_calls, connection, ejection) = Default::default();
        Arc::new(Endpoint { address, open, abandoned_calls, connection, ejection })
    }

    pub(crate) fn open_calls(&self) -> u32 {
        self.open.load(Ordering::Relaxed)
    }

    pub(crate) fn begin(self: &Arc<Self>) -> CallGuard {
        self.open.fetch_add(1, Ordering::Relaxed);
        CallGuard(self.clone())
    }

    /// After the ejection time, one trial call at a time is allowed.
    pub(crate) fn is_ejected(&self) -> bool {
        let is_fresh = |ejection: &Ejection| ejection.at.elapsed() < ejection.duration;
        lock(&self.ejection).as_ref().is_some_and(|one| is_fresh(one) || self.open_calls() > 0)
    }

    pub(crate) async fn send(
        &self,
        request: Request<ReplayBody>,
        options: &ChannelOptions,
    ) -> Result<Response<Incoming>, AttemptError> {
        let connected = self.connected(options).await;
        let mut sender = connected.map_err(|error| self.failure(false, &error.to_string()))?;
        let unanswered = OnCancel::new(|| self.on_abandoned());
        let response = sender.try_send_request(request).await;
        unanswered.disarm();
        let mut error = match response {
            Ok(response) => {
                self.abandoned_calls.store(0, Ordering::Relaxed);
                *lock(&self.ejection) = None;
                return Ok(response);
            }
            Err(error) => error,
        };
        let was_sent = error.take_message().is_none();
        let error = Arc::new(error.into_error());
        // A proxy in front of a dead instance accepts connections and then closes them.
        if !h2_error(&error).is_some_and(|error| error.is_reset() || error.is_go_away()) {
            self.eject(EndpointError::Http(error.clone()));
        }
        Err(self.failure(was_sent && !h2_error(&error).is_some_and(is_refusal), &describe(&error)))
    }

    /// A call was canceled before any response, so the connection may be half-open.
    fn on_abandoned(&self) {
        if self.abandoned_calls.fetch_add(1, Ordering::Relaxed) >= MAX_ABANDONED_CALLS {
            self.eject(EndpointError::Unresponsive);
            if let Ok(mut connection) = self.connection.try_lock() {
                *connection = None;
            }
        }
    }

    fn eject(&self, cause: EndpointError) {
        let mut ejection = lock(&self.ejection);
        let repeats = ejection.as_ref().map_or(0, |last| {
            last.repeats.saturating_add((last.at.elapsed() >= last.duration).into())
        });
        let duration = EJECTION.delay(repeats);
        *ejection = Some(Ejection { at: Instant::now(), duration, repeats, cause });
    }

    pub(crate) fn failure(&self, may_have_begun: bool, reason: &str) -> AttemptError {
        AttemptError { may_have_begun, reason: format!("{}: {reason}", self.address) }
    }

    async fn connected(
        &self,
        options: &ChannelOptions,
    ) -> Result<SendRequest<ReplayBody>, EndpointError> {
        let requested_at = Instant::now();
        let mut connection = self.connection.lock().await;
        if let Some(sender) = connection.as_ref().filter(|sender| !sender.is_closed()) {
            return Ok(sender.clone());
        }
        if let Some(ejection) = lock(&self.ejection).as_ref().filter(|one| one.at > requested_at) {
            return Err(ejection.cause.clone());
        }
        let late = OnCancel::new(|| self.eject(EndpointError::ConnectTimeout));
        let result = timeout(options.connect_timeout, Box::pin(self.connect(options))).await;
        late.disarm();
        let result = result.unwrap_or(Err(EndpointError::ConnectTimeout));
        *connection = result.clone().ok();
        result.inspect_err(|error| self.eject(error.clone()))
    }

    async fn connect(
        &self,
        options: &ChannelOptions,
    ) -> Result<SendRequest<ReplayBody>, EndpointError> {
        let access = Access { tls: options.tls.clone(), credentials: None };
        let stream = connect_for_http2(&self.address, &access).await;
        let stream = TokioIo::new(stream.map_err(|error| EndpointError::Connect(error.into()))?);
        let mut http = Builder::new(TokioExecutor::new());
        http.timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL);
        let (sender, connection) =
            http.handshake(stream).await.map_err(|error| EndpointError::Http(error.into()))?;
        tokio::spawn(connection);
        Ok(sender)
    }
}

/// Runs a callback if a wait is canceled. Otherwise, calls with short deadlines would never eject a dead
/// host.
struct OnCancel<F: Fn()>(Option<F>);

impl<F: Fn()> OnCancel<F> {
    fn new(then: F) -> Self {
        OnCancel(Some(then))
    }

    fn disarm(mut self) {
        self.0 = None;
    }
}

impl<F: Fn()> Drop for OnCancel<F> {
    fn drop(&mut self) {
        self.0.iter().for_each(|then| then());
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Whether HTTP/2 guarantees that the stream was not processed: `REFUSED_STREAM`, or a graceful `GOAWAY`.
pub fn is_refusal(error: &h2::Error) -> bool {
    error.is_remote()
        && match error.reason() {
            Some(h2::Reason::NO_ERROR) => error.is_go_away(),
            reason => reason == Some(h2::Reason::REFUSED_STREAM),
        }
}

fn h2_error(error: &hyper::Error) -> Option<&h2::Error> {
    error.source()?.downcast_ref()
}

pub(crate) fn describe(error: &hyper::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

const MAX_ABANDONED_CALLS: u32 = 4;
const EJECTION: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));
/// Applies while calls are in flight and nothing arrives. gRPC servers disconnect clients that ping more
/// often.
const PING_INTERVAL: Duration = Duration::from_secs(301);
