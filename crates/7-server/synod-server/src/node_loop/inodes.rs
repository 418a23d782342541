//! [`InodeMonitor`]: the levels of `disk_space.rs`, for the number of files that can still be created.
//!
//! It also holds some inodes in files without a name, like the `Ballast`. If another program takes all
//! others, it releases them, so that committed writes can finish and deletions can be stored.

use std::fs::File;
use std::path::Path;

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use synod_net::descriptors;
use synod_node::BulkRoom;

use super::ballast::unnamed_file;
use crate::data_folder::wal_path;

#[derive(Debug, Default)]
pub(super) struct InodeMonitor {
    /// Whether keys must be refused.
    pub is_below_reserve: bool,
    ballast: Vec<File>,
    free: Gauge,
    total: Gauge,
    bulk_full: Gauge,
}

/// Those of one file system.
#[derive(Clone, Copy)]
struct Inodes {
    free: u64,
    total: u64,
}

impl InodeMonitor {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Inodes of the disk that holds the data directory, or 0 if they are not counted";
        registry.register("synod_disk_inodes", help, self.total.clone());
        let help = "Free inodes on the disk that holds the data directory";
        registry.register("synod_disk_free_inodes", help, self.free.clone());
        let help = "1 if new data is refused for lack of inodes";
        registry.register("synod_disk_inodes_full", help, self.bulk_full.clone());
    }

    /// How many inodes segment files must leave free. 0 unless they are being counted.
    pub(super) fn kept_from_segments(&self) -> u64 {
        if self.total.get() > 0 { KEPT_FROM_SEGMENTS } else { 0 }
    }

    /// Returns the part of `room` for which there are inodes.
    pub(super) fn check(&mut self, data: &Path, room: BulkRoom) -> BulkRoom {
        let own = Inodes::measure(data).map(|own| self.adjust_ballast(data, own));
        // The WAL may be on a disk of its own, where it needs only a few.
        let wal = Inodes::measure(&wal_path(data)).filter(|wal| wal.free < KEPT_FROM_SEGMENTS);
        self.set_levels(wal.or(own).unwrap_or(Inodes { free: u64::MAX, total: 0 }), room)
    }

    fn set_levels(&mut self, inodes: Inodes, room: BulkRoom) -> BulkRoom {
        let Inodes { free, total } = inodes;
        self.free.set(free.min(total).try_into().unwrap_or(i64::MAX));
        self.total.set(total.try_into().unwrap_or(i64::MAX));
        self.is_below_reserve =
            free < RESERVE + if self.is_below_reserve { RESERVE / 4 } else { 0 };
        let headroom = (total / 100).clamp(MIN_HEADROOM, MAX_HEADROOM);
        let kept = RESERVE + self.missing_ballast(inodes);
        let room_above = |eighths: u64| free.saturating_sub(kept + headroom / 8 * eighths);
        let is_full = room_above(if self.bulk_full.get() == 0 { 8 } else { 9 }) == 0;
        if self.bulk_full.set(is_full.into()) == 0 && is_full {
            tracing::warn!("the disk is out of inodes: {free} of {total} are free");
        }
        let files = room_above(4);
        BulkRoom {
            write_bytes: if is_full { 0 } else { room.write_bytes },
            replication_bytes: if files == 0 { 0 } else { room.replication_bytes },
            files,
        }
    }

    /// One step for each check: creating files delays the loop, and released inodes may be taken again.
    fn adjust_ballast(&mut self, data: &Path, inodes: Inodes) -> Inodes {
        let before = self.ballast.len();
        if inodes.free <= KEPT_FROM_SEGMENTS {
            self.ballast.truncate(before.saturating_sub(BALLAST_STEP as usize));
        } else if inodes.free > MIN_HEADROOM {
            // After a failure, the next check tries again.
            let create = |_| {
                unnamed_file(data).ok().filter(|own| descriptors::check_client_socket(own).is_ok())
            };
            let count = self.missing_ballast(inodes).min(BALLAST_STEP);
            self.ballast.extend((0..count).map_while(create));
        }
        Inodes {
            free: inodes.free.saturating_add(before as u64) - self.ballast.len() as u64,
            ..inodes
        }
    }

    fn missing_ballast(&self, inodes: Inodes) -> u64 {
        let wanted = (inodes.total / 16).min(descriptors::limit() / 32).min(MAX_BALLAST);
        wanted.saturating_sub(self.ballast.len() as u64)
    }
}

impl Inodes {
    /// `None` also for a file system without a fixed number, such as Btrfs.
    fn measure(path: &Path) -> Option<Self> {
        let read = || {
            let stat = rustix::fs::statvfs(path).ok().filter(|stat| stat.f_files > 0)?;
            Some(Inodes { free: stat.f_favail, total: stat.f_files })
        };
        let inodes = read()?;
        // Some of those always report that none is free.
        if inodes.free == 0 && unnamed_file(path).is_ok() {
            return read().filter(|again| again.free > 0);
        }
        Some(inodes)
    }
}

/// Enough for a new WAL segment, and for a flush of each of the engine's trees.
const RESERVE: u64 = 12;

/// Not even committed writes take these.
const KEPT_FROM_SEGMENTS: u64 = 2 * RESERVE;

const MIN_HEADROOM: u64 = 128;
const MAX_HEADROOM: u64 = 64 * 1024;

const BALLAST_STEP: u64 = 48;
const MAX_BALLAST: u64 = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bulk_writes_stop_first_then_replication_then_keys_and_all_resume() {
        let mut monitor = InodeMonitor::default();
        let stopped = [11_000, 10_000, 5000, 5, 11_000, 12_000].map(|free| {
            let room = monitor.set_levels(Inodes { free, total: 1_000_000 }, BulkRoom::UNLIMITED);
            let levels =
                [room.write_bytes == 0, room.replication_bytes == 0, monitor.is_below_reserve];
            levels.into_iter().take_while(|is_stopped| *is_stopped).count()
        });
        assert_eq!(stopped, [0, 1, 2, 3, 1, 0]);
    }
}
