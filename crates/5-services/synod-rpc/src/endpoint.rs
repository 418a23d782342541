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
    /// Calls in a row that were given up.
    silences: AtomicU32,
    /// Held while it connects: calls that come meanwhile share the outcome.
    connection: tokio::sync::Mutex<Option<SendRequest<Replay>>>,
    trouble: Mutex<Option<Trouble>>,
}

#[derive(Clone, Debug)]
struct Trouble {
    at: Instant,
    /// Others are preferred for so long; twice as long if it fails again afterwards.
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
        let (open, silences, connection, trouble) = Default::default();
        Arc::new(Endpoint { address, open, silences, connection, trouble })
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
        let unanswered = IfGivenUp::new(|| self.on_silence());
        let answer = sender.try_send_request(request).await;
        unanswered.forget();
        let mut error = match answer {
            Ok(answer) => {
                self.silences.store(0, Ordering::Relaxed);
                *lock(&self.trouble) = None;
                return Ok(answer);
            }
            Err(error) => error,
        };
        let was_sent = error.take_message().is_none();
        let error = error.into_error();
        // A proxy before a dead instance takes connections, and closes them.
        if !of_http2(&error).is_some_and(|error| error.is_reset() || error.is_go_away()) {
            self.shun(&explained(&error));
        }
        Err(self.failure(was_sent && !is_refusal(&error), &explained(&error)))
    }

    /// A call was given up before any answer. The other end of the connection may be gone without a word.
    fn on_silence(&self) {
        if self.silences.fetch_add(1, Ordering::Relaxed) >= MOST_SILENCES {
            self.shun("the instance is not responding");
            if let Ok(mut connection) = self.connection.try_lock() {
                *connection = None;
            }
        }
    }

    fn shun(&self, reason: &str) {
        let mut trouble = lock(&self.trouble);
        let shunned_for = match &*trouble {
            None => FIRST_SHUNNED,
            Some(last) if last.at.elapsed() < last.shunned_for => last.shunned_for,
            Some(last) => (last.shunned_for * 2).min(LONGEST_SHUNNED),
        };
        *trouble = Some(Trouble { at: Instant::now(), shunned_for, reason: reason.to_owned() });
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
        if let Some(trouble) = lock(&self.trouble).as_ref().filter(|one| one.at > asked_at) {
            return Err(trouble.reason.clone());
        }
        let late = IfGivenUp::new(|| self.shun(LATE));
        let made = timeout(options.connect_timeout, Box::pin(self.connect(options))).await;
        late.forget();
        let made = made.unwrap_or_else(|_| Err(LATE.to_owned()));
        *connection = made.clone().ok();
        made.inspect_err(|reason| self.shun(reason))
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

/// What is done if a deadline ends a wait: else calls with short ones would go to a dead machine for ever.
struct IfGivenUp<F: Fn()>(Option<F>);

impl<F: Fn()> IfGivenUp<F> {
    fn new(then: F) -> Self {
        IfGivenUp(Some(then))
    }

    fn forget(mut self) {
        self.0 = None;
    }
}

impl<F: Fn()> Drop for IfGivenUp<F> {
    fn drop(&mut self) {
        self.0.iter().for_each(|then| then());
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// HTTP/2's two promises that a stream was not begun: it is refused, or lies beyond a goodbye.
fn is_refusal(error: &hyper::Error) -> bool {
    of_http2(error).filter(|error| error.is_remote()).is_some_and(|error| match error.reason() {
        Some(h2::Reason::NO_ERROR) => error.is_go_away(),
        reason => reason == Some(h2::Reason::REFUSED_STREAM),
    })
}

fn of_http2(error: &hyper::Error) -> Option<&h2::Error> {
    error.source()?.downcast_ref()
}

pub(crate) fn explained(error: &hyper::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

const MOST_SILENCES: u32 = 4;
const LATE: &str = "timed out while connecting";
const FIRST_SHUNNED: Duration = Duration::from_millis(250);
const LONGEST_SHUNNED: Duration = Duration::from_secs(10);
/// While calls are open and nothing comes. Servers of gRPC send away who asks more often.
const PING_INTERVAL: Duration = Duration::from_secs(301);
