//! Enforces byte rates as Kafka does (KIP-219): a request over its quota is served, its response has the time
//! to wait, and its connection is not read for that long. The SDK has no connection to mute, so its requests
//! get a retriable error during that time.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use synod_base::lock;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, RequestHeader};
use tokio::time::{Instant, sleep, sleep_until};

use crate::acl::ANONYMOUS;
use crate::quotas::{Direction, Limit};
use crate::session::{CloseReason, Response, Session};

/// What this broker's clients have used of their quotas.
#[derive(Default)]
pub(crate) struct Usage {
    /// When the bytes so far would have passed at their rate. By a hash, because client IDs can be long.
    drained_at: BTreeMap<u64, Instant>,
    pruned_at: Option<Instant>,
}

pub(crate) struct Mute {
    until: Instant,
    limit: Limit,
    client_id: String,
}

impl Usage {
    /// Returns how long the client must wait.
    fn record(&mut self, limit: &Limit, bytes: usize, now: Instant) -> Duration {
        if self.pruned_at.is_none_or(|at| now > at + BURST) {
            self.drained_at.retain(|_, at| *at > now);
            self.pruned_at = Some(now);
        }
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(limit);
        let has_room = self.drained_at.len() < MAX_CLIENTS || self.drained_at.contains_key(&hash);
        let drained_at = self.drained_at.entry(if has_room { hash } else { 0 }).or_insert(now);
        let cost = Duration::from_secs_f64(bytes as f64 / limit.bytes_per_second as f64);
        let backlog = (drained_at.duration_since(now) + cost).min(BURST + MAX_THROTTLE);
        *drained_at = now + backlog;
        backlog.saturating_sub(BURST)
    }
}

impl Session<'_> {
    pub async fn produce_within_quota(
        &self,
        header: RequestHeader,
        body: Bytes,
    ) -> Result<Response<'_>, CloseReason> {
        let mut throttle_time_ms = 0;
        if let Some(limit) = self.limit(Direction::Produce, &header.client_id) {
            if self.must_retry(&limit).await {
                return refuse_produce(header, body);
            }
            throttle_time_ms = self.record(limit, body.len(), &header);
        }
        self.produce(header, body, throttle_time_ms).await
    }

    pub async fn fetch_within_quota(
        &self,
        mut request: FetchRequest,
        header: &RequestHeader,
    ) -> FetchResponse {
        if header.version < 3 {
            // These versions limit only each partition.
            request.max_bytes = i32::MAX;
        }
        let Some(limit) = self.limit(Direction::Fetch, &header.client_id) else {
            return self.fetch_in_version(request, header.version).await;
        };
        // It may have been read ahead of the response that muted the connection.
        self.wait_while_muted().await;
        let mut response = FetchResponse::default();
        if self.must_retry(&limit).await {
            response.error = ErrorCode::REQUEST_TIMED_OUT;
        } else if self.wait_time(&limit) <= MAX_FETCH_BACKLOG {
            let max_bytes = i32::try_from(limit.bytes_per_second).unwrap_or(i32::MAX);
            request.max_bytes = request.max_bytes.min(max_bytes);
            response = self.fetch_in_version(request, header.version).await;
        }
        let bytes = ByTopic::flatten(&response.topics).iter().map(|own| own.1.records.len()).sum();
        FetchResponse { throttle_time_ms: self.record(limit, bytes, header), ..response }
    }

    /// A change of the quota ends the wait.
    pub async fn wait_while_muted(&self) {
        loop {
            let wake_at = {
                let mute = &mut self.state().mute;
                let Some(Mute { until, limit, client_id }) = mute else { return };
                let (now, current) = (Instant::now(), self.limit(limit.direction, client_id));
                if now >= *until || current.as_ref() != Some(limit) {
                    *mute = None;
                    return;
                }
                (now + RECHECK_INTERVAL).min(*until)
            };
            sleep_until(wake_at).await;
        }
    }

    fn limit(&self, direction: Direction, client_id: &str) -> Option<Limit> {
        let quotas = &self.broker.topics.cached().quotas;
        if quotas.0.is_empty() || self.host.is_internal() {
            return None;
        }
        let user = self.host.user_name().unwrap_or_else(|| ANONYMOUS.into());
        quotas.limit(direction, user, client_id.into())
    }

    fn wait_time(&self, limit: &Limit) -> Duration {
        lock(&self.broker.usage).record(limit, 0, Instant::now())
    }

    /// Whether it is a request of the SDK that is still over its quota after a short wait.
    async fn must_retry(&self, limit: &Limit) -> bool {
        if self.has_connection || self.wait_time(limit).is_zero() {
            return false;
        }
        sleep(self.wait_time(limit).min(RECHECK_INTERVAL)).await;
        !self.wait_time(limit).is_zero()
    }

    /// Returns the throttle time in milliseconds.
    fn record(&self, limit: Limit, bytes: usize, header: &RequestHeader) -> i32 {
        let now = Instant::now();
        let wait = lock(&self.broker.usage).record(&limit, bytes, now);
        if !wait.is_zero() {
            self.broker.counters.throttled_requests.fetch_add(1, Relaxed);
            let (mute, until) = (&mut self.state().mute, now + wait);
            if mute.as_ref().is_none_or(|old| old.until < until) {
                *mute = Some(Mute { until, limit, client_id: header.client_id.clone() });
            }
        }
        wait.as_millis() as i32
    }
}

fn refuse_produce(header: RequestHeader, body: Bytes) -> Result<Response<'static>, CloseReason> {
    let request: ProduceRequest = header.decode_body(body)?;
    let topics = ByTopic::map(&request.topics, |_, own| ProducedPartition {
        index: own.index,
        error: ErrorCode::REQUEST_TIMED_OUT,
        error_message: Some("the batch was not stored: the client is over its byte rate".into()),
        ..Default::default()
    });
    let response = ProduceResponse { topics, ..Default::default() };
    Ok(Box::pin(async move { Ok(header.encode_response::<ProduceRequest>(&response)) }))
}

/// An idle client may send the bytes of this much time at once.
const BURST: Duration = Duration::from_secs(1);
/// The idle timeout: a muted connection does not notice that its client has gone.
const MAX_THROTTLE: Duration = Duration::from_mins(10);
/// Beyond it, responses are empty. Otherwise each new connection would get records.
const MAX_FETCH_BACKLOG: Duration = Duration::from_secs(10);
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Further ones share one entry.
const MAX_CLIENTS: usize = 100_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(user: &str) -> Limit {
        let names = [Some(user.into()), None];
        Limit { direction: Direction::Produce, bytes_per_second: 1000, names }
    }

    #[test]
    fn a_client_that_waits_gets_its_rate_and_idle_time_saves_only_one_burst() {
        let (mut usage, mut now) = (Usage::default(), Instant::now());
        for _ in 0..2 {
            let started_at = now;
            for _ in 0..400 {
                now += usage.record(&limit("ann"), 250, now);
            }
            assert_eq!(now - started_at, Duration::from_secs(100) - BURST);
            now += Duration::from_hours(1);
        }
    }

    #[test]
    fn waits_add_up_for_one_limit_and_do_not_affect_another() {
        let (mut usage, now) = (Usage::default(), Instant::now());
        let requests = [("ann", 3000), ("ann", 3000), ("bob", 1000), ("ann", 1 << 30)];
        let waits = requests.map(|(user, bytes)| usage.record(&limit(user), bytes, now).as_secs());
        assert_eq!(waits, [2, 5, 0, MAX_THROTTLE.as_secs()]);
    }
}
