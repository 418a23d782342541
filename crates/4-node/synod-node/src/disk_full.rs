//! A leader with a full disk transfers leadership, because a cluster can write only while its leader can.
//! Writes are rejected in `proposals.rs` and `requests.rs`.
//!
//! Members of older versions do not report a full disk (`full_peers.rs`), so the transferee is chosen
//! round-robin by ID among the voters that are alive and caught up. If all are full, each leads once
//! within a few seconds, and a long cooldown then keeps leadership stable. A member whose WAL is out of
//! space does not respond, so it does not count as alive.
//!
//! While the leader's own WAL is stalled, the others commit without it, but it applies nothing and cannot
//! answer renewals. Leases do not expire during that time.

use std::time::Duration;

use synod_base::{Instant, NodeId};
use synod_consensus::Role;
use synod_groups::BulkRoom;

use crate::node::Node;

/// How long a leader waits for space to be freed before it transfers leadership.
const TRANSFER_DELAY: Duration = Duration::from_secs(3);

/// Between transfer attempts. A failed one is aborted after an election timeout.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A node that is re-elected after a transfer, and is still full, keeps leadership for this long.
const TRANSFER_COOLDOWN: Duration = Duration::from_secs(600);

/// The progress of transferring leadership. Reset when there is space again.
#[derive(Debug, Default)]
pub(crate) struct FullDiskTransfer {
    /// Since when this node has been both leader and full.
    since: Option<Instant>,
    /// The earliest time of the next attempt.
    not_before: Instant,
    /// Cleared when this node loses leadership.
    last_transferee: Option<NodeId>,
}

impl Node {
    /// Whether the disk or the engine refuses writes now.
    pub(crate) fn is_full(&self) -> bool {
        self.io.disk_full || self.state.engine_retry.is_some() || self.install_lacks_space()
    }

    /// What the quota counts: the key-value store, and this node's replicas of partitions.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.state.kv.stored_bytes() + self.groups.stored_bytes
    }

    /// Whether the key-value store alone exceeds the quota, so that bulk data cannot stop its writes.
    /// Members store about the same, so a transfer would not help.
    pub(crate) fn is_over_quota(&self) -> bool {
        self.config.rules.quota_bytes.is_some_and(|quota| self.state.kv.stored_bytes() > quota)
    }

    /// Partitions stop growing when all data together exceeds the quota.
    pub(crate) fn check_quota(&mut self) {
        let quota = self.config.rules.quota_bytes;
        self.groups.is_over_quota = quota.is_some_and(|quota| self.stored_bytes() > quota);
        self.groups.secrets.allowance_bytes = self.secret_allowance_bytes();
        // Only a change sets the alarm, so that an operator can disarm it.
        let is_over = self.is_over_quota();
        if std::mem::replace(&mut self.io.was_over_quota, is_over) != is_over {
            self.io.quota_alarm = is_over;
        }
    }

    /// Reports the disk space that is left for partitions. Returns whether they are being written.
    pub fn on_bulk_room(&mut self, room: BulkRoom) -> bool {
        self.groups.on_bulk_room(room)
    }

    /// The number of replicas of partitions that have committed data which the disk has refused.
    #[must_use]
    pub fn blocked_replica_count(&self) -> usize {
        self.groups.blocked_replica_count()
    }

    /// Transfers leadership once the disk has been full for `TRANSFER_DELAY`.
    pub(crate) fn transfer_leader_if_full(&mut self, now: Instant) {
        if !self.is_full() {
            self.io.full_disk_transfer = FullDiskTransfer::default();
            return;
        }
        if self.consensus.view.role != Role::Leader {
            if self.io.full_disk_transfer.last_transferee.take().is_some() {
                self.io.full_disk_transfer.not_before = now + TRANSFER_COOLDOWN;
            }
            self.io.full_disk_transfer.since = None;
            return;
        }
        let since = *self.io.full_disk_transfer.since.get_or_insert(now);
        if now < since + TRANSFER_DELAY || now < self.io.full_disk_transfer.not_before {
            return;
        }
        if let Some(transferee) = self.next_transferee() {
            self.io.full_disk_transfer.last_transferee = Some(transferee);
            self.io.full_disk_transfer.not_before = now + RETRY_INTERVAL;
            self.consensus.core.transfer_leader(transferee);
        }
    }

    /// The next voter in the round that is alive and has everything that is committed.
    fn next_transferee(&self) -> Option<NodeId> {
        let committed = self.consensus.core.status().commit_index;
        let mut candidates = self.consensus.core.progress();
        candidates.retain(|p| {
            self.state.applied.membership.voters.contains(&p.node)
                && p.matched >= committed
                && self.is_alive(p.node)
        });
        let after = self.io.full_disk_transfer.last_transferee.unwrap_or(self.config.node);
        let next = candidates.iter().find(|p| p.node > after).or(candidates.first());
        next.map(|p| p.node)
    }

    /// Treats a WAL write that outlasts an election timeout as stalled for lack of space. When the stall
    /// ends, every lease gets its full TTL, because none could be renewed meanwhile.
    pub(crate) fn detect_log_stall(&mut self, now: Instant) {
        let timeout = self.config.timing.tick * self.config.timing.election_ticks;
        let stuck = self.oldest_write().is_some_and(|since| since + timeout <= now);
        if std::mem::replace(&mut self.io.log_stuck, stuck)
            && !stuck
            && self.state.leading.is_some()
            && !self.state.kv.is_following()
        {
            for (id, lease) in self.state.kv.leases() {
                self.state.lease_clock.start(now, id, lease.ttl_seconds);
            }
        }
    }
}
