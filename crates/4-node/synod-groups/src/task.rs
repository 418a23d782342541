//! [`ReplicaTask`]: a partition together with the work that is due for it, to be run on any thread.
//!
//! Each replica has exactly one task, which moves between the host and the executor. Whoever holds it
//! has the only right to write the replica's state and its record, so nothing is shared or locked.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{GroupId, LogIndex, LogStart, NodeId, ProposalId};
use synod_consensus::Membership;
use synod_request::groups::{CallError, CallResult, Outcome};
use synod_storage::engine::{EngineError, Scope, WriteBatch};
use synod_storage::files::FileSet;

use crate::caller::Caller;
use crate::config::HostConfig;
use crate::effects::StopReason;
use crate::partition::{
    ApplyError, Execution, Kind, LeaderInput, OpenContext, Partition, PartitionStatus,
};
use crate::record::ReplicaRecord;
use crate::view::Storage;

/// Work for one partition.
pub(crate) struct ReplicaTask(pub Box<StateMachine>);

/// Runs tasks of one node. They share one write to its engine. Errors are reported inside the tasks.
pub(crate) fn run_replica_tasks(tasks: &mut [&mut ReplicaTask]) {
    let mut batch = WriteBatch::default();
    for ReplicaTask(machine) in tasks.iter_mut() {
        machine.output.error = machine.apply().err();
        if machine.output.error.is_none() {
            batch.ops.extend_from_slice(&machine.unwritten.ops);
        }
    }
    let written = match tasks.first() {
        Some(ReplicaTask(first)) if !batch.is_empty() => {
            first.storage.engine.write(batch).map_err(TaskError::from)
        }
        _ => Ok(()),
    };
    for ReplicaTask(machine) in tasks.iter_mut().filter(|task| task.0.output.error.is_none()) {
        machine.output.error = written.clone().and_then(|()| machine.serve()).err();
    }
}

/// A partition, its record, and the input and output of its current task.
pub(crate) struct StateMachine {
    pub group: GroupId,
    /// `None` once the replica is closed, and between tasks while it allows direct reads.
    pub partition: Option<Box<dyn Partition>>,
    /// Between tasks, its position and membership are those in the engine.
    pub record: ReplicaRecord,
    pub input: TaskInput,
    pub output: TaskOutput,
    storage: Storage,
    scope: Scope,
    /// What `apply` has produced, and the last membership change among its entries, until `flush`.
    unflushed: (WriteBatch, Option<LogIndex>),
    /// Kept until the engine has accepted it, so that the write can be retried.
    unwritten: WriteBatch,
    /// The callers whose commands wait in the partition, by ticket.
    deferred: BTreeMap<u64, ProposalId>,
    node: NodeId,
    seed: u64,
}

#[derive(Default)]
pub(crate) struct TaskInput {
    /// Leadership has ended. Callers are redirected to this node, which may be `NodeId::NONE`.
    pub step_down: Option<NodeId>,
    /// The replica was removed or replaced. The task frees its memory and writes nothing.
    pub close: bool,
    /// The kind has just been inferred.
    pub reopen_as: Option<Kind>,
    pub entries: Vec<CommittedEntry>,
    /// Reads whose barrier is covered by `entries` and earlier tasks.
    pub queries: Vec<(ProposalId, Bytes)>,
    pub leader: Option<LeaderInput>,
    /// All changes must be written, because the host takes a view afterwards.
    pub capture: Option<Capture>,
}

/// A call that waits for a view of a replica's state.
#[derive(Clone, Copy)]
pub(crate) struct Capture {
    pub id: ProposalId,
    pub backup: u64,
}

pub(crate) struct CommittedEntry {
    pub position: LogStart,
    /// Empty for a membership change.
    pub payload: Bytes,
    /// The result of a membership change.
    pub membership: Option<Box<Membership>>,
    /// In the order of their commands if the entry was proposed here, otherwise empty.
    pub callers: Vec<Caller>,
}

#[derive(Default)]
pub(crate) struct TaskOutput {
    pub answers: Vec<(ProposalId, CallResult)>,
    pub execution: Option<Execution>,
    pub status: PartitionStatus,
    pub error: Option<TaskError>,
}

#[derive(Clone)]
pub(crate) enum TaskError {
    /// The task must be run again. It continues with its write.
    NoSpace,
    /// The same for a segment file. Other replicas can still write to the engine.
    NoSpaceForFiles,
    /// The partition's state cannot be read, for this reason.
    Unreadable(String),
    Fatal(StopReason),
}

impl From<EngineError> for TaskError {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::NoSpace(_) => TaskError::NoSpace,
            error => TaskError::Fatal(error.into()),
        }
    }
}

/// Only writes can be retried: any other error leaves the partition half updated.
fn fatal(error: EngineError) -> TaskError {
    match error {
        EngineError::Damaged(reason) => TaskError::Unreadable(reason),
        error => TaskError::Fatal(error.into()),
    }
}

impl StateMachine {
    pub fn open(
        config: &HostConfig,
        storage: Storage,
        group: GroupId,
        record: ReplicaRecord,
        kind: Kind,
    ) -> Result<Box<Self>, EngineError> {
        let mut machine = Box::new(StateMachine {
            group,
            partition: None,
            scope: storage.scope(record.prefix),
            record,
            input: TaskInput::default(),
            output: TaskOutput::default(),
            storage,
            unflushed: Default::default(),
            unwritten: WriteBatch::default(),
            deferred: BTreeMap::new(),
            node: config.node,
            seed: config.seed ^ u64::from(group.0),
        });
        machine.load(kind)?;
        Ok(machine)
    }

    fn load(&mut self, kind: Kind) -> Result<(), EngineError> {
        let (engine, applied) = (Arc::new(self.scope.clone()), self.record.applied);
        let files = FileSet::open(self.storage.files.clone(), self.record.prefix.0, &self.scope)?;
        let files = files.for_group(self.group);
        let partition =
            (kind.open)(OpenContext { engine, files, applied, node: self.node, seed: self.seed })?;
        self.output.status = partition.status();
        self.partition = Some(partition);
        Ok(())
    }

    /// The part before the write.
    fn apply(&mut self) -> Result<(), TaskError> {
        if let Some(kind) = self.input.reopen_as.take() {
            self.record.kind = Some(kind.id);
            self.load(kind).map_err(fatal)?;
        }
        let Some(partition) = &mut self.partition else { return Ok(()) };
        if let Some(leader) = self.input.step_down.take() {
            let redirect = |id| (id, Err(CallError::NotLeader(leader)));
            self.output.answers.extend(partition.step_down().into_iter().map(redirect));
        }
        if self.input.close {
            let waiting = std::mem::take(&mut self.deferred).into_values();
            self.output.answers.extend(waiting.map(|id| (id, Err(CallError::Unknown))));
            self.partition = None;
            return Ok(());
        }
        let is_atomic = partition.needs_atomic_writes();
        if self.unwritten.is_empty() {
            self.apply_entries()?;
        }
        if !is_atomic {
            self.write_leading_chunks()?;
        }
        Ok(())
    }

    fn apply_entries(&mut self) -> Result<(), TaskError> {
        let StateMachine { group, record, input, output, deferred, .. } = self;
        let partition = self.partition.as_mut().expect("a closed replica gets no entries");
        let ((batch, changed_at), mut results) = (&mut self.unflushed, Vec::new());
        for CommittedEntry { position, payload, membership, callers } in input.entries.drain(..) {
            let wanted = (!callers.is_empty()).then_some(&mut results);
            partition.apply(position, &payload, batch, wanted).map_err(|error| match error {
                ApplyError::Engine(error) => fatal(error),
                ApplyError::Malformed(error) => {
                    TaskError::Fatal(StopReason::malformed_entry(*group, position.index, &error))
                }
            })?;
            let command_count: usize = callers.iter().map(Caller::command_count).sum();
            assert_eq!(results.len(), command_count, "each command has one result");
            let mut results = results.drain(..);
            for caller in callers {
                let outcome = caller.outcome(&mut results);
                if let (None, Outcome::Answer(result)) = (&caller.checks, &outcome)
                    && let Some(ticket) = partition.deferred_ticket(result)
                {
                    deferred.insert(ticket, caller.id);
                } else {
                    output.answers.push((caller.id, Ok(outcome)));
                }
            }
            for (ticket, result) in partition.take_deferred_results() {
                if let Some(id) = deferred.remove(&ticket) {
                    output.answers.push((id, Ok(Outcome::Answer(result))));
                }
            }
            if let Some(membership) = membership {
                (record.membership, *changed_at) = (*membership, Some(position.index));
            }
        }
        let starts_term = input.leader.as_ref().is_some_and(|new| new.term != record.applied.term);
        let all = starts_term || changed_at.is_some() || input.capture.is_some();
        partition.write_files(all).map_err(|error| match error {
            EngineError::NoSpace(_) => TaskError::NoSpaceForFiles,
            error => error.into(),
        })?;
        let (mut batch, changed_at) = std::mem::take(&mut self.unflushed);
        let stored = partition.flush(all, &mut batch);
        assert!(stored.index >= record.applied.index, "the stored position moved back");
        assert!(changed_at <= Some(stored.index), "the stored membership is ahead of the state");
        self.scope.translate(batch, &mut self.unwritten);
        // The record comes last, so that a prefix of the batch never claims more than it has.
        if std::mem::replace(&mut record.applied, stored) != stored {
            record.save(*group, &mut self.unwritten);
        }
        Ok(())
    }

    /// Leaves less than one chunk in `unwritten`.
    fn write_leading_chunks(&mut self) -> Result<(), EngineError> {
        let mut written = 0;
        let (chunks, _) = self.unwritten.ops.as_chunks::<CHUNK_OPERATIONS>();
        let result = chunks.iter().try_for_each(|chunk| {
            self.storage.engine.write(WriteBatch { ops: chunk.to_vec() })?;
            written += chunk.len();
            Ok(())
        });
        self.unwritten.ops.drain(..written);
        result
    }

    /// The part after the write.
    fn serve(&mut self) -> Result<(), TaskError> {
        self.unwritten = WriteBatch::default();
        let Some(partition) = &mut self.partition else { return Ok(()) };
        partition.on_written();
        for (id, query) in &self.input.queries {
            let answer = partition.query(query.clone()).map_err(fatal)?;
            self.output
                .answers
                .push((*id, answer.map(Outcome::Answer).ok_or(CallError::Malformed)));
        }
        self.input.queries.clear();
        if let Some(input) = self.input.leader.take() {
            assert_eq!(input.term, self.record.applied.term, "a leader starts from the whole log");
            self.output.execution = Some(partition.execute(input).map_err(fatal)?);
        }
        self.output.status = partition.status();
        Ok(())
    }
}

/// The engine admits one writer at a time. This many operations take about a millisecond.
const CHUNK_OPERATIONS: usize = 1024;
