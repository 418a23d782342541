//! Finds deadlocks across shards, among the sessions of all routers.
//!
//! Routers publish which connections belong to one transaction, and the servers tell which connections wait.
//! Each router derives the same victims, and ends only its own. A late or lost report can delay that, or
//! roll back a transaction needlessly, but cannot change a result.

mod detector;
mod reports;
mod waits;

pub use detector::{DeadlockDetector, Victim};
pub use reports::{Participant, WaitReports};
pub use waits::{RunningQuery, ServerWaits};
