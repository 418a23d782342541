//! The partition threads, and the standby of the event loop. The network threads are in `synod-net`.

mod pool;
mod takeover;
mod when_woken;

pub(crate) use pool::Pool;
pub(crate) use takeover::Takeover;
pub(crate) use when_woken::poll_when_woken;

use synod_net::cores::core_count;

/// Whether cores are left beside the event loop, the storage engine and the kernel's network work.
pub(crate) fn has_spare_cores() -> bool {
    core_count().get() >= 4
}

/// As large as a main thread's stack, for deeply nested scripts and replies.
const STACK_BYTES: usize = 8 * 1024 * 1024;
