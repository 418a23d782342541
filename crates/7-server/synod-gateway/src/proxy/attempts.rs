//! Sends a request to instances until it has a response for the client.
//!
//! | what happened | sent again |
//! |---|---|
//! | no instance received it | always, at once |
//! | a broken connection, 502, 503, 504 or `UNAVAILABLE` | if idempotent, within the budget |
//! | the instance's own call through this gateway has failed | never |
//! | a timeout, `Synod-No-Retry`, or the client has part of the response | never |

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::header::{CONTENT_LENGTH, RETRY_AFTER};
use hyper::http::response::Parts;
use synod_base::{Backoff, grpc_timeout};
use synod_routing::backend::{Endpoint, Outcome};
use synod_routing::page::Page;
use synod_rpc::shared::MAX_BUFFERED_BYTES;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::Code;

use super::exchange::Exchange;
use super::grpc;
use super::limits::MAX_UNSENT_ATTEMPTS;
use super::outgoing::Outgoing;
use super::prefetch::Prefetched;
use super::rejection::{ERROR_HEADER, Rejection};
use super::response_body::Relay;
use crate::mesh::{NO_RETRY, UNSENT};
use crate::routes::Attempt;
use crate::upstream::{
    Login, OpenRequest, OutgoingBody, UpstreamBody, UpstreamError, http1, http2,
};

/// Returns the response's head, and leaves its body in `relay`.
pub(super) async fn send(
    relay: &mut Relay,
    outgoing: &mut Outgoing<'_>,
) -> Result<Parts, Rejection> {
    let (state, route) = (&*outgoing.client.state, outgoing.route);
    let mut now = if outgoing.has_waited { Instant::now() } else { relay.exchange.started };
    relay.exchange.target = Some(0);
    let mut deadline = Deadline::new(route.config.response_timeout(relay.exchange.is_grpc), now);
    let preferred = outgoing.login.as_ref().map(Login::endpoints).unwrap_or_default();
    let page = Page::of(outgoing.target.path());
    let (mut tried, mut retries) = (Vec::new(), 0);
    let mut body = relay.request.restart().ok_or(Rejection::UpstreamFailed)?;
    loop {
        let (mut attempt, open) = route.start_attempt(
            state,
            outgoing.hash_key.as_deref(),
            page,
            &preferred,
            &tried,
            now,
        )?;
        relay.exchange.on_attempt(&attempt);
        if let Some(left) =
            relay.exchange.deadline.and_then(|at| grpc_timeout::write(at - now).try_into().ok())
        {
            outgoing.headers.insert(grpc::TIMEOUT, left);
        }
        let result = {
            let sending = pin!(send_once(open, outgoing, body, relay.exchange.is_grpc, now));
            deadline.wait(sending, relay, &mut attempt).await?
        };
        let (mut result, may_have_executed) = match result {
            Ok((mut response, body)) => {
                (attempt.outcome, relay.response) =
                    (outcome_of(&response, relay.exchange.is_grpc), body);
                if attempt.outcome != Outcome::Failure {
                    return Ok(response);
                }
                let is_unsent =
                    attempt.endpoint().is_mesh_proxy() && response.headers.remove(UNSENT).is_some();
                if is_unsent {
                    attempt.outcome = Outcome::Unreachable;
                }
                (Ok(response), !is_unsent)
            }
            Err(error) => {
                caused_by_client(relay).map_or(Ok(()), Err)?;
                attempt.on_error(&error);
                let is_unsent = !error.may_have_executed() && retries == 0;
                (
                    Err(if is_unsent { Rejection::Unreachable } else { Rejection::from(&error) }),
                    error.may_have_executed(),
                )
            }
        };
        tried.push(attempt.endpoint().id());
        let instance = attempt.endpoint().ip();
        drop(attempt);

        let delay = if may_have_executed {
            retries += 1;
            let may_help = on_failure(outgoing, result.as_mut().ok(), &tried)
                && !state.failed_calls.explain(instance, &route.config.name, now);
            relay.exchange.has_spent_retries =
                !may_help || (outgoing.is_idempotent && route.config.retries > 0);
            let headers = result.as_ref().ok().map(|response| &response.headers);
            backoff(retries, headers).filter(|delay| {
                may_help
                    && outgoing.is_idempotent
                    && retries <= route.config.retries
                    && Instant::now() + *delay < deadline.earliest(relay)
                    && route.try_retry(state)
            })
        } else {
            (tried.len() - usize::from(retries) < MAX_UNSENT_ATTEMPTS).then_some(Duration::ZERO)
        };
        let Some(delay) = delay else { return result };
        let Some(restarted) = relay.request.restart() else { return result };
        (body, relay.response.rest) = (restarted, None);
        if relay.exchange.is_grpc && retries > 0 {
            outgoing.headers.insert("grpc-previous-rpc-attempts", u16::from(retries).into());
        }
        sleep(delay).await;
        now = Instant::now();
    }
}

/// Notes an attempt that failed after it was sent. Returns false if a retry would only add load.
fn on_failure(outgoing: &Outgoing<'_>, response: Option<&mut Parts>, tried: &[u64]) -> bool {
    let (state, is_inbound) = (&*outgoing.client.state, outgoing.client.caller.get().is_some());
    if is_inbound {
        return false;
    }
    if let Some(sidecar) = &state.sidecar {
        sidecar.on_failed_call();
    }
    let Some(Parts { headers, .. }) = response else { return true };
    let needs_other_instance = state.sidecar.is_some() && !headers.contains_key(ERROR_HEADER);
    headers.remove(NO_RETRY).is_none()
        && (!needs_other_instance || outgoing.route.has_untried(state, tried))
}

/// Marks a failed request that its caller must not repeat, so that only the proxy next to a fault retries.
pub(super) fn forbid_further_retries(exchange: &Exchange, response: &mut Parts) {
    if outcome_of(response, exchange.is_grpc) != Outcome::Failure {
        return;
    }
    let client = &exchange.client;
    let is_final = match (&client.state.sidecar, &exchange.route) {
        (Some(sidecar), _) => {
            client.caller.get().is_some()
                && exchange.rejection != Some(Rejection::Unreachable)
                && (exchange.rejection == Some(Rejection::Timeout)
                    || sidecar.has_failed_call_since(exchange.started))
        }
        (None, Some(route)) if exchange.has_spent_retries => {
            let from = client.peer.client_ip(&HeaderMap::new(), &[]);
            client.state.failed_calls.record(from, &route.config.name, exchange.started);
            true
        }
        (None, _) => false,
    };
    if is_final {
        response.headers.insert(NO_RETRY, 1.into());
    }
}

async fn send_once(
    open: OpenRequest,
    outgoing: &Outgoing<'_>,
    body: OutgoingBody,
    is_grpc: bool,
    now: Instant,
) -> Result<(Parts, Prefetched<UpstreamBody>), UpstreamError> {
    let wants_http2 = is_grpc || outgoing.route.config.http2 || open.endpoint().requires_http2();
    let (response, body) = match wants_http2 && !outgoing.is_upgrade {
        true => http2::send(open, outgoing, body, now).await?.into_parts(),
        false => http1::send(open, outgoing, body, now).await?.into_parts(),
    };
    let mut body = Prefetched::new(body);
    // A small response is held back briefly, so that it can be retried if it breaks off.
    let is_small = || {
        number(&response.headers, CONTENT_LENGTH.as_str())
            .is_some_and(|length| length <= MAX_BUFFERED_BYTES as u64)
    };
    if outgoing.is_idempotent
        && !outgoing.is_upgrade
        && poll_fn(|context| Poll::Ready(body.poll_fill(context))).await?.is_pending()
        && (is_grpc || is_small())
    {
        timeout(MAX_HOLD, poll_fn(|context| body.poll_fill(context))).await.unwrap_or(Ok(()))?;
    }
    Ok((response, body))
}

/// The route's timeout for all attempts together. It restarts while an upload makes progress.
struct Deadline {
    limit: Duration,
    at: Instant,
}

impl Deadline {
    fn new(limit: Duration, now: Instant) -> Self {
        Deadline { limit, at: now + limit }
    }

    fn earliest(&self, relay: &Relay) -> Instant {
        relay.exchange.deadline.map_or(self.at, |of_client| of_client.min(self.at))
    }

    async fn wait<F: Future>(
        &mut self,
        mut work: Pin<&mut F>,
        relay: &mut Relay,
        attempt: &mut Attempt<'_>,
    ) -> Result<F::Output, Rejection> {
        loop {
            if let Ok(output) = timeout_at(self.earliest(relay), &mut work).await {
                return Ok(output);
            }
            caused_by_client(relay).map_or(Ok(()), Err)?;
            match relay.request.progress() {
                Some(upload) if upload.last_frame_at + self.limit > self.at => {
                    self.at = upload.last_frame_at + self.limit
                }
                Some(upload) if upload.is_waiting_for_client => return Err(Rejection::SlowRequest),
                _ => {
                    attempt.outcome = Outcome::Failure;
                    return Err(Rejection::Timeout);
                }
            }
        }
    }
}

/// A broken upload or a short deadline must not count against the instance.
fn caused_by_client(relay: &Relay) -> Option<Rejection> {
    let is_late = relay.exchange.deadline.is_some_and(|at| at <= Instant::now());
    relay.request.failure().or(is_late.then_some(Rejection::Timeout))
}

fn outcome_of(response: &Parts, is_grpc: bool) -> Outcome {
    let code = if is_grpc { grpc::status(&response.headers) } else { None };
    match (response.status.as_u16(), code) {
        (502..=504, _) | (_, Some(Code::Unavailable)) => Outcome::Failure,
        (500, _) | (_, Some(Code::Internal | Code::DataLoss)) => Outcome::ServerError,
        _ => Outcome::Success,
    }
}

/// `None` if the instance forbids a retry, or asks for a delay that is better left to the client.
fn backoff(retry: u8, response: Option<&HeaderMap>) -> Option<Duration> {
    let delay = match response {
        Some(headers) if headers.contains_key(PUSHBACK) => {
            Duration::from_millis(number(headers, PUSHBACK)?)
        }
        Some(headers) if headers.contains_key(RETRY_AFTER) => {
            Duration::from_secs(number(headers, RETRY_AFTER.as_str())?)
        }
        _ => BACKOFF.with_jitter(fastrand::u64(..)).delay(u32::from(retry) - 1),
    };
    (delay <= MAX_REQUESTED_DELAY).then_some(delay)
}

pub(super) fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

const PUSHBACK: &str = "grpc-retry-pushback-ms";
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_millis(250));
const MAX_REQUESTED_DELAY: Duration = Duration::from_secs(1);
const MAX_HOLD: Duration = Duration::from_millis(250);
