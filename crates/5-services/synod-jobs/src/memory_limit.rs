//! Limits that somebody has set on what this process may set aside (`ulimit -v`, `ulimit -d`), and what to
//! say where they do not suffice.

use crate::size::LEAST_MEMORY_BYTES;
use rustix::process::{Resource, getrlimit};
use std::cell::Cell;
use std::fmt;

/// A limit on memory that can be set aside, written to or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimit {
    /// All that the process may have.
    pub bytes: u64,
    /// What a shell calls it.
    pub set_by: &'static str,
}

impl MemoryLimit {
    /// The least one that this process has.
    pub fn of_this_process() -> Option<MemoryLimit> {
        let limits = [(Resource::As, "ulimit -v"), (Resource::Data, "ulimit -d")];
        let limits = limits.into_iter().filter_map(|(resource, set_by)| {
            Some(MemoryLimit { bytes: getrlimit(resource).current?, set_by })
        });
        limits.min_by_key(|limit| limit.bytes)
    }

    /// What jobs may have of it. The rest is for the program itself, the stacks of threads, and for what the
    /// allocator sets aside ahead and never writes to.
    pub fn for_jobs(&self) -> u64 {
        (self.bytes / 4).max(LEAST_MEMORY_BYTES)
    }
}

/// Says what to do where it does not suffice. That needs no memory.
impl fmt::Display for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MemoryLimit { bytes, set_by } = self;
        write!(f, "this process is limited to {} MiB (`{set_by}`): raise that limit", bytes >> 20)
    }
}

/// What to say of memory that could not be had.
pub(crate) fn advice() -> String {
    match MemoryLimit::of_this_process() {
        Some(limit) => format!("{limit}, or reduce the job's memory budget (--memory)"),
        None => "reduce the job's memory budget (--memory), or use a machine with more memory"
            .to_owned(),
    }
}

thread_local! {
    static ASKS: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is asking for memory that it can do without: for allocators that tell of their
/// failures.
pub fn can_do_without() -> bool {
    ASKS.get()
}

/// Asks for memory that this thread can do without.
pub(crate) fn doing_without<T>(ask: impl FnOnce() -> T) -> T {
    ASKS.set(true);
    let answer = ask();
    ASKS.set(false);
    answer
}
