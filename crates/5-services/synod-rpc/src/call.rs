//! One call: attempts at successive instances, within a deadline.
//!
//! | failure | retried |
//! |---|---|
//! | no connection, or the instance refused the stream | immediately |
//! | the connection broke, or the status is `UNAVAILABLE` | if idempotent, within the budget, with backoff |

use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use hyper::{Request, Response, StatusCode, Uri};
use synod_base::{Backoff, grpc_timeout};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;
use tonic::body::Body;

use crate::channel::Channel;
use crate::endpoint::{AttemptError, CallGuard, describe};
use crate::replay::{ReplayBody, ReplayBuffer};
use crate::response::{BufferedBody, ResponseBody, deadline_exceeded};

pub(crate) async fn call(
    channel: Channel,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (head, body) = request.into_parts();
    let options = channel.options();
    let own = head.headers.get(TIMEOUT_HEADER).and_then(|text| grpc_timeout::read(text.as_bytes()));
    let timeout = own.into_iter().chain(options.timeout).min();
    let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let is_idempotent = options.idempotent.iter().any(|path| path == head.uri.path());
    let call = Call { channel, head, body: ReplayBuffer::new(body), deadline, is_idempotent };
    let response = match deadline {
        None => call.attempts().await?,
        Some(deadline) => {
            // The instance also knows the deadline, and may report it first with a different status.
            let response = timeout_at(deadline, call.attempts()).await.ok();
            response.filter(|_| Instant::now() < deadline).ok_or_else(deadline_exceeded)??
        }
    };
    Ok(response.map(|buffered| {
        Body::new(ResponseBody::new((buffered, call.body, call.channel), deadline))
    }))
}

struct Call {
    channel: Channel,
    head: Parts,
    body: ReplayBuffer,
    deadline: Option<Instant>,
    is_idempotent: bool,
}

impl Call {
    async fn attempts(&self) -> Result<Response<BufferedBody>, Status> {
        let mut body = self.body.replay().expect("nothing of it has been sent");
        let (mut tried, mut retries) = (Vec::new(), 0);
        loop {
            let open = self.channel.choose(&self.head.headers, &tried)?;
            let is_again = tried.iter().any(|one| Arc::ptr_eq(one, &open.0));
            tried.push(open.0.clone());
            let outcome = self.attempt(open, body, retries).await;
            let backoff = match &outcome {
                _ if tried.len() == MAX_ATTEMPTS => None,
                Err(AttemptError { may_have_begun: false, .. }) => {
                    (!is_again).then_some(Duration::ZERO)
                }
                Ok(response) if !is_unavailable(response) => None,
                _ => {
                    retries += 1;
                    self.backoff(retries, outcome.as_ref().ok())
                }
            };
            let Some((backoff, again)) =
                backoff.and_then(|backoff| Some((backoff, self.body.replay()?)))
            else {
                return outcome.map_err(|AttemptError { may_have_begun, reason }| {
                    let verb = if may_have_begun { "may have been" } else { "was not" };
                    Status::unavailable(format!("{reason}; the call {verb} executed"))
                });
            };
            drop(outcome);
            body = again;
            sleep(backoff).await;
        }
    }

    /// The delay before retrying a call that may have started; `None` if it must not be retried.
    fn backoff(&self, retries: u32, response: Option<&Response<BufferedBody>>) -> Option<Duration> {
        if !self.is_idempotent || retries > MAX_RETRIES {
            return None;
        }
        let backoff =
            match response.and_then(|response| response.headers().get("grpc-retry-pushback-ms")) {
                // A negative or malformed value means "do not retry".
                Some(pushback) => {
                    Duration::from_millis(pushback.to_str().ok()?.parse::<u32>().ok()?.into())
                }
                None => BACKOFF.with_jitter(fastrand::u64(..)).delay(retries - 1),
            };
        let is_in_time = self.deadline.is_none_or(|deadline| Instant::now() + backoff < deadline);
        (is_in_time && self.channel.try_retry()).then_some(backoff)
    }

    async fn attempt(
        &self,
        open: CallGuard,
        body: ReplayBody,
        retries: u32,
    ) -> Result<Response<BufferedBody>, AttemptError> {
        let (endpoint, options) = (open.0.clone(), self.channel.options());
        let mut head = self.head.clone();
        let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
        let scheme = if options.tls.is_some() { "https" } else { "http" };
        let uri = Uri::builder().scheme(scheme).authority(&*endpoint.address).path_and_query(path);
        head.uri = uri.build().map_err(|error| endpoint.failure(false, &error.to_string()))?;
        if let Some(deadline) = self.deadline {
            let left = HeaderValue::try_from(grpc_timeout::write(deadline - Instant::now()));
            head.headers.insert(TIMEOUT_HEADER, left.expect("it is digits and a letter"));
        }
        if retries > 0 {
            head.headers.insert("grpc-previous-rpc-attempts", retries.into());
        }
        let response = endpoint.send(Request::from_parts(head, body), options).await?;
        let mut response = response.map(|body| BufferedBody::new(body, open));
        if self.is_idempotent {
            let read = response.body_mut().read_ahead().await;
            read.map_err(|error| endpoint.failure(true, &describe(&error)))?;
        }
        Ok(response)
    }
}

fn is_unavailable(response: &Response<BufferedBody>) -> bool {
    response.status() == StatusCode::SERVICE_UNAVAILABLE
        || response.headers().get("grpc-status").is_some_and(|code| code == "14")
}

const TIMEOUT_HEADER: &str = "grpc-timeout";
const MAX_ATTEMPTS: usize = 8;
const MAX_RETRIES: u32 = 2;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_millis(50));
