//! MapReduce: plan, split, map, combine, spill, shuffle, merge, reduce, commit.
//!
//! One engine serves local and cluster runs. [`plan::plan`] freezes the inputs. [`map_task`] and
//! [`reduce_task`] are plain functions that any scheduler can call: [`run_local`] runs them on threads, and
//! [`cluster`] schedules them across nodes. Reducers read through [`RunSource`], so the engine does not
//! depend on where map outputs are stored.
//!
//! A user-defined job implements [`Job`], which is enough for [`run_local`]. To run on a cluster it also
//! implements [`NamedJob`] and is registered in the [`Jobs`] of the workers and the submitter.

pub mod builtin;
pub mod cluster;
pub mod combine;
pub mod commit;
pub mod counters;
pub mod csv_quotes;
pub mod emit;
pub mod error;
pub mod failure;
pub mod forecast;
pub mod framing;
pub mod given_up;
pub mod hash;
pub mod ids;
pub mod input;
pub mod input_warnings;
pub mod job;
pub mod job_plan;
pub mod jobs;
pub mod local;
pub mod manifest;
pub mod map_input;
pub mod map_task;
pub mod memory_limit;
pub mod named_job;
pub mod output_store;
pub mod own_files;
mod pass_folder;
pub mod passes;
pub mod pipeline;
pub mod plan;
pub mod priority;
pub mod progress;
pub mod quarantine;
pub mod read_options;
pub mod reader;
pub mod record;
pub mod reduce_input;
pub mod reduce_task;
pub mod report;
pub mod run;
pub mod side_files;
pub mod sink;
pub mod size;
pub mod spec;
pub mod split_size;
pub mod stores;
pub mod streaming;
pub mod task;
#[cfg(feature = "wasm")]
pub mod wasm;

mod bad_records;
mod buffer;
mod csv;
mod deprecated;
mod fan_in;
mod map_buffers;
mod reserve;
mod sample;
mod task_runner;

pub use builtin::export::outdated_export_warning;
pub use builtin::{BUILT_IN, with_job};
pub use combine::PairSink;
pub use counters::Counters;
pub use emit::Emitter;
pub use error::JobError;
pub use forecast::{Estimate, Forecast};
pub use framing::{Framing, InputFormat, LongRecords};
pub use job::Job;
pub use jobs::{Jobs, PlannedJob, only_pass, run_built_in, run_built_in_with, run_passes};
pub use local::{JobSummary, LocalOptions, run_local, run_local_with};
pub use map_input::{InputRange, MapInput};
pub use named_job::{JobInfo, JobOption, JobVisitor, NamedJob, Options, unescape};
pub use output_store::{AttemptStore, OutputStore, Publication};
pub use plan::{JobPlan, plan};
pub use priority::Priority;
pub use progress::{Phase, Progress, Snapshot};
pub use record::{Block, Record};
pub use reduce_input::{ReduceInput, Values};
pub use run::RunSource;
pub use sink::Sink;
pub use spec::JobSpec;
pub use stores::Stores;
pub use task::{Attempts, NoLog, TaskContext, TaskKind, TaskLog};

#[doc(hidden)]
pub use crate::deprecated::root::*;
