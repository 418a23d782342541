//! The token buckets of one limit on one gateway, one per key.
//!
//! All buckets fill at the same rate, so one counter holds the tokens ever issued, and a bucket is the count
//! up to which its key has used them. A larger share adds no tokens by itself: the share's previous holder
//! may just have used them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::shares::WHOLE;
use crate::route::RateLimit;

/// Times are relative to an arbitrary start.
#[derive(Debug, Default)]
pub(crate) struct Buckets {
    pub(crate) limit: RateLimit,
    /// In parts of [`WHOLE`].
    share: u32,
    valid_until: Duration,
    issued: f64,
    issued_at: Duration,
    /// Tokens up to this count have overflowed from all buckets.
    overflowed: f64,
    used: BTreeMap<u64, f64>,
    /// Since `measured_at`, admitted or not.
    requests: u64,
    measured_at: Duration,
    demand: f64,
}

/// Why a request is not admitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Denied {
    Exceeded {
        retry_after: Duration,
    },
    /// The gateway has no valid share, usually because it cannot reach the store.
    NoShare,
}

impl Buckets {
    pub(crate) fn new(limit: RateLimit, now: Duration) -> Self {
        Buckets { limit, issued: 1.0, measured_at: now, ..Buckets::default() }
    }

    pub(crate) fn admit(&mut self, key: u64, now: Duration) -> Result<(), Denied> {
        self.requests += 1;
        self.advance(now);
        if !self.has_share(now) {
            return Err(Denied::NoShare);
        }
        let has_room = self.used.len() < MAX_KEYS || self.used.contains_key(&key);
        let used = self.used.entry(if has_room { key } else { 0 }).or_insert(f64::MIN);
        let next = used.max(self.overflowed) + 1.0;
        if next <= self.issued + ROUNDING {
            *used = next;
            return Ok(());
        }
        let seconds = (next - self.issued) / (self.rate() * self.fraction());
        Err(Denied::Exceeded { retry_after: Duration::from_secs_f64(seconds).min(self.limit.per) })
    }

    pub(crate) fn reduce_share(&mut self, share: u32, now: Duration) {
        self.set_share(share.min(self.share), self.valid_until, now);
    }

    pub(crate) fn set_share(&mut self, share: u32, valid_until: Duration, now: Duration) {
        self.advance(now);
        self.valid_until = valid_until;
        // After an outage the others hold the whole limit, and take a moment to make room.
        if share > 0 || !self.limit.fail_open {
            self.share = share;
        }
    }

    /// Only for a limit that no gateway has used.
    pub(crate) fn fill(&mut self) {
        self.issued += self.burst();
    }

    pub(crate) fn is_new(&self) -> bool {
        self.valid_until.is_zero()
    }

    /// The share that recent requests would need. Also forgets the buckets that are full.
    pub(crate) fn measure_demand(&mut self, now: Duration) -> u32 {
        let seconds = now.saturating_sub(self.measured_at).as_secs_f64();
        if seconds > 0.0 {
            let sample = std::mem::take(&mut self.requests) as f64 / seconds / self.rate();
            let window = (DEMAND_WINDOW_REQUESTS / self.rate()).max(MIN_DEMAND_WINDOW_SECONDS);
            self.demand += (sample - self.demand) * (seconds / window).min(1.0);
            (self.demand, self.measured_at) = (self.demand.min(2.0), now);
        }
        self.used.retain(|_, used| *used > self.overflowed);
        (self.demand.min(1.0) * f64::from(WHOLE)) as u32
    }

    pub(crate) fn has_share(&self, now: Duration) -> bool {
        self.share > 0 && (now < self.valid_until || self.limit.fail_open)
    }

    fn advance(&mut self, now: Duration) {
        let fraction = if self.has_share(now) { self.fraction() } else { 0.0 };
        self.issued += now.saturating_sub(self.issued_at).as_secs_f64() * self.rate() * fraction;
        self.issued_at = self.issued_at.max(now);
        self.overflowed = self.overflowed.max(self.issued - 1.0 - self.burst() * fraction);
    }

    fn fraction(&self) -> f64 {
        f64::from(self.share) / f64::from(WHOLE)
    }

    fn rate(&self) -> f64 {
        f64::from(self.limit.requests) / self.limit.per.as_secs_f64()
    }

    /// By default 5% of the limit. A small limit would then admit no concurrent requests.
    fn burst(&self) -> f64 {
        let RateLimit { requests, burst, .. } = self.limit;
        burst.unwrap_or((requests / 20).max((requests - 1).min(MIN_DEFAULT_BURST))).into()
    }
}

/// Further keys share one bucket.
const MAX_KEYS: usize = 250_000;
const MIN_DEFAULT_BURST: u32 = 20;
const DEMAND_WINDOW_REQUESTS: f64 = 10.0;
const MIN_DEMAND_WINDOW_SECONDS: f64 = 0.5;
const ROUNDING: f64 = 1e-6;
