//! One instance as a channel knows it: its connection, its open calls, and whether it has failed lately.

use std::error::Error;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use synod_client::Access;
use synod_client::remote::connect_for_http2;
use tokio::time::{Instant, timeout};

use crate::lock;
use crate::options::ChannelOptions;
use crate::replay::Replay;

#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) address: String,
    open: AtomicU32,
    /// Held while it connects: calls that come meanwhile share the outcome.
    connection: tokio::sync::Mutex<Option<SendRequest<Replay>>>,
    trouble: Mutex<Option<Trouble>>,
}

#[derive(Clone, Debug)]
struct Trouble {
    at: Instant,
    /// Others are preferred for so long; twice as long with each failure in a row.
    shunned_for: Duration,
    reason: String,
}

/// A call that counts as open at an instance until this is dropped.
#[derive(Debug)]
pub(crate) struct Open(pub(crate) Arc<Endpoint>);

/// Why an attempt has no answer.
#[derive(Debug)]
pub(crate) struct Failure {
    /// Else it is sure that the instance has done nothing.
    pub(crate) may_have_begun: bool,
    pub(crate) reason: String,
}

impl Endpoint {
    pub(crate) fn new(address: String) -> Arc<Self> {
        let (open, connection, trouble) = Default::default();
        Arc::new(Endpoint { address, open, connection, trouble })
    }

    pub(crate) fn open_calls(&self) -> u32 {
        self.open.load(Ordering::Relaxed)
    }

    pub(crate) fn begin(self: &Arc<Self>) -> Open {
        self.open.fetch_add(1, Ordering::Relaxed);
        Open(self.clone())
    }

    /// When its time is over one call tries it, not all.
    pub(crate) fn is_shunned(&self) -> bool {
        let is_fresh = |trouble: &Trouble| trouble.at.elapsed() < trouble.shunned_for;
        lock(&self.trouble).as_ref().is_some_and(|one| is_fresh(one) || self.open_calls() > 0)
    }

    pub(crate) async fn send(
        &self,
        request: Request<Replay>,
        options: &ChannelOptions,
    ) -> Result<Response<Incoming>, Failure> {
        let connected = self.connected(options).await;
        let mut sender = connected.map_err(|reason| self.failure(false, &reason))?;
        sender.try_send_request(request).await.map_err(|mut error| {
            let was_sent = error.take_message().is_none();
            let error = error.into_error();
            self.failure(was_sent && !is_refusal(&error), &explained(&error))
        })
    }

    pub(crate) fn failure(&self, may_have_begun: bool, reason: &str) -> Failure {
        Failure { may_have_begun, reason: format!("{}: {reason}", self.address) }
    }

    async fn connected(&self, options: &ChannelOptions) -> Result<SendRequest<Replay>, String> {
        let asked_at = Instant::now();
        let mut connection = self.connection.lock().await;
        if let Some(sender) = connection.as_ref().filter(|sender| !sender.is_closed()) {
            return Ok(sender.clone());
        }
        let shunned_for = match lock(&self.trouble).clone() {
            Some(trouble) if trouble.at > asked_at => return Err(trouble.reason),
            Some(trouble) => (trouble.shunned_for * 2).min(LONGEST_SHUNNED),
            None => FIRST_SHUNNED,
        };
        let mut trying = Trying { endpoint: self, shunned_for, failure: Some(LATE.to_owned()) };
        let made = timeout(options.connect_timeout, Box::pin(self.connect(options))).await;
        let made = made.unwrap_or_else(|_| Err(LATE.to_owned()));
        trying.failure = made.as_ref().err().cloned();
        *connection = made.clone().ok();
        made
    }

    async fn connect(&self, options: &ChannelOptions) -> Result<SendRequest<Replay>, String> {
        let access = Access { tls: options.tls.clone(), credentials: None };
        let stream = connect_for_http2(&self.address, &access).await;
        let stream = TokioIo::new(stream.map_err(|error| error.to_string())?);
        let mut http = Builder::new(TokioExecutor::new());
        http.timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL);
        let (sender, connection) =
            http.handshake(stream).await.map_err(|error| explained(&error))?;
        tokio::spawn(connection);
        Ok(sender)
    }
}

/// Notes how connecting has ended, also if the call's deadline ends it: else calls with short deadlines would
/// go to a dead machine for ever.
struct Trying<'a> {
    endpoint: &'a Endpoint,
    shunned_for: Duration,
    failure: Option<String>,
}

impl Drop for Trying<'_> {
    fn drop(&mut self) {
        let (at, shunned_for) = (Instant::now(), self.shunned_for);
        let trouble = self.failure.take().map(|reason| Trouble { at, shunned_for, reason });
        *lock(&self.endpoint.trouble) = trouble;
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// HTTP/2's two promises that a stream was not begun: it is refused, or lies beyond a goodbye.
fn is_refusal(error: &hyper::Error) -> bool {
    let error = error.source().and_then(|source| source.downcast_ref::<h2::Error>());
    error.filter(|error| error.is_remote()).is_some_and(|error| match error.reason() {
        Some(h2::Reason::NO_ERROR) => error.is_go_away(),
        reason => reason == Some(h2::Reason::REFUSED_STREAM),
    })
}

pub(crate) fn explained(error: &hyper::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

const LATE: &str = "no connection in time";
const FIRST_SHUNNED: Duration = Duration::from_millis(250);
const LONGEST_SHUNNED: Duration = Duration::from_secs(10);
/// While calls are open and nothing comes. Servers of gRPC send away who asks more often.
const PING_INTERVAL: Duration = Duration::from_secs(301);
