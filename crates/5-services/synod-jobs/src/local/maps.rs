//! The map tasks of a local job: one after the other on each slot.
//!
//! A map task of a job with a combiner takes one split after the other into one table. If its map
//! function panics, everything the task has absorbed is mapped again, split by split, so a pair is
//! never counted twice; `map_queue.rs` keeps track of that.

use super::history::RunningAttempt;
use super::map_queue::{Assignment, MapDone, MapQueue, Outcome, bad_record};
use super::process::{LocalRun, spawn_up_to};
use crate::buffer::MIN_BUFFER_BYTES;
use crate::error::JobError;
use crate::ids::TaskId;
use crate::map_task::{MapContext, MapRuns};
use crate::run::store::RunStore;
use crate::spec::JobSpec;
use crate::task::TaskKind;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

/// The memory for the buffers of all slots. With a combiner, larger buffers make fewer and smaller runs.
pub(super) fn map_buffer_bytes(spec: &JobSpec, has_combiner: bool) -> u64 {
    if has_combiner { spec.data_bytes() / 10 * 7 } else { spec.data_bytes() / 2 }
}

impl LocalRun<'_> {
    /// Maps these splits.
    pub(super) fn map(&self, maps: &[usize]) -> Result<Vec<MapDone>, JobError> {
        let splits = maps.iter().copied();
        let queue = MapQueue::new(
            splits,
            &self.skip_limit,
            &self.failed_maps,
            self.job.max_attempts(false).map,
        );
        let slots = u64::from(self.slots).min(maps.len().max(1) as u64);
        let buffer_bytes =
            (map_buffer_bytes(self.spec, self.job.has_combiner()) / slots).max(MIN_BUFFER_BYTES);
        thread::scope(|scope| {
            spawn_up_to(scope, 1..slots, || self.map_slot(&queue, buffer_bytes));
            self.map_slot(&queue, buffer_bytes);
        });
        queue.finish()
    }

    fn map_slot(&self, queue: &MapQueue<'_>, buffer_bytes: u64) {
        while let Some(next) = queue.take() {
            let mut taken = Vec::new();
            match self.map_attempt(queue, &next, buffer_bytes, &mut taken) {
                Ok(done) => {
                    self.history.mapped(&taken, self.plan, &done.counters);
                    queue.done(next.first, done);
                }
                Err(error) => self.map_failed(queue, &taken, error),
            }
        }
    }

    fn map_failed(&self, queue: &MapQueue<'_>, taken: &[RunningAttempt], error: JobError) {
        let splits: Vec<usize> = taken.iter().map(|begun| begun.task.number as usize).collect();
        let found = bad_record(&error, &splits);
        if let Some(&begun) = taken.last() {
            let begun = found.map_or(begun, |(split, _)| begun.of(TaskId::map(split as u32)));
            self.history.failed(begun, &error, found.map(|(_, offset)| offset));
        }
        match queue.failed(splits, error) {
            Outcome::RetryOrFail => {}
            Outcome::Skipped(split, offsets) => {
                let task = TaskId::map(split as u32);
                offsets.into_iter().for_each(|offset| self.history.discount_failures(task, offset));
            }
            Outcome::GivenUp => {
                self.progress.maps_given_up.fetch_add(1, Relaxed);
            }
        }
    }

    /// `taken` gets the splits that it has begun.
    fn map_attempt(
        &self,
        queue: &MapQueue<'_>,
        &Assignment { first, alone, attempt }: &Assignment,
        buffer_bytes: u64,
        taken: &mut Vec<RunningAttempt>,
    ) -> Result<MapDone, JobError> {
        let begins = |split| self.history.begins(TaskId::map(split as u32), attempt);
        taken.push(begins(first));
        let task = self.task(TaskKind::Map, first as u32, attempt);
        let prefix = format!("map-{first}-{attempt}");
        let store = RunStore::new(&self.spill, prefix, Arc::clone(&self.budget));
        let skips = queue.skips();
        let context = MapContext {
            job: &(),
            plan: self.plan,
            stores: self.options.stores,
            store: &store,
            buffer_bytes,
            skips: &skips,
            may_leave_out: self.spec.skip_bad_records,
            task: &task,
        };
        let side = task.side_path().to_owned();
        if self.plan.reduces == 0 {
            let file = self.work.join(format!("map-{first}"));
            let mut output = self.job.map_only(context, &file, self.spec)?;
            let counters = std::mem::take(&mut output.counters);
            let side = (std::mem::take(&mut output.side_files), side);
            return Ok(MapDone {
                part: Some((output, file)),
                side,
                counters,
                ..MapDone::default()
            });
        }
        let mut next = Some(first);
        let output = self.job.map_to_runs(context, &mut || {
            let more = self.job.has_combiner() && !alone;
            next.take().or_else(|| {
                let split = if more { queue.take_more() } else { None };
                taken.extend(split.map(begins));
                split
            })
        })?;
        let MapRuns { runs, counters, side_files } = output;
        Ok(MapDone { runs, part: None, side: (side_files, side), counters })
    }
}
