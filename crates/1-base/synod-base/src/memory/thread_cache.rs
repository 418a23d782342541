//! Lets long-lived threads release the free memory that the allocator keeps for each of them.
//!
//! Only a thread itself can release that memory, and the allocator does so only while the thread allocates.
//! So the binary asks for it when the process is idle, and waiting threads look for that request.

use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// How long a waiting thread may go without calling [`release_if_requested`].
pub const CHECK_INTERVAL: Duration = Duration::from_secs(5);

static RELEASE: OnceLock<fn()> = OnceLock::new();
static REQUESTS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static SEEN_REQUESTS: Cell<u64> = const { Cell::new(0) };
}

/// Asks each thread to call `release` once. A process has one allocator, so the first function stays.
pub fn request_release(release: fn()) {
    RELEASE.get_or_init(|| release);
    REQUESTS.fetch_add(1, Relaxed);
}

/// Releases this thread's free memory if that was requested since its last call.
pub fn release_if_requested() {
    let Some(release) = RELEASE.get() else { return };
    let requests = REQUESTS.load(Relaxed);
    if SEEN_REQUESTS.replace(requests) != requests {
        release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_thread_releases_once_after_a_request() {
        static RELEASES: AtomicU64 = AtomicU64::new(0);
        let check_twice = || {
            release_if_requested();
            release_if_requested();
            RELEASES.load(Relaxed)
        };
        assert_eq!(check_twice(), 0);
        for round in 0..2 {
            request_release(|| _ = RELEASES.fetch_add(1, Relaxed));
            assert_eq!(check_twice(), 2 * round + 1);
            assert_eq!(std::thread::spawn(check_twice).join().unwrap(), 2 * round + 2);
        }
    }
}
