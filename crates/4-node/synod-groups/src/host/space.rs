//! Keeps partitions out of the disk space that the coordination group needs.
//!
//! The executor measures the room for bulk data. Between two measurements, each accepted byte and each file
//! that it may need is charged, so that no burst overruns the room. Members with little room tell each other.
//!
//! - A leader rejects commands that add data unless it and a majority of its voters have room.
//! - A Redis command is rolled back if its effect turns out to be larger than the room.
//! - A follower stores entries a little longer, and then drops them. It keeps voting.
//! - A group without room writes only deletions and needs its full followers for them, so they store those.
//! - The server's own credentials pass like deletions, within an allowance (`secret_writes.rs`).
//!
//! The reconciler rebuilds a replica that is too far behind to see a deletion (`synod-tables`).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{GroupId, Instant, NodeId};
use synod_request::groups::CallError;

use super::{MEMBER_CHECK_INTERVAL, PartitionHost};
use crate::message::Message;
use crate::replica::Replica;

/// How much more disk space the partitions of a node may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BulkRoom {
    /// For new writes and for snapshots.
    pub write_bytes: u64,
    /// For entries that a leader has already accepted. At least `write_bytes`.
    pub replication_bytes: u64,
    /// How many files they may create until the next measurement.
    pub files: u64,
}

impl BulkRoom {
    /// Applies until the first measurement.
    pub const UNLIMITED: Self =
        BulkRoom { write_bytes: u64::MAX, replication_bytes: u64::MAX, files: u64::MAX };
    /// Only deletions are stored.
    pub const NONE: Self = BulkRoom { write_bytes: 0, replication_bytes: 0, files: 0 };
}

/// Ordered from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Admission {
    Full,
    /// What was accepted may use up the room. The next measurement will tell.
    Wait,
    Open,
}

impl Admission {
    /// Without room for certain, a refused write is only told to retry.
    pub fn explain(self, error: CallError) -> CallError {
        match (self, error) {
            (Admission::Wait, CallError::DiskFull) => CallError::Overloaded,
            _ => error,
        }
    }
}

#[derive(Clone, Copy)]
struct Budget {
    room_bytes: u64,
    /// Of commands and entries that the measurement did not include.
    accepted_bytes: u64,
    /// The same without the calls since then, but with the entries that executing them has produced.
    executed_bytes: u64,
    /// What accepted commands and entries leave of the room for files.
    files: u64,
}

impl Default for Budget {
    fn default() -> Self {
        Budget::new(u64::MAX, 0)
    }
}

impl Budget {
    fn new(room_bytes: u64, accepted_bytes: u64) -> Self {
        Budget { room_bytes, accepted_bytes, executed_bytes: accepted_bytes, files: u64::MAX }
    }

    fn execution_room(self) -> u64 {
        (self.room_bytes / DISK_COPIES).saturating_sub(self.executed_bytes)
    }

    fn admission(self) -> Admission {
        match self.room_bytes {
            0 => Admission::Full,
            room if self.accepted_bytes > room / DISK_COPIES => Admission::Wait,
            _ if self.files == 0 => Admission::Wait,
            _ => Admission::Open,
        }
    }
}

#[derive(Default)]
pub(super) struct Space {
    writes: Budget,
    replication: Budget,
    /// The peers with little room, and when their reports expire.
    peers: BTreeMap<NodeId, (Budget, Instant)>,
    /// The groups whose snapshot did not fit, and when another may be tried.
    failed_snapshots: BTreeMap<GroupId, Instant>,
    /// The replicas whose leaders execute calls. They run in parallel, so each gets a part of the room.
    pub executing_replicas: u64,
    next_report: Instant,
    /// In a large cluster, to the members of quiesced groups.
    next_full_report: Instant,
    next_truncation: Instant,
}

impl Space {
    pub fn charge(&mut self, bytes: usize) {
        self.budgets().for_each(|budget| budget.accepted_bytes += bytes as u64);
    }

    pub fn charge_files(&mut self, count: u64) {
        self.budgets().for_each(|budget| budget.files = budget.files.saturating_sub(count));
    }

    /// Calls have produced entries of this size. Large calls were already charged.
    pub fn on_executed(&mut self, bytes: u64) {
        for budget in self.budgets() {
            budget.executed_bytes += bytes;
            budget.accepted_bytes = budget.accepted_bytes.max(budget.executed_bytes);
        }
    }

    fn budgets(&mut self) -> impl Iterator<Item = &mut Budget> {
        let peers = self.peers.values_mut().map(|(budget, _)| budget);
        peers.chain([&mut self.writes, &mut self.replication])
    }

    /// Whether a call adds data shows only when it is executed, so all large ones count.
    pub fn admit_execution(&mut self, admission: Admission, bytes: usize) -> Result<(), CallError> {
        match admission {
            Admission::Wait if bytes > SMALL_CALL_BYTES => return Err(CallError::Overloaded),
            Admission::Open if bytes > SMALL_CALL_BYTES => self.charge(bytes),
            _ => {}
        }
        Ok(())
    }

    pub fn must_delay_snapshots(&self) -> bool {
        self.writes.admission() == Admission::Wait
    }
}

impl PartitionHost {
    /// The executor has measured the disk. Returns whether writes are in progress, in which case it should
    /// measure again soon if there is little room.
    pub fn on_bulk_room(&mut self, room: BulkRoom) -> bool {
        let was_in_use = self.space.writes.accepted_bytes > 0;
        let accepted_bytes = self.accepted_bytes();
        let accepted_files = self.replicas.values().map(|own| own.files_for(own.accepted_bytes()));
        let files = room.files.saturating_sub(accepted_files.sum());
        self.space.writes = Budget { files, ..Budget::new(room.write_bytes, accepted_bytes) };
        self.space.replication =
            Budget { files, ..Budget::new(room.replication_bytes, accepted_bytes) };
        self.space.next_report = Instant::ZERO;
        let peers_have_room = self.space.peers.values().all(|(budget, _)| budget.room_bytes > 0);
        if peers_have_room && !self.is_over_quota && !self.lacks_room() {
            self.secrets.on_room();
        }
        was_in_use || accepted_bytes > 0
    }

    /// As of the last measurement.
    pub(super) fn room_bytes(&self) -> u64 {
        if self.lacks_room() { 0 } else { self.space.writes.room_bytes }
    }

    pub(super) fn on_peer_room(&mut self, now: Instant, from: NodeId, room_bytes: u64) {
        let budget = Budget::new(room_bytes, self.accepted_bytes());
        let pause =
            self.peers.quiet_since(from).map_or(Duration::ZERO, |_| 2 * MEMBER_CHECK_INTERVAL);
        self.space
            .peers
            .insert(from, (budget, now + pause + self.config.timing.election_timeout()));
    }

    /// Reports little room to the peers, and frees the WAL when there is none.
    pub(super) fn turn_space(&mut self, now: Instant) {
        let (space, timing) = (&mut self.space, self.config.timing);
        if now < space.next_report {
            return;
        }
        space.next_report = now + timing.tick * timing.heartbeat_ticks;
        space.peers.retain(|_, (_, until)| *until > now);
        space.failed_snapshots.retain(|_, until| *until > now);
        let room_bytes = if self.tasks.blocked.is_empty() { space.writes.room_bytes } else { 0 };
        // Otherwise only further writes would truncate the log, and they are refused.
        if room_bytes == 0 && space.next_truncation <= now {
            space.next_truncation = now + TRUNCATION_INTERVAL;
            let retained: usize = self.replicas.values().map(|own| own.core.log_bytes()).sum();
            if retained > self.config.mark_every_bytes / 4 {
                self.logged_bytes = self.logged_bytes.max(self.config.mark_every_bytes + 1);
            }
        }
        if room_bytes < REPORT_BELOW_BYTES {
            self.report_room(now, room_bytes);
        }
    }

    fn report_room(&mut self, now: Instant, room_bytes: u64) {
        let only_awake = now < self.space.next_full_report;
        if !only_awake {
            self.space.next_full_report = now + MEMBER_CHECK_INTERVAL;
        }
        let affected = self.peers.is_on_demand().then(|| self.group_peers(only_awake));
        for peer in self.peers.alive_nodes().filter(|id| self.peers.knows_space_limits(*id)) {
            if affected.as_ref().is_none_or(|affected| affected.contains(&peer)) {
                self.out.send(peer, Message::Room(room_bytes));
            }
        }
    }

    /// Whether this node should neither lead partitions nor get new replicas.
    pub(super) fn lacks_room(&self) -> bool {
        self.admission_on(self.config.node) == Admission::Full
            || !self.space.failed_snapshots.is_empty()
    }

    /// Whether this node, as the group's leader, may add data.
    pub(super) fn admission(&self, group: GroupId) -> Admission {
        match self.replicas.get(&group).filter(|replica| replica.holds_bulk_data()) {
            Some(_) if self.is_over_quota => Admission::Full,
            Some(replica) => self.admission_under(self.config.node, replica),
            None => Admission::Open,
        }
    }

    /// A delivery to a topic passes the quota, because only it can free the backlog that fills the quota.
    pub(super) fn admission_of(&self, group: GroupId, command: &Bytes) -> Admission {
        if self.is_over_quota
            && let Some(replica) = self.replicas.get(&group)
            && replica.is_delivery(command)
        {
            return self.admission_under(self.config.node, replica);
        }
        self.admission(group)
    }

    /// The size of the entries that fit on this node and on a majority of the group's voters.
    pub(super) fn execution_room(&self, group: GroupId) -> u64 {
        let mut room = self.space.replication.execution_room();
        if !self.space.peers.is_empty()
            && let Some(replica) = self.replicas.get(&group).filter(|own| own.is_leader())
        {
            let room_on = |node: &NodeId| match self.space.peers.get(node) {
                Some((budget, _)) => budget.execution_room(),
                None if self.peers.is_alive(*node) => u64::MAX,
                None => 0,
            };
            let mut rooms = Vec::from_iter(replica.membership.voters.iter().map(room_on));
            synod_base::sort::by(&mut rooms, |a, b| b.cmp(a));
            room = room.min(rooms.get(rooms.len() / 2).copied().unwrap_or(0));
        }
        room / self.space.executing_replicas.max(1)
    }

    /// Whether a consensus message may be processed. If not, it counts as lost.
    pub(super) fn admit_message(&mut self, from: NodeId, group: GroupId, body: &Bytes) -> bool {
        let has_room =
            self.space.replication.admission() == Admission::Open && self.tasks.blocked.is_empty();
        let is_admitted =
            has_room || self.replicas.get(&group).is_none_or(|own| self.is_needed(from, own, body));
        if is_admitted && synod_consensus::heartbeat(body).is_none() {
            self.space.charge(body.len());
            let follower = self.replicas.get(&group).filter(|own| !own.is_leader());
            self.space.charge_files(follower.map_or(0, |own| own.files_for(body.len() as u64)));
        }
        is_admitted
    }

    /// Whether a chunk of a snapshot may be stored. If not, the transfer ends.
    pub(super) fn admit_chunk(
        &mut self,
        now: Instant,
        group: GroupId,
        pairs: &[(Bytes, Bytes)],
    ) -> bool {
        let is_full = self.admission_on(self.config.node) == Admission::Full;
        if self.space.writes.room_bytes == 0 && !pairs.is_empty() {
            // Discarding the received part frees space, and the next attempt would fill it again.
            self.space.failed_snapshots.insert(group, now + SNAPSHOT_RETRY_DELAY);
        }
        self.space.charge(pairs.iter().map(|(key, value)| key.len() + value.len()).sum());
        !is_full && !self.space.failed_snapshots.contains_key(&group)
    }

    /// Whether a replica without room must process this message anyway.
    fn is_needed(&self, from: NodeId, replica: &Replica, body: &Bytes) -> bool {
        let Ok(message) = synod_consensus::describe(body) else { return true };
        let bytes: usize = message.entries.iter().map(|entry| entry.payload.len()).sum();
        // A replica that is far behind would have to store all the data before it gets to the deletion.
        let is_current =
            message.commit <= Some(replica.core.status().last_index) || bytes <= SMALL_LAG_BYTES;
        bytes == 0
            || !replica.holds_bulk_data()
            || (is_current && self.admission_under(from, replica) == Admission::Full)
    }

    fn admission_under(&self, leader: NodeId, replica: &Replica) -> Admission {
        let voters = &replica.membership.voters;
        let is_short_of = |wanted: Admission| {
            let has = |node: &NodeId| self.admission_on(*node) >= wanted;
            let alive = voters.iter().filter(|node| has(node) && self.peers.is_alive(**node));
            !has(&leader) || (!voters.iter().all(has) && alive.count() * 2 <= voters.len())
        };
        match is_short_of(Admission::Open) {
            false => Admission::Open,
            true if is_short_of(Admission::Wait) => Admission::Full,
            true => Admission::Wait,
        }
    }

    fn admission_on(&self, node: NodeId) -> Admission {
        if node == self.config.node {
            let is_full = self.is_full || !self.tasks.blocked.is_empty();
            if is_full { Admission::Full } else { self.space.writes.admission() }
        } else if self.full_peers.0.contains_key(&node) {
            Admission::Full
        } else {
            self.space.peers.get(&node).map_or(Admission::Open, |(budget, _)| budget.admission())
        }
    }

    fn accepted_bytes(&self) -> u64 {
        self.replicas.values().map(|replica| replica.accepted_bytes()).sum()
    }
}

/// A byte may be on disk this many times: in the WAL, a table and a compaction's output, with overhead.
const DISK_COPIES: u64 = 4;

/// More room than this outlasts what leaders have in flight, and the largest Redis command.
const REPORT_BELOW_BYTES: u64 = DISK_COPIES * 1024 * 1024 * 1024;

const SMALL_CALL_BYTES: usize = 4096;

/// Far below the size to which a leader fills the messages for a follower that lags.
const SMALL_LAG_BYTES: usize = 64 * 1024;

const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_secs(10);
const TRUNCATION_INTERVAL: Duration = Duration::from_secs(1);
