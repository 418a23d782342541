//! MapReduce. A job implements [`Job`], which is enough for [`run_local`]. To run on a cluster, it also
//! implements [`NamedJob`] and is registered in the [`Jobs`] of the workers and the submitter.

pub use synod_jobs::{
    AttemptStore, Attempts, Block, Counters, Emitter, Framing, InputFormat, InputRange, Job,
    JobError, JobInfo, JobOption, JobPlan, JobSpec, JobSummary, JobVisitor, Jobs, LocalOptions,
    LongRecords, MapInput, NamedJob, Options, OutputStore, PairSink, Phase, Priority, Progress,
    Publication, Record, ReduceInput, Sink, Snapshot, Stores, TaskContext, TaskKind, TaskLog,
    Values, run_built_in, run_built_in_with, run_local, run_local_with,
};

#[doc(hidden)]
pub use synod_jobs::{
    BUILT_IN, Estimate, Forecast, NoLog, Outlook, Pace, PlannedJob, RunSource, builtin, combine,
    commit, counters, emit, error, failure, forecast, framing, given_up, hash, ids, input_warnings,
    job, job_plan, jobs, left_out, local, manifest, map_input, map_task, memory_limit, named_job,
    only_pass, outlook, output_store, own_files, passes, pipeline, plan, priority, progress,
    quarantine, reader, record, reduce_input, reduce_task, report, run, run_passes, side_files,
    sink, size, spec, split_size, stores, streaming, task, with_job,
};

/// Jobs in WebAssembly.
#[cfg(feature = "wasm")]
pub mod wasm {
    pub use synod_jobs::wasm::Wasm;
}

/// The state of jobs on a cluster.
pub mod cluster {
    #[doc(hidden)]
    pub use synod_jobs::cluster::{
        AttemptSlot, Change, Chooser, Coordinator, Elected, JobReport, LeaderKey, Limits, Office,
        Planner, Program, Seat, Stamped, Step, TaskKind, TaskRecord, TaskSelector, Versioned, View,
        Work, WorkerRecord, attempt, attempt_slot, bounds, capacity, change, claim, coordinator,
        destination, file_pack, names, output, records, report, room, seat, sent, shares, shown,
        shuffle, status, view, winners, worker,
    };
    pub use synod_jobs::cluster::{JobId, JobRecord, JobState, JobView, TaskId, WorkerId};
}

/// Input files, and the interface for reading them from other storage.
pub mod input {
    pub use synod_jobs::input::{InputFile, InputStore};
    #[doc(hidden)]
    pub use synod_jobs::input::{
        check_name, codec, expand_braces, local_path, paths_of, pattern, scheme_of, unfold,
    };
}
