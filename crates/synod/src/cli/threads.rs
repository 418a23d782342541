//! Starts threads for commands. A failure to start one is an error, not a panic.

use std::thread::{Builder, JoinHandle};

use synod::jobs::memory_limit::MemoryLimit;

use super::failure::Failure;

/// Has a thread of its own do something.
pub fn start<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>, Failure> {
    Builder::new().spawn(work).map_err(|error| {
        let advice = match MemoryLimit::of_this_process() {
            Some(limit) => limit.to_string(),
            None => "check `ulimit -u`, or stop other processes".to_owned(),
        };
        Failure::Failed(format!("cannot start a thread: {error}; {advice}"))
    })
}
