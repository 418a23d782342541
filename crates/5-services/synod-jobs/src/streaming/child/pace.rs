//! The adaptive interval at which a command's pipes are polled.
//!
//! A full pipe wakes its writer as soon as one page is read, and an empty pipe wakes its reader at the
//! first byte. Handling every wakeup costs two context switches per 4 KiB, more than copying the data. The
//! thread therefore sleeps between polls and wakes early only if a pipe closes. The interval adapts so that
//! about a third of a pipe's capacity is transferred in it.

use super::launch::WIDE_PIPE_BYTES;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The bounds of the interval.
const NAP: RangeInclusive<Duration> = Duration::from_micros(100)..=Duration::from_millis(2);

/// Adapts the interval to the command's throughput.
#[derive(Debug)]
pub struct Pace {
    nap: Duration,
    /// Bytes since the last sleep.
    written: usize,
    read: usize,
}

impl Pace {
    /// Starts with a short interval.
    pub fn new() -> Pace {
        Pace { nap: *NAP.start(), written: 0, read: 0 }
    }

    /// Records bytes written to the command.
    pub fn wrote(&mut self, bytes: usize) {
        self.written += bytes;
    }

    /// Records bytes read from the command.
    pub fn read(&mut self, bytes: usize) {
        self.read += bytes;
    }

    /// The duration of the next sleep.
    pub fn next_nap(&mut self) -> Duration {
        let moved = self.written.max(self.read);
        if moved > WIDE_PIPE_BYTES / 2 {
            self.nap = (self.nap / 2).max(*NAP.start());
        } else if moved < WIDE_PIPE_BYTES / 4 {
            self.nap = (self.nap * 2).min(*NAP.end());
        }
        (self.written, self.read) = (0, 0);
        self.nap
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn naps_grow_while_little_moves_and_shrink_when_a_pipe_runs_full_or_empty() {
        let mut pace = Pace::new();
        let naps: Vec<Duration> = (0..20).map(|_| pace.next_nap()).collect();
        assert!(naps.is_sorted());
        assert_eq!(naps.last(), Some(NAP.end()));
        pace.read(WIDE_PIPE_BYTES / 5);
        pace.wrote(WIDE_PIPE_BYTES / 5);
        assert_eq!(pace.next_nap(), *NAP.end());
        // Neither much nor little, and much.
        pace.read(WIDE_PIPE_BYTES / 5);
        pace.read(WIDE_PIPE_BYTES / 5);
        assert_eq!(pace.next_nap(), *NAP.end());
        pace.wrote(WIDE_PIPE_BYTES);
        assert_eq!(pace.next_nap(), *NAP.end() / 2);
        for _ in 0..20 {
            pace.read(WIDE_PIPE_BYTES);
            pace.next_nap();
        }
        pace.read(WIDE_PIPE_BYTES);
        assert_eq!(pace.next_nap(), *NAP.start());
    }
}
