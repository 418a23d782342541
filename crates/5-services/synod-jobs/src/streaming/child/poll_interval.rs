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
const SLEEP: RangeInclusive<Duration> = Duration::from_micros(100)..=Duration::from_millis(2);

/// Adapts the interval to the command's throughput.
#[derive(Debug)]
pub struct PollInterval {
    sleep: Duration,
    /// Bytes since the last sleep.
    written: usize,
    read: usize,
}

impl PollInterval {
    /// Starts with a short interval.
    pub fn new() -> PollInterval {
        PollInterval { sleep: *SLEEP.start(), written: 0, read: 0 }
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
    pub fn next_sleep(&mut self) -> Duration {
        let moved = self.written.max(self.read);
        if moved > WIDE_PIPE_BYTES / 2 {
            self.sleep = (self.sleep / 2).max(*SLEEP.start());
        } else if moved < WIDE_PIPE_BYTES / 4 {
            self.sleep = (self.sleep * 2).min(*SLEEP.end());
        }
        (self.written, self.read) = (0, 0);
        self.sleep
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn naps_grow_while_little_moves_and_shrink_when_a_pipe_runs_full_or_empty() {
        let mut poll_interval = PollInterval::new();
        let naps: Vec<Duration> = (0..20).map(|_| poll_interval.next_sleep()).collect();
        assert!(naps.is_sorted());
        assert_eq!(naps.last(), Some(SLEEP.end()));
        poll_interval.read(WIDE_PIPE_BYTES / 5);
        poll_interval.wrote(WIDE_PIPE_BYTES / 5);
        assert_eq!(poll_interval.next_sleep(), *SLEEP.end());
        // Neither much nor little, and much.
        poll_interval.read(WIDE_PIPE_BYTES / 5);
        poll_interval.read(WIDE_PIPE_BYTES / 5);
        assert_eq!(poll_interval.next_sleep(), *SLEEP.end());
        poll_interval.wrote(WIDE_PIPE_BYTES);
        assert_eq!(poll_interval.next_sleep(), *SLEEP.end() / 2);
        for _ in 0..20 {
            poll_interval.read(WIDE_PIPE_BYTES);
            poll_interval.next_sleep();
        }
        poll_interval.read(WIDE_PIPE_BYTES);
        assert_eq!(poll_interval.next_sleep(), *SLEEP.start());
    }
}
