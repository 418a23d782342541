//! The queue of map tasks in a local run, with retries.
//!
//! A record that fails twice is a bad record and is skipped if the spec allows it. The splits of a failed
//! attempt are retried one at a time, so that the next failure identifies the split and, if the job may
//! skip records, all its bad records (`bad_records.rs`). A failure that is not tied to a record is retried
//! up to the job's attempt limit. A split that fails permanently fails the job or is given up.

use super::limits::{FailureLimit, SkipLimit};
use crate::counters::Counters;
use crate::error::JobError;
use crate::map_task::Skips;
use crate::quarantine::reason;
use crate::reduce_task::ReduceOutput;
use crate::run::store::Run;
use crate::side_files::SideFile;
use crate::task::MAX_ATTEMPTS;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::{Condvar, Mutex, PoisonError};

use synod_base::lock;

/// The output of a map attempt.
#[derive(Default)]
pub(super) struct MapDone {
    /// Runs in emit order; none without reduce tasks.
    pub runs: Vec<Run>,
    /// The part file and where it is, without reduce tasks.
    pub part: Option<(ReduceOutput, PathBuf)>,
    /// Side files and the folder they are in.
    pub side: (Vec<SideFile>, PathBuf),
    pub counters: Counters,
}

/// Which splits are waiting, which are running and what has come of the rest.
pub(super) struct MapQueue<'a> {
    state: Mutex<MapState>,
    changed: Condvar,
    skip_limit: &'a SkipLimit,
    failure_limit: &'a FailureLimit,
    /// Attempts for a split that fails on no particular record.
    attempts: u32,
}

/// What follows from a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Its splits are mapped again, or the job ends.
    RetryOrFail,
    /// They are mapped again without the records of this split at these offsets.
    Skipped(usize, Vec<u64>),
    /// The job goes on without one of them.
    GivenUp,
}

/// An attempt to be made.
pub(super) struct Assignment {
    /// Its first split.
    pub first: usize,
    /// Whether the attempt must not take further splits.
    pub alone: bool,
    /// The number of earlier attempts, on any thread.
    pub attempt: u32,
}

#[derive(Default)]
struct MapState {
    waiting: VecDeque<usize>,
    /// Splits of failed attempts, to be mapped one at a time.
    again: VecDeque<usize>,
    /// Attempts that run now.
    running: usize,
    /// Attempts that have begun, by their first split.
    begun: BTreeMap<usize, u32>,
    failures: BTreeMap<usize, SplitFailures>,
    skips: Skips,
    /// What attempts have made, by their first split.
    done: BTreeMap<usize, MapDone>,
    error: Option<JobError>,
}

/// What attempts of a split have failed on.
#[derive(Default)]
struct SplitFailures {
    /// Records that have failed once, by their offsets.
    once: BTreeSet<u64>,
    /// Failed attempts that count towards the limit.
    open: u32,
    /// Failed attempts that do not count because their records were skipped; grows by two.
    discounted: u32,
}

impl SplitFailures {
    /// Records failures at these offsets, and returns those that had failed before.
    fn note(&mut self, bad: Vec<(u64, JobError)>) -> Vec<(u64, JobError)> {
        self.open += 1;
        bad.into_iter().filter(|(offset, _)| !self.once.insert(*offset)).collect()
    }

    fn discount(&mut self) {
        let discounted = self.open.min(2);
        self.open -= discounted;
        self.discounted += discounted;
    }
}

impl<'a> MapQueue<'a> {
    pub(super) fn new(
        splits: impl Iterator<Item = usize>,
        skip_limit: &'a SkipLimit,
        failure_limit: &'a FailureLimit,
        attempts: u32,
    ) -> MapQueue<'a> {
        let state = MapState { waiting: splits.collect(), ..MapState::default() };
        MapQueue {
            state: Mutex::new(state),
            changed: Condvar::new(),
            skip_limit,
            failure_limit,
            attempts,
        }
    }

    /// A new attempt. Waits while others may still fail and leave work.
    pub(super) fn take(&self) -> Option<Assignment> {
        let mut state = lock(&self.state);
        loop {
            if state.error.is_some() {
                return None;
            }
            let taken = match state.again.pop_front() {
                Some(split) => Some((split, true)),
                None => state.waiting.pop_front().map(|split| (split, false)),
            };
            if let Some((first, alone)) = taken {
                state.running += 1;
                let begun = state.begun.entry(first).or_insert(0);
                *begun += 1;
                return Some(Assignment { first, alone, attempt: *begun - 1 });
            }
            if state.running == 0 {
                return None;
            }
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// One more split for a running attempt.
    pub(super) fn take_more(&self) -> Option<usize> {
        let mut state = lock(&self.state);
        if state.error.is_some() { None } else { state.waiting.pop_front() }
    }

    pub(super) fn skips(&self) -> Skips {
        lock(&self.state).skips.clone()
    }

    /// An attempt has succeeded whose first split this is.
    pub(super) fn done(&self, first: usize, done: MapDone) {
        let mut state = lock(&self.state);
        state.done.insert(first, done);
        state.running -= 1;
        self.changed.notify_all();
    }

    /// An attempt has failed.
    pub(super) fn failed(&self, splits: Vec<usize>, error: JobError) -> Outcome {
        let mut state = lock(&self.state);
        state.running -= 1;
        self.changed.notify_all();
        if let Some((split, bad)) = bad_records(&error, &splits) {
            // From now on record by record, whether any is known to be bad or not.
            state.skips.entry(split).or_default();
            let failures = state.failures.entry(split).or_default();
            let twice = failures.note(bad);
            // A function that fails on a different record each time does not indicate bad records.
            if failures.open >= MAX_ATTEMPTS {
                return self.give_up(&mut state, splits, Some(split), error);
            }
            if twice.is_empty() {
                state.again.extend(splits);
                return Outcome::RetryOrFail;
            }
            failures.discount();
            let mut left_out = Vec::with_capacity(twice.len());
            for (offset, error) in twice {
                if !self.skip_limit.take() {
                    let error = self.skip_limit.exceeded(error);
                    return self.give_up(&mut state, splits, Some(split), error);
                }
                let skips = state.skips.entry(split).or_default();
                skips.insert(offset, reason(&error.to_string()));
                left_out.push(offset);
            }
            state.again.extend(splits);
            return Outcome::Skipped(split, left_out);
        }
        let tries = splits.first().and_then(|first| {
            // Attempts that led to a skipped record do not count.
            let discounted = state.failures.get(first).map_or(0, |failures| failures.discounted);
            Some(state.begun.get(first)?.saturating_sub(discounted))
        });
        let may_pass = matches!(
            error,
            JobError::Task { permanent: false, bad_record: None, .. }
                | JobError::NotStarted { permanent: false, .. }
        );
        if may_pass && tries.is_some_and(|tries| tries < self.attempts) {
            state.again.extend(splits);
            return Outcome::RetryOrFail;
        }
        self.give_up(&mut state, splits, None, error)
    }

    /// A split has failed for good: `at_fault`, if it is known which.
    fn give_up(
        &self,
        state: &mut MapState,
        splits: Vec<usize>,
        at_fault: Option<usize>,
        error: JobError,
    ) -> Outcome {
        let at_fault = match splits[..] {
            [only] => Some(only),
            _ => at_fault,
        };
        match at_fault {
            // Retry each split alone to find the one that fails.
            None if self.failure_limit.may_give_up(&error) => {
                state.again.extend(splits);
                Outcome::RetryOrFail
            }
            None => {
                state.error.get_or_insert(error);
                Outcome::RetryOrFail
            }
            Some(split) => match self.failure_limit.give_up(split as u32, error) {
                Ok(()) => {
                    state.again.extend(splits.into_iter().filter(|other| *other != split));
                    Outcome::GivenUp
                }
                Err(error) => {
                    state.error.get_or_insert(error);
                    Outcome::RetryOrFail
                }
            },
        }
    }

    /// What all attempts have made, in the order of their splits.
    pub(super) fn finish(self) -> Result<Vec<MapDone>, JobError> {
        let state = self.state.into_inner().unwrap_or_else(PoisonError::into_inner);
        match state.error {
            Some(error) => Err(error),
            None => Ok(state.done.into_values().collect()),
        }
    }
}

/// The split and the records that an attempt has failed on, by their offsets, with the error of each.
fn bad_records(error: &JobError, splits: &[usize]) -> Option<(usize, Vec<(u64, JobError)>)> {
    let (split, offset) = bad_record(error, splits)?;
    match error {
        JobError::Task { message, permanent, bad_record } => {
            let (message, permanent, bad_record) = (message.clone(), *permanent, *bad_record);
            Some((split, vec![(offset, JobError::Task { message, permanent, bad_record })]))
        }
        error => Some((split, error.each_panic())),
    }
}

/// The split and the offset of the first record that an attempt has failed on.
pub(super) fn bad_record(error: &JobError, splits: &[usize]) -> Option<(usize, u64)> {
    match error {
        JobError::MapPanicked { split, offset, .. } => Some((*split, *offset)),
        JobError::Task { bad_record: Some(offset), .. } => Some((*splits.first()?, *offset)),
        _ => None,
    }
}
