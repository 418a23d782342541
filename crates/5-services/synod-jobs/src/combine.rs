//! Combines sorted runs by [`Job::combine_run`], for jobs whose combiner is a program, or whose values have
//! any length.
//!
//! The combiner's output is sorted again in a bounded buffer, because it may be larger than the input.
//! `emit.rs` decides when runs are combined.

use crate::buffer::pairs::Pairs;
use crate::counters::Counters;
use crate::error::JobError;
use crate::job::Job;
use crate::reduce_input::ReduceInput;
use crate::run::memory::MemoryRun;
use crate::run::{RunSource, record};
use crate::task::TaskContext;

/// The sources of one partition, earlier runs first.
pub(crate) type Sources = Vec<Box<dyn RunSource>>;

/// Combines the sources of each partition and passes the result to `keep`. `size` gives the number of
/// partitions and the buffer size in bytes; a result that fits is a single run.
pub(crate) fn combine_runs<J: Job>(
    job: &J,
    task: &TaskContext<'_>,
    size: (u32, usize),
    sources: impl Fn(u32) -> Sources,
    counters: &mut Counters,
    keep: &mut dyn FnMut(MemoryRun) -> Result<(), JobError>,
) -> Result<(), JobError> {
    let (partitions, limit_bytes) = size;
    let mut pairs = Pairs::new(partitions);
    for partition in 0..partitions {
        let sources = sources(partition);
        if sources.is_empty() {
            continue;
        }
        let mut input = ReduceInput::new(job, task.progress, sources)?;
        let (pairs, keep, counters) = (&mut pairs, &mut *keep, &mut *counters);
        let mut out = PairSink { pairs, partition, limit_bytes, keep, counters };
        job.combine_run(task, &mut input, &mut out)?;
    }
    if pairs.count() > 0 { keep(pairs.seal()?) } else { Ok(()) }
}

/// The error of a pair that not even an empty buffer has room for.
pub(crate) fn no_memory(key: &[u8], value: &[u8]) -> JobError {
    JobError::NoMemory { bytes: record::encoded_len(key.len(), value.len()) as u64 }
}

/// Takes the pairs of a combiner that runs over whole runs.
pub struct PairSink<'a> {
    pairs: &'a mut Pairs,
    partition: u32,
    limit_bytes: usize,
    keep: &'a mut dyn FnMut(MemoryRun) -> Result<(), JobError>,
    counters: &'a mut Counters,
}

impl PairSink<'_> {
    /// Adds to a counter of the job's own.
    pub fn count(&mut self, name: &str, amount: u64) {
        self.counters.count(name, amount);
    }

    /// Takes a pair. Its order among the others does not matter.
    ///
    /// # Errors
    ///
    /// If there is no more room in memory, and none on disk.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), JobError> {
        let (partition, limit_bytes) = (self.partition, self.limit_bytes);
        if self.pairs.push(partition, key, value)
            || self.pairs.push_beyond(partition, (key, value), limit_bytes)
        {
            return Ok(());
        }
        if self.pairs.count() > 0 {
            // The combiner's output is larger than its input.
            (self.keep)(self.pairs.seal()?)?;
        }
        match self.pairs.push_beyond(partition, (key, value), limit_bytes) {
            true => Ok(()),
            // An empty buffer takes any pair that there is memory for.
            false => Err(no_memory(key, value)),
        }
    }
}
