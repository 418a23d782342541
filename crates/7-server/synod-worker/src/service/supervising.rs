//! Supervises the threads that do the coordinator's work on files and stores.
//!
//! Work has no time limit while it makes progress. Stalled work is cancelled, and nothing else starts on that
//! job until it has ended, so two threads of one node never work on the same output. Work that ignores the
//! cancellation is abandoned, and this node then no longer touches the output. A commit has succeeded once
//! its output is visible to readers, even if its thread is still blocked.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use synod_jobs::Progress;
use synod_jobs::cluster::Work;
use synod_jobs::commit::Manifest;

/// Well below the timeout after which a client concludes that no node has accepted its job.
const SLOW_THRESHOLD: Duration = Duration::from_secs(2);

/// Why work was cancelled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stop {
    /// It made no progress.
    Stalled,
    /// A client cancelled the job.
    Wish,
    /// This node is the coordinator no more.
    Deposed,
}

/// What to do about work that has not ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Decision {
    Wait,
    /// Abandon it: it was cancelled, and has made no progress for a full stall timeout.
    Leave,
}

/// Work whose thread has not ended.
#[derive(Debug)]
pub(super) struct Working {
    pub(super) work: Work,
    /// Distinguishes it from other work on the same job.
    pub(super) number: u64,
    progress: Arc<Progress>,
    /// What a commit has published: then it has succeeded, whether it ends or not.
    published: Arc<OnceLock<Manifest>>,
    /// The last value of the activity counter, and when it changed.
    seen: (u64, Duration),
    stopped: Option<Stop>,
    began: Duration,
}

impl Working {
    pub(super) fn new(work: Work, number: u64, now: Duration) -> Working {
        let progress = Arc::new(Progress::new());
        let published = Arc::default();
        Working { work, number, progress, published, seen: (0, now), stopped: None, began: now }
    }

    /// The progress handle to pass to the thread.
    pub(super) fn progress(&self) -> Arc<Progress> {
        self.progress.clone()
    }

    /// Where the thread stores the manifest once the output is published.
    pub(super) fn published(&self) -> Arc<OnceLock<Manifest>> {
        self.published.clone()
    }

    /// Whether it has run so long that the job should be acknowledged to the waiting client.
    pub(super) fn takes_a_while(&self, now: Duration) -> bool {
        now.saturating_sub(self.began) >= SLOW_THRESHOLD
    }

    pub(super) fn stopped(&self) -> Option<Stop> {
        self.stopped
    }

    /// Looks whether it moves; `limit` is how long it may stand still, `cancel` whether the job is to end.
    pub(super) fn look(&mut self, now: Duration, limit: Duration, cancel: bool) -> Decision {
        let moves = self.progress.activity();
        if moves != self.seen.0 {
            self.seen = (moves, now);
        }
        // Other work is either short or leads to the end itself.
        if cancel && matches!(self.work, Work::Plan | Work::Commit) {
            self.stop(Stop::Wish);
        }
        if now.saturating_sub(self.seen.1) < limit {
            return Decision::Wait;
        }
        if self.stopped.is_some() {
            return Decision::Leave;
        }
        self.stop(Stop::Stalled);
        self.seen.1 = now;
        Decision::Wait
    }

    /// Cancels the work. The first reason is kept.
    pub(super) fn stop(&mut self, why: Stop) {
        self.progress.cancel();
        self.stopped.get_or_insert(why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(600);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn work_that_moves_may_take_as_long_as_it_likes() {
        let mut working = Working::new(Work::Commit, 0, at(5));
        for hour in 1..100 {
            working.progress.report_progress();
            for look in [0, 1, 599] {
                assert_eq!(working.look(at(hour * 600 + look), LIMIT, false), Decision::Wait);
            }
        }
        assert_eq!(working.stopped(), None);
        working.progress.check_cancelled().unwrap();
    }

    #[test]
    fn work_that_stands_still_is_told_to_end_and_is_left_only_if_it_does_not() {
        let mut working = Working::new(Work::Clean, 0, at(5));
        assert_eq!(working.look(at(604), LIMIT, true), Decision::Wait);
        assert_eq!(working.stopped(), None, "cleaning is what follows from a wish to cancel");
        assert_eq!(working.look(at(605), LIMIT, false), Decision::Wait);
        assert_eq!(working.stopped(), Some(Stop::Stalled));
        working.progress.check_cancelled().unwrap_err();
        assert_eq!(working.look(at(1_204), LIMIT, false), Decision::Wait);
        // On its way to the end it moves once more.
        working.progress.report_progress();
        assert_eq!(working.look(at(1_300), LIMIT, false), Decision::Wait);
        assert_eq!(working.look(at(1_899), LIMIT, false), Decision::Wait);
        assert_eq!(working.look(at(1_900), LIMIT, false), Decision::Leave);
    }

    #[test]
    fn a_wish_to_cancel_reaches_a_plan_and_a_commit_at_once() {
        for work in [Work::Plan, Work::Commit] {
            let mut working = Working::new(work, 0, at(5));
            assert_eq!(working.look(at(6), LIMIT, true), Decision::Wait);
            assert_eq!(working.stopped(), Some(Stop::Wish));
            working.progress.check_cancelled().unwrap_err();
            working.stop(Stop::Deposed);
            assert_eq!(working.stopped(), Some(Stop::Wish));
        }
    }
}
