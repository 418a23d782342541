//! Retries and failover: which endpoint a request tries next, and after what backoff.
//!
//! As in etcd's client, a request moves to the next endpoint after a failure, and one with an unknown
//! outcome is retried only if it is idempotent. In addition, nodes without a leader are retried for the
//! length of an election, because they immediately reject requests that require one.

use std::time::Duration;

use synod_base::Backoff;
use synod_request::{Happened, RequestError};
use tokio::time::Instant;

use super::RetryPolicy;
use crate::error::ClientError;

/// How long to retry while there is no leader.
const ELECTION_WAIT: Duration = Duration::from_secs(3);

/// Consecutive attempts to reopen a watch before it fails. With backoff, they outlast an election.
const MAX_REOPENS: u32 = 15;

/// Between two passes over the endpoints.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// The retry state of one request.
#[derive(Debug)]
pub(super) struct Retry {
    endpoint_count: usize,
    next: usize,
    policy: RetryPolicy,
    /// Since the last backoff.
    attempts: usize,
    /// Attempts between two backoffs.
    attempts_per_pass: usize,
    limit: RetryLimit,
    backoff: Backoff,
    /// An endpoint has reported that it has no leader.
    is_leaderless: bool,
}

/// Whether to continue after a whole pass has failed.
#[derive(Debug)]
enum RetryLimit {
    /// Retry until this deadline, but only if there is no leader.
    Election(Instant),
    /// Retry this many more times after any endpoint failure. "No leader" resets the count, because an open
    /// watch would receive no events either.
    Backoffs(u32),
}

impl Retry {
    /// For a request that starts now, at endpoint number `first`.
    pub fn for_request(
        endpoint_count: usize,
        first: usize,
        policy: RetryPolicy,
        now: Instant,
    ) -> Retry {
        // A single endpoint gets a read twice: its connection may just have been replaced.
        let attempts_per_pass = match policy {
            RetryPolicy::Idempotent => endpoint_count.max(2),
            RetryPolicy::OnlyIfNotApplied => endpoint_count,
        };
        Retry {
            endpoint_count,
            next: first % endpoint_count,
            policy,
            attempts: 0,
            attempts_per_pass,
            limit: RetryLimit::Election(now + ELECTION_WAIT),
            backoff: BACKOFF.with_jitter(fastrand::u64(..)),
            is_leaderless: false,
        }
    }

    /// For a watch that has lost its stream, possibly because the servers are restarting.
    pub fn for_lost_watch(endpoint_count: usize, first: usize, now: Instant) -> Retry {
        let retry = Retry::for_request(endpoint_count, first, RetryPolicy::Idempotent, now);
        Retry { attempts_per_pass: 1, limit: RetryLimit::Backoffs(MAX_REOPENS - 1), ..retry }
    }

    /// The index of the endpoint to try.
    pub fn endpoint(&self) -> usize {
        self.next
    }

    /// Records a failure. Returns the delay before the next attempt, or the error for the caller.
    pub fn after(&mut self, error: ClientError, now: Instant) -> Result<Duration, ClientError> {
        let may_repeat = self.policy == RetryPolicy::Idempotent || error.happened() == Happened::No;
        if !error.is_endpoint_failure() || !may_repeat {
            return Err(error);
        }
        self.is_leaderless |= error == RequestError::NoLeader.into();
        self.next = (self.next + 1) % self.endpoint_count;
        self.attempts += 1;
        if self.attempts < self.attempts_per_pass {
            return Ok(Duration::ZERO);
        }
        let should_retry = match &mut self.limit {
            RetryLimit::Election(end) => self.is_leaderless && now < *end,
            RetryLimit::Backoffs(left) if error == RequestError::NoLeader.into() => {
                *left = MAX_REOPENS - 1;
                true
            }
            RetryLimit::Backoffs(0) => false,
            RetryLimit::Backoffs(left) => {
                *left -= 1;
                true
            }
        };
        if !should_retry {
            // "No leader" is more useful to the caller than the unreachable members that cause it.
            return Err(if self.is_leaderless { RequestError::NoLeader.into() } else { error });
        }
        self.attempts = 0;
        Ok(match self.limit {
            RetryLimit::Election(end) => self.backoff.next_delay().min(end - now),
            RetryLimit::Backoffs(_) => self.backoff.next_delay(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unreachable() -> ClientError {
        ClientError::Unreachable { endpoint: "127.0.0.1:1".into(), reason: "refused".into() }
    }

    fn no_leader() -> ClientError {
        RequestError::NoLeader.into()
    }

    /// The endpoints tried and the final error, if the attempts fail with these errors in a cycle.
    fn walk(mut retry: Retry, errors: &[ClientError]) -> (Vec<usize>, ClientError) {
        let (mut now, mut attempts) = (Instant::now(), Vec::new());
        for error in errors.iter().cycle() {
            attempts.push(retry.endpoint());
            match retry.after(error.clone(), now) {
                Ok(backoff) => now += backoff,
                Err(error) => return (attempts, error),
            }
        }
        unreachable!("a round ends")
    }

    #[test]
    fn each_endpoint_is_asked_once_if_none_can_be_reached() {
        let now = Instant::now();
        let write = Retry::for_request(3, 1, RetryPolicy::OnlyIfNotApplied, now);
        assert_eq!(walk(write, &[unreachable()]), (vec![1, 2, 0], unreachable()));
        let read_of_one = Retry::for_request(1, 0, RetryPolicy::Idempotent, now);
        assert_eq!(walk(read_of_one, &[unreachable()]), (vec![0, 0], unreachable()));
    }

    #[test]
    fn an_election_is_waited_for_but_not_for_ever() {
        fastrand::seed(1);
        let retry = Retry::for_request(3, 0, RetryPolicy::OnlyIfNotApplied, Instant::now());
        let (attempts, outcome) = walk(retry, &[unreachable(), no_leader(), unreachable()]);
        assert_eq!(outcome, no_leader(), "and not that the last one cannot be reached");
        assert!((9..=30).contains(&attempts.len()), "{attempts:?}");
    }

    #[test]
    fn clients_that_fail_together_retry_at_different_times() {
        fastrand::seed(1);
        let now = Instant::now();
        let delay = || Retry::for_lost_watch(1, 0, now).after(unreachable(), now).unwrap();
        assert_ne!(delay(), delay());
    }

    #[test]
    fn a_server_that_waits_for_a_leader_itself_is_not_asked_again() {
        let began = Instant::now();
        let mut retry = Retry::for_request(1, 0, RetryPolicy::OnlyIfNotApplied, began);
        assert_eq!(retry.after(no_leader(), began + ELECTION_WAIT), Err(no_leader()));
    }

    #[test]
    fn a_lost_watch_waits_for_a_leader_however_long_that_takes() {
        let mut retry = Retry::for_lost_watch(2, 0, Instant::now());
        for error in [no_leader(), unreachable()].into_iter().cycle().take(1_000) {
            assert!(retry.after(error, Instant::now()).is_ok());
        }
    }

    #[test]
    fn a_lost_watch_waits_for_its_server_to_start_again() {
        let retry = Retry::for_lost_watch(2, 0, Instant::now());
        let (attempts, outcome) = walk(retry, &[unreachable()]);
        assert_eq!((attempts.len(), &attempts[..3]), (15, &[0, 1, 0][..]));
        assert_eq!(outcome, unreachable());
    }
}
