//! A replica lends its partition to the executor as a [`ReplicaTask`], and takes it back with the results.

use bytes::Bytes;
use synod_base::{FormatVersion, Instant, NodeId};
use synod_request::groups::CallError;

use super::{Replica, Unconfirmed};
use crate::outbox::Outbox;
use crate::partition::{Batching, Execution, LeaderInput, MemoryLimits};
use crate::record::ReplicaRecord;
use crate::task::ReplicaTask;

impl Replica {
    pub fn is_task_running(&self) -> bool {
        self.machine.is_none()
    }

    /// What the engine holds. `None` while a task may be changing it.
    pub fn record(&self) -> Option<&ReplicaRecord> {
        self.machine.as_ref().map(|machine| &machine.record)
    }

    /// Whether a task is running, or the partition has yet to catch up with consensus.
    pub fn has_partition_work(&self) -> bool {
        self.is_task_running() || !self.apply_queue.is_empty() || self.must_step_down
    }

    /// When this replica will apply the entries that it is collecting.
    pub fn deferred_until(&self) -> Option<Instant> {
        self.apply_queue.deferred_until
    }

    /// Returns whether the partition's timers need a task, or a hold may have to end.
    pub fn tick_partition(&mut self, wall_clock_ms: u64) -> bool {
        self.end_direct_access();
        let partition = self.machine.as_mut().and_then(|machine| machine.partition.as_mut());
        if partition.is_some_and(|partition| partition.tick(wall_clock_ms)) {
            self.is_due = true;
            self.leader.iter_mut().for_each(|leader| leader.is_due = true);
        }
        let has_open_batch = self.leader.as_mut().is_some_and(|leader| leader.tick());
        self.is_due || has_open_batch || self.is_held()
    }

    /// Whether it needs a part of the memory for caches and buffers.
    pub fn has_cache(&self) -> bool {
        self.kind.executes_on_leader
    }

    pub fn limit_memory(&mut self, limits: MemoryLimits) {
        self.end_direct_access();
        let partition = self.machine.as_mut().and_then(|machine| machine.partition.as_mut());
        partition.into_iter().for_each(|partition| partition.limit_memory(limits));
    }

    pub fn is_delayed(&self, now: Instant) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.is_delayed(now))
    }

    /// Returns whether a long call was running and allowed it.
    pub fn interrupt(&self, now: Instant) -> bool {
        self.leader.as_ref().is_some_and(|own| {
            (own.is_in_long_call(now) || own.is_busy(now) == Some(true)) && own.interrupt.request()
        })
    }

    /// `None` if the partition has no busy threshold.
    pub fn is_busy(&self, now: Instant) -> Option<bool> {
        self.leader.as_ref()?.is_busy(now)
    }

    pub fn busy_refusal(&self, now: Instant, call: &Bytes) -> Option<Bytes> {
        let rules = self.kind.busy_rules.filter(|_| self.is_busy(now) == Some(true))?;
        (rules.refusal)(call)
    }

    pub fn wants_task(&self) -> bool {
        !self.is_task_running()
            && (self.needs_apply() || (self.wants_execution() && !self.can_close_batch()))
    }

    /// Whether its last turn left it idle, and it now needs a task only to execute calls.
    pub fn is_idle_with_new_calls(&self) -> bool {
        let has_calls = self.leader.as_ref().is_some_and(|leader| leader.has_calls());
        self.is_lent_idle
            && has_calls
            && !self.needs_apply()
            && self.wants_execution()
            && self.is_leader()
    }

    /// `None` if there is nothing to do, or if an open batch waits for more calls.
    pub fn start_task(
        &mut self,
        now: Instant,
        wall_clock_ms: Option<u64>,
        is_full: bool,
        room_bytes: u64,
        format: FormatVersion,
    ) -> Option<ReplicaTask> {
        self.end_direct_access();
        let needs_apply = self.needs_apply();
        let limit = self.apply_limit();
        let input = &mut self.machine.as_mut()?.input;
        if needs_apply {
            self.apply_queue.fill(input, limit);
        }
        let leader = wall_clock_ms
            .and_then(|time_ms| self.leader_input(now, time_ms, is_full, room_bytes, format));
        let mut machine = self.machine.take_if(|_| needs_apply || leader.is_some())?;
        machine.record.vote = self.vote;
        self.unapplied.on_task_started(&machine.input.entries);
        machine.input.leader = leader;
        if self.can_capture() && !self.apply_queue.has_work_up_to(limit) {
            (machine.input.capture, self.hold) = (self.capture.take(), None);
        }
        if std::mem::take(&mut self.must_step_down) {
            machine.input.step_down = Some(self.core.status().leader);
        }
        if self.is_kind_known && machine.record.kind.is_none() {
            machine.input.reopen_as = Some(self.kind);
        }
        self.is_due = false;
        Some(ReplicaTask(machine))
    }

    pub fn finish_task(
        &mut self,
        now: Instant,
        ReplicaTask(mut machine): ReplicaTask,
        out: &mut Outbox,
    ) {
        assert!(self.is_task_running(), "a replica has one task");
        assert_eq!(machine.record.prefix, self.prefix, "the replica was replaced during its task");
        self.stored = machine.record.applied.index;
        self.unapplied.on_task_done();
        self.status = std::mem::take(&mut machine.output.status);
        if let Some(execution) = machine.output.execution.take() {
            self.on_executed(now, execution, out);
        }
        self.machine = Some(machine);
    }

    /// Ends a replica that was removed, or replaced by a snapshot. Returns its last task.
    /// `blocked` is its unfinished task, if it has one.
    pub fn close(mut self, blocked: Option<ReplicaTask>, out: &mut Outbox) -> ReplicaTask {
        self.end_direct_access();
        let machine = self.machine.take().or(blocked.map(|task| task.0));
        let mut machine = machine.expect("a replica is closed between tasks");
        machine.input.capture = None;
        self.abandon(out);
        (machine.input.step_down, machine.input.close) = (Some(NodeId::NONE), true);
        ReplicaTask(machine)
    }

    /// Rejects the calls that wait for this replica.
    pub fn abandon(mut self, out: &mut Outbox) {
        self.end_direct_access();
        self.step_down(NodeId::NONE, out);
        self.writes.abandon(out);
        self.apply_queue.abandon(out);
    }

    fn needs_apply(&self) -> bool {
        (self.apply_queue.has_work_up_to(self.apply_limit()) && self.deferred_until().is_none())
            || self.must_step_down
            || self.is_due
            || self.status.needs_flush
            || self.can_capture()
    }

    /// A leader starts when it has committed an entry of its term, and with it all earlier ones.
    pub(super) fn wants_execution(&self) -> bool {
        self.leader.as_ref().filter(|_| self.pause.is_none()).is_some_and(|leader| {
            leader.term == self.applied.term && leader.wants_task(&*self.core, self.awaits_round())
        })
    }

    /// While rounds are fast, calls wait for the current one and then share the next.
    fn awaits_round(&self) -> bool {
        self.thrifty.deadline().is_some() && {
            let status = self.core.status();
            status.commit_index < status.last_index
        }
    }

    fn leader_input(
        &mut self,
        now: Instant,
        wall_clock_ms: u64,
        is_disk_full: bool,
        room_bytes: u64,
        format: FormatVersion,
    ) -> Option<LeaderInput> {
        if !self.is_ahead_of_apply_queue() || !self.wants_execution() {
            return None;
        }
        let awaits_round = self.awaits_round();
        let leader = self.leader.as_mut()?;
        let batching = leader.next_batching(now, self.core.status().commit_index, awaits_round)?;
        let isolated = self.kind.busy_rules.and_then(|rules| leader.isolate_long_call(rules));
        Some(LeaderInput {
            term: leader.term,
            is_awaited: leader.wants_close() || isolated.is_some(),
            calls: leader.start_execution(now, isolated),
            lost_nodes: std::mem::take(&mut leader.lost_nodes),
            interrupt: leader.interrupt.clone(),
            batching: if isolated.is_some() { Batching::Close } else { batching },
            voter_count: self.membership.voters.len(),
            format,
            wall_clock_ms,
            is_disk_full,
            room_bytes,
        })
    }

    pub(super) fn on_executed(&mut self, now: Instant, mut execution: Execution, out: &mut Outbox) {
        out.answers.extend(execution.rejected.drain(..).map(|(id, error)| (id, Err(error))));
        let status = self.core.status();
        let may_reply_early = !execution.early_replies.is_empty() && self.may_reply_early(now);
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.is_executing) else {
            // The term ended during the task. Its entries are dropped, so its calls had no effect.
            let ids =
                execution.replies.iter().chain(&execution.early_replies).map(|reply| reply.id);
            return out.reject(ids, CallError::NotLeader(status.leader));
        };
        let replies = leader.on_executed(now, execution, may_reply_early, out);
        if !replies.is_empty() {
            self.reads.push(Instant::ZERO, Unconfirmed::Replies(status.last_index, replies));
        }
    }
}
