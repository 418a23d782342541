//! The process's memory limits (`ulimit -v`, `ulimit -d`), and the advice to give when they are too low.

use crate::size::LEAST_MEMORY_BYTES;
use rustix::process::{Resource, getrlimit};
use std::cell::Cell;
use std::fmt;

#[doc(hidden)]
pub use crate::deprecated::memory_limit::*;

/// A limit on virtual memory, whether or not it is resident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimit {
    pub bytes: u64,
    /// The shell command that sets it.
    pub set_by: &'static str,
}

impl MemoryLimit {
    /// The lowest limit of this process, if any.
    pub fn of_this_process() -> Option<MemoryLimit> {
        let limits = [(Resource::As, "ulimit -v"), (Resource::Data, "ulimit -d")];
        let limits = limits.into_iter().filter_map(|(resource, set_by)| {
            Some(MemoryLimit { bytes: getrlimit(resource).current?, set_by })
        });
        limits.min_by_key(|limit| limit.bytes)
    }

    /// The part that jobs may use. The rest is for code, thread stacks and the allocator's unused
    /// reservations.
    pub fn for_jobs(&self) -> u64 {
        (self.bytes / 4).max(LEAST_MEMORY_BYTES)
    }
}

/// Writes the advice without allocating.
impl fmt::Display for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MemoryLimit { bytes, set_by } = self;
        write!(f, "this process is limited to {} MiB (`{set_by}`): raise that limit", bytes >> 20)
    }
}

/// The advice for a failed allocation.
pub(crate) fn advice() -> String {
    match MemoryLimit::of_this_process() {
        Some(limit) => format!("{limit}, or reduce the job's memory budget (--memory)"),
        None => "reduce the job's memory budget (--memory), or use a machine with more memory"
            .to_owned(),
    }
}

thread_local! {
    static IS_FALLIBLE: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is in an allocation whose failure is handled. For allocators that report failures.
pub fn is_allocation_fallible() -> bool {
    IS_FALLIBLE.get()
}

/// Runs an allocation whose failure is handled.
pub(crate) fn allocate_fallibly<T>(ask: impl FnOnce() -> T) -> T {
    IS_FALLIBLE.set(true);
    let answer = ask();
    IS_FALLIBLE.set(false);
    answer
}
