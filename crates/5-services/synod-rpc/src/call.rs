//! One call: attempts at one instance after the other, within a deadline.
//!
//! | what has happened | sent again |
//! |---|---|
//! | no connection, or the instance says that it has not begun | at once |
//! | the connection broke, or the answer is `UNAVAILABLE` | if idempotent, within the budget, after a pause |

use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use hyper::{Request, Response, StatusCode, Uri};
use synod_base::grpc_timeout;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;
use tonic::body::Body;

use crate::answer::{Answer, Begun, too_late};
use crate::channel::Channel;
use crate::endpoint::{Failure, Open, explained};
use crate::replay::{Recording, Replay};

pub(crate) async fn call(
    channel: Channel,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (head, body) = request.into_parts();
    let options = channel.options();
    let own = head.headers.get(TIMEOUT).and_then(|text| grpc_timeout::read(text.as_bytes()));
    let timeout = own.into_iter().chain(options.timeout).min();
    let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let is_idempotent = options.idempotent.iter().any(|path| path == head.uri.path());
    let call = Call { channel, head, body: Recording::new(body), deadline, is_idempotent };
    let answer = match deadline {
        None => call.attempts().await?,
        Some(deadline) => {
            // The instance knows the deadline, too, and may be the first to say so, in words of its own.
            let answer = timeout_at(deadline, call.attempts()).await.ok();
            answer.filter(|_| Instant::now() < deadline).ok_or_else(too_late)??
        }
    };
    Ok(answer.map(|begun| Body::new(Answer::new((begun, call.body, call.channel), deadline))))
}

struct Call {
    channel: Channel,
    head: Parts,
    body: Recording,
    deadline: Option<Instant>,
    is_idempotent: bool,
}

impl Call {
    async fn attempts(&self) -> Result<Response<Begun>, Status> {
        let mut body = self.body.replay().expect("nothing of it has been sent");
        let (mut tried, mut repeated) = (Vec::new(), 0);
        loop {
            let open = self.channel.choose(&self.head.headers, &tried)?;
            let is_again = tried.iter().any(|one| Arc::ptr_eq(one, &open.0));
            tried.push(open.0.clone());
            let outcome = self.attempt(open, body, repeated).await;
            let pause = match &outcome {
                _ if tried.len() == MOST_ATTEMPTS => None,
                Err(Failure { may_have_begun: false, .. }) => (!is_again).then_some(Duration::ZERO),
                Ok(answer) if !is_unavailable(answer) => None,
                _ => {
                    repeated += 1;
                    self.pause(repeated, outcome.as_ref().ok())
                }
            };
            let Some((pause, again)) = pause.and_then(|pause| Some((pause, self.body.replay()?)))
            else {
                return outcome.map_err(|Failure { may_have_begun, reason }| {
                    let fate = if may_have_begun { "may have been" } else { "was not" };
                    Status::unavailable(format!("{reason}; the call {fate} executed"))
                });
            };
            drop(outcome);
            body = again;
            sleep(pause).await;
        }
    }

    /// Before a call is repeated that an instance may have begun; `None` if it is not.
    fn pause(&self, repeated: u32, answer: Option<&Response<Begun>>) -> Option<Duration> {
        if !self.is_idempotent || repeated > MOST_REPEATED {
            return None;
        }
        let millis = match answer.and_then(|answer| answer.headers().get("grpc-retry-pushback-ms"))
        {
            // What is no such number means: do not.
            Some(wish) => wish.to_str().ok()?.parse::<u32>().ok()?.into(),
            None => fastrand::u64(..FIRST_PAUSE_MS << (repeated - 1)),
        };
        let pause = Duration::from_millis(millis);
        let is_in_time = self.deadline.is_none_or(|deadline| Instant::now() + pause < deadline);
        (is_in_time && self.channel.try_retry()).then_some(pause)
    }

    async fn attempt(
        &self,
        open: Open,
        body: Replay,
        repeated: u32,
    ) -> Result<Response<Begun>, Failure> {
        let (endpoint, options) = (open.0.clone(), self.channel.options());
        let mut head = self.head.clone();
        let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
        let scheme = if options.tls.is_some() { "https" } else { "http" };
        let uri = Uri::builder().scheme(scheme).authority(&*endpoint.address).path_and_query(path);
        head.uri = uri.build().map_err(|error| endpoint.failure(false, &error.to_string()))?;
        if let Some(deadline) = self.deadline {
            let left = HeaderValue::try_from(grpc_timeout::write(deadline - Instant::now()));
            head.headers.insert(TIMEOUT, left.expect("it is digits and a letter"));
        }
        if repeated > 0 {
            head.headers.insert("grpc-previous-rpc-attempts", repeated.into());
        }
        let answer = endpoint.send(Request::from_parts(head, body), options).await?;
        let mut answer = answer.map(|body| Begun::new(body, open));
        if self.is_idempotent {
            let read = answer.body_mut().read_ahead().await;
            read.map_err(|error| endpoint.failure(true, &explained(&error)))?;
        }
        Ok(answer)
    }
}

fn is_unavailable(answer: &Response<Begun>) -> bool {
    answer.status() == StatusCode::SERVICE_UNAVAILABLE
        || answer.headers().get("grpc-status").is_some_and(|code| code == "14")
}

const TIMEOUT: &str = "grpc-timeout";
const MOST_ATTEMPTS: usize = 8;
const MOST_REPEATED: u32 = 2;
/// At most; it doubles.
const FIRST_PAUSE_MS: u64 = 25;
