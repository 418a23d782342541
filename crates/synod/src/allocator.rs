//! The allocator of the binary: mimalloc, or, without that feature, the system's.
//!
//! mimalloc needs less CPU time per request, and more memory.

use synod::jobs::memory_limit::MemoryLimit;

/// Many small buffers live between two turns of the node.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Has memory that is freed given back to the system at once, not after a second: for processes that do
/// nothing but jobs, so that the resident memory is that of the job's budget. A node rather keeps it for what
/// comes next: a tenth of its puts would be lost.
pub fn give_back_at_once() {
    #[cfg(feature = "mimalloc")]
    mimalloc_option::set(mimalloc_option::PURGE_DELAY, 0);
}

/// Does without the kernel's huge pages from now on, if jobs have only so much memory. Those that are partly
/// used take 20 to 50 MiB, and the kernel fills up more of them the longer a job runs.
pub fn avoid_huge_pages_if_tight(budget_bytes: u64) {
    let limited = MemoryLimit::of_this_process().map_or(u64::MAX, |limit| limit.for_jobs());
    if budget_bytes.min(limited) < HUGE_PAGES_FROM_BYTES {
        avoid_huge_pages();
    }
}

/// For a process with a small heap, which partly used huge pages would multiply.
pub fn avoid_huge_pages() {
    // Where it is refused the process runs all the same.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// From here on jobs keep to their budget with them, and large tables are an eighth faster.
const HUGE_PAGES_FROM_BYTES: u64 = 256 << 20;

/// Keeps the allocator's own overhead within the headroom of a node with a small budget. Under bulk load, a
/// second's worth of freed buffers and partly used huge pages would exceed it.
pub fn fit_to_node_budget(budget_bytes: u64) {
    if budget_bytes <= SMALL_NODE_BYTES {
        #[cfg(feature = "mimalloc")]
        if budget_bytes < PURGE_EARLY_BELOW_BYTES
            && std::env::var_os("MIMALLOC_PURGE_DELAY").is_none()
        {
            let core_bytes = budget_bytes / synod_net::cores::core_count().get() as u64;
            let delay_ms = if core_bytes < PURGE_AT_ONCE_BELOW_CORE_BYTES { 0 } else { 10 };
            mimalloc_option::set(mimalloc_option::PURGE_DELAY, delay_ms);
        }
        #[cfg(target_os = "linux")]
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}

/// Starts a thread that returns all free memory to the system while the process is idle. By itself, mimalloc
/// returns only whole huge pages, and only while more memory is being freed.
pub fn give_back_when_idle() -> std::io::Result<()> {
    #[cfg(all(feature = "mimalloc", target_os = "linux"))]
    std::thread::Builder::new().name("synod-memory".into()).spawn(|| {
        const INTERVAL: std::time::Duration = std::time::Duration::from_secs(5);
        /// The other threads stop their work to release memory, so they are asked only for the first minute.
        const THREAD_ROUNDS: u32 = 12;
        let (mut has_paused_huge_pages, mut thread_rounds) = (false, 0..THREAD_ROUNDS);
        loop {
            let before = mimalloc_option::cpu_time();
            std::thread::sleep(INTERVAL);
            if mimalloc_option::cpu_time().saturating_sub(before) < INTERVAL / 10 {
                // Otherwise the kernel would soon fill the gaps again, to make huge pages.
                has_paused_huge_pages |= allow_huge_pages(false);
                mimalloc_option::purge_all();
                if thread_rounds.next().is_some() {
                    synod_base::memory::thread_cache::request_release(mimalloc_option::purge_all);
                }
            } else {
                thread_rounds = 0..THREAD_ROUNDS;
                if std::mem::take(&mut has_paused_huge_pages) {
                    allow_huge_pages(true);
                }
            }
        }
    })?;
    Ok(())
}

/// Returns whether they were allowed before. Where the kernel refuses, the process runs all the same.
#[cfg(all(feature = "mimalloc", target_os = "linux"))]
fn allow_huge_pages(allows: bool) -> bool {
    use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};
    let were_allowed = transparent_huge_pages_are_disabled() == Ok(false);
    disable_transparent_huge_pages(!allows).is_ok() && were_allowed
}

const SMALL_NODE_BYTES: u64 = 1 << 30;

/// Purging early saves about 60 MB, but the event loop then spends most of a bulk load in page faults.
#[cfg(feature = "mimalloc")]
const PURGE_EARLY_BELOW_BYTES: u64 = 400 << 20;

/// With any delay, a burst of large responses leaves about 4 MiB of freed memory for each core.
#[cfg(feature = "mimalloc")]
const PURGE_AT_ONCE_BELOW_CORE_BYTES: u64 = 16 << 20;

/// Has the first failure to get memory say why, if somebody has limited it: the process may end by that with
/// nothing but a number of bytes.
pub fn install_error_handler() {
    #[cfg(feature = "mimalloc")]
    mimalloc_option::on_error(limits::report_error);
}

#[cfg(feature = "mimalloc")]
mod limits {
    use std::ffi::{c_int, c_void};
    use std::io::Write;
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    use rustix::io::Errno;
    use synod::jobs::memory_limit::{MemoryLimit, is_allocation_fallible};

    static REPORTED: AtomicBool = AtomicBool::new(false);

    /// Called by the allocator, so it must not need memory itself.
    pub extern "C" fn report_error(code: c_int, _: *mut c_void) {
        if code != Errno::NOMEM.raw_os_error() || is_allocation_fallible() {
            return;
        }
        let Some(limit) = MemoryLimit::of_this_process() else { return };
        if REPORTED.swap(true, Relaxed) {
            return;
        }
        let mut line = [0; 256];
        let mut rest = &mut line[..];
        let _ = writeln!(rest, "synod: out of memory: {limit}");
        let length = 256 - rest.len();
        let _ = rustix::io::write(rustix::stdio::stderr(), &line[..length]);
    }
}

#[cfg(feature = "mimalloc")]
#[expect(
    unsafe_code,
    reason = "calls that take and give numbers and a function; there is no safe interface for them"
)]
mod mimalloc_option {
    use std::ffi::{c_int, c_void};
    use std::time::Duration;

    use libmimalloc_sys::{
        mi_collect, mi_option_purge_delay, mi_option_set, mi_option_t, mi_process_info,
        mi_register_error,
    };

    /// For how many milliseconds freed memory is kept.
    pub const PURGE_DELAY: mi_option_t = mi_option_purge_delay;

    pub fn set(option: mi_option_t, value: i32) {
        // SAFETY: any thread may set an option at any time; a number that names none is refused.
        unsafe { mi_option_set(option, value.into()) };
    }

    /// Returns the shared free memory and that of this thread to the system, also if that splits huge pages.
    pub fn purge_all() {
        const MIN_KIB: mi_option_t = libmimalloc_sys::mi_option_arena_purge_min_size;
        set(MIN_KIB, 64);
        // SAFETY: any thread may call it at any time, and it touches no memory that is in use.
        unsafe { mi_collect(true) };
        set(MIN_KIB, 0);
    }

    /// The CPU time that this process has used.
    pub fn cpu_time() -> Duration {
        let (mut user_ms, mut system_ms, none) = (0, 0, std::ptr::null_mut());
        // SAFETY: it writes through the two pointers, which are valid, and skips those that are null.
        unsafe {
            mi_process_info(
                none,
                &raw mut user_ms,
                &raw mut system_ms,
                none,
                none,
                none,
                none,
                none,
            )
        };
        Duration::from_millis((user_ms + system_ms) as u64)
    }

    pub fn on_error(report_error: extern "C" fn(c_int, *mut c_void)) {
        // SAFETY: any thread may set it at any time; it is given nothing but what is handed over here.
        unsafe { mi_register_error(Some(report_error), std::ptr::null_mut()) };
    }

    #[cfg(test)]
    pub fn get(option: mi_option_t) -> i64 {
        // SAFETY: as above.
        unsafe { libmimalloc_sys::mi_option_get(option) }
    }
}

#[cfg(all(test, feature = "mimalloc"))]
mod tests {
    use super::*;

    #[test]
    fn the_option_is_the_one_that_is_meant() {
        if std::env::var_os("MIMALLOC_PURGE_DELAY").is_none() {
            assert_eq!(
                mimalloc_option::get(mimalloc_option::PURGE_DELAY),
                1_000,
                "another version?"
            );
        }
        give_back_at_once();
        assert_eq!(mimalloc_option::get(mimalloc_option::PURGE_DELAY), 0);
    }
}
