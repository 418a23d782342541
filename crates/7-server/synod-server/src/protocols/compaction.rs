//! Compacts key history automatically. Only the leader compacts, but every node samples the revision, so
//! that a new leader can continue.

mod own_history;

use std::collections::VecDeque;
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use synod_base::Revision;
use synod_client::background::LoopStatus;
use synod_client::single_node::while_leader;
use synod_client::{ClientError, Embedded, NodeHandle};
use synod_node::{Request, Response};
use synod_protocol::Service;
use synod_state::kv::Command;
use tokio::time::{Instant, timeout_at};

use super::ServerContext;
use crate::options::KeepHistory;
use own_history::OwnHistory;

/// In the time that is kept it looks so often, ..
const SAMPLES_PER_PERIOD: u32 = 10;
/// ..but no more often than this,..
const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// ..and no less.
const MAX_INTERVAL: Duration = Duration::from_mins(5);

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let keep = context.options.keep_history;
    let unbounded: Gauge = Gauge::default();
    let help =
        "1 if this node, as leader, has found old key history that only a client may compact";
    context.metrics.with(|all| all.register("synod_history_unbounded", help, unbounded.clone()));
    Some(Service::default().with_internal_loop(
        context,
        "key-compaction",
        compact(context.node.clone(), keep, unbounded),
    ))
}

async fn compact(node: NodeHandle, keep: Option<KeepHistory>, unbounded: Gauge) {
    let (kv, mut own) = (Embedded::new(node.clone()), keep.is_none().then(OwnHistory::default));
    let keep = keep.unwrap_or(KeepHistory::For(OwnHistory::KEPT_FOR));
    let mut history = History { keep, seen: VecDeque::new() };
    let mut sample = tokio::time::interval(history.interval());
    let (attempts, began) = (LoopStatus::new("key-compaction"), Instant::now());
    loop {
        let next_sample = sample.tick().await + history.interval();
        let _attempt = attempts.attempt();
        let status = node.request(Request::Status).await;
        let Ok((header, Response::Status(status))) = status else { continue };
        let is_refused = own.as_ref().is_some_and(|own| own.is_refused(status.compact_revision));
        unbounded.set(i64::from(is_refused));
        let Some(revision) = history.sample(began.elapsed(), header.revision) else { continue };
        if revision <= status.compact_revision {
            attempts.succeed();
            continue;
        }
        let write = async {
            let limit = match &mut own {
                Some(own) => own.limit(&kv, status.compact_revision, revision).await?,
                None => Some(revision),
            };
            if let Some(revision) = limit {
                node.request(Request::Write(Command::Compact { revision })).await?;
            }
            Ok::<_, ClientError>(())
        };
        match timeout_at(next_sample, while_leader(&node, write)).await {
            Ok(Some(Err(error))) => attempts.fail(error),
            // It is done, or it is another node's turn.
            _ => attempts.succeed(),
        }
    }
}

/// What it has seen of the revisions.
struct History {
    keep: KeepHistory,
    /// When which revision was the newest, oldest first.
    seen: VecDeque<(Duration, Revision)>,
}

impl History {
    fn interval(&self) -> Duration {
        match self.keep {
            KeepHistory::For(time) => (time / SAMPLES_PER_PERIOD).clamp(MIN_INTERVAL, MAX_INTERVAL),
            KeepHistory::Revisions(_) => MAX_INTERVAL,
        }
    }

    /// Up to where history may go, at this time and with this newest revision.
    fn sample(&mut self, now: Duration, newest: Revision) -> Option<Revision> {
        match self.keep {
            KeepHistory::Revisions(count) => {
                Some(Revision(newest.0 - count)).filter(|revision| revision.0 > 0)
            }
            KeepHistory::For(time) => {
                self.seen.push_back((now, newest));
                let is_old = |(at, _): &(Duration, Revision)| now.saturating_sub(*at) >= time;
                while self.seen.get(1).is_some_and(is_old) {
                    self.seen.pop_front();
                }
                self.seen.front().filter(|seen| is_old(seen)).map(|(_, revision)| *revision)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_there_within_the_time_stays() {
        let seconds = Duration::from_secs;
        let mut history = History { keep: KeepHistory::For(seconds(60)), seen: VecDeque::new() };
        assert_eq!(history.interval(), seconds(6));
        for (now, newest, gone) in
            [(0, 5, None), (30, 9, None), (60, 20, Some(5)), (89, 21, Some(5)), (90, 21, Some(9))]
        {
            let found = history.sample(seconds(now), Revision(newest));
            assert_eq!(found, gone.map(Revision), "after {now} s");
        }
        // After a long pause only the last one that is old enough counts.
        assert_eq!(history.sample(seconds(1_000), Revision(22)), Some(Revision(21)));
        assert_eq!(history.seen.len(), 2);
    }

    #[test]
    fn so_many_revisions_stay() {
        let mut history = History { keep: KeepHistory::Revisions(100), seen: VecDeque::new() };
        let mut sample = |newest| history.sample(Duration::ZERO, Revision(newest));
        assert_eq!([sample(1), sample(100), sample(101)], [None, None, Some(Revision(1))]);
    }
}
