//! [`Verdict`]: decides from a series of samples whether this node is slow.
//!
//! A sample is slow if a delay is long in itself, and also a multiple of the delays of a majority. So equally
//! slow nodes are not slow, and neither are half of them. It takes several samples to become slow, many more
//! to recover, and twice as many after each relapse, because the load of leading may be the cause.

use std::collections::VecDeque;
use std::time::Duration;

/// What makes a node slow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum SlowPart {
    Disk,
    Network,
    /// The process is throttled, paused or swapped out.
    Processor,
}

impl SlowPart {
    /// In ascending order of precedence.
    pub const ALL: [SlowPart; 3] = [SlowPart::Network, SlowPart::Disk, SlowPart::Processor];

    /// Its label in the metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            SlowPart::Disk => "disk",
            SlowPart::Network => "network",
            SlowPart::Processor => "processor",
        }
    }

    /// A shorter delay is never slow. That of the network is above the round trip between two continents.
    pub(super) fn limit(self) -> Duration {
        Duration::from_millis(if self == SlowPart::Network { 500 } else { 200 })
    }
}

/// What a write would wait for if this node led its group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Delays {
    /// The longest write of the log.
    pub disk: Duration,
    /// The round trip to a majority.
    pub network: Duration,
    /// The longest wait of a timer that was due.
    pub processor: Duration,
}

impl Delays {
    pub fn longest(self) -> Duration {
        self.disk.max(self.network).max(self.processor)
    }

    /// Whether the node would be slow beside fast peers.
    pub fn is_over_limit(self) -> bool {
        self.culprit(Duration::ZERO, 1).is_some()
    }

    /// The part that is too slow beside this delay of the peers, with the limits divided by `strictness`.
    fn culprit(self, of_peers: Duration, strictness: u32) -> Option<SlowPart> {
        let is_slow = |part: &SlowPart| {
            self.of(*part).saturating_mul(strictness)
                >= part.limit().max(of_peers.saturating_mul(MIN_RATIO))
        };
        // A process that does not run also sees its writes and its answers late.
        let weight = |part: &SlowPart| match part {
            SlowPart::Processor => self.processor.saturating_mul(2),
            _ => self.of(*part),
        };
        SlowPart::ALL.into_iter().filter(is_slow).max_by_key(weight)
    }

    fn of(self, part: SlowPart) -> Duration {
        match part {
            SlowPart::Disk => self.disk,
            SlowPart::Network => self.network,
            SlowPart::Processor => self.processor,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// What was slow in each of the last `WINDOW_SAMPLES` samples.
    recent: VecDeque<Option<SlowPart>>,
    episode: Option<Episode>,
}

/// The last time that the node was slow.
#[derive(Clone, Copy, Debug)]
struct Episode {
    part: SlowPart,
    fast_samples: u32,
    /// The value of `fast_samples` at which the node may lead again.
    probation_samples: u32,
}

impl Verdict {
    /// `peers` has the longest delay of each peer that the node compares itself with, or `None` if that peer
    /// is silent.
    pub fn on_sample(&mut self, delays: Delays, peers: &[Option<Duration>]) {
        let node_count = peers.len() + 1;
        let of_peers = nth_shortest(peers, node_count / 2 + 1);
        if self.recent.len() == WINDOW_SAMPLES {
            self.recent.pop_front();
        }
        self.recent.push_back(of_peers.and_then(|of_peers| delays.culprit(of_peers, 1)));
        if self.recent.iter().flatten().count() >= MIN_SLOW_SAMPLES {
            self.restart_episode();
        } else if let Some(episode) = &mut self.episode
            && delays.culprit(of_peers.unwrap_or_default(), RECOVERY_STRICTNESS).is_none()
        {
            episode.fast_samples = episode.fast_samples.saturating_add(1);
        }
    }

    fn restart_episode(&mut self) {
        let probation_samples = match self.episode {
            Some(last) if self.avoids_leading() => last.probation_samples,
            Some(last) if last.fast_samples < RELAPSE_SAMPLES => {
                (2 * last.probation_samples).min(MAX_PROBATION_SAMPLES)
            }
            _ => FIRST_PROBATION_SAMPLES,
        };
        let count = |part: &SlowPart| self.recent.iter().filter(|one| **one == Some(*part)).count();
        let part = SlowPart::ALL.into_iter().max_by_key(count);
        self.episode = part.map(|part| Episode { part, fast_samples: 0, probation_samples });
    }

    /// What is slow now. It is `None` for most of the probation.
    pub fn slow_part(&self) -> Option<SlowPart> {
        self.episode.filter(|last| last.fast_samples < RECOVERY_SAMPLES).map(|last| last.part)
    }

    /// Whether the node is slow, or has not been fast for long enough.
    pub fn avoids_leading(&self) -> bool {
        self.episode.is_some_and(|last| last.fast_samples < last.probation_samples)
    }
}

/// The time within which so many peers respond. `None` if fewer do at all.
pub(super) fn nth_shortest(times: &[Option<Duration>], count: usize) -> Option<Duration> {
    let known = times.iter().flatten().copied();
    known.clone().filter(|time| known.clone().filter(|other| other <= time).count() >= count).min()
}

const MIN_RATIO: u32 = 5;

/// A node that hovers around the limits stays as it is.
const RECOVERY_STRICTNESS: u32 = 2;

const WINDOW_SAMPLES: usize = 10;

/// One stall of three seconds spoils four samples.
const MIN_SLOW_SAMPLES: usize = 5;

const RECOVERY_SAMPLES: u32 = 5;
const FIRST_PROBATION_SAMPLES: u32 = 30;
const MAX_PROBATION_SAMPLES: u32 = 960;
const RELAPSE_SAMPLES: u32 = 3600;

#[cfg(test)]
mod tests {
    use super::*;

    const FAST_PEERS: [Option<u64>; 2] = [Some(2), Some(5)];

    fn disk(millis: u64) -> Delays {
        Delays { disk: Duration::from_millis(millis), ..Delays::default() }
    }

    fn feed(verdict: &mut Verdict, count: usize, delays: Delays, peers_ms: &[Option<u64>]) {
        let peers = Vec::from_iter(peers_ms.iter().map(|one| one.map(Duration::from_millis)));
        (0..count).for_each(|_| verdict.on_sample(delays, &peers));
    }

    fn slow_part(delays: Delays, peers_ms: &[Option<u64>]) -> Option<SlowPart> {
        let mut verdict = Verdict::default();
        feed(&mut verdict, 100, delays, peers_ms);
        verdict.slow_part()
    }

    /// Makes the node slow, and returns after how many fast samples it may lead again.
    fn probation(verdict: &mut Verdict) -> usize {
        feed(verdict, 20, disk(2000), &FAST_PEERS);
        let samples = std::iter::from_fn(|| {
            verdict.avoids_leading().then(|| feed(verdict, 1, disk(1), &FAST_PEERS))
        });
        samples.count()
    }

    #[test]
    fn a_delay_must_be_long_and_a_multiple_of_that_of_the_peers() {
        assert_eq!(slow_part(disk(200), &FAST_PEERS), Some(SlowPart::Disk));
        assert_eq!(slow_part(disk(199), &FAST_PEERS), None);
        assert_eq!(slow_part(disk(2000), &[Some(400); 2]), Some(SlowPart::Disk));
        assert_eq!(slow_part(disk(2000), &[Some(401); 2]), None);
        assert_eq!(slow_part(disk(2000), &[Some(2000); 2]), None);
    }

    #[test]
    fn only_a_minority_can_be_slow() {
        for size in 1..=9 {
            for fast_count in 0..size {
                for other in [Some(2000), None] {
                    let mut peers = vec![Some(1); fast_count];
                    peers.resize(size - 1, other);
                    let is_slow = slow_part(disk(2000), &peers).is_some();
                    assert_eq!(is_slow, 2 * fast_count > size, "{peers:?}");
                }
            }
        }
    }

    #[test]
    fn a_distant_node_is_not_slow_and_a_paused_one_does_not_blame_its_disk() {
        let delays = |[disk, network, processor]: [u64; 3]| {
            let [disk, network, processor] = [disk, network, processor].map(Duration::from_millis);
            Delays { disk, network, processor }
        };
        assert_eq!(slow_part(delays([1, 350, 1]), &FAST_PEERS), None);
        assert_eq!(slow_part(delays([1, 600, 1]), &FAST_PEERS), Some(SlowPart::Network));
        assert_eq!(slow_part(delays([900, 900, 500]), &FAST_PEERS), Some(SlowPart::Processor));
        assert_eq!(slow_part(delays([2000, 1, 300]), &FAST_PEERS), Some(SlowPart::Disk));
    }

    #[test]
    fn occasional_stalls_are_not_slowness_but_frequent_ones_are() {
        for (slow_count, fast_count, expected) in [(4, 6, false), (1, 2, false), (1, 1, true)] {
            let mut verdict = Verdict::default();
            for round in 0..100 {
                feed(&mut verdict, slow_count, disk(3000), &FAST_PEERS);
                assert_eq!(verdict.avoids_leading(), expected && round >= 4);
                feed(&mut verdict, fast_count, disk(1), &FAST_PEERS);
            }
        }
    }

    #[test]
    fn a_slow_node_stays_slow_near_the_limit_and_while_its_peers_are_silent() {
        for (delays, peers) in [(disk(150), FAST_PEERS), (disk(2000), [None; 2])] {
            let mut verdict = Verdict::default();
            feed(&mut verdict, MIN_SLOW_SAMPLES, disk(2000), &FAST_PEERS);
            feed(&mut verdict, 10_000, delays, &peers);
            assert_eq!(verdict.slow_part(), Some(SlowPart::Disk));
        }
    }

    #[test]
    fn each_relapse_doubles_the_probation_until_an_hour_passes_without_one() {
        let mut verdict = Verdict::default();
        assert_eq!([(); 7].map(|()| probation(&mut verdict)), [35, 65, 125, 245, 485, 965, 965]);
        feed(&mut verdict, 3600, disk(1), &FAST_PEERS);
        assert_eq!(probation(&mut verdict), 35);
    }
}
