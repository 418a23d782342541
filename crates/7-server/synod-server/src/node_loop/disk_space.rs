//! Decides whether the disk is full: the WAL has run out of space, or less than the reserve is free. It
//! stops being full when the WAL has written its backlog and 1.25 times the reserve is free. The
//! hysteresis prevents flapping. An engine sync that ran out of space is retried at each check.
//!
//! Bulk data stops earlier. Its writes leave a *headroom* above the reserve to the key-value store, and
//! its replication leaves half of that.
//!
//! Space that accepted writes will still take does not count as free: that of data which the node holds
//! in memory, and that of the engine's next compactions. A reserve of 0 turns all this off.
//!
//! Inodes have the same levels (`inodes.rs`).

use std::path::{Path, PathBuf};
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use synod_base::Instant;
use synod_base::disk::MinFreeSpace;
use synod_node::ControlRoom;
use synod_node::{BulkRoom, Node};
use synod_protocol::MetricRegistry;
use synod_storage::engine::Engine;

use super::ballast::Ballast;
use super::inodes::InodeMonitor;
use crate::data_folder::wal_path;

/// Monitors the free space of the data directory's file system.
#[derive(Debug)]
pub(super) struct DiskMonitor {
    data: PathBuf,
    reserve_bytes: u64,
    next_check: Instant,
    /// After this many more bytes in the log, a check is due before its time.
    log_bytes_to_check: u64,
    log_full: bool,
    below_reserve: bool,
    /// Free space above the reserve at the last successful check.
    available_bytes: Option<u64>,
    persist_retry: Option<u64>,
    /// As last reported to the node.
    full: bool,
    bulk_room: BulkRoom,
    control_room: ControlRoom,
    bulk_full: Gauge,
    /// For job files and backups on the disks of the data and of the WAL.
    min_free: [Option<MinFreeSpace>; 2],
    ballast: Ballast,
    inodes: InodeMonitor,
    blocked_replicas: Gauge,
    kv_bytes: Gauge,
}

impl DiskMonitor {
    /// Assumes free space until the first check, which is due immediately.
    pub(super) fn new(data: PathBuf, reserve_bytes: u64, now: Instant) -> Self {
        DiskMonitor {
            data,
            reserve_bytes,
            next_check: now,
            log_bytes_to_check: u64::MAX,
            log_full: false,
            below_reserve: false,
            available_bytes: None,
            persist_retry: None,
            full: false,
            bulk_room: BulkRoom::UNLIMITED,
            control_room: ControlRoom::default(),
            bulk_full: Gauge::default(),
            min_free: [None, None],
            ballast: Ballast::new(reserve_bytes),
            inodes: InodeMonitor::default(),
            blocked_replicas: Gauge::default(),
            kv_bytes: Gauge::default(),
        }
    }

    /// Exports its metric, and limits the other writers of this process.
    pub(super) fn register(mut self, registry: &MetricRegistry) -> Self {
        let help = "1 if topics, files, rows and Redis keys are refused for lack of disk space";
        registry.with(|all| all.register("synod_disk_bulk_full", help, self.bulk_full.clone()));
        let help = "Size of the key-value store with its history, in bytes";
        registry.with(|all| all.register("synod_kv_bytes", help, self.kv_bytes.clone()));
        let help = "Replicas that wait until the disk accepts their segment files";
        registry.with(|all| {
            all.register("synod_disk_blocked_replicas", help, self.blocked_replicas.clone());
            self.inodes.register(all);
        });
        self.min_free =
            [&self.data, &wal_path(&self.data)].map(|path| MinFreeSpace::new(path).ok());
        self
    }

    /// Whether bulk data must be refused.
    pub(super) fn is_full_for_bulk(&self) -> bool {
        self.full || self.bulk_room.write_bytes == 0 || self.blocked_replicas.get() > 0
    }

    /// Passes on the result of a check. Near the limit writers wait for the next one, so it follows soon.
    pub(super) fn report_bulk_room(&mut self, now: Instant, node: &mut Node) {
        let is_exhausted = self.control_room.is_exhausted || self.log_full;
        node.on_control_room(ControlRoom { is_exhausted, ..self.control_room });
        node.storage().files.keep_inodes(self.inodes.kept_from_segments());
        self.blocked_replicas.set(node.blocked_replica_count() as i64);
        self.kv_bytes.set(node.kv().stored_bytes() as i64);
        let BulkRoom { write_bytes, files, .. } = self.bulk_room;
        let is_little = write_bytes < LITTLE_ROOM_BYTES || files < LITTLE_ROOM_FILES;
        if node.on_bulk_room(self.bulk_room) && is_little {
            self.next_check = self.next_check.min(now + RETRY);
        }
        let is_full = self.is_full_for_bulk();
        match (self.bulk_full.set(is_full.into()), is_full) {
            (0, true) => tracing::warn!("the disk is nearly full: bulk data is rejected"),
            (1, false) => tracing::info!("bulk data is accepted again"),
            _ => {}
        }
    }

    pub(super) fn next_check(&self) -> Instant {
        self.next_check
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        now >= self.next_check
    }

    /// Whether writes must be refused.
    pub(super) fn is_full(&self) -> bool {
        self.full
    }

    /// How much may be written before the reserve is touched, as last looked at.
    pub(super) fn available_bytes(&self) -> Option<u64> {
        self.available_bytes
    }

    /// The log was written, or found no room. True if `is_full` changed.
    pub(super) fn on_log(&mut self, full: bool, now: Instant) -> bool {
        if full && !self.log_full {
            self.next_check = now + RETRY;
        }
        self.log_full = full;
        self.changed()
    }

    /// The log has grown. True if the writes since the last check may have used up the room.
    pub(super) fn on_logged(&mut self, bytes: u64) -> bool {
        self.log_bytes_to_check = self.log_bytes_to_check.saturating_sub(bytes);
        self.log_bytes_to_check == 0
    }

    /// Looks at the file system. `unwritten_bytes` are in the log but not yet in the engine. True
    /// if `is_full` changed.
    pub(super) fn check(
        &mut self,
        now: Instant,
        engine: &dyn Engine,
        unwritten_bytes: u64,
    ) -> bool {
        self.log_bytes_to_check = u64::MAX;
        if self.is_due(now) {
            self.next_check = now + if self.log_full { RETRY } else { INTERVAL };
        }
        // If the free space is unknown, a failed write still detects a full disk.
        if let Some(data) = Volume::measure(&self.data, self.reserve_bytes) {
            // The WAL may be on a disk of its own.
            let wal = Volume::measure(&wal_path(&self.data), self.reserve_bytes).unwrap_or(data);
            // Keys must not stop while a compaction of partitions uses the space that was kept for it.
            let keys = data.keeping(engine.coordination_working_bytes());
            let bulk = data.keeping(engine.working_bytes() + unwritten_bytes * ENGINE_COPIES);
            self.available_bytes = Some(data.free_bytes.saturating_sub(self.reserve_bytes));
            match self.reserve_bytes {
                0 => self.below_reserve = false,
                _ => self.set_levels(keys, bulk, wal),
            }
            // Once keys are refused anyway, freeing deleted data is the way to let them resume.
            let is_kept = self.reserve_bytes > 0 && !self.below_reserve;
            engine.set_coordination_reserve(if is_kept { keys.kept_bytes } else { 0 });
        }
        self.changed()
    }

    fn set_levels(&mut self, keys: Volume, bulk: Volume, wal: Volume) {
        let hysteresis = if self.below_reserve { self.reserve_bytes / 4 } else { 0 };
        let key_room = keys.room(hysteresis).min(wal.room(hysteresis));
        self.below_reserve = key_room == 0;
        // Less than the ballast frees, and more than the engine's compactions leave.
        let is_exhausted = keys.free_bytes.min(wal.free_bytes) < self.reserve_bytes / 8 * 3;
        self.control_room = ControlRoom { allowance_bytes: self.reserve_bytes / 16, is_exhausted };
        let room_above = |eighths: u64| {
            let room = |disk: Volume| disk.room((disk.headroom_bytes / 8).saturating_mul(eighths));
            room(bulk).min(room(wal))
        };
        let stays_full = self.bulk_room.write_bytes == 0 && room_above(9) == 0;
        let write_bytes = if stays_full { 0 } else { room_above(8) };
        let room = BulkRoom { write_bytes, replication_bytes: room_above(4), files: u64::MAX };
        self.bulk_room = self.inodes.check(&self.data, room);
        if let Some(room) = [write_bytes, room_above(4), key_room].iter().find(|room| **room > 0) {
            self.log_bytes_to_check = (room / CHECKS_PER_ROOM).max(MIN_CHECK_BYTES);
        }
        for (limit, disk) in self.min_free.iter().zip([bulk, wal]) {
            if let Some(limit) = limit {
                limit.set(disk.kept_bytes.saturating_add(disk.headroom_bytes));
            }
        }
        self.ballast.adjust(&self.data, keys.free_bytes, key_room);
    }

    /// A persist of the store found no room and must be done again.
    pub(super) fn retry_persist(&mut self, ticket: u64) {
        self.persist_retry = Some(ticket);
    }

    /// The persist to do again now.
    pub(super) fn take_persist_retry(&mut self) -> Option<u64> {
        self.persist_retry.take()
    }

    fn changed(&mut self) -> bool {
        let full = self.log_full || self.below_reserve || self.inodes.is_below_reserve;
        std::mem::replace(&mut self.full, full) != full
    }
}

/// One file system at one check.
#[derive(Clone, Copy)]
struct Volume {
    free_bytes: u64,
    /// The reserve, and what accepted writes will still take.
    kept_bytes: u64,
    headroom_bytes: u64,
}

impl Volume {
    fn measure(path: &Path, reserve_bytes: u64) -> Option<Self> {
        let stat = rustix::fs::statvfs(path).ok()?;
        let [free_bytes, size_bytes] =
            [stat.f_bavail, stat.f_blocks].map(|blocks| blocks.saturating_mul(stat.f_frsize));
        let headroom_bytes = (size_bytes / 20).min(MAX_HEADROOM_BYTES).max(reserve_bytes / 4 * 3);
        Some(Volume { free_bytes, kept_bytes: reserve_bytes, headroom_bytes })
    }

    fn keeping(self, bytes: u64) -> Self {
        Volume { kept_bytes: self.kept_bytes.saturating_add(bytes), ..self }
    }

    fn room(self, margin_bytes: u64) -> u64 {
        self.free_bytes.saturating_sub(self.kept_bytes).saturating_sub(margin_bytes)
    }
}

/// Limits the part of the headroom that follows from the size of the disk.
const MAX_HEADROOM_BYTES: u64 = 1024 * 1024 * 1024;

/// Writers can be charged this much between two periodic checks.
const LITTLE_ROOM_BYTES: u64 = 1024 * 1024 * 1024;
const LITTLE_ROOM_FILES: u64 = 256 * 1024;

/// Between periodic checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// The engine may hold a value this many times: in a table and in a compaction's output.
const ENGINE_COPIES: u64 = 2;

/// The disk is checked again when the log has grown by this fraction of the room. That is well
/// before the room is used up, although each byte is stored several times.
const CHECKS_PER_ROOM: u64 = 16;
const MIN_CHECK_BYTES: u64 = 256 * 1024;

/// Between attempts to write what waits.
const RETRY: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use synod_storage::engine::MemoryEngine;

    use super::*;

    #[test]
    fn a_full_log_is_retried_soon_and_room_is_told_once() {
        let now = Instant::ZERO;
        let mut room = DiskMonitor::new(std::env::temp_dir(), 0, now);
        assert!(room.is_due(now) && !room.check(now, &MemoryEngine::new(), 0));
        assert!(!room.is_due(now + RETRY));
        assert!(room.on_log(true, now) && room.is_full());
        assert!(!room.on_log(true, now));
        assert!(room.is_due(now + RETRY));
        assert!(room.on_log(false, now + RETRY) && !room.is_full());
    }

    #[test]
    fn less_than_the_reserve_is_full() {
        let mut room = DiskMonitor::new(std::env::temp_dir(), u64::MAX, Instant::ZERO);
        assert!(room.check(Instant::ZERO, &MemoryEngine::new(), 0) && room.is_full());
        assert_eq!(room.available_bytes(), Some(0));
        room.reserve_bytes = 0;
        assert!(room.check(Instant::ZERO, &MemoryEngine::new(), 0) && !room.is_full());
        assert!(room.available_bytes() > Some(0));
    }

    #[test]
    fn data_that_the_engine_has_yet_to_get_is_not_free_space() {
        let (mut room, engine) =
            (DiskMonitor::new(std::env::temp_dir(), 1, Instant::ZERO), MemoryEngine::new());
        assert!(!room.check(Instant::ZERO, &engine, 0));
        let free = room.available_bytes().unwrap();
        assert!(!room.on_logged(1000) && room.on_logged(free / 8));
        room.check(Instant::ZERO, &engine, free);
        assert!(room.is_full_for_bulk() && !room.is_full());
    }
}
