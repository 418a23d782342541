//! Runs a whole job in this process: one thread per slot, intermediate data handed over in memory.
//!
//! Of the memory budget a part is kept back for reading and writing; half of the rest is for the buffers
//! of running map tasks, half for finished runs (70 % and 30 % with a combiner). What exceeds either goes
//! to disk.
//!
//! Map tasks are in `maps.rs`, reduce tasks in `reduces.rs`, what they share in `process.rs`. What happened
//! when is in `history.rs`.

mod history;
mod limits;
mod map_queue;
mod maps;
mod options;
mod process;
mod reduces;
mod target;

use crate::commit::{Manifest, OutputFolder, PartNames, TaskFiles, private};
use crate::error::JobError;
use crate::job::Job;
use crate::plan::JobPlan;
use crate::progress::{Phase, Progress};
use crate::read_options::ReadOptions;
use crate::report::JobReport;
use crate::run::store::{MemoryBudget, Run};
use crate::spec::JobSpec;
use crate::stores::Stores;
use crate::task::{NoLog, TaskKind};
use crate::task_runner::TaskRunner;
use history::TaskHistory;
use limits::{FailureLimit, SkipLimit};
use map_queue::MapDone;
use process::LocalRun;
use reduces::Reduced;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use target::Target;

pub use options::LocalOptions;

/// What a finished job has done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobSummary {
    /// Content of `_SUCCESS`.
    pub manifest: Manifest,
    pub splits: usize,
    /// Bytes of input.
    pub input_bytes: u64,
    /// What ran when, what was slow, uneven or failed.
    pub report: JobReport,
}

/// Runs `job` as `spec` says and returns when the output is complete, or removed.
pub fn run_local<J: Job>(
    spec: &JobSpec,
    job: &J,
    progress: &Progress,
) -> Result<JobSummary, JobError> {
    let options = LocalOptions { stores: &Stores::local(), log: &NoLog, only_maps: None };
    run_local_with(spec, job, progress, &options)
}

/// The configured seed of the combine tables, or a random one to prevent hash flooding.
fn seed(asked: u64) -> u64 {
    if asked == 0 { fastrand::u64(1..) } else { asked }
}

/// Runs `job` as `spec` and `options` say. With one slot every task runs on the calling thread.
pub fn run_local_with<J: Job>(
    spec: &JobSpec,
    job: &J,
    progress: &Progress,
    options: &LocalOptions<'_>,
) -> Result<JobSummary, JobError> {
    let read_options = job.read_options().map(|own| ReadOptions { is_local: true, ..own });
    let stores = &options.stores.with_options(read_options);
    run(spec, job, progress, &LocalOptions { stores, ..*options })
}

fn run(
    spec: &JobSpec,
    job: &dyn TaskRunner,
    progress: &Progress,
    options: &LocalOptions<'_>,
) -> Result<JobSummary, JobError> {
    spec.check()?;
    let limited = spec.within_limit();
    let spec = &*limited;
    let target = Target::find(spec, options.stores)?;
    progress.enter(Phase::Planning);
    let slots = spec
        .slots
        .unwrap_or_else(|| thread::available_parallelism().map_or(1, |cores| cores.get() as u32));
    let mut plan = job.plan(spec, slots, options.stores, progress)?;
    let slots = if options.only_maps.is_some() { 1 } else { slots };
    plan.table_seed = seed(spec.table_seed);
    let maps = chosen_maps(&plan, options)?;
    let input_bytes = maps.iter().map(|&map| plan.splits[map].end - plan.splits[map].start).sum();
    progress.bytes_total.store(input_bytes, Relaxed);
    progress.maps_total.store(maps.len() as u64, Relaxed);
    progress.reduces_total.store(plan.reduces.into(), Relaxed);
    progress.check_cancelled()?;
    let (claimed, mut output) = target.claim(spec)?;
    let spill = SpillFolder::new(spec, &output)?;
    let local = LocalRun {
        spec,
        job,
        plan: &plan,
        progress,
        options,
        slots,
        work: output.temporary(),
        spill: spill.path.clone(),
        budget: MemoryBudget::new(
            spec.data_bytes() - maps::map_buffer_bytes(spec, job.has_combiner()),
        ),
        skip_limit: SkipLimit::new(spec.skip_bad_records),
        failed_maps: FailureLimit::new(TaskKind::Map, spec.failed_maps_percent, maps.len() as u64),
        failed_reduces: FailureLimit::new(
            TaskKind::Reduce,
            spec.failed_reduces_percent,
            plan.reduces.into(),
        ),
        history: TaskHistory::begin(),
    };
    progress.enter(Phase::Map);
    let mut mapped = local.map(&maps)?;
    progress.enter(Phase::Reduce);
    let runs: Vec<Run> =
        mapped.iter_mut().flat_map(|done| std::mem::take(&mut done.runs)).collect();
    let reduced = local.reduce(&runs)?;
    drop(runs);
    progress.enter(Phase::Commit);
    progress.check_cancelled()?;
    drop(spill);
    let mut account = local.given_up();
    let counters = &mut account.counters;
    let mut tasks = Vec::with_capacity(mapped.len() + reduced.len());
    for MapDone { part, side: (side, folder), counters: counted, .. } in &mapped {
        counters.add(counted);
        let part = part.as_ref().map(|(output, file)| (output, file.clone()));
        tasks.push(TaskFiles { part, side: (side, folder.clone()) });
    }
    for Reduced { output, file, side } in &reduced {
        counters.add(&output.counters);
        let part = Some((output, file.clone()));
        tasks.push(TaskFiles { part, side: (&output.side_files, side.clone()) });
    }
    let report = local.history.report(&account);
    let sync = spec.sync_output;
    let naming = PartNames::of(spec);
    let manifest = output.publish_as(&spec.job, naming, &tasks, &account, sync, progress)?;
    if let Err(left) = output.remove_temporary() {
        options.log.line(format!("the output is complete, but cleanup failed: {left}").as_bytes());
    }
    claimed.publish(&manifest, progress)?;
    progress.enter(Phase::Done);
    Ok(JobSummary { manifest, splits: maps.len(), input_bytes, report })
}

/// The splits that are mapped.
fn chosen_maps(plan: &JobPlan, options: &LocalOptions<'_>) -> Result<Vec<usize>, JobError> {
    let all = plan.splits.len();
    let Some(only) = options.only_maps else { return Ok((0..all).collect()) };
    match only.iter().find(|&&map| map as usize >= all) {
        Some(map) => {
            let what = format!("map task {map} does not exist: the job has {all}, numbered from 0");
            Err(JobError::BadSpec { what })
        }
        None => Ok(only.iter().map(|&map| map as usize).collect()),
    }
}

/// The folder for spilled runs, removed at the end if it is not the output's own.
struct SpillFolder {
    path: PathBuf,
    own: bool,
}

impl SpillFolder {
    fn new(spec: &JobSpec, output: &OutputFolder) -> Result<SpillFolder, JobError> {
        let Some(folder) = &spec.spill_folder else {
            return Ok(SpillFolder { path: output.temporary().join("spill"), own: false });
        };
        std::fs::create_dir_all(folder).map_err(|error| JobError::io("create", folder, error))?;
        let name = spec.output.file_name().unwrap_or_default().to_string_lossy();
        let mut number = 0;
        loop {
            // Other jobs may spill to the same place: the first free name is ours.
            let path = folder.join(format!("synod-spill-{name}-{number}"));
            match private().create(&path) {
                Ok(()) => return Ok(SpillFolder { path, own: true }),
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => number += 1,
                Err(error) => return Err(JobError::io("create", &path, error)),
            }
        }
    }
}

impl Drop for SpillFolder {
    fn drop(&mut self) {
        if self.own {
            // What cannot be removed does not harm: the next job takes another name.
            let _ = std::fs::remove_dir_all(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_run_has_a_table_seed_of_its_own_unless_one_is_asked_for() {
        let seeds: BTreeSet<u64> = (0..8).map(|_| seed(0)).chain([0]).collect();
        assert_eq!(seeds.len(), 9, "{seeds:?}");
        assert_eq!(seed(7), 7);
    }
}
