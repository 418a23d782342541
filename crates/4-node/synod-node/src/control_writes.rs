//! Admits Synod's own records while users have filled the key-value quota or the disk.
//!
//! A *control write* puts only keys under the prefixes below, or grants a short lease for such keys. While
//! other writes are refused, it is charged to an allowance. What the store frees meanwhile is credited, and
//! the whole allowance returns once there is room.
//!
//! Standalone gateways and instances that report their own health are ordinary clients. They have a smaller
//! allowance of their own, only for a few records, so no client can use up that of the nodes. Over the quota,
//! the size of the replicated store limits them too, which neither a restart nor another node changes.
//!
//! The cancellation of a task frees space, so it has an allowance too (`cancellations.rs`).
//!
//! All this is decided before a command is proposed, so the log has nothing new for older versions.

use std::collections::BTreeMap;

use synod_base::secret_tables::SECRET_TABLES;
use synod_base::{GroupId, LeaseId, Revision, Wire};
use synod_consensus::Role;
use synod_request::CONTROL_LEASE;
use synod_request::groups::{KIND_PREFIX, PartitionKind};
use synod_state::Machine;
use synod_state::kv::{
    Command, Compare, CompareResult, CompareTarget, KeyRange, Kv, PutRequest, RangeRequest, TxnOp,
    TxnRequest,
};

use crate::cancellations::cancellation_bytes;
use crate::node::Node;
use crate::request::RequestError;

/// What a full disk leaves to control writes. The default is nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct ControlRoom {
    /// Small enough for the reserve of every member.
    pub allowance_bytes: u64,
    /// The rest of this node's reserve is needed for deletions.
    pub is_exhausted: bool,
}

/// What has been admitted since this node last had room.
#[derive(Debug, Default)]
pub(crate) struct ControlWrites {
    room: ControlRoom,
    /// By writer and [`frequent_kind`].
    charged_bytes: BTreeMap<(Writer, Option<usize>), u64>,
    /// The size of the store at the last charge.
    stored_bytes: u64,
    /// For each of `CLIENT_KINDS`.
    measured: [Measurement; CLIENT_KINDS.len()],
}

/// The size of a kind of records with their history, and that of the whole store at the time.
#[derive(Clone, Copy, Debug, Default)]
struct Measurement {
    kind_bytes: u64,
    stored_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Writer {
    Node,
    /// Another node, or its client.
    Follower,
    Client,
    /// Whoever cancels a task.
    Canceler,
}

impl Node {
    /// Reports the result of a check of the disk.
    pub fn on_control_room(&mut self, room: ControlRoom) {
        self.wake_coordination();
        self.io.control_writes.room = room;
        if !self.is_installing() {
            let groups = SECRET_TABLES.iter().filter_map(|table| self.read_first_group(table));
            self.groups.secrets.groups = groups.collect();
        }
    }

    /// Clients cannot write the catalog. If it is unreadable, the reconciler reports that.
    fn read_first_group(&self, table: &str) -> Option<GroupId> {
        let range = KeyRange::one(format!("{KIND_PREFIX}{table}"));
        let request = RangeRequest { range, ..RangeRequest::default() };
        let Ok(Ok(found)) = self.state.kv.range(&request) else { return None };
        let record = found.kvs.first().filter(|record| !record.value.is_empty())?;
        let (group, kind) = <(GroupId, PartitionKind)>::from_bytes(record.value.slice(1..)).ok()?;
        (kind == PartitionKind::ROWS).then_some(group)
    }

    /// Refuses a write of this node's client if there is no room for it.
    pub(crate) fn check_room(
        &mut self,
        writer_is_node: bool,
        command: &Command,
    ) -> Result<(), RequestError> {
        if !Kv::needs_room(command) {
            return Ok(());
        }
        self.io.quota_alarm = self.is_over_quota();
        // The leader cannot tell who sent a forwarded write, so a follower decides in its place.
        let lacks_space = self.lacks_space()
            || (self.leader_lacks_space() && chargeable(Writer::Node, command).is_some());
        if !lacks_space && !self.io.quota_alarm {
            if !self.leader_lacks_space() {
                self.io.control_writes.charged_bytes.clear();
            }
            return Ok(());
        }
        if matches!(command, Command::LeaseGrant { id, .. } if *id != CONTROL_LEASE) {
            return Err(RequestError::DiskFull);
        }
        let is_refused =
            |put: &PutRequest| self.may_copy_much(put) || self.exceeds_client_limit(put);
        if !writer_is_node && puts_of(command).into_iter().any(is_refused) {
            return Err(RequestError::DiskFull);
        }
        let writer = if writer_is_node { Writer::Node } else { Writer::Client };
        let limit_bytes = if lacks_space { self.disk_allowance_bytes() } else { ALLOWANCE_BYTES };
        self.charge(writer, command, limit_bytes)
    }

    /// The same for a follower's write, which has passed the quota there.
    pub(crate) fn check_room_for_forwarded(
        &mut self,
        command: &Command,
    ) -> Result<(), RequestError> {
        if !self.lacks_space() && !self.is_over_quota() {
            self.io.control_writes.charged_bytes.clear();
        }
        match self.lacks_space() && Kv::needs_room(command) {
            true => self.charge(Writer::Follower, command, self.disk_allowance_bytes()),
            false => Ok(()),
        }
    }

    /// How much each table of credentials may grow without room. `None` if it cannot even be written.
    pub(crate) fn secret_allowance_bytes(&self) -> Option<u64> {
        let quota = self.config.rules.quota_bytes.unwrap_or(u64::MAX);
        let is_far_over = self.stored_bytes().saturating_sub(quota) > ALLOWANCE_BYTES;
        let bytes = if is_far_over { 0 } else { SECRET_BYTES };
        if !self.is_full() {
            return Some(bytes);
        }
        let disk_bytes = self.disk_allowance_bytes();
        (disk_bytes > 0 && !self.io.control_writes.room.is_exhausted).then(|| bytes.min(disk_bytes))
    }

    /// A request for a lock rewrites its key with the stored value, which is not charged.
    fn may_copy_much(&self, put: &PutRequest) -> bool {
        let (key, max_bytes) = (KeyRange::one(put.key.clone()), MAX_LOCK_BYTES as u64);
        put.ignore_value && self.state.kv.stored_bytes_in(&key, max_bytes) > max_bytes
    }

    /// Whether the store is too far over its quota for this kind of record. A kind that takes little space
    /// still passes, because a burst of other writes or a lower quota can cause any excess.
    fn exceeds_client_limit(&mut self, put: &PutRequest) -> bool {
        let (kv, stored_bytes) = (&self.state.kv, self.state.kv.stored_bytes());
        let excess = stored_bytes.saturating_sub(self.config.rules.quota_bytes.unwrap_or(u64::MAX));
        let is_over = |(all, max): &(&[&str], u64)| has_prefix(put, all) && excess > *max;
        let Some(kind) = CLIENT_KINDS.iter().position(is_over) else { return false };
        let measured = &mut self.io.control_writes.measured[kind];
        if measured.stored_bytes.abs_diff(stored_bytes) > MEASURE_EVERY_BYTES {
            let ranges = CLIENT_KINDS[kind].0.iter().map(|prefix| KeyRange::prefix(*prefix));
            let kind_bytes = ranges.map(|range| kv.stored_bytes_in(&range, CLIENT_BYTES)).sum();
            *measured = Measurement { kind_bytes, stored_bytes };
        }
        measured.kind_bytes > CLIENT_BYTES
    }

    pub(crate) fn leader_lacks_space(&self) -> bool {
        let full = &self.groups.full_peers;
        full.0.contains_key(&self.consensus.view.leader)
            || full.block(&self.state.applied.membership.voters, |_| true)
    }

    fn disk_allowance_bytes(&self) -> u64 {
        let ControlRoom { allowance_bytes, is_exhausted } = self.io.control_writes.room;
        // A follower stores its leader's entries in any case, and it may be the one that runs a task.
        let cannot_store = (is_exhausted && self.consensus.view.role == Role::Leader)
            || self.io.log_stuck
            || self.state.engine_retry.is_some()
            || self.install_lacks_space();
        if cannot_store { 0 } else { allowance_bytes.min(ALLOWANCE_BYTES) }
    }

    fn charge(
        &mut self,
        writer: Writer,
        command: &Command,
        limit_bytes: u64,
    ) -> Result<(), RequestError> {
        let (writer, bytes) = chargeable(writer, command).ok_or(RequestError::DiskFull)?;
        let (own, stored_bytes) = (&mut self.io.control_writes, self.state.kv.stored_bytes());
        let mut freed_bytes =
            std::mem::replace(&mut own.stored_bytes, stored_bytes).saturating_sub(stored_bytes);
        for charged in own.charged_bytes.values_mut() {
            let credit = freed_bytes.min(*charged);
            (*charged, freed_bytes) = (*charged - credit, freed_bytes - credit);
        }
        let charged = own.charged_bytes.entry((writer, frequent_kind(command))).or_default();
        let fits = match writer {
            Writer::Node | Writer::Follower => *charged + bytes <= limit_bytes,
            Writer::Canceler => *charged + bytes <= limit_bytes.min(CLIENT_BYTES),
            Writer::Client => {
                bytes <= MAX_CLIENT_WRITE_BYTES && *charged + bytes <= limit_bytes / CLIENT_DIVISOR
            }
        };
        fits.then(|| *charged += bytes).ok_or(RequestError::DiskFull)
    }
}

/// Some records are written all the time, so their history uses up any allowance in the end. Each such kind
/// has its own, so that it cannot stop health checks, backups or repairs. ACME has its own too.
fn frequent_kind(command: &Command) -> Option<usize> {
    let first = *puts_of(command).first()?;
    [STATUS_PREFIXES, SQL_PREFIXES, ACME].iter().position(|all| has_prefix(first, all))
}

pub(crate) fn puts_of(command: &Command) -> Vec<&PutRequest> {
    match command {
        Command::Put(put) => vec![put],
        Command::Txn(txn) => puts_in(txn),
        _ => Vec::new(),
    }
}

fn puts_in(txn: &TxnRequest) -> Vec<&PutRequest> {
    let puts = txn.success.iter().chain(&txn.failure).flat_map(|op| match op {
        TxnOp::Put(put) => vec![put],
        TxnOp::Txn(inner) => puts_in(inner),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) => Vec::new(),
    });
    puts.collect()
}

fn has_prefix(put: &PutRequest, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| put.key.starts_with(prefix.as_bytes()))
}

/// Whose allowance a command may use, and how much of it.
fn chargeable(writer: Writer, command: &Command) -> Option<(Writer, u64)> {
    let canceled = cancellation_bytes(command).map(|bytes| (Writer::Canceler, bytes));
    canceled.or_else(|| Some((writer, control_bytes(writer, command)?)))
}

/// What the command may add to the store; `None` unless it is a control write.
fn control_bytes(writer: Writer, command: &Command) -> Option<u64> {
    match command {
        Command::LeaseGrant { ttl_seconds: ..=MAX_LEASE_SECONDS, .. } => Some(LEASE_BYTES),
        Command::Put(put) => put_bytes(writer, put, &[]),
        Command::Txn(txn) => txn_bytes(writer, txn),
        _ => None,
    }
}

fn txn_bytes(writer: Writer, txn: &TxnRequest) -> Option<u64> {
    let bytes = |op: &TxnOp| match op {
        TxnOp::Put(put) => put_bytes(writer, put, &txn.compare),
        TxnOp::Txn(inner) => txn_bytes(writer, inner),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) => Some(0),
    };
    txn.success.iter().chain(&txn.failure).map(bytes).sum()
}

fn put_bytes(writer: Writer, put: &PutRequest, conditions: &[Compare]) -> Option<u64> {
    let is_under = |all: &[&str]| has_prefix(put, all);
    // The revision of the record that is replaced, which is 0 for a new one.
    let replaced = conditions.first().and_then(|first| match first.target {
        CompareTarget::Mod(revision) if first.result == CompareResult::Equal => {
            put.key.starts_with(&first.range.key).then_some(revision)
        }
        _ => None,
    });
    let is_control = match writer {
        // The end of a Consul session gives each key that it has locked a new index, once.
        Writer::Node | Writer::Follower if put.ignore_value && is_under(&["synod/consul/kv/"]) => {
            true
        }
        Writer::Node | Writer::Follower => {
            [NODE_PREFIXES, SQL_PREFIXES, STATUS_PREFIXES, INSTANCES, ACME]
                .into_iter()
                .any(is_under)
        }
        Writer::Canceler => false,
        Writer::Client if is_under(ACME_LOCK) => put.value.len() <= MAX_LOCK_BYTES,
        // It would copy a value of unknown size.
        Writer::Client if put.ignore_value => false,
        Writer::Client if is_under(ACME) => true,
        Writer::Client if is_under(INSTANCES) => replaced > Some(Revision(0)),
        Writer::Client => {
            is_under(STATUS_PREFIXES) && (put.lease != LeaseId::NONE || replaced.is_some())
        }
    };
    is_control.then_some((put.key.len() + put.value.len()) as u64)
}

/// Records that only nodes may write without room. A feature adds those that its loops write.
const NODE_PREFIXES: &[&str] = &[
    "synod/alerts/",
    "synod/backup/",
    "synod/checker/",
    "synod/consul/delays/",
    "synod/consul/locks/",
    "synod/mesh/policy/rules/*/",
    "synod/outbox/rules-added",
    "synod/repairs/",
    "synod/replaced/",
    "synod/replacing/",
    "synod/sql/catalog/",
    "synod/sql/jobs/",
    "synod/sql/owner",
    "synod/sql/shards/",
    "synod/tables/",
];
/// What nodes need to commit on MySQL shards, whose data is not in the store.
const SQL_PREFIXES: &[&str] =
    &["synod/sql/commits/", "synod/sql/decisions/", "synod/sql/ids/", "synod/sql/routers/"];
/// Records of running gateways, proxies and routers, which end with their process.
const STATUS_PREFIXES: &[&str] = &["synod/gateway/live/", "synod/mesh/live/", "synod/routers/"];
/// They have the results of health checks, and the state of drains.
const INSTANCES: &[&str] = &["synod/services/"];
/// The challenges, the outcomes of orders, and the lock of the gateway that orders.
const ACME: &[&str] = &["synod/acme/"];
const ACME_LOCK: &[&str] = &["synod/acme/lock/"];

/// What clients may write, and up to which excess over the quota. The most frequent records stop first.
const CLIENT_KINDS: [(&[&str], u64); 3] =
    [(STATUS_PREFIXES, CLIENT_BYTES), (INSTANCES, 2 * CLIENT_BYTES), (ACME, 2 * CLIENT_BYTES)];

const ALLOWANCE_BYTES: u64 = 64 * 1024 * 1024;
const CLIENT_DIVISOR: u64 = 8;
const CLIENT_BYTES: u64 = ALLOWANCE_BYTES / CLIENT_DIVISOR;
/// A measurement visits each revision of a kind's keys, so it waits until the store has changed this much.
const MEASURE_EVERY_BYTES: u64 = 64 * 1024;
const MAX_CLIENT_WRITE_BYTES: u64 = 64 * 1024;
const MAX_LOCK_BYTES: usize = 1024;
const SECRET_BYTES: u64 = 4 * 1024 * 1024;
/// The longest lock delay of a Consul session.
const MAX_LEASE_SECONDS: i64 = 60;
const LEASE_BYTES: u64 = 128;
