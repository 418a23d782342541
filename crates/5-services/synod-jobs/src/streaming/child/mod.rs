//! Runs a streaming command as a child process.
//!
//! [`launch`] starts it in its own process group. [`pump`] drives its pipes on the calling thread, at the
//! interval that `poll_interval` chooses. [`end`] terminates the group, and `watchdog` does so if this
//! process is killed. `holders` finds processes that still hold its pipes. [`folder`] prepares its working
//! folder, `short_path` names its `TMPDIR`, and [`archive`] extracts the job's archives. `sandbox` confines
//! it on a cluster.

pub mod archive;
pub mod end;
pub mod folder;
mod holders;
pub mod launch;
mod poll_interval;
pub mod pump;
pub(crate) mod sandbox;
pub(crate) mod short_path;
mod watchdog;

pub use pump::{Command, FeedResult, Outcome, Timeouts};

#[doc(hidden)]
pub use crate::deprecated::streaming_child::*;
