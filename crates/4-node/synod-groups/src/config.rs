//! The settings of a partition host, and those that it shares with the coordination group.

use std::time::Duration;

use synod_base::NodeId;
pub use synod_request::logs::COORDINATION;

use crate::partition::Kind;

/// The settings of a [`PartitionHost`](crate::PartitionHost).
#[derive(Clone, Copy, Debug)]
pub struct HostConfig {
    pub node: NodeId,
    /// How often the node has been started, including this time.
    pub start_number: u32,
    /// Seeds election timeouts and the partitions.
    pub seed: u64,
    pub timing: Timing,
    /// The WAL is truncated each time it has grown by this much.
    pub mark_every_bytes: usize,
    /// A chunk ends with the first pair that reaches this size.
    pub snapshot_chunk_bytes: usize,
    pub kinds: &'static [Kind],
}

/// A node's timeouts. The defaults: heartbeats every 100 ms, elections after 0.8 to 1.6 s.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timing {
    /// Length of a consensus tick.
    pub tick: Duration,
    /// The leader's heartbeat interval.
    pub heartbeat_ticks: u32,
    /// Shortest election timeout, in ticks; the longest is just under twice that.
    pub election_ticks: u32,
    /// A request that is not answered within this time fails.
    pub request_timeout: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Timing {
            tick: Duration::from_millis(20),
            heartbeat_ticks: 5,
            election_ticks: 40,
            request_timeout: Duration::from_secs(5),
        }
    }
}

impl Timing {
    /// The time between a leader's heartbeats.
    #[must_use]
    pub fn heartbeat_interval(&self) -> Duration {
        self.tick * self.heartbeat_ticks
    }

    /// The shortest election timeout.
    #[must_use]
    pub fn election_timeout(&self) -> Duration {
        self.tick * self.election_ticks
    }

    /// The minimum lease TTL. Shorter requests are raised to it. As in etcd it is 1.5 election timeouts,
    /// rounded up, so that an owner who has to wait for a new leader can still renew in time.
    #[must_use]
    pub fn min_lease_seconds(&self) -> i64 {
        let nanos = self.election_timeout().as_nanos() * 3 / 2;
        i64::try_from(nanos.div_ceil(1_000_000_000)).unwrap_or(i64::MAX).max(1)
    }
}
