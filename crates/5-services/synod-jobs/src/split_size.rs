//! How large the splits of a job are.
//!
//! A spec may set the size ([`JobSpec::split_bytes`](crate::JobSpec::split_bytes)). Otherwise there are
//! several splits per slot, or the requested number, within [`SplitBounds`]. The count stays within a
//! cluster's limit unless a maximum size forces more. The last split of a file may be below the minimum
//! size.

use serde::{Deserialize, Serialize};

/// Largest part of the input that one map task reads, unless the spec says otherwise.
pub const DEFAULT_SPLIT_BYTES: u64 = 64 << 20;
/// No automatic split is smaller: below it the cost of a task outweighs its work.
pub const MIN_AUTO_SPLIT_BYTES: u64 = 1 << 20;
/// The default minimum number of splits per slot.
pub(crate) const SPLITS_PER_SLOT: u64 = 4;
/// Above so many splits they get larger instead.
pub(crate) const MAX_AUTO_SPLITS: u64 = 20_000;
/// The limit on maps times reduces on a cluster: every section is listed in a record that all nodes hold.
pub(crate) const MAX_SECTIONS: u64 = 4_000_000;

/// What decides the split size when the spec has no hints.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AutoSplits {
    pub slots: u32,
    /// The maximum size, where the limit on the count allows it.
    pub usual_bytes: u64,
    /// A slot gets further splits to balance the load only if they have this size. At least 1.
    pub min_balancing_bytes: u64,
}

impl AutoSplits {
    pub fn new(slots: u32) -> AutoSplits {
        AutoSplits { slots, usual_bytes: DEFAULT_SPLIT_BYTES, min_balancing_bytes: 1 }
    }

    fn size(&self, total: u64) -> u64 {
        let slot_bytes = total.div_ceil(u64::from(self.slots.max(1)));
        let per_slot = (slot_bytes / self.min_balancing_bytes).clamp(1, SPLITS_PER_SLOT);
        slot_bytes.div_ceil(per_slot).max(MIN_AUTO_SPLIT_BYTES).min(self.usual_bytes)
    }
}

/// Hadoop-style hints for the split size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SplitBounds {
    /// The minimum size, which overrides the other hints; 0 means none.
    #[serde(default)]
    pub least_bytes: u64,
    /// The maximum size. The last split of a file may exceed it by 10%.
    #[serde(default)]
    pub most_bytes: Option<u64>,
    /// The requested number of splits; 0 counts as 1. There are more if they would exceed 64 MiB.
    #[serde(default)]
    pub wanted: Option<u64>,
}

impl SplitBounds {
    /// Whether no hint is set.
    pub fn are_open(&self) -> bool {
        *self == SplitBounds::default()
    }
}

impl SplitBounds {
    /// The split size for this input size and number of reduces.
    pub(crate) fn size(&self, total: u64, reduces: Option<u32>, auto: AutoSplits) -> u64 {
        let by_sections = MAX_SECTIONS / u64::from(reduces.unwrap_or(1).max(1));
        let fewest_bytes = total.div_ceil(MAX_AUTO_SPLITS.min(by_sections).max(1));
        let each = match self.wanted {
            Some(wanted) => (total / wanted.max(1)).min(DEFAULT_SPLIT_BYTES),
            None => auto.size(total),
        };
        let size = each.max(fewest_bytes);
        size.min(self.most_bytes.unwrap_or(u64::MAX)).max(self.least_bytes).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::JobSpec;

    const MB: u64 = 1_000_000;

    fn size(bounds: SplitBounds, reduces: Option<u32>, total: u64, slots: u32) -> u64 {
        bounds.size(total, reduces, AutoSplits::new(slots))
    }

    #[test]
    fn splits_are_four_for_each_slot_but_no_smaller_than_1_mib_and_no_larger_than_64() {
        const MIB: u64 = 1 << 20;
        for (total, slots, expected) in [
            // Little input: four for each slot.
            (64 * MIB, 2, 8 * MIB),
            (64 * MIB, 1, 16 * MIB),
            (1_000 * MIB, 10, 25 * MIB),
            // Not more than one for each mebibyte.
            (8 * MIB, 2, MIB),
            (4 * MIB, 8, MIB),
            (0, 8, MIB),
            // Much input: of 64 MiB each.
            (1_024 * MIB, 4, 64 * MIB),
            (1_024 * MIB, 1, 64 * MIB),
            (MIB << 20, 1_000, 64 * MIB),
            // Very much: not more than 20,000.
            (MIB << 30, 8, (MIB << 30_u64).div_ceil(20_000)),
            // No slots are as one.
            (64 * MIB, 0, 16 * MIB),
        ] {
            let splits = size(SplitBounds::default(), None, total, slots);
            assert_eq!(splits, expected, "{total} bytes, {slots} slots");
        }
    }

    #[test]
    fn a_lower_bound_holds_whatever_the_input_the_slots_and_the_other_bounds() {
        for least_bytes in [1, 1_000, MIN_AUTO_SPLIT_BYTES + 1, 50 * MB, 100 * MB, 1_000 * MB] {
            for total in [0, 1, 10_000, 100 * MB, 10_000_000 * MB] {
                for (slots, most_bytes, wanted) in
                    [(1, None, None), (2, None, None), (64, Some(7), None), (2, Some(7), Some(900))]
                {
                    let bounds = SplitBounds { least_bytes, most_bytes, wanted };
                    assert!(size(bounds, None, total, slots) >= least_bytes, "{bounds:?} {total}");
                }
            }
        }
        let bounds = SplitBounds { least_bytes: 50 * MB, ..SplitBounds::default() };
        assert_eq!(size(bounds, None, 100 * MB, 2), 50 * MB);
        // One that asks for less than there is in any case changes nothing.
        let bounds = SplitBounds { least_bytes: 2_000, ..SplitBounds::default() };
        assert_eq!(size(bounds, None, 100 * MB, 2), 12_500_000);
    }

    #[test]
    fn an_upper_bound_makes_splits_smaller_and_never_larger() {
        let most = |bytes| SplitBounds { most_bytes: Some(bytes), ..SplitBounds::default() };
        for (bytes, total, expected) in [
            (0, 10, 1),
            (3, 10, 3),
            (1_000 * MB, 100 * MB, 12_500_000),
            (1_000 * MB, 10_000 * MB, DEFAULT_SPLIT_BYTES),
        ] {
            assert_eq!(size(most(bytes), None, total, 2), expected, "{bytes} of {total}");
        }
    }

    #[test]
    fn wanted_splits_are_hadoops_goal_within_what_a_cluster_takes() {
        let wanted = |splits| SplitBounds { wanted: Some(splits), ..SplitBounds::default() };
        for (splits, total, expected) in [
            (2, 100, 50),
            (3, 100, 33),
            (7, 0, 1),
            (200, 100, 1),
            (0, 100, 100),
            (1, 10 * MB, 10 * MB),
            (10, 1_000 * MB, DEFAULT_SPLIT_BYTES),
            (100, 1_000 * MB, 10 * MB),
            (1_000_000_000, 1_000 * MB, 50_000),
        ] {
            assert_eq!(size(wanted(splits), None, total, 8), expected, "{splits} of {total}");
        }
        // With so many reduce tasks there are 400 splits at most.
        assert_eq!(size(wanted(5_000), Some(10_000), 1_000 * MB, 8), 2_500_000);
        let both = SplitBounds { least_bytes: 60, most_bytes: Some(40), wanted: Some(2) };
        assert_eq!(size(both, None, 100, 1), 60);
        assert_eq!(size(SplitBounds { least_bytes: 0, ..both }, None, 100, 1), 40);
    }

    #[test]
    fn a_spec_without_bounds_says_nothing_of_them_and_one_with_some_is_read_again() {
        let mut spec = JobSpec::new("wordcount", ["/in"], "/out");
        let text = serde_json::to_string(&spec).unwrap();
        assert!(!text.contains("split_bounds"), "{text}");
        assert_eq!(serde_json::from_str::<JobSpec>(&text).unwrap(), spec);
        spec.split_bounds = SplitBounds { least_bytes: 5, most_bytes: None, wanted: Some(3) };
        let text = serde_json::to_string(&spec).unwrap();
        assert_eq!(serde_json::from_str::<JobSpec>(&text).unwrap(), spec);
    }
}
