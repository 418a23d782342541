//! How each request changes a run. A rule does no IO: it reads a snapshot, and describes one transaction.
//!
//! They keep these invariants:
//! - A run that has not ended has a task, or waits for a signal or a child that has not come.
//! - A step's outcome is written once, and only in the run's current turn.
//! - A signal stays in the inbox until the transaction that makes it the result of a wait.

mod runs;
mod steps;
#[cfg(test)]
mod tests;
mod turns;

pub(super) use runs::{
    cancel, expire, on_dead_task, on_invalid_task, on_missing_task, resume, retry, signal, start,
};
pub(super) use steps::act;

type Result<T> = std::result::Result<T, super::rows::Halt>;
