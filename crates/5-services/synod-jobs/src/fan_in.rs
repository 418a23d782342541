//! The merge factor (Hadoop's `io.sort.factor`), derived from a task's memory and its share of file
//! descriptors.

use rustix::process::{Resource, getrlimit};

/// Memory that one source of a merge needs: its block, packed and unpacked, and its reader.
const BYTES_PER_SOURCE: u64 = 512 << 10;
/// The bounds of the fan-in that is derived from memory.
const FAN_IN: std::ops::RangeInclusive<u64> = 8..=256;
/// With fewer nothing can be merged.
const MIN_FAN_IN: usize = 2;
/// Merges may use one in this many file descriptors. The rest are for connections, inputs, pipes and the
/// store.
const FILES_PER_SOURCE: u64 = 2;
/// Files beside its sources that a task has open while it merges: what it writes, and one to spare.
const RESERVED_FILES: u64 = 2;

/// The fan-in for a task's memory and the number of concurrent tasks.
pub(crate) fn fan_in(bytes: u64, slots: u32) -> usize {
    within(bytes, slots, getrlimit(Resource::Nofile).current)
}

/// The fan-in that the memory allows, ignoring file descriptors.
pub(crate) fn of_memory(bytes: u64) -> usize {
    (bytes / BYTES_PER_SOURCE).clamp(*FAN_IN.start(), *FAN_IN.end()) as usize
}

/// The fan-in under a limit on open files; `None` is unlimited.
fn within(bytes: u64, slots: u32, open_files: Option<u64>) -> usize {
    let of_files = open_files.map_or(u64::MAX, |files| {
        (files / FILES_PER_SOURCE / u64::from(slots.max(1))).saturating_sub(RESERVED_FILES)
    });
    of_memory(bytes).min(usize::try_from(of_files).unwrap_or(usize::MAX)).max(MIN_FAN_IN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merge_takes_no_more_sources_than_its_share_of_memory_and_of_open_files() {
        const PLENTY: u64 = 1 << 40;
        assert_eq!(within(PLENTY, 8, None), 256);
        assert_eq!(within(0, 8, None), 8);
        assert_eq!(within(20 << 20, 8, Some(1 << 20)), 40);
        // What a login gives often, which 8 tasks of 256 files are twice as much as.
        assert_eq!(within(PLENTY, 8, Some(1024)), 62);
        assert_eq!(within(PLENTY, 0, Some(1024)), 256);
        // All tasks together, with all that they have open, take no more than a half.
        for (files, slots) in [(1024, 8), (256, 16), (4096, 3), (65_536, 64)] {
            let fan_in = within(PLENTY, slots, Some(files)) as u64;
            assert!((fan_in + RESERVED_FILES) * u64::from(slots) <= files / 2, "{files}, {slots}");
        }
        // It is always a merge.
        for files in [0, 1, 16] {
            assert_eq!(within(PLENTY, 8, Some(files)), 2);
        }
    }
}
