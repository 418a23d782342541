//! [`Tuning`]: which rules of self-tuning a node follows.

use std::time::Duration;

/// The switches of the rules of self-tuning. Start from [`Tuning::ALL`] or [`Tuning::NONE`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Tuning {
    /// The election timeout follows the gaps between heartbeats.
    pub election_timeout: bool,
    /// An election starts as soon as the leader's peer port refuses connections.
    pub fast_failover: bool,
    /// Leaders move to the node at which most calls arrive.
    pub leader_placement: bool,
    /// A node that is much slower than its peers hands over what it leads.
    pub slow_handover: bool,
    /// The rules count their observation and cooldown times in these. Only simulations change it.
    #[doc(hidden)]
    pub window: Duration,
    /// The largest cluster in which all members send heartbeats to all. Only simulations change it.
    #[doc(hidden)]
    pub small_cluster_members: usize,
}

impl Tuning {
    /// The default of a server.
    pub const ALL: Tuning = Tuning {
        election_timeout: true,
        fast_failover: true,
        leader_placement: true,
        slow_handover: true,
        ..Tuning::NONE
    };

    /// Fixed timeouts, and leaders that ignore their clients.
    pub const NONE: Tuning = Tuning {
        election_timeout: false,
        fast_failover: false,
        leader_placement: false,
        slow_handover: false,
        window: Duration::from_secs(10),
        small_cluster_members: synod_request::groups::SMALL_CLUSTER_MEMBERS,
    };

    /// How long a leader that has moved to its clients stays there at least.
    #[doc(hidden)]
    #[must_use]
    pub fn cooldown(&self) -> Duration {
        self.window * COOLDOWN_WINDOWS
    }
}

const COOLDOWN_WINDOWS: u32 = 30;
