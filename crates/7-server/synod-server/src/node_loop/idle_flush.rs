//! [`IdleFlush`]: decides when the engine flushes memtables that have stopped growing.
//!
//! Otherwise a node would keep the memory of a burst of writes until the next one had filled its memtables.

/// It gets the memtables' size at each periodic check.
#[derive(Default)]
pub(super) struct IdleFlush {
    /// The size at the first of the checks that have found little growth.
    first_bytes: u64,
    quiet_checks: u32,
}

impl IdleFlush {
    pub(super) fn is_due(&mut self, memtable_bytes: u64) -> bool {
        if memtable_bytes < MIN_BYTES
            || memtable_bytes.abs_diff(self.first_bytes) > MAX_GROWTH_BYTES
        {
            *self = IdleFlush { first_bytes: memtable_bytes, quiet_checks: 0 };
            return false;
        }
        self.quiet_checks = self.quiet_checks.saturating_add(1);
        self.quiet_checks == QUIET_CHECKS
    }
}

/// Smaller memtables are not worth a file.
const MIN_BYTES: u64 = 8 * 1024 * 1024;
const MAX_GROWTH_BYTES: u64 = 256 * 1024;
const QUIET_CHECKS: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn flushes(size_at: impl Fn(u64) -> u64) -> usize {
        let mut idle = IdleFlush::default();
        (0..100).filter(|check| idle.is_due(size_at(*check))).count()
    }

    #[test]
    fn only_large_memtables_that_have_stopped_growing_are_flushed() {
        assert_eq!(flushes(|check| MIN_BYTES + check), 1);
        assert_eq!(flushes(|_| MIN_BYTES - 1), 0);
        assert_eq!(flushes(|check| MIN_BYTES + check * MAX_GROWTH_BYTES / 4), 0);
    }
}
