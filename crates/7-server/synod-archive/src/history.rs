//! [`History`]: a cluster's record of the backups that it has taken.
//!
//! A cluster ID does not identify data. A cluster that is created again with the same configuration has the
//! same one, and so has a copy of its disks. Backups therefore also have a random *timeline* in their names.
//! A cluster records each backup before it writes it. If it finds one on its timeline that it has not
//! recorded, another copy of the cluster has written that, and it starts a new timeline. That names its
//! parent, so the other copy leaves the shared series too, and neither deletes from it.

use synod_base::checksum::crc32c;
use synod_base::wire;

use crate::name::{self, Series, Stamp};
use crate::order::BackupFile;

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub series: Series,
    /// The times, and the checksums of the names, in the order of recording.
    recent: Vec<(Stamp, u32)>,
    /// Backups of the series up to this time count as recorded.
    known_until: Stamp,
    /// The seconds of backups that releases up to 0.3.0 have taken, which is all that those record.
    released: Vec<Stamp>,
}

wire!(struct History { series, recent, known_until, released });

impl History {
    pub fn new(series: Series) -> Self {
        History { series, ..History::default() }
    }

    /// `times_seconds` are those of the last backups, which every release records. `None` if the cluster has
    /// taken none: a restored one has the record of its original.
    pub fn resume(stored: Option<History>, cluster: u64, times_seconds: &[u64]) -> Option<Self> {
        let upgraded = History::new(Series { cluster, timeline: 0 });
        let mut own = stored.or((!times_seconds.is_empty()).then_some(upgraded))?;
        for time in times_seconds {
            let second = Stamp::at(time.saturating_mul(1000));
            if own.series.timeline == 0
                && !own.released.contains(&second)
                && own.recent.iter().all(|(stamp, _)| stamp.second() != second)
            {
                own.released.insert(0, second);
                own.released.truncate(MAX_RECENT);
            }
        }
        (own.series.cluster == cluster).then_some(own)
    }

    /// A timeline that shows that a cluster has left this one.
    pub fn child_timeline(&self, random: u64) -> u64 {
        (self.series.timeline << 32) | (random >> 32).max(1)
    }

    fn is_parent_of(&self, other: Series) -> bool {
        other != self.series
            && other.cluster == self.series.cluster
            && other.timeline == self.child_timeline(other.timeline << 32)
    }

    /// `None` if another cluster has written to its series, or has left it. List `files` before reading the
    /// history.
    pub fn verified(mut self, files: &[BackupFile]) -> Option<Self> {
        let names = files.iter().map(|file| file.name.as_str());
        if names.clone().filter_map(name::series).any(|other| self.is_parent_of(other)) {
            return None;
        }
        // This release stores the time of an unrecorded backup too.
        for name in names.clone().filter(|name| !name::is_recorded(name)) {
            self.released.retain(|second| *second != entry(name).0.second());
        }
        let own = names.filter(|name| name::series(name) == Some(self.series));
        let own = Vec::from_iter(own.filter(|name| name::is_recorded(name)).map(entry));
        // The last backup of an older release may be in another location.
        let last_released = self.released.iter().max().copied();
        let released = own.iter().rposition(|(stamp, _)| Some(stamp.second()) <= last_released);
        for (stamp, _) in &own[..released.map_or(0, |last| last + 1)] {
            self.known_until = self.known_until.max(*stamp);
        }
        own.iter().all(|entry| self.knows(entry)).then_some(self)
    }

    /// Whether this name is in its series, and recorded.
    pub fn has(&self, name: &str) -> bool {
        name::series(name) == Some(self.series) && self.knows(&entry(name))
    }

    /// Whether this name shows that another cluster has used its series, or has left it.
    pub fn is_from_copy(&self, name: &str) -> bool {
        let is_related = |other: Series| other == self.series || self.is_parent_of(other);
        name::series(name).is_some_and(is_related) && !self.has(name)
    }

    fn knows(&self, entry: &(Stamp, u32)) -> bool {
        entry.0 <= self.known_until || self.recent.contains(entry)
    }

    pub fn add(&mut self, name: &str) {
        self.recent.push(entry(name));
        if self.recent.len() > MAX_RECENT {
            self.known_until = self.known_until.max(self.recent.remove(0).0);
        }
    }

    pub fn remove(&mut self, name: &str) {
        self.recent.retain(|own| *own != entry(name));
    }
}

fn entry(name: &str) -> (Stamp, u32) {
    (name::stamp(name).unwrap_or_default(), crc32c(name.as_bytes()))
}

/// The record stays near 1 KiB. Another cluster's backup is noticed unless it is older than so many own ones.
const MAX_RECENT: usize = 64;
