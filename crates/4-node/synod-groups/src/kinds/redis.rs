//! A Redis partition: the leader executes commands, and the log carries their effects as patches.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{Decoder, LogStart, ProposalId, Wire};
use synod_keyspace::{Answered, Cells, Leader, Output, adapt_restored, busy, export};
use synod_request::groups::{CallError, PartitionKind};
use synod_request::rows::{Answer, Command, Summary};
use synod_resp::partition::{Call, DirectCall};
use synod_storage::engine::{Engine, EngineError, WriteBatch};

use crate::partition::{
    ApplyError, Batching, BusyRules, DirectExecution, DirectInput, Execution, HeldReply, Kind,
    LeaderInput, MemoryLimits, OpenContext, Partition, PartitionStatus,
};

pub(super) const KIND: Kind = Kind {
    has_lazy_leader: true,
    busy_rules: Some(BusyRules { may_run_long: busy::runs_script, refusal: busy::refusal }),
    ..Kind::new::<RedisPartition>(PartitionKind::REDIS).executes_on_leader().with_direct_reads()
};

struct RedisPartition {
    context: OpenContext,
    /// The committed state.
    cells: Cells,
    /// The state ahead of the log, for one term.
    leader: Option<Leader>,
    /// `execute` has kept the batch open, and left work for the leader's turn.
    needs_turn: bool,
}

impl Partition for RedisPartition {
    fn open(context: OpenContext) -> Result<Self, EngineError> {
        let cells = Cells::load(context.engine.clone(), context.applied, context.seed)?;
        Ok(RedisPartition { context, cells, leader: None, needs_turn: false })
    }

    /// The creator of a table sends `Own` to each partition. Here it only proves that the group commits.
    fn check_command(command: &Bytes, _is_disk_full: bool) -> Result<(), CallError> {
        match Command::from_bytes(command.clone()) {
            Ok(Command::Own(_)) => Ok(()),
            _ => Err(CallError::Malformed),
        }
    }

    fn apply(
        &mut self,
        position: LogStart,
        payload: &Bytes,
        _batch: &mut WriteBatch,
        results: Option<&mut Vec<Bytes>>,
    ) -> Result<(), ApplyError> {
        if let Some(results) = results {
            let mut commands = Decoder::new(payload.clone());
            while commands.remaining() > 0 {
                Command::take(&mut commands)?;
                results.push(Answer::Done.to_bytes());
            }
        }
        Ok(self.cells.apply(position, payload)?)
    }

    fn flush(&mut self, all: bool, batch: &mut WriteBatch) -> LogStart {
        self.cells.write(all, batch)
    }

    /// Each cell records its log index, so replay skips the changes that it already has.
    fn needs_atomic_writes(&self) -> bool {
        false
    }

    fn on_written(&mut self) {
        if let Some(leader) = &mut self.leader {
            leader.on_stored(self.cells.stored_patches());
        }
    }

    fn read_directly(&mut self, request: &dyn Any, wall_clock_ms: u64) -> Option<Vec<u8>> {
        let leader = self.leader.as_mut()?;
        if let Some(call) = request.downcast_ref::<Call>() {
            return leader.read_directly(call, wall_clock_ms);
        }
        // The ordinary path reports a malformed call.
        let call = Call::from_bytes(request.downcast_ref::<Bytes>()?.clone()).ok();
        leader.read_directly(&call.filter(|call| call.partition < call.partitions)?, wall_clock_ms)
    }

    fn execute(&mut self, input: LeaderInput) -> Result<Execution, EngineError> {
        let LeaderInput { term, voter_count, wall_clock_ms, is_disk_full, .. } = input;
        let leader = match &mut self.leader {
            Some(leader) => leader,
            none => {
                let OpenContext { engine, node, seed, .. } = &self.context;
                let seed = seed ^ term.0 << 32;
                let leader = Leader::new(engine.clone(), *node, term.0, seed, wall_clock_ms)?;
                none.insert(leader.with_interrupt(input.interrupt))
            }
        };
        let mut execution = Execution::default();
        leader.on_format(input.format);
        leader.on_voters(voter_count);
        leader.limit_patch(input.room_bytes);
        input.lost_nodes.into_iter().for_each(|node| leader.on_node_lost(node));
        let call_count = input.calls.len();
        for (id, call) in input.calls {
            if !leader.take(id, call) {
                execution.rejected.push((id, CallError::Overloaded));
            }
        }
        execution.client_count = leader.work(wall_clock_ms, is_disk_full)?;
        execution.early_replies = held(leader.take_early_answers());
        let is_unawaited = !input.is_awaited
            && call_count > 0
            && execution.early_replies.len() == call_count
            && !leader.is_turn_awaited();
        let needs_round = voter_count > 1 || leader.has_changes();
        execution.is_open = match input.batching {
            _ if leader.has_calls() => false,
            _ if is_unawaited && leader.has_changes() => true,
            Batching::Close => false,
            Batching::AwaitClients(expected) => needs_round && execution.client_count < expected,
            Batching::KeepOpen => true,
        };
        if !execution.is_open {
            let Output { patch, answers } =
                leader.turn(wall_clock_ms, is_disk_full, ENTRY_BYTES)?;
            (execution.entries, execution.replies) = (patch, held(answers));
            execution.early_replies.append(&mut held(leader.take_early_answers()));
        }
        (execution.has_open_changes, execution.is_unawaited) = (leader.has_changes(), is_unawaited);
        execution.has_backlog = leader.has_calls();
        self.needs_turn = execution.is_open;
        Ok(execution)
    }

    fn execute_directly(
        &mut self,
        request: &mut dyn Any,
        input: &DirectInput,
    ) -> Option<DirectExecution> {
        let (leader, DirectCall { call, executed }) =
            (self.leader.as_mut()?, request.downcast_mut()?);
        leader.on_format(input.format);
        leader.on_voters(input.voter_count);
        *executed = leader.execute_directly(input.caller, call, input.wall_clock_ms)?;
        let is_early = executed.uncommitted_term.is_some();
        Some(DirectExecution { has_changes: leader.has_changes(), is_early })
    }

    fn can_close_batch(&self) -> bool {
        !self.needs_turn && self.leader.as_ref().is_some_and(Leader::has_only_patch)
    }

    fn close_batch(&mut self) -> Vec<Bytes> {
        self.leader.as_mut().map(|leader| leader.take_patch(ENTRY_BYTES)).unwrap_or_default()
    }

    fn step_down(&mut self) -> Vec<ProposalId> {
        self.leader.take().map(Leader::end).unwrap_or_default()
    }

    fn limit_memory(&mut self, limits: MemoryLimits) {
        self.cells.limit_buffer(limits.buffer_bytes);
        if let Some(leader) = &mut self.leader {
            leader.limit_cache(limits.cache_bytes);
            leader.limit_transfers(limits.transfer_bytes);
        }
    }

    fn tick(&mut self, wall_clock_ms: u64) -> bool {
        self.cells.tick() || self.leader.as_ref().is_some_and(|leader| leader.is_due(wall_clock_ms))
    }

    fn on_restored(&self, first_id: u64, batch: &mut WriteBatch) -> Result<(), EngineError> {
        adapt_restored(&*self.context.engine, self.context.applied.index, first_id, batch)
    }

    fn replicated_part(value: &[u8]) -> &[u8] {
        Cells::without_index(value)
    }

    fn export(view: Arc<dyn Engine>, request: Bytes) -> Result<Option<Bytes>, EngineError> {
        let Ok(request) = Wire::from_bytes(request) else { return Ok(None) };
        Ok(Some(export::respond(view, request)?.to_bytes()))
    }

    fn status(&self) -> PartitionStatus {
        let (rows, bytes) = self.cells.size();
        PartitionStatus {
            summary: Summary { rows, bytes, open: Vec::new() }.to_bytes(),
            stored_bytes: bytes,
            unwritten_bytes: self.cells.unwritten_bytes() as u64,
            cache_bytes: self.leader.as_ref().map_or(0, Leader::cache_bytes) as u64,
            transfer_bytes: self.leader.as_ref().map_or(0, Leader::transfer_bytes) as u64,
            needs_flush: self.cells.is_due(),
            consistent_from: self.cells.newest_loaded(),
            outbox: None,
            next_expiry_ms: None,
        }
    }
}

fn held(answers: Vec<Answered>) -> Vec<HeldReply> {
    let reply = |Answered { id, bytes, clients }| HeldReply { id, bytes, client_count: clients };
    answers.into_iter().map(reply).collect()
}

/// A larger patch is split over several entries.
const ENTRY_BYTES: usize = 1024 * 1024;
