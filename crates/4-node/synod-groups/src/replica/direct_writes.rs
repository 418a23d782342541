//! Direct writes: connections on any thread add their requests to a leader's open batch, in its [`Slot`].
//!
//! One of them then makes a `Commit` call, which the leader treats like any reply of that batch. So a direct
//! write waits for the same commit or confirmation as a call, and fails in the same ways.

use std::any::Any;
use std::time::Duration;

use synod_base::limits::MAX_ENTRY_BYTES;
use synod_base::{Instant, ProposalId, Term, Wire};
use synod_request::groups::{CallError, OpenBatch, Outcome, ReplyTime};

use super::Replica;
use super::slot::{Loan, Period, Slot};
use crate::outbox::Outbox;
use crate::partition::{Batching, DirectInput, Execution};

pub(super) struct WritePermit {
    batch: OpenBatch,
    input: DirectInput,
    period: Period,
    may_reply_early: bool,
    /// Earlier changes are not committed yet.
    has_tail: bool,
    done: DirectWrites,
}

/// What the connections have added to the open batch.
#[derive(Default)]
pub(super) struct DirectWrites {
    pub waiting_count: u32,
    pub early_count: u32,
    pub first_change_at: Option<Instant>,
}

impl Slot {
    /// `None` if the request has had no effect.
    pub fn execute(
        &self,
        request: &mut dyn Any,
        read_clocks: impl FnOnce() -> (Instant, Duration),
    ) -> Option<ReplyTime> {
        // Unlike a read it waits for both locks, because one call would take the partition from all others.
        let mut loan = self.loan.lock().ok()?;
        if loan.is_none() {
            drop(loan);
            let _between_turns = self.turn.lock().ok()?;
            loan = self.loan.lock().ok()?;
        }
        let Loan { partition, writes: Some(permit), .. } = loan.as_mut()? else { return None };
        let (now, wall_clock) = read_clocks();
        permit.input.wall_clock_ms = permit.period.admit(now, wall_clock)?;
        let execution = partition.execute_directly(request, &permit.input)?;
        if execution.has_changes {
            permit.done.first_change_at.get_or_insert(now);
        }
        // Without uncommitted changes, a read is as current as with synchronous commit.
        let has_tail = permit.has_tail || execution.has_changes;
        if execution.is_early && permit.may_reply_early && has_tail {
            permit.done.early_count += 1;
            return Some(ReplyTime::Now);
        }
        permit.done.waiting_count += 1;
        Some(ReplyTime::AfterCommit(permit.batch))
    }
}

impl Replica {
    /// Whether it is a leader whose kind of partition executes requests directly.
    pub fn has_direct_writes(&self) -> bool {
        self.kind.has_direct_reads && self.leader.is_some()
    }

    /// `None` unless a task could execute calls now.
    pub(super) fn permit_writes(
        &self,
        now: Instant,
        cluster_time_ms: u64,
        start_number: u32,
        out: &Outbox,
    ) -> Option<WritePermit> {
        let leader = self.leader.as_ref().filter(|leader| leader.term == self.applied.term)?;
        if self.pause.is_some() || self.is_backlogged() || !leader.can_execute(&*self.core) {
            return None;
        }
        let period = Period::new(now, cluster_time_ms, Period::LONGEST);
        let (group, term, number) = (self.group, leader.term, leader.batch_number);
        Some(WritePermit {
            batch: OpenBatch { leader: self.me, group, term, number },
            input: DirectInput {
                caller: ProposalId { node: self.me, start_number, counter: 0 },
                voter_count: self.membership.voters.len(),
                format: out.format,
                wall_clock_ms: cluster_time_ms,
            },
            may_reply_early: self.may_reply_early(period.until),
            has_tail: !leader.tail.is_empty(),
            period,
            done: DirectWrites::default(),
        })
    }

    pub(super) fn on_direct_writes(&mut self, WritePermit { batch, done, .. }: &WritePermit) {
        let count = done.waiting_count + done.early_count;
        if count > 0
            && let Some(leader) = self.leader.as_mut().filter(|leader| leader.term == batch.term)
        {
            leader.on_direct_writes(done);
        }
        self.count_direct_requests(self.me, count);
    }

    /// Serves a `Commit` call. `None`: it is answered with the open batch.
    pub fn commit(
        &mut self,
        id: ProposalId,
        term: Term,
        out: &mut Outbox,
    ) -> Result<Option<Outcome>, CallError> {
        self.update_leadership(out);
        let leader = self.leader.as_mut().ok_or(CallError::Malformed)?;
        if leader.term != term {
            return Ok(Some(Outcome::Answer(false.to_bytes())));
        }
        leader.await_commit(id);
        Ok(None)
    }

    /// Whether the next step is to close a batch, and a turn can do that without a task.
    pub fn can_close_batch(&self) -> bool {
        let partition = self.machine.as_ref().and_then(|machine| machine.partition.as_ref());
        self.leader.as_ref().is_some_and(|leader| leader.only_awaits_close())
            && !self.must_step_down
            && partition.is_some_and(|partition| partition.can_close_batch())
            && self.wants_execution()
    }

    /// Closes such a batch, unless it should wait for further clients.
    pub(super) fn close_batch(&mut self, now: Instant, out: &mut Outbox) {
        if !self.can_close_batch() {
            return;
        }
        let partition = self.machine.as_mut().and_then(|machine| machine.partition.as_mut());
        let (Some(leader), Some(partition)) = (&mut self.leader, partition) else { return };
        if leader.next_batching(now, self.core.status().commit_index, false)
            == Some(Batching::Close)
        {
            leader.start_execution(now, None);
            let entries = partition.close_batch();
            out.closed_bytes += entries.iter().map(|entry| entry.len() as u64).sum::<u64>();
            self.on_executed(now, Execution { entries, ..Execution::default() }, out);
        }
    }

    /// Whether replies may leave before their commit until this time. Not while leadership or membership
    /// changes, because the term may end before the next batch is in the log.
    pub(super) fn may_reply_early(&self, until: Instant) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.tail.allows_early_replies(until))
            && self.core.proposal_room() >= MAX_ENTRY_BYTES
            && (self.applied.term, self.applied.index) >= self.last_change
    }

    /// Whether it has acknowledged changes that its log lacks. Call it after `end_early_replies`.
    pub fn has_unlogged_replies(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.tail.has_unlogged_replies)
    }

    /// Precedes a planned end or pause of its leadership. Returns whether the log has every acknowledged
    /// write. If not, it soon will, and the caller must ask again.
    pub fn end_early_replies(&mut self) -> bool {
        self.end_direct_access();
        self.leader.as_mut().is_none_or(|leader| leader.end_early_replies())
    }
}
