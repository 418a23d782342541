//! MapReduce. A job implements [`Job`], which is enough for [`run_local`]. To run on a cluster, it also
//! implements [`NamedJob`] and is registered in the [`Jobs`] of the workers and the submitter.

pub use synod_jobs::{
    AttemptStore, Attempts, Block, Counters, Emitter, Framing, InputFormat, InputRange, Job,
    JobError, JobInfo, JobOption, JobPlan, JobSpec, JobSummary, JobVisitor, Jobs, LocalOptions,
    LongRecords, MapInput, NamedJob, Options, OutputStore, PairSink, Phase, PlannedJob, Priority,
    Progress, Publication, Record, ReduceInput, Sink, Snapshot, Stores, TaskContext, TaskKind,
    TaskLog, Values, error::PanickedRecord, failure::AttemptFailure, failure::BadRecord,
    failure::Span, given_up::GivenUp, ids::BadName, ids::JobId, ids::TaskId, ids::WorkerId,
    input::InputFile, input::InputStore, input::codec::Codec, job_plan::Split, manifest::Cut,
    manifest::JobStats, manifest::Manifest, manifest::Part, own_files::CacheFile, passes::Pass,
    passes::PassDone, passes::Passes, record::Records, reduce_input::KeyValue, report::FailureRow,
    report::JobReport, report::Skew, report::TaskRow, run_built_in, run_built_in_with, run_local,
    run_local_with, side_files::SideFile, split_size::SplitBounds,
};

#[doc(hidden)]
pub use synod_jobs::{
    BUILT_IN, Estimate, Forecast, NoLog, Outlook, Pace, RunSource, builtin, cluster, combine,
    commit, counters, emit, error, failure, forecast, framing, given_up, hash, ids, input,
    input_warnings, job, job_plan, jobs, left_out, local, manifest, map_input, map_task,
    memory_limit, named_job, only_pass, outlook, output_store, own_files, passes, pipeline, plan,
    priority, progress, quarantine, reader, record, reduce_input, reduce_task, report, run,
    run_passes, side_files, sink, size, spec, split_size, stores, streaming, task, with_job,
};

/// Jobs in WebAssembly.
#[cfg(feature = "wasm")]
pub mod wasm {
    pub use synod_jobs::wasm::Wasm;
}
