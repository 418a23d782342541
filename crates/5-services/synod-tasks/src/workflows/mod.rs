//! Durable workflows: functions whose steps are stored, so that another worker can continue them.
//!
//! A run is some rows of an ordinary table, and at most one task of an ordinary queue. `rules/` decides how
//! each request changes both, and `service.rs` commits that on a node. `client.rs`, `worker.rs` and `run.rs`
//! are the Rust SDK, which knows no rule. See the crate's `DESIGN.md`.

mod call;
mod client;
mod link;
mod records;
mod rows;
mod rules;
mod run;
mod service;
mod upkeep;
mod worker;

pub use call::{Action, Call, Event, Reply, Resumed, Retries, start_payload};
pub use client::{WorkflowError, Workflows};
pub use records::{Outcome, RunDetails, RunInfo, RunPage, RunState, Step, StepKind};
pub use rows::TASK_ATTEMPTS;
pub use run::{Child, Run, RunError};
pub use service::{MAX_LISTED_RUNS, TABLE_SUFFIX, WorkflowService};
pub use upkeep::{Health, RETENTION, workflow_queues};
pub use worker::Definitions;
