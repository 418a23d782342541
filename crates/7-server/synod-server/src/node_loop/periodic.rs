//! The loop's periodic checks: of the storage, of free disk space, and for a change of the leader.

use synod_base::Instant;
use synod_base::memory::thread_cache;

use super::NodeLoop;

impl NodeLoop {
    /// Once a second, more often while the log waits for room.
    pub(super) fn run_periodic_checks(&mut self, now: Instant) {
        if !self.disk.is_due(now) {
            return;
        }
        thread_cache::release_if_requested();
        self.log.retry();
        self.node.storage().files.set_format(self.node.format());
        self.check_storage();
        self.check_disk_space(now);
        self.reclaimer.on_check(self.disk.is_full_for_bulk());
        if let Some(ticket) = self.disk.take_persist_retry() {
            self.persist(ticket);
        }
        self.tuning.send_replace(self.node.tuning_status());
        let leader = self.node.status().leader;
        if leader != self.leader {
            self.leader = leader;
            self.metrics.leader_changes.inc();
            tracing::info!(%leader, "leader");
        }
    }

    pub(super) fn check_disk_space(&mut self, now: Instant) {
        if self.disk.check(now, &*self.engine, self.node.unwritten_bytes()) {
            self.report_disk_state();
        }
        self.disk.report_bulk_room(now, &mut self.node);
        if let Some(bytes) = self.disk.available_bytes() {
            self.node.on_free_space(bytes);
        }
    }

    pub(super) fn report_disk_state(&mut self) {
        let full = self.disk.is_full();
        if full {
            tracing::warn!("the disk is full: writes are rejected until space is freed");
        } else {
            tracing::info!("disk space is available again: writes are accepted");
        }
        self.node.on_disk_full(full);
    }
}
