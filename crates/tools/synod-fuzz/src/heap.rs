//! Measures the heap that one thread uses for one input. It does not see the allocations of C libraries.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    live_bytes: usize,
    pub peak_bytes: usize,
    pub allowed_bytes: usize,
}

thread_local! {
    /// `None` outside of [`measure`].
    static USAGE: Cell<Option<Usage>> = const { Cell::new(None) };
}

/// Lets the current input use more heap, for example to be decompressed.
pub fn allow_heap_bytes(bytes: usize) {
    USAGE.set(USAGE.get().map(|old| Usage { allowed_bytes: old.allowed_bytes + bytes, ..old }));
}

/// `work` must not unwind.
pub(crate) fn measure<T>(allowed_bytes: usize, work: impl FnOnce() -> T) -> (T, Usage) {
    USAGE.set(Some(Usage { allowed_bytes, ..Usage::default() }));
    (work(), USAGE.take().unwrap_or_default())
}

/// Returns whether the allocation may proceed.
fn record(freed_bytes: usize, new_bytes: usize) -> bool {
    let Some(old) = USAGE.get() else { return true };
    let live_bytes = old.live_bytes.saturating_sub(freed_bytes).saturating_add(new_bytes);
    let fits = live_bytes <= ABORT_BYTES;
    let kept_bytes = if fits { live_bytes } else { old.live_bytes };
    let peak_bytes = old.peak_bytes.max(live_bytes);
    USAGE.set(Some(Usage { live_bytes: kept_bytes, peak_bytes, ..old }));
    fits
}

struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

// SAFETY: each method passes its arguments to the system's allocator, or reports failure with null.
#[expect(unsafe_code, reason = "the trait of allocators is unsafe")]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match record(0, layout.size()) {
            true => unsafe { System.alloc(layout) },
            false => std::ptr::null_mut(),
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match record(0, layout.size()) {
            true => unsafe { System.alloc_zeroed(layout) },
            false => std::ptr::null_mut(),
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_bytes: usize) -> *mut u8 {
        match record(layout.size(), new_bytes) {
            true => unsafe { System.realloc(block, layout, new_bytes) },
            false => std::ptr::null_mut(),
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        record(layout.size(), 0);
        unsafe { System.dealloc(block, layout) }
    }
}

/// The test aborts before one input exhausts the machine's memory.
const ABORT_BYTES: usize = 1 << 30;
