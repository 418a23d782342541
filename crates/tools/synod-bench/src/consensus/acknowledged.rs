//! The record of acknowledged puts, and what follows from it: gaps, latencies and falling terms.

use std::time::{Duration, Instant};

/// One acknowledged put.
#[derive(Clone, Copy)]
pub struct Put {
    /// Determines the key and the value.
    pub number: u32,
    pub sent: Instant,
    pub acknowledged: Instant,
    /// `raft_term` of the response header.
    pub term: u64,
}

/// The puts of all writers, in the order of their acknowledgment.
#[derive(Default)]
pub struct Acknowledged(pub Vec<Put>);

impl Acknowledged {
    /// The longest gap up to the acknowledgment of the first put that was sent after `fault`, or `None` if
    /// there is no such put yet. A response that was already on its way does not end the outage.
    pub fn outage(&self, fault: Instant) -> Option<Duration> {
        let first = self.0.partition_point(|put| put.acknowledged < fault);
        let last = first + self.0[first..].iter().position(|put| put.sent >= fault)?;
        let start = self.0[..first].last().map_or(fault, |put| put.acknowledged);
        Some(longest_gap(start, &self.0[first..=last]))
    }

    /// The longest time without an acknowledgment between the first one and `end`.
    pub fn longest_gap(&self, end: Instant) -> Option<Duration> {
        let (first, last) = (self.0.first()?, self.0.last()?);
        let at_end = end.saturating_duration_since(last.acknowledged);
        Some(longest_gap(first.acknowledged, &self.0).max(at_end))
    }

    pub fn longest_put(&self) -> Duration {
        self.0.iter().map(|put| put.acknowledged - put.sent).max().unwrap_or_default()
    }

    /// Whether a response had a lower term than one that arrived, from any node, before its put was sent.
    pub fn term_fell(&self) -> bool {
        let mut highest: Vec<u64> = Vec::new();
        self.0.iter().enumerate().any(|(at, put)| {
            let earlier = self.0[..at].partition_point(|other| other.acknowledged <= put.sent);
            highest.push(put.term.max(highest.last().copied().unwrap_or(0)));
            highest[..earlier].last().is_some_and(|&term| put.term < term)
        })
    }
}

fn longest_gap(mut previous: Instant, puts: &[Put]) -> Duration {
    let gap = |put: &Put| put.acknowledged - std::mem::replace(&mut previous, put.acknowledged);
    puts.iter().map(gap).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From (sent, acknowledged, term), with times in seconds after `start`.
    fn record(start: Instant, puts: &[(u64, u64, u64)]) -> Acknowledged {
        let at = |seconds| start + Duration::from_secs(seconds);
        let put = |&(sent, acknowledged, term): &(u64, u64, u64)| Put {
            number: 0,
            sent: at(sent),
            acknowledged: at(acknowledged),
            term,
        };
        Acknowledged(puts.iter().map(put).collect())
    }

    #[test]
    fn a_response_on_its_way_does_not_end_an_outage() {
        let start = Instant::now();
        let fault = start + Duration::from_secs(2);
        assert_eq!(record(start, &[(0, 1, 1), (1, 3, 1)]).outage(fault), None);
        let resumed = record(start, &[(0, 1, 1), (1, 3, 1), (3, 9, 2), (9, 30, 2)]);
        assert_eq!(resumed.outage(fault), Some(Duration::from_secs(6)));
    }

    #[test]
    fn silence_at_the_end_is_a_gap() {
        let start = Instant::now();
        let gap =
            record(start, &[(0, 1, 1), (1, 3, 1)]).longest_gap(start + Duration::from_secs(8));
        assert_eq!(gap, Some(Duration::from_secs(5)));
    }

    #[test]
    fn a_term_falls_only_between_puts_that_do_not_overlap() {
        let start = Instant::now();
        assert!(!record(start, &[(0, 2, 5), (1, 3, 4)]).term_fell());
        assert!(record(start, &[(0, 2, 5), (1, 3, 4), (4, 5, 4)]).term_fell());
    }
}
