//! Fallible allocation of large buffers, which a process limit or low memory can deny.
//!
//! Small allocations are not checked: their failure aborts the process.

use crate::error::JobError;
use crate::memory_limit::allocate_fallibly;

/// Grows a buffer to a total capacity of this many elements.
pub(crate) fn reserve<T>(buffer: &mut Vec<T>, elements: usize) -> Result<(), JobError> {
    let bytes = elements.saturating_mul(size_of::<T>()) as u64;
    let more = elements.saturating_sub(buffer.len());
    allocate_fallibly(|| buffer.try_reserve_exact(more)).map_err(|_| JobError::NoMemory { bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_that_cannot_be_had_is_a_lack_and_no_fault_of_the_job() {
        let error = reserve(&mut vec![0u64; 3], usize::MAX / 32).unwrap_err();
        assert!(error.is_resource_exhausted() && !error.is_permanent(), "{error}");
        assert!(error.to_string().contains("--memory"), "{error}");
    }
}
