//! Decides whether a consensus group survives the loss of any one zone, and how large it can then be.
//!
//! The choice of voters, the placement of partitions and `synod doctor` share this arithmetic. All nodes
//! without a zone count as one zone, whose name is empty.

use std::collections::BTreeMap;

/// The number of nodes in each zone. Collect it from the zones of the nodes.
#[derive(Clone, Debug, Default)]
pub struct ZoneCounts<'a>(BTreeMap<&'a str, usize>);

impl<'a> ZoneCounts<'a> {
    /// The number of nodes in this zone.
    #[must_use]
    pub fn get(&self, zone: &str) -> usize {
        self.0.get(zone).copied().unwrap_or(0)
    }

    /// The zones without which these nodes are no majority of a group with so many voters.
    pub fn critical_zones(&self, voter_count: usize) -> impl Iterator<Item = &'a str> {
        let total: usize = self.0.values().sum();
        let critical = self.0.iter().filter(move |(_, count)| 2 * (total - **count) <= voter_count);
        critical.map(|(zone, _)| *zone)
    }

    /// The size of the largest group of these nodes, up to `limit`, that has no critical zone if it is spread
    /// evenly. `None` if every group has one, as with fewer than three zones.
    #[must_use]
    pub fn largest_safe_group(&self, limit: usize) -> Option<usize> {
        (1..=limit).rev().find(|size| {
            let minority = (size - 1) / 2;
            self.0.values().map(|count| minority.min(*count)).sum::<usize>() >= *size
        })
    }
}

impl<'a> FromIterator<&'a str> for ZoneCounts<'a> {
    fn from_iter<I: IntoIterator<Item = &'a str>>(zones: I) -> Self {
        let mut counts = BTreeMap::new();
        zones.into_iter().for_each(|zone| *counts.entry(zone).or_default() += 1);
        ZoneCounts(counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_with_half_of_the_voters_is_critical() {
        let critical = |zones: &'static str, voter_count| {
            String::from_iter(ZoneCounts::from_iter(zones.split(' ')).critical_zones(voter_count))
        };
        assert_eq!(critical("a b c", 3), "");
        assert_eq!(critical("a a b c", 4), "a");
        assert_eq!(critical("a a b b", 4), "ab");
        assert_eq!(critical("a b b c", 5), "b", "the fifth voter is down");
    }

    #[test]
    fn the_largest_safe_group_is_the_one_that_a_search_of_all_groups_finds() {
        const ZONES: [&str; 4] = ["", "a", "b", "c"];
        for layout in 0..4_usize.pow(4) {
            let in_zone = |zone: usize| std::iter::repeat_n(ZONES[zone], layout >> (2 * zone) & 3);
            let nodes = Vec::from_iter((0..4).flat_map(in_zone));
            let safe_size = |subset: usize| {
                let chosen = (0..nodes.len()).filter(|node| subset >> node & 1 == 1);
                let group = Vec::from_iter(chosen.map(|node| nodes[node]));
                let left = |lost| group.iter().filter(|zone| **zone != lost).count();
                ZONES.into_iter().all(|lost| 2 * left(lost) > group.len()).then_some(group.len())
            };
            let sizes = Vec::from_iter((1..1 << nodes.len()).filter_map(safe_size));
            for limit in 0..10 {
                let found = ZoneCounts::from_iter(nodes.iter().copied()).largest_safe_group(limit);
                let expected = sizes.iter().copied().filter(|size| *size <= limit).max();
                assert_eq!(found, expected, "{nodes:?}, up to {limit}");
            }
        }
    }
}
