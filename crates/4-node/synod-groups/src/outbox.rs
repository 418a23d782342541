//! [`Outbox`]: the output of all replicas, collected until the end of the turn.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::{FormatVersion, GroupId, LogIndex, NodeId, ProposalId, Term};
use synod_request::groups::{CallError, CallResult};
use synod_storage::wal::LogRecord;

use crate::message::Message;
use crate::record::StatePrefix;
use crate::round::Round;
use crate::throttle::Throttle;
use crate::transfer_queue::TransferQueue;

#[derive(Default)]
pub(crate) struct Outbox {
    pub messages: Vec<(NodeId, Message)>,
    pub answers: Vec<(ProposalId, CallResult)>,
    /// The unanswered reads of other nodes that must compare their term with this one.
    pub conditions: BTreeMap<ProposalId, (GroupId, Term)>,
    /// What all members understand.
    pub format: FormatVersion,
    pub uses_leases: bool,
    pub records: Vec<LogRecord>,
    /// May be sent only when `records` are durable.
    pub after_log: Vec<(NodeId, Message)>,
    pub log_waiters: Vec<LogWaiter>,
    /// Members that need a snapshot of their group.
    pub snapshot_requests: BTreeSet<(GroupId, NodeId)>,
    /// The size of the entries of the batches that were closed without a task.
    pub closed_bytes: u64,
    pub round: Round,
    pub throttle: Throttle,
    pub transfers: TransferQueue,
    /// The groups that have applied entries since the last commit records.
    pub newly_applied: BTreeSet<GroupId>,
}

/// The prefix distinguishes a replica from one that has replaced it.
pub(crate) type LogWaiter = (GroupId, StatePrefix, Durable);

/// What a WAL write makes durable for a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Durable {
    /// The consensus core's write with this number.
    Write(u64),
    /// The record that this membership change is committed.
    Change(LogIndex),
}

impl Outbox {
    pub fn send(&mut self, to: NodeId, message: Message) {
        self.messages.push((to, message));
    }

    pub fn reject(&mut self, ids: impl IntoIterator<Item = ProposalId>, error: CallError) {
        self.answers.extend(ids.into_iter().map(|id| (id, Err(error))));
    }
}
