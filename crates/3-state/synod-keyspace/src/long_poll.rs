//! Calls that a leader holds open: blocked commands and polls for published messages.

use synod_base::ProposalId;
use synod_resp::partition::Answer;

pub(crate) type Answers = Vec<(ProposalId, Answer)>;

/// A held call is answered after this time and then repeated, because calls between nodes time out.
pub(crate) const LONG_POLL_MS: u64 = 1000;

/// A caller that has not polled again within this time is considered gone.
pub(crate) const CALLER_TIMEOUT_MS: u64 = 5000;

/// The clock for the timeouts of callers. It leaves out the time in which the leader executes or replicates
/// a long command, because a caller then gets no answer and so cannot poll again.
#[derive(Clone, Copy)]
pub(crate) struct PollClock {
    pub now_ms: u64,
    wall_clock_ms: u64,
}

impl PollClock {
    pub fn new(wall_clock_ms: u64) -> Self {
        PollClock { now_ms: wall_clock_ms, wall_clock_ms }
    }

    /// A leader with callers takes a turn every [`LONG_POLL_MS`], so a longer gap means that it was busy.
    pub fn at(self, wall_clock_ms: u64) -> Self {
        let elapsed_ms = wall_clock_ms.abs_diff(self.wall_clock_ms).min(LONG_POLL_MS);
        PollClock { now_ms: self.now_ms + elapsed_ms, wall_clock_ms }
    }
}
