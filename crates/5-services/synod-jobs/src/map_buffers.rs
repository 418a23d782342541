//! The output buffers of a map task, and the runs made from them.
//!
//! Buffers are sorted when they are full, and combined then if the job combines whole runs (`combine.rs`).

use crate::buffer::pairs::Pairs;
use crate::buffer::table::{CombineTable, TableSize};
use crate::combine::{Sources, combine_runs};
use crate::counters::Counters;
use crate::error::JobError;
use crate::fan_in::of_memory;
use crate::job::Job;
use crate::job_plan::JobPlan;
use crate::run::RunSource;
use crate::run::memory::MemoryRun;
use crate::run::store::{Run, RunStore};
use crate::task::TaskContext;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The number of pairs after which the combine table's hit rate is evaluated.
const BYPASS_AFTER_PAIRS: u64 = 1 << 16;

/// The largest factor by which a table grows on an estimate. It limits the waste if the input ends soon.
const MAX_TABLE_GROWTH: f64 = 16.0;

/// The minimum number of runs for another combiner pass, like Hadoop's `combine.minspills`.
const MIN_RUNS_TO_RECOMBINE: usize = 3;

/// The pairs of one map task.
pub(crate) struct MapBuffers<'t> {
    pub partitions: Partitions<'t>,
    pub table: CombineTable,
    /// Pairs that the table has seen since it was empty.
    pub table_pairs: u64,
    pub pairs: Pairs,
    /// What table and pairs may take, together.
    limit_bytes: usize,
    pub task: &'t TaskContext<'t>,
    /// Where the runs go.
    store: &'t RunStore,
    runs: Vec<Run>,
}

/// Which partition a key is in.
#[derive(Clone, Copy)]
pub(crate) struct Partitions<'t> {
    count: u32,
    /// Whether cut points decide it.
    total_order: bool,
    cuts: &'t [Vec<u8>],
}

impl Partitions<'_> {
    /// By range if the job wants a total order, else as the job says.
    #[inline]
    pub fn of<J: Job>(&self, job: &J, key: &[u8]) -> u32 {
        if self.total_order {
            self.cuts.partition_point(|cut| cut.as_slice() <= key) as u32
        } else {
            job.partition(key, self.count)
        }
    }
}

impl<'t> MapBuffers<'t> {
    /// Creates buffers within the given memory limit; runs go to `store`.
    pub fn new<J: Job>(
        job: &J,
        plan: &'t JobPlan,
        limit_bytes: usize,
        task: &'t TaskContext<'t>,
        store: &'t RunStore,
    ) -> MapBuffers<'t> {
        // While one buffer is combined, what comes of it fills another one.
        let buffers = if job.combines_runs() { 2 } else { 1 };
        let (count, total_order) = (plan.reduces, job.total_order());
        MapBuffers {
            partitions: Partitions { count, total_order, cuts: &plan.cuts },
            table: CombineTable::new(J::COMBINED_VALUE_BYTES.unwrap_or(0), plan.table_seed),
            table_pairs: 0,
            pairs: Pairs::new(count),
            limit_bytes: limit_bytes / buffers,
            task,
            store,
            runs: Vec::new(),
        }
    }

    /// Appends a pair; `false` if there is no room.
    #[inline]
    pub fn append(&mut self, partition: u32, key: &[u8], value: &[u8]) -> bool {
        self.pairs.push(partition, key, value)
            || self.pairs.push_beyond(partition, (key, value), self.limit_bytes)
    }

    /// Whether even the largest table is expected to combine less than a tenth of its pairs. With evenly
    /// distributed keys, the hit rate grows in proportion to the keys in the table.
    pub fn combines_little(&self) -> bool {
        let (pairs, keys) = (self.table_pairs as f64, self.table.keys() as f64);
        let growth = (self.largest_table().keys as f64 / keys).max(1.0);
        self.table_pairs >= BYPASS_AFTER_PAIRS && (pairs - keys) / pairs * growth < 0.1
    }

    /// Whether more keys are expected than a table can reach by doubling, which needs the old and the new
    /// slots at once. Changing to the largest table early keeps the first run small.
    pub fn needs_largest_table(&self) -> bool {
        let (pairs, keys) = (self.table_pairs as f64, self.table.keys() as f64);
        let largest = self.largest_table().keys as f64;
        // Among `n` evenly distributed keys, about `keys * keys / 2n` pairs have been repeats.
        let expected = keys * keys / (2.0 * (pairs - keys).max(1.0));
        self.table_pairs >= BYPASS_AFTER_PAIRS
            && keys * MAX_TABLE_GROWTH >= largest
            && expected > largest / 2.0
    }

    /// The largest table for keys like the present ones.
    pub fn largest_table(&self) -> TableSize {
        self.table.largest_size(self.limit_bytes)
    }

    /// Makes room for a key in the table; `false` if there is none.
    pub fn grow_table(&mut self, key: &[u8]) -> bool {
        self.table.grow(key.len(), self.limit_bytes)
    }

    /// Turns what is buffered into runs.
    pub fn seal<J: Job>(&mut self, job: &J, counters: &mut Counters) -> Result<(), JobError> {
        counters.map_pairs_out += take(&mut self.table_pairs);
        if self.table.keys() > 0 {
            let partitions = self.partitions;
            self.seal_table(&|key| partitions.of(job, key), counters)?;
        }
        if self.pairs.count() == 0 {
            return Ok(());
        }
        let run = self.pairs.seal()?;
        if !job.combines_runs() {
            return self.keep(job, counters, run);
        }
        let run = Arc::new(run);
        let of = |partition| Box::new(run.source(partition)) as Box<dyn RunSource>;
        self.combine(job, counters, |partition| {
            (run.pairs(partition) > 0).then(|| of(partition)).into_iter().collect()
        })
    }

    fn seal_table(
        &mut self,
        partition_of: &dyn Fn(&[u8]) -> u32,
        counters: &mut Counters,
    ) -> Result<(), JobError> {
        let (partitions, progress) = (self.partitions.count, self.task.progress);
        let sorted = self.table.take_sorted(partitions, partition_of)?;
        let pairs = |partition| sorted.pairs(partition);
        let run = self.store.keep_pairs(partitions, pairs, sorted.encoded_bytes(), progress)?;
        self.add_run(run, counters);
        Ok(())
    }

    /// Combines neighbouring runs, see [`Emitter::combine_again`](crate::emit::Emitter::combine_again).
    pub fn combine_again<J: Job>(
        &mut self,
        job: &J,
        counters: &mut Counters,
        fan_in: usize,
    ) -> Result<(), JobError> {
        let pairs_out = self.pairs_in_runs();
        if self.runs.len() < MIN_RUNS_TO_RECOMBINE || pairs_out * 5 > counters.map_pairs_out * 4 {
            return Ok(());
        }
        let mut runs = take(&mut self.runs).into_iter();
        let fan_in = of_memory(self.limit_bytes as u64).min(fan_in);
        loop {
            let group: Vec<Run> = runs.by_ref().take(fan_in).collect();
            match group.len() {
                0 => return Ok(()),
                1 => self.runs.extend(group),
                _ => self.combine(job, counters, |partition| {
                    let runs = group.iter().filter(|run| run.pairs(partition) > 0);
                    runs.map(|run| run.source(partition)).collect()
                })?,
            }
        }
    }

    /// Has the job combine what these sources hold, and keeps what it gives.
    fn combine<J: Job>(
        &mut self,
        job: &J,
        counters: &mut Counters,
        sources: impl Fn(u32) -> Sources,
    ) -> Result<(), JobError> {
        let (task, size) = (self.task, (self.partitions.count, self.limit_bytes));
        let mut counted = Counters::default();
        let keep = &mut |run| self.keep(job, counters, run);
        let combined = combine_runs(job, task, size, sources, &mut counted, keep);
        counters.add(&counted);
        combined
    }

    fn keep<J: Job>(
        &mut self,
        job: &J,
        counters: &mut Counters,
        run: MemoryRun,
    ) -> Result<(), JobError> {
        let run = self.store.keep(job, run, self.task.progress)?;
        self.add_run(run, counters);
        Ok(())
    }

    fn add_run(&mut self, run: Run, counters: &mut Counters) {
        counters.runs_written += u64::from(run.disk_bytes() > 0);
        counters.run_bytes_written += run.disk_bytes();
        self.task.progress.bytes_spilled.fetch_add(run.disk_bytes(), Relaxed);
        self.runs.push(run);
    }

    /// Pairs of all runs.
    pub fn pairs_in_runs(&self) -> u64 {
        let of_run = |run: &Run| (0..self.partitions.count).map(|one| run.pairs(one)).sum::<u64>();
        self.runs.iter().map(of_run).sum()
    }

    /// The runs, in emit order.
    pub fn into_runs(self) -> Vec<Run> {
        self.runs
    }
}
