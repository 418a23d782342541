//! [`Replica`]: the consensus side of one group on this node. Only a leader accepts calls.
//!
//! Positions: `stored <= applied <= commit index`. An entry counts as applied once it is queued for the
//! partition, so that elections and membership changes never wait for a task.

mod apply_queue;
mod capture;
mod confirmation;
mod direct_reads;
mod direct_writes;
mod hold;
mod lag;
mod lazy_apply;
mod leader;
mod linger;
mod placement;
mod reconfigure;
mod slot;
mod tail;
mod tasks;
mod thrifty;
mod turn;
mod unapplied;
mod writes;

pub(crate) use direct_reads::Access;
pub(crate) use slot::Slot;

use std::sync::Arc;

use bytes::Bytes;
use synod_base::limits::MAX_WAITING_PROPOSALS;
use synod_base::{
    Entry, EntryKind, GroupId, HardState, Instant, LogIndex, LogStart, NodeId, ProposalId, Term,
};
use synod_consensus::{Core, Membership, Role};
use synod_request::groups::{CallError, Outcome, PartitionKind, ReplicaReport};

use crate::barrier::Barrier;
use crate::caller::Caller;
use crate::config::HostConfig;
use crate::marks::Marks;
use crate::outbox::{Durable, Outbox};
use crate::partition::{HeldReply, Kind, PartitionStatus};
use crate::record::StatePrefix;
use crate::task::{Capture, StateMachine};
use apply_queue::{ApplyQueue, Item};
use capture::Pause;
use confirmation::Confirmation;
use hold::Hold;
use lag::Lags;
use leader::LeaderState;
use placement::Placement;
use thrifty::ThriftyQuorum;
use unapplied::Unapplied;
use writes::Writes;

pub(crate) struct Replica {
    pub core: Box<dyn Core + Send>,
    pub prefix: StatePrefix,
    /// As last passed to the WAL.
    pub vote: HardState,
    pub applied: LogStart,
    /// As of `applied`.
    pub membership: Membership,
    /// The engine has at least the entries up to here.
    pub stored: LogIndex,
    /// The newest membership change that its log or state has ever contained.
    pub last_change: (Term, LogIndex),
    /// As of the last task.
    pub status: PartitionStatus,
    /// Ticks since it last had work.
    pub idle_ticks: u32,
    /// It was chosen as the first leader of a new group.
    pub is_first_leader: bool,
    pub marks: Marks,
    pub thrifty: ThriftyQuorum,
    pub placement: Placement,
    pub slot: Arc<Slot>,
    /// The host's readers may list its outbox or its next expiry.
    pub has_published_work: bool,

    group: GroupId,
    me: NodeId,
    kind: Kind,
    is_kind_known: bool,
    /// `None` while the executor has the task.
    machine: Option<Box<StateMachine>>,
    /// The partition is in the slot, and the replica had nothing to do when it lent it.
    is_lent_idle: bool,
    /// The partition has yet to learn that its term as leader has ended.
    must_step_down: bool,
    /// The partition's timer has asked for a task.
    is_due: bool,
    /// The last applied membership change, until the WAL durably records it as committed.
    unrecorded_change: Option<LogIndex>,
    call_count: u64,
    lags: Lags,
    writes: Writes,
    unapplied: Unapplied,
    reads: Barrier<Unconfirmed>,
    confirmation: Confirmation,
    apply_queue: ApplyQueue,
    leader: Option<LeaderState>,
    /// A backup waits for a view of the state.
    capture: Option<Capture>,
    /// A backup has asked this leader to propose nothing.
    pause: Option<Pause>,
    /// A comparison of replicas has asked this follower to apply nothing.
    hold: Option<Hold>,
    /// The pause has ended since the last proposals.
    was_resumed: bool,
}

/// What waits for a read barrier.
enum Unconfirmed {
    Query(ProposalId, Bytes),
    /// With the last entry that they may have seen.
    Replies(LogIndex, Vec<HeldReply>),
    /// A backup asks whether the log still ends here.
    Position {
        id: ProposalId,
        backup: u64,
        position: LogStart,
    },
}

impl Replica {
    pub fn new(
        config: &HostConfig,
        core: Box<dyn Core + Send>,
        kind: Kind,
        machine: Box<StateMachine>,
    ) -> Self {
        let record = &machine.record;
        Replica {
            core,
            prefix: record.prefix,
            vote: record.vote,
            applied: record.applied,
            membership: record.membership.clone(),
            stored: record.applied.index,
            last_change: (record.applied.term, record.applied.index),
            status: machine.output.status.clone(),
            idle_ticks: 0,
            is_first_leader: false,
            marks: Marks::default(),
            thrifty: ThriftyQuorum::default(),
            placement: Placement::default(),
            slot: Arc::default(),
            has_published_work: true,
            group: machine.group,
            me: config.node,
            kind,
            is_kind_known: record.kind.is_some(),
            machine: Some(machine),
            is_lent_idle: false,
            must_step_down: false,
            is_due: false,
            unrecorded_change: None,
            call_count: 0,
            lags: Lags::default(),
            writes: Writes::default(),
            unapplied: Unapplied::default(),
            reads: Barrier::new(config.node, config.start_number),
            confirmation: Confirmation::default(),
            apply_queue: ApplyQueue::default(),
            leader: None,
            capture: None,
            pause: None,
            hold: None,
            was_resumed: false,
        }
    }

    /// Queues a command that has passed [`Replica::check_command`].
    pub fn write(&mut self, id: ProposalId, command: Bytes) -> Result<(), CallError> {
        self.writes.push(Caller { id, checks: None }, command).inspect(|()| self.call_count += 1)
    }

    /// Queues the commands whose checks have passed. `None` if there are any, and the answer comes later.
    pub fn write_all(
        &mut self,
        id: ProposalId,
        commands: &[Bytes],
        checks: Vec<Result<(), CallError>>,
    ) -> Result<Option<Outcome>, CallError> {
        let passed = commands.iter().zip(&checks).filter(|(_, check)| check.is_ok());
        let payload = Vec::from_iter(passed.map(|(command, _)| &command[..])).concat();
        let caller = Caller { id, checks: Some(checks) };
        if caller.command_count() == 0 {
            return Ok(Some(caller.outcome(&mut std::iter::empty())));
        } else if payload.len() > self.kind.max_command_bytes {
            return Err(CallError::Malformed);
        }
        self.writes.push(caller, payload.into())?;
        self.call_count += commands.len() as u64;
        Ok(None)
    }

    pub fn check_command(&self, command: &Bytes, is_full: bool) -> Result<(), CallError> {
        if command.len() > self.kind.max_command_bytes {
            return Err(CallError::Malformed);
        }
        (self.kind.check_command)(command, is_full)
    }

    pub fn read(&mut self, id: ProposalId, query: Bytes) -> Result<(), CallError> {
        if self.reads.waiting_count() >= MAX_WAITING_PROPOSALS || self.is_backlogged() {
            return Err(CallError::Overloaded);
        }
        self.call_count += 1;
        // The caller's node keeps the deadline. Here a read waits as long as this replica leads.
        self.reads.push(Instant::ZERO, Unconfirmed::Query(id, query));
        Ok(())
    }

    /// Answers from this replica's state, which may lag.
    pub fn read_locally(&mut self, id: ProposalId, query: Bytes) {
        self.apply_queue.push(Item::Query(id, query));
    }

    pub fn execute(
        &mut self,
        deadline: Instant,
        id: ProposalId,
        call: Bytes,
        out: &mut Outbox,
    ) -> Result<(), CallError> {
        self.update_leadership(out);
        self.call_count += 1;
        self.leader.as_mut().ok_or(CallError::Malformed)?.push(deadline, id, call)
    }

    /// Fixes the kind if it is still unknown and `evidence` reveals it.
    pub fn infer_kind(&mut self, evidence: impl FnOnce() -> Option<Kind>) {
        if !self.is_kind_known
            && let Some(kind) = evidence()
        {
            (self.kind, self.is_kind_known) = (kind, true);
        }
    }

    pub fn on_durable(&mut self, what: Durable) {
        match what {
            Durable::Write(number) => self.core.on_persisted(number),
            Durable::Change(index) => drop(self.unrecorded_change.take_if(|last| *last == index)),
        }
    }

    /// That node no longer waits for the replies to its calls.
    pub fn on_node_lost(&mut self, node: NodeId, out: &mut Outbox) {
        self.leader.iter_mut().for_each(|leader| leader.on_node_lost(node, out));
    }

    pub fn on_appended(&mut self, entries: &[Entry]) {
        self.unapplied.on_appended(entries, self.applied.index);
        for entry in entries.iter().filter(|entry| entry.kind == EntryKind::Membership) {
            self.last_change = self.last_change.max((entry.term, entry.index));
            self.end_lease_for_change();
        }
    }

    pub fn is_leader(&self) -> bool {
        self.core.status().role == Role::Leader
    }

    pub fn is_delivery(&self, command: &Bytes) -> bool {
        self.kind.id == PartitionKind::TOPIC && synod_topic_log::Command::is_delivery(command)
    }

    pub fn is_only_voter(&self) -> bool {
        self.membership.voters == [self.me]
    }

    /// Whether the partition is so far behind the log that the log must wait.
    pub fn is_backlogged(&self) -> bool {
        self.apply_queue.is_full()
    }

    /// Whether calls need consensus to make progress.
    pub fn has_callers(&self) -> bool {
        self.reads.waiting_count() > 0
            || !self.writes.is_empty()
            || self.pause.is_some()
            || self.leader.as_ref().is_some_and(LeaderState::has_callers)
    }

    pub fn report(&self, is_quiesced: bool) -> ReplicaReport {
        ReplicaReport {
            group: self.group,
            leads: self.is_leader(),
            rests: is_quiesced,
            remembers: self.unrecorded_change.is_none(),
            applied: self.applied,
            voters: self.membership.voters.clone(),
            learners: self.membership.learners.clone(),
            calls: self.call_count,
            summary: self.status.summary.clone(),
        }
    }

    /// Asserts the invariants that hold after every turn.
    pub fn check(&self) {
        self.core.check();
        self.writes.check();
        self.apply_queue.check();
        let status = self.core.status();
        assert!(self.stored <= self.applied.index, "stored an entry that is not applied");
        assert_eq!(self.applied.index, status.applied_index);
        assert!(self.core.term_at(self.stored).is_some(), "the log starts after the stored state");
        assert!(self.applied.term <= status.term, "applied an entry of a later term");
        assert!(self.vote.term <= status.term, "the term went back");
        if let Some(record) = self.record() {
            assert_eq!((record.prefix, record.applied.index), (self.prefix, self.stored));
            assert!(record.installed.index <= self.stored, "the state is older than its snapshot");
            assert!(record.kind.is_none_or(|kind| kind == self.kind.id), "the kind changed");
            assert!(self.has_partition_work() || record.membership == self.membership);
        }
        if let Some(leader) = self.leader.as_ref().filter(|leader| leader.term == status.term) {
            leader.check(status.last_index);
            assert!(!leader.is_executing || self.is_task_running(), "an execution was lost");
        }
    }
}
