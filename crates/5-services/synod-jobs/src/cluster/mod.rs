//! Jobs on a cluster: their records in the replicated store, and the logic of the coordinator and workers.
//!
//! This module contains only data and plain functions. [`View`] is a node's copy of all records, updated by
//! a watch. [`Coordinator`] and [`worker`] read it and return a [`Change`], a transaction guarded by the
//! revisions they read. [`attempt`] runs one task on the caller's thread, and [`output`] manages the output
//! folder. The sockets, threads and clocks that drive them are in `synod-worker`.

pub mod attempt;
pub mod attempt_slot;
pub mod bounds;
pub mod capacity;
pub mod change;
pub mod claim;
pub mod coordinator;
pub mod destination;
pub mod file_pack;
pub mod names;
pub mod output;
pub mod records;
pub mod report;
pub mod shares;
pub mod shuffle;
pub mod status;
pub mod view;
pub mod winners;
pub mod worker;

mod diagnosis;
mod failures;
mod fetch_failure;
mod index;
mod map_output;
mod staged;
mod team_slots;
mod work_meter;

pub use attempt_slot::AttemptSlot;
pub use change::Change;
pub use claim::TaskSelector;
pub use coordinator::{Coordinator, LeaderKey, Limits, Planner, Program, Step, Work};
pub use names::{JobId, TaskId, TaskKind, WorkerId};
pub use records::{JobRecord, JobState, TaskRecord, WorkerRecord};
pub use report::JobReport;
pub use view::{JobView, Versioned, View};

#[doc(hidden)]
pub use crate::deprecated::cluster::*;

#[cfg(test)]
mod tests;
