//! Load balancing. Instances are identified by their position in a list; a new list needs a new balancer.

use fastrand::Rng;
use synod_registry::Instance;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The instances of the caller's zone, then the others.
#[derive(Debug, Default)]
pub struct Balancer([Tier; 2]);

#[derive(Debug, Default)]
struct Tier {
    members: Vec<Member>,
    /// The hash ring: points with their instances' positions, sorted.
    ring: Vec<(u64, usize)>,
}

#[derive(Debug)]
struct Member {
    position: usize,
    weight: u64,
    /// The cumulative weight, including this member's.
    sum: u64,
}

impl Balancer {
    /// Choosing by key requires `has_ring`.
    pub fn new(instances: &[&Instance], zone: Option<&str>, has_ring: bool) -> Self {
        let total: u64 = instances.iter().map(|one| u64::from(one.weight)).sum();
        // A power of two, so that adding or removing an instance rarely changes the others' points.
        let thinning = (total * POINTS).div_ceil(MAX_POINTS).next_power_of_two();
        let mut tiers: [Tier; 2] = Default::default();
        for (position, instance) in instances.iter().enumerate() {
            let tier = &mut tiers[usize::from(zone != Some(&instance.zone))];
            let weight = u64::from(instance.weight);
            let sum = tier.members.last().map_or(0, |last| last.sum) + weight;
            tier.members.push(Member { position, weight, sum });
            let points = if has_ring { (weight * POINTS).div_ceil(thinning) } else { 0 };
            // Hash the ID, because the address may change after a restart.
            let point = |seed| (xxh3_64_with_seed(instance.id.as_bytes(), seed), position);
            tier.ring.extend((0..points).map(point));
        }
        tiers.iter_mut().for_each(|tier| tier.ring.sort_unstable());
        Balancer(tiers)
    }

    /// `load` returns the number of calls in flight at a position, or `None` if it is not eligible.
    pub fn choose(
        &self,
        key: Option<&[u8]>,
        random: &mut Rng,
        load: impl Fn(usize) -> Option<u32>,
    ) -> Option<usize> {
        self.0.iter().find_map(|tier| {
            // Also with a key: this avoids walking a whole ring that has no eligible instance.
            let first = tier.draw(random, &load)?;
            if let Some(key) = key.map(xxh3_64) {
                let from = tier.ring.partition_point(|(point, _)| *point < key);
                return wrap_around(&tier.ring, from)
                    .map(|(_, at)| *at)
                    .find(|at| load(*at).is_some());
            }
            let ((a, at_a), (b, at_b)) = (first, tier.draw(random, &load).unwrap_or(first));
            Some(if at_b * a.weight < at_a * b.weight { b.position } else { a.position })
        })
    }
}

impl Tier {
    /// Picks an eligible member at random by weight, and returns it with its load.
    fn draw(
        &self,
        random: &mut Rng,
        load: impl Fn(usize) -> Option<u32>,
    ) -> Option<(&Member, u64)> {
        let total = self.members.last()?.sum;
        let mut drawn = || {
            let sample = random.u64(..total);
            self.members.partition_point(|member| member.sum <= sample)
        };
        // Scan only as a fallback: a scan gives one neighbor the share of all skipped members.
        let rest = wrap_around(&self.members, drawn());
        let mut all = (0..DRAWS).map(|_| &self.members[drawn()]).chain(rest);
        all.find_map(|member| Some((member, load(member.position)?.into())))
    }
}

fn wrap_around<T>(all: &[T], from: usize) -> impl Iterator<Item = &T> {
    all[from..].iter().chain(&all[..from])
}

const DRAWS: usize = 8;
/// Ring points per unit of weight.
const POINTS: u64 = 256;
const MAX_POINTS: u64 = 1 << 17;

#[cfg(test)]
mod tests {
    use super::*;

    /// Where 4,000 calls go among the first of four instances; the third is heavy and in another zone.
    fn choices(
        count: usize,
        zone: Option<&str>,
        by_key: bool,
        loads: [Option<u32>; 4],
    ) -> Vec<usize> {
        let all = [("a", "x", 1), ("b", "x", 1), ("c", "y", 2), ("d", "x", 1)].map(
            |(id, zone, weight)| Instance {
                id: id.into(),
                zone: zone.into(),
                weight,
                ..Instance::default()
            },
        );
        let balancer = Balancer::new(&all.each_ref()[..count], zone, by_key);
        let mut random = Rng::with_seed(1);
        let choose = |call: u32| {
            balancer.choose(by_key.then_some(&call.to_le_bytes()), &mut random, |at| loads[at])
        };
        (0..4_000).filter_map(choose).collect()
    }

    /// In quarters of all.
    fn shares(choices: &[usize]) -> [usize; 3] {
        [0, 1, 2]
            .map(|position| (choices.iter().filter(|at| **at == position).count() + 200) / 1_000)
    }

    const IDLE: [Option<u32>; 4] = [Some(0); 4];

    #[test]
    fn calls_go_by_weight_and_to_the_own_zone_while_it_has_room() {
        for by_key in [false, true] {
            assert_eq!(shares(&choices(3, None, by_key, IDLE)), [1, 1, 2]);
            assert_eq!(shares(&choices(3, Some("x"), by_key, IDLE)), [2, 2, 0]);
            assert_eq!(
                shares(&choices(3, Some("x"), by_key, [None, None, Some(9), None])),
                [0, 0, 4]
            );
            assert!(choices(3, None, by_key, [None; 4]).is_empty());
            assert!(choices(0, None, by_key, IDLE).is_empty());
        }
    }

    #[test]
    fn a_busy_instance_gets_a_call_only_if_it_is_drawn_twice() {
        assert_eq!(shares(&choices(2, None, false, [Some(5), Some(1), None, None])), [1, 3, 0]);
    }

    #[test]
    fn keys_move_only_to_an_instance_that_comes() {
        let (before, after) = (choices(3, None, true, IDLE), choices(4, None, true, IDLE));
        let moved: Vec<_> = before.iter().zip(after).filter(|(from, to)| *from != to).collect();
        assert!((600..1_000).contains(&moved.len()) && moved.iter().all(|(_, to)| *to == 3));
    }
}
