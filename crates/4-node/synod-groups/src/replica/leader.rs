//! [`LeaderState`]: one term as the leader of a partition that executes calls before it replicates them.
//!
//! The replies of a batch are sent when its entries are committed. Replies without entries are sent
//! when a read barrier that started after them has confirmed leadership, and every entry that they may
//! have seen is committed. Neither waits for the partition, which may already be running the next call.
//!
//! With asynchronous commit, replies leave at once while the [`Tail`] allows it. A tick closes the batch.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use synod_base::limits::MAX_ENTRY_BYTES;
use synod_base::{Instant, Interrupt, LogIndex, NodeId, ProposalId, Term, Wire};
use synod_consensus::Core;
use synod_request::groups::{CallError, CallResult, Outcome};

use super::direct_writes::DirectWrites;
use super::linger::Linger;
use super::tail::Tail;
use crate::outbox::Outbox;
use crate::partition::{Batching, BusyRules, Execution, HeldReply};

#[derive(Default)]
pub(super) struct LeaderState {
    pub term: Term,
    pub interrupt: Interrupt,
    /// Not yet passed to the partition. Deadlines ascend.
    calls: VecDeque<(Instant, ProposalId, Bytes)>,
    call_bytes: usize,
    pub lost_nodes: Vec<NodeId>,
    /// The partition has work without a new call: its start or a timer.
    pub is_due: bool,
    /// A task of this term is executing calls.
    pub is_executing: bool,
    /// Of the latest execution.
    started_at: Instant,
    delayed_until: Instant,
    /// The queue has been checked for calls to refuse during this execution. Later ones are on arrival.
    has_refused: bool,
    /// Requests were executed since the last batch was closed.
    is_open: bool,
    /// The open batch should be closed soon.
    is_awaited: bool,
    /// The number of the open batch, or of the next.
    pub batch_number: u64,
    /// The replies of the open batch that the partition does not keep: to `Commit`, and early ones that must
    /// wait after all.
    open_replies: Vec<HeldReply>,
    /// The connections that wait for the open batch after a direct write.
    direct_clients: usize,
    pub tail: Tail,
    /// As of the last [`Execution`].
    has_backlog: bool,
    linger: Linger,
    /// The rest of a batch's entries, and the replies that wait for the last of them.
    unproposed: VecDeque<Bytes>,
    unproposed_replies: Vec<HeldReply>,
    /// Until the entry with this index is committed in this term.
    held: Vec<(LogIndex, Vec<HeldReply>)>,
}

impl LeaderState {
    pub fn new(term: Term) -> Self {
        LeaderState { term, is_due: true, ..LeaderState::default() }
    }

    pub fn push(
        &mut self,
        deadline: Instant,
        id: ProposalId,
        call: Bytes,
    ) -> Result<(), CallError> {
        if self.call_bytes > MAX_CALL_BYTES {
            return Err(CallError::Overloaded);
        }
        self.call_bytes += call.len();
        self.calls.push_back((deadline, id, call));
        Ok(())
    }

    /// Drops the calls whose callers have given up. Otherwise their retries would pile up faster than the
    /// partition executes them.
    pub fn reject_overdue(&mut self, now: Instant, out: &mut Outbox) {
        let is_overdue = self.calls.front().is_some_and(|(deadline, ..)| *deadline <= now);
        if is_overdue && !self.is_delayed(now) {
            self.reject_calls(|deadline, _| deadline <= now, out);
        }
    }

    /// Whether a long command is running or being replicated. Callers then keep waiting.
    pub fn is_delayed(&self, now: Instant) -> bool {
        self.is_in_long_call(now) || now < self.delayed_until
    }

    pub fn is_in_long_call(&self, now: Instant) -> bool {
        self.is_executing && self.started_at + LONG_EXECUTION <= now
    }

    /// Whether the running call has passed the partition's threshold, if there is one.
    pub fn is_busy(&self, now: Instant) -> Option<bool> {
        let busy_at = self.started_at + self.interrupt.busy_after()?;
        Some(self.is_executing && busy_at <= now && self.interrupt.is_running())
    }

    /// The partition never sees a refused call, so the clock cannot make replicas differ.
    pub fn refuse_if_busy(&mut self, now: Instant, rules: Option<BusyRules>, out: &mut Outbox) {
        let Some(rules) = rules.filter(|_| self.is_busy(now) == Some(true)) else { return };
        if std::mem::replace(&mut self.has_refused, true) {
            return;
        }
        self.calls.retain(|(_, id, call)| {
            let Some(refusal) = (rules.refusal)(call) else { return true };
            self.call_bytes -= call.len();
            out.answers.push((*id, Ok(Outcome::Answer(refusal))));
            false
        });
    }

    /// How many calls the next task takes before it closes its batch, so that one that may run long has a
    /// batch of its own. Calls in the same batch could be neither answered nor refused.
    /// Acknowledged changes also enter the log before such a call runs.
    pub fn isolate_long_call(&self, rules: BusyRules) -> Option<usize> {
        let position = || self.calls.iter().position(|(.., call)| (rules.may_run_long)(call));
        if self.tail.has_unlogged_replies {
            return position();
        }
        self.interrupt.busy_after()?;
        let before = position()?;
        Some(if before == 0 && !self.is_open { 1 } else { before })
    }

    fn reject_calls(&mut self, rejects: impl Fn(Instant, NodeId) -> bool, out: &mut Outbox) {
        self.calls.retain(|(deadline, id, call)| {
            let is_rejected = rejects(*deadline, id.node);
            if is_rejected {
                self.call_bytes -= call.len();
                out.reject([*id], CallError::Overloaded);
            }
            !is_rejected
        });
    }

    /// Drops its queued calls: a blocking pop would take an element that nobody receives.
    pub fn on_node_lost(&mut self, node: NodeId, out: &mut Outbox) {
        self.reject_calls(|_, from| from == node, out);
        if !self.lost_nodes.contains(&node) {
            self.lost_nodes.push(node);
        }
    }

    /// Whether [`LeaderState::next_batching`] should be called without waiting for an event.
    pub fn wants_task(&self, core: &dyn Core, awaits_round: bool) -> bool {
        (self.has_input() || (self.is_awaited && !awaits_round)) && self.can_execute(core)
    }

    pub fn can_execute(&self, core: &dyn Core) -> bool {
        !self.is_proposing() && core.proposal_room() >= MAX_ENTRY_BYTES
    }

    /// Whether the partition has nothing to do but close its batch.
    pub fn only_awaits_close(&self) -> bool {
        self.is_awaited && !self.has_input()
    }

    /// Whether the next execution should close its batch even if all its calls have early replies.
    pub fn wants_close(&self) -> bool {
        self.is_awaited || self.is_due || !self.lost_nodes.is_empty()
    }

    pub fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Answers the call when all that was executed so far is committed.
    pub fn await_commit(&mut self, id: ProposalId) {
        self.open_replies.push(HeldReply { id, bytes: true.to_bytes(), client_count: 0 });
        (self.is_open, self.is_awaited) = (true, true);
    }

    pub fn on_direct_writes(&mut self, writes: &DirectWrites) {
        self.is_open = true;
        self.direct_clients += writes.waiting_count as usize;
        self.linger.on_executed(writes.waiting_count as usize);
        writes.first_change_at.into_iter().for_each(|at| self.tail.on_change(at));
        if writes.early_count > 0 {
            self.tail.on_early_reply();
        }
    }

    /// Returns whether the log has every acknowledged write.
    pub fn end_early_replies(&mut self) -> bool {
        self.is_awaited = self.is_open;
        self.tail.suspend()
    }

    /// No batch stays open beyond a tick. Returns whether there is one to close.
    pub fn tick(&mut self) -> bool {
        self.tail.tick();
        self.is_awaited = self.is_open;
        self.is_open
    }

    /// Decides whether the partition executes now, and how. `None` while an open batch waits for calls.
    pub fn next_batching(
        &mut self,
        now: Instant,
        commit: LogIndex,
        awaits_round: bool,
    ) -> Option<Batching> {
        if awaits_round {
            return Some(Batching::KeepOpen);
        }
        let is_replying = self.held.iter().any(|(index, _)| *index <= commit);
        let has_calls = !self.calls.is_empty();
        match self.linger.expected_clients(now, has_calls, is_replying) {
            0 => Some(Batching::Close),
            expected if has_calls => Some(Batching::AwaitClients(expected)),
            _ if self.is_open => None,
            _ => Some(Batching::Close),
        }
    }

    pub fn start_execution(
        &mut self,
        now: Instant,
        count: Option<usize>,
    ) -> Vec<(ProposalId, Bytes)> {
        assert!(!self.is_executing && !self.is_proposing(), "batches must not overlap");
        (self.is_executing, self.is_due, self.started_at) = (true, false, now);
        self.has_refused = false;
        if self.has_backlog {
            return Vec::new();
        }
        let taken = self.calls.drain(..count.unwrap_or(self.calls.len()));
        let taken = Vec::from_iter(taken.map(|(_, id, call)| (id, call)));
        self.call_bytes -= taken.iter().map(|(_, call)| call.len()).sum::<usize>();
        taken
    }

    /// Returns the replies that need a read barrier, because they have no entry.
    pub fn on_executed(
        &mut self,
        now: Instant,
        execution: Execution,
        may_reply_early: bool,
        out: &mut Outbox,
    ) -> Vec<HeldReply> {
        let Execution { entries, mut replies, client_count, is_open, has_backlog, .. } = execution;
        assert!(!is_open || entries.len() + replies.len() == 0, "an open batch has no output");
        assert!(entries.iter().all(|entry| entry.len() <= MAX_ENTRY_BYTES), "an entry is too long");
        (self.is_executing, self.is_open, self.has_backlog) = (false, is_open, has_backlog);
        if self.started_at + LONG_EXECUTION <= now {
            self.delayed_until = now + REPLICATION_GRACE;
        }
        self.linger.on_executed(client_count);
        if execution.has_open_changes || !entries.is_empty() {
            self.tail.on_change(self.started_at);
        }
        if !execution.early_replies.is_empty() {
            self.on_early_replies(now, execution.early_replies, may_reply_early, out);
        }
        let has_waiters = !execution.is_unawaited || !self.open_replies.is_empty();
        self.is_awaited = is_open && (self.is_awaited || has_waiters);
        if !is_open {
            self.linger.on_closed();
            self.batch_number += 1;
            let direct_clients = std::mem::take(&mut self.direct_clients);
            if let Some(first) = self.open_replies.first_mut() {
                first.client_count += direct_clients;
            }
            replies.append(&mut self.open_replies);
        }
        if entries.is_empty() {
            return replies;
        }
        (self.unproposed, self.unproposed_replies) = (entries.into(), replies);
        Vec::new()
    }

    /// Without uncommitted changes they wait, so that a read is as current as with synchronous commit.
    fn on_early_replies(
        &mut self,
        now: Instant,
        mut replies: Vec<HeldReply>,
        may_leave: bool,
        out: &mut Outbox,
    ) {
        if may_leave && !self.tail.is_empty() && self.tail.allows_early_replies(now) {
            self.tail.on_early_reply();
            out.answers.extend(replies.into_iter().map(answer));
        } else {
            self.open_replies.append(&mut replies);
        }
    }

    /// Proposes one entry per turn, so that no write of the shared WAL takes long.
    pub fn propose(&mut self, now: Instant, core: &mut dyn Core) {
        if self.can_propose(core)
            && let Some(entry) = self.unproposed.pop_front()
        {
            core.propose(vec![entry]).expect("a leader with room accepts a proposal");
            if self.unproposed.is_empty() {
                let replies = std::mem::take(&mut self.unproposed_replies);
                let last = core.status().last_index;
                self.hold(last, replies);
                self.tail.on_logged(last);
            } else {
                self.delayed_until = now + REPLICATION_GRACE;
            }
        }
    }

    pub fn hold(&mut self, until: LogIndex, replies: Vec<HeldReply>) {
        self.held.push((until, replies));
    }

    pub fn release(&mut self, committed: LogIndex, out: &mut Outbox) {
        self.tail.on_committed(committed);
        for (_, replies) in self.held.extract_if(.., |(index, _)| *index <= committed) {
            self.linger.on_replies(replies.iter().map(|reply| reply.client_count).sum());
            out.answers.extend(replies.into_iter().map(answer));
        }
    }

    /// Its entries may still commit under the next leader, so the outcome of their calls is unknown.
    pub fn end(self, leader: NodeId, out: &mut Outbox) {
        out.reject(self.calls.into_iter().map(|(_, id, _)| id), CallError::NotLeader(leader));
        let held = self.held.into_iter().flat_map(|(_, replies)| replies);
        let all = held.chain(self.unproposed_replies).chain(self.open_replies);
        out.reject(all.map(|reply| reply.id), CallError::Unknown);
    }

    /// While it is, no other entry may be proposed.
    pub fn is_proposing(&self) -> bool {
        !self.unproposed.is_empty()
    }

    pub fn next_entry_bytes(&self) -> usize {
        self.unproposed.front().map_or(0, Bytes::len)
    }

    pub fn unproposed_bytes(&self) -> usize {
        self.unproposed.iter().map(Bytes::len).sum()
    }

    pub fn can_propose(&self, core: &dyn Core) -> bool {
        self.is_proposing() && core.proposal_room() >= MAX_ENTRY_BYTES
    }

    /// Calls that are blocked inside the partition, waiting for a key or a message, do not count.
    pub fn has_callers(&self) -> bool {
        self.calls.len() + self.held.len() > 0
            || self.is_open
            || self.has_backlog
            || self.is_proposing()
    }

    fn has_input(&self) -> bool {
        self.calls.len() + self.lost_nodes.len() > 0 || self.is_due || self.has_backlog
    }

    pub fn check(&self, last_index: LogIndex) {
        assert_eq!(self.call_bytes, self.calls.iter().map(|(.., call)| call.len()).sum());
        assert!(self.is_awaited || self.open_replies.is_empty(), "replies would wait for a tick");
        assert!(self.is_open || !self.is_awaited, "a closed batch is awaited");
        assert!(self.is_proposing() || self.unproposed_replies.is_empty(), "replies were lost");
        assert!(
            self.held.iter().all(|(index, _)| *index <= last_index),
            "held for a missing entry"
        );
    }
}

fn answer(reply: HeldReply) -> (ProposalId, CallResult) {
    (reply.id, Ok(Outcome::Answer(reply.bytes)))
}

const LONG_EXECUTION: Duration = Duration::from_millis(100);

/// The time that overdue calls get to commit after a long execution.
const REPLICATION_GRACE: Duration = Duration::from_secs(2);

/// Calls that wait for one partition.
const MAX_CALL_BYTES: usize = 64 * 1024 * 1024;
