//! Decides whether the disk is full: the WAL has run out of space, or less than the reserve is free. It
//! stops being full when the WAL has written its backlog and 1.25 times the reserve is free. The
//! hysteresis prevents flapping. An engine sync that ran out of space is retried at each check.
//!
//! Space that accepted writes will still take does not count as free: that of data which the node holds
//! in memory, and that of the engine's next compactions. A reserve of 0 turns all this off.

use std::path::PathBuf;
use std::time::Duration;

use synod_base::Instant;
use synod_storage::engine::{Engine, MAX_WORKING_BYTES};

use crate::data_folder::{DataFolder, wal_path};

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
        let free = DataFolder::free_bytes(&self.data);
        if self.is_due(now) {
            self.next_check = now + if self.log_full { RETRY } else { INTERVAL };
        }
        // If the free space is unknown, a failed write still detects a full disk.
        if let Ok(free) = free {
            let wanted = if self.below_reserve {
                self.reserve_bytes.saturating_add(self.reserve_bytes / 4)
            } else {
                self.reserve_bytes
            };
            let room = free.saturating_sub(wanted).saturating_sub(unwritten_bytes * ENGINE_COPIES);
            // The engine lists its files to answer, which is not needed far from the limit.
            let is_ample = room > 2 * MAX_WORKING_BYTES;
            let working = if is_ample { MAX_WORKING_BYTES } else { engine.working_bytes() };
            // The WAL may be on a disk of its own.
            let wal_free = DataFolder::free_bytes(&wal_path(&self.data)).unwrap_or(free);
            let room = room.saturating_sub(working).min(wal_free.saturating_sub(wanted));
            self.below_reserve = self.reserve_bytes > 0 && room == 0;
            if room > 0 {
                self.log_bytes_to_check = (room / CHECKS_PER_ROOM).max(MIN_CHECK_BYTES);
            }
            self.available_bytes = Some(free.saturating_sub(self.reserve_bytes));
        }
        self.changed()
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
        let full = self.log_full || self.below_reserve;
        std::mem::replace(&mut self.full, full) != full
    }
}

/// Between periodic checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// The engine may hold a value this many times: in its journal, a table and a compaction's output.
const ENGINE_COPIES: u64 = 3;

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
        assert!(room.check(Instant::ZERO, &engine, free / 2) && room.is_full());
    }
}
