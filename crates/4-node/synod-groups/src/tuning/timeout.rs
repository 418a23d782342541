//! [`AdaptiveTimeout`]: the election timeout as a function of the longest recent gap between heartbeats.
//!
//! It starts at the fixed timeout, rises at once, and falls by one tick per window. The limits assume the
//! default timing, which is the only one that is tuned.

/// One node's election timeout, for all its groups.
#[derive(Debug)]
pub struct AdaptiveTimeout {
    fixed_ticks: u32,
    ticks: u32,
    /// The longest gap of the current and of the previous `HISTORY_WINDOWS` windows.
    gap_ticks: [u32; 2],
    windows: u64,
}

/// Why the election timeout has its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeoutReason {
    Off,
    /// The operator has set the timing.
    Explicit,
    /// The node has not run for long enough to lower it.
    Starting,
    /// It is still higher than the gaps require.
    Falling,
    HeartbeatGaps,
    Minimum,
    Maximum,
}

impl AdaptiveTimeout {
    pub(super) fn new(fixed_ticks: u32) -> Self {
        AdaptiveTimeout { fixed_ticks, ticks: fixed_ticks, gap_ticks: [0; 2], windows: 0 }
    }

    pub(super) fn on_gap(&mut self, gap_ticks: u32) {
        self.gap_ticks[0] = self.gap_ticks[0].max(gap_ticks);
        self.ticks = self.ticks.max(self.required_ticks());
    }

    pub(super) fn on_window_end(&mut self) {
        self.windows += 1;
        if self.windows.is_multiple_of(HISTORY_WINDOWS) {
            self.gap_ticks = [0, self.gap_ticks[0]];
        }
        if self.reason() == TimeoutReason::Falling {
            self.ticks -= 1;
        }
    }

    /// The current timeout.
    #[must_use]
    pub fn ticks(&self) -> u32 {
        self.ticks
    }

    /// The longest gap that it remembers.
    #[must_use]
    pub fn longest_gap_ticks(&self) -> u32 {
        self.gap_ticks[0].max(self.gap_ticks[1])
    }

    /// Never `Off` or `Explicit`.
    #[must_use]
    pub fn reason(&self) -> TimeoutReason {
        let is_higher = self.ticks > self.required_ticks();
        match self.ticks {
            _ if is_higher && self.windows <= STARTING_WINDOWS => TimeoutReason::Starting,
            _ if is_higher => TimeoutReason::Falling,
            MIN_TICKS => TimeoutReason::Minimum,
            MAX_TICKS => TimeoutReason::Maximum,
            _ => TimeoutReason::HeartbeatGaps,
        }
    }

    /// A timeout below the fixed one needs a wider margin, because it adds a risk of needless elections.
    fn required_ticks(&self) -> u32 {
        let gap = self.longest_gap_ticks();
        (3 * gap).min(self.fixed_ticks).max(2 * gap).clamp(MIN_TICKS, MAX_TICKS)
    }
}

impl TimeoutReason {
    /// As metrics, `synod status` and the console show it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            TimeoutReason::Off => "off",
            TimeoutReason::Explicit => "explicit",
            TimeoutReason::Starting => "starting",
            TimeoutReason::Falling => "falling",
            TimeoutReason::HeartbeatGaps => "heartbeat-gaps",
            TimeoutReason::Minimum => "minimum",
            TimeoutReason::Maximum => "maximum",
        }
    }
}

/// 440 ms, so that a heartbeat that is suddenly 300 ms late causes no election.
const MIN_TICKS: u32 = 22;

/// 3 s, so that an election ends before a request that waits for it times out.
pub(super) const MAX_TICKS: u32 = 150;

/// Two minutes.
const STARTING_WINDOWS: u64 = 12;

/// Half an hour.
const HISTORY_WINDOWS: u64 = 180;
