//! [`Meter`]: times a node's writes of the log, and how late its turns start.

use std::time::Duration;

use synod_base::Instant;

use super::verdict::Delays;

#[derive(Debug, Default)]
pub(super) struct Meter {
    /// The number and the start of the batch that is being timed. One at a time is enough.
    write: Option<(u64, Instant)>,
    /// Of the writes that have ended since the last sample.
    longest_write: Option<Duration>,
    /// The same for the last sample in which one ended, because an idle disk is no faster than before.
    earlier_write: Duration,
    longest_stall: Duration,
}

impl Meter {
    pub fn on_write(&mut self, now: Instant, number: u64) {
        self.write.get_or_insert((number, now));
    }

    pub fn on_durable(&mut self, now: Instant, number: u64) {
        if let Some((_, since)) = self.write.take_if(|(timed, _)| *timed <= number) {
            self.longest_write = self.longest_write.max(Some(now.saturating_since(since)));
        }
    }

    pub fn on_stall(&mut self, time: Duration) {
        self.longest_stall = self.longest_stall.max(time);
    }

    /// For how long the write in flight has been running.
    pub fn write_age(&self, now: Instant) -> Option<Duration> {
        self.write.map(|(_, since)| now.saturating_since(since))
    }

    /// Ends a sample.
    pub fn take(&mut self, now: Instant, network: Duration) -> Delays {
        self.earlier_write = self.longest_write.take().unwrap_or(self.earlier_write);
        let disk = self.earlier_write.max(self.write_age(now).unwrap_or_default());
        Delays { disk, network, processor: std::mem::take(&mut self.longest_stall) }
    }
}
