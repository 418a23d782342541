//! [`Allocator`] calls mimalloc's plain functions wherever their alignment suffices.
//!
//! [`MiMalloc`] always calls the aligned ones. When a size class has no free block, those may take a block of
//! the next class instead of refilling it, so that many allocations are slower and larger than they need be.

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::{mi_malloc, mi_realloc, mi_zalloc};
use mimalloc::MiMalloc;

pub struct Allocator;

// SAFETY: the plain functions serve only layouts for which they are aligned. mimalloc can free and resize a
// block from any of its functions. `MiMalloc` needs what the callers of these methods guarantee.
#[expect(unsafe_code, reason = "an allocator has no safe interface")]
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match is_aligned_by_malloc(layout.size(), layout.align()) {
            true => unsafe { mi_malloc(layout.size()).cast() },
            false => unsafe { MiMalloc.alloc(layout) },
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match is_aligned_by_malloc(layout.size(), layout.align()) {
            true => unsafe { mi_zalloc(layout.size()).cast() },
            false => unsafe { MiMalloc.alloc_zeroed(layout) },
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        match is_aligned_by_malloc(size, layout.align()) {
            true => unsafe { mi_realloc(block.cast(), size).cast() },
            false => unsafe { MiMalloc.realloc(block, layout, size) },
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(block, layout) }
    }
}

/// As C demands of `malloc`, a block is aligned for every basic type that fits into it.
#[inline]
fn is_aligned_by_malloc(size: usize, alignment: usize) -> bool {
    alignment <= 2 * size_of::<usize>() && alignment <= size
}

#[cfg(test)]
#[expect(unsafe_code, reason = "an allocator has no safe interface")]
mod tests {
    use super::*;

    #[test]
    fn new_and_resized_blocks_are_aligned() {
        let sizes = (1..300).chain([1025, 10_001, 100_001, 1_000_001]);
        for (size, alignment) in sizes.flat_map(|size| (0..8).map(move |bits| (size, 1 << bits))) {
            let [layout, old] =
                [size, 40].map(|size| Layout::from_size_align(size, alignment).unwrap());
            // SAFETY: no size is zero, and each block is freed once, with its layout.
            unsafe {
                let resized = Allocator.realloc(Allocator.alloc(old), old, size);
                for block in [resized, Allocator.alloc(layout), Allocator.alloc_zeroed(layout)] {
                    assert!(!block.is_null() && block.addr().is_multiple_of(alignment));
                    Allocator.dealloc(block, layout);
                }
            }
        }
    }
}
