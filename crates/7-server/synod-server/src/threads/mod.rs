//! The partition threads, and the standby of the event loop. The network threads are in `synod-net`.

mod pool;
mod takeover;
mod when_woken;

pub(crate) use pool::Pool;
pub(crate) use takeover::Takeover;
pub(crate) use when_woken::poll_when_woken;

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use synod_base::lock;
use synod_base::memory::thread_cache;
use synod_net::cores::core_count;

/// Whether cores are left beside the event loop, the storage engine and the kernel's network work.
pub(crate) fn has_spare_cores() -> bool {
    core_count().get() >= 4
}

/// As large as a main thread's stack, for deeply nested scripts and replies.
const STACK_BYTES: usize = 8 * 1024 * 1024;

/// Like `Condvar::wait`, but also releases the thread's free memory on request. `guard` belongs to `mutex`.
fn wait_idly<'a, T>(
    changed: &Condvar,
    mutex: &'a Mutex<T>,
    guard: MutexGuard<'a, T>,
) -> MutexGuard<'a, T> {
    let waited = changed.wait_timeout(guard, thread_cache::CHECK_INTERVAL);
    let (guard, waited) = waited.unwrap_or_else(PoisonError::into_inner);
    if !waited.timed_out() {
        return guard;
    }
    drop(guard);
    thread_cache::release_if_requested();
    lock(mutex)
}
