//! One wrong clock never puts a node's cluster time ahead of the true time. It puts it behind only while
//! the node knows that no majority has confirmed it. Checked after every turn.

use std::time::Duration;

use synod_base::NodeId;
use synod_node::{ClockSource, ClockStatus};

use crate::history::Violation;

/// `true_time` is since 1970.
#[must_use]
pub fn check(node: NodeId, status: ClockStatus, true_time: Duration) -> Option<Violation> {
    let may_lag = status.source == ClockSource::Unconfirmed;
    let is_wrong =
        status.time.abs_diff(true_time) > MAX_ERROR && (status.time > true_time || !may_lag);
    is_wrong
        .then(|| Violation::new("cluster-time", format!("{node} has {status:?} at {true_time:?}")))
}

/// An outlier's error is bounded by the longest round trip that it accepts.
const MAX_ERROR: Duration = Duration::from_secs(6);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_that_is_ahead_or_confirmed_and_behind_is_a_violation() {
        for (source, expected) in [
            (ClockSource::Majority, [true, false, true]),
            (ClockSource::Unconfirmed, [false, false, true]),
        ] {
            let found = [1, 2, 3].map(Duration::from_hours).map(|time| {
                let status = ClockStatus { time, offset_ms: 0, is_disputed: false, source };
                check(NodeId(1), status, Duration::from_hours(2)).is_some()
            });
            assert_eq!(found, expected);
        }
    }
}
