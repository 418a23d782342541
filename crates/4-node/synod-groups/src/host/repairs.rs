//! Serves the steps of a repair, and restarts a group that an operator has given up.

use bytes::Bytes;
use synod_base::checksum::crc32c_append;
use synod_base::{GroupId, LogIndex, LogStart, ProposalId, Wire};
use synod_consensus::new_core;
use synod_request::groups::{CallError, CallResult, Outcome, PartitionKind};
use synod_request::repair::{FilePrefix, LogBounds, REPAIR_CHUNK_BYTES, RepairCall, Reset};
use synod_storage::engine::{EngineError, WriteBatch};
use synod_storage::files::{Contents, FileId, FileStore};
use synod_storage::wal::LogRecord;

use super::{PartitionHost, had_space};
use crate::effects::StopReason;
use crate::kinds;
use crate::partition::ApplyError;
use crate::record::{StatePrefix, Tombstone};
use crate::restore::{ReplicaRestore, RestoredGroup, first_id_at};
use crate::transfer_queue::is_chunk;
use crate::work::Task;

impl PartitionHost {
    /// `None`: the answer follows a task.
    pub(super) fn serve_repair(
        &mut self,
        id: ProposalId,
        group: GroupId,
        call: RepairCall,
    ) -> Result<Option<CallResult>, StopReason> {
        Ok(Some(match call {
            RepairCall::Checksum { file, from: (position, checksum), length } => {
                return Ok(self.start_file_task(id, group, file, move |files, file| {
                    let bytes = read(files, file, position, length)?;
                    Ok(answer(&(position + bytes.len() as u64, crc32c_append(checksum, &bytes))))
                }));
            }
            RepairCall::Read { file, position, length } => {
                return Ok(self.start_file_task(id, group, file, move |files, file| {
                    Ok(answer(&read(files, file, position, length)?))
                }));
            }
            // A repair must not use up the disk's reserve.
            RepairCall::Patch { ref bytes, .. } if self.lacks_room() && !bytes.is_empty() => {
                Err(CallError::DiskFull)
            }
            RepairCall::Patch { file, from, to, bytes } => {
                return Ok(self.start_file_task(id, group, file, move |files, file| {
                    Ok(answer(&files.patch(file, (contents(from), contents(to)), &bytes)?))
                }));
            }
            RepairCall::Finish { file } => {
                return Ok(self.start_file_task(id, group, file, |files, file| {
                    Ok(if files.finish_repair(file)? { Outcome::Done } else { Outcome::InProgress })
                }));
            }
            RepairCall::Salvage(cursor) => match self.replicas.get_mut(&group) {
                Some(replica) => {
                    replica.read_locally(id, cursor.to_query());
                    self.ready.insert(group);
                    return Ok(None);
                }
                None => Err(CallError::NoReplica),
            },
            RepairCall::Inspect => match (self.prefix_of(group), self.tombstones.get(&group)) {
                (Some(_), _) => Ok(answer(&self.log_bounds(group))),
                (None, Some(&Tombstone { index, vote })) => {
                    let (start, last) = (LogIndex(u64::MAX), LogStart { index, term: vote.term });
                    Ok(answer(&LogBounds { term: vote.term, start, last, stored: None }))
                }
                (None, None) => Err(CallError::NoReplica),
            },
            RepairCall::CommitLog => match self.give_up_lost_entries(group) {
                Ok(true) => Ok(Outcome::Done),
                Ok(false) => self.commit_log(group),
                Err(error) => return Err(StopReason::Storage(error.to_string())),
            },
            RepairCall::Reset(reset) => self.reset(group, reset)?,
        }))
    }

    /// Has a task run a step on one of the replica's files. Returns the answer only if there is no replica.
    fn start_file_task(
        &mut self,
        id: ProposalId,
        group: GroupId,
        number: u64,
        step: impl FnOnce(&FileStore, FileId) -> Result<Outcome, EngineError> + Send + 'static,
    ) -> Option<CallResult> {
        let Some(prefix) = self.prefix_of(group) else { return Some(Err(CallError::NoReplica)) };
        let files = self.storage.files.clone();
        let run = move || step(&files, FileId { owner: prefix.0, number }).map_err(call_error);
        self.tasks.chunks.push(Task::of_chunk(group, run, move |host, now, result| {
            // The files of a replaced replica say nothing about those of the new one.
            let is_current = host.prefix_of(group) == Some(prefix);
            let result = if is_current { result } else { Err(CallError::Unknown) };
            match is_chunk(&result) && !host.pending_records.contains(group) {
                true => host.answer_with_state(now, id, result),
                false => host.answer_when_durable(id, result),
            }
            host.ready.insert(group);
            Ok(())
        }));
        None
    }

    pub(super) fn log_bounds(&self, group: GroupId) -> LogBounds {
        let log = self.log_of(group);
        let last = log.entries.last().map(|last| LogStart { index: last.index, term: last.term });
        let lost = self.lost_entries(group);
        let stored = self.replicas.get(&group).map(|replica| replica.stored);
        LogBounds {
            term: log.hard_state.term,
            start: lost.map_or(log.start.index, |lost| lost.last),
            last: last.unwrap_or(log.start),
            stored: stored.or(lost.map(|lost| LogIndex(lost.first.0 - 1))),
        }
    }

    /// Any entry in the log may have been acknowledged, so none is dropped.
    fn commit_log(&mut self, group: GroupId) -> CallResult {
        let replica = self.replicas.get(&group).ok_or(CallError::NoReplica)?;
        if !self.is_log_durable(group) || replica.is_task_running() {
            return Ok(Outcome::InProgress);
        }
        let mut log = self.log_of(group);
        log.committed = log.entries.last().map(|last| last.index);
        let start = self.core_start(group, &log, replica.membership.clone(), replica.applied.index);
        let core = new_core(start).or(Err(CallError::Malformed))?;
        self.out.records.extend(log.committed.map(|index| LogRecord::Committed { group, index }));
        self.replicas.entry(group).and_modify(|replica| replica.core = core);
        self.wake(group);
        Ok(Outcome::Done)
    }

    pub(super) fn loss_command(&self, kind: PartitionKind) -> Option<Bytes> {
        kinds::find(self.config.kinds, kind)?.loss_command.map(|encode| encode(self.wall_clock_ms))
    }

    fn reset(&mut self, group: GroupId, reset: Reset) -> Result<CallResult, StopReason> {
        let Reset { kind, protocol, after, first_commands } = reset;
        let position = LogStart { index: after.index.next(), ..after };
        if !self.needs_snapshot(group, position) || self.unreadable.contains_key(&group) {
            return Ok(Err(CallError::Malformed));
        }
        let (prefix, state) = match (self.replicas.get(&group), first_commands) {
            (Some(old), None) if old.has_partition_work() || !self.is_log_durable(group) => {
                return Ok(Ok(Outcome::InProgress));
            }
            // `adapt` would sync them on the event loop.
            (Some(old), None) if self.storage.files.has_unsynced_files(old.prefix.0) => {
                return Ok(Ok(Outcome::InProgress));
            }
            (Some(old), None) => (old.prefix, self.loss_command(kind).map_or(Ok(position), Err)),
            (None, Some(commands)) => (StatePrefix(self.next_number()), Err(commands)),
            _ => return Ok(Err(CallError::Malformed)),
        };
        // As after a restore, the lost writes may have issued IDs and fencing tokens.
        let (node, first_id) = (self.config.node, first_id_at(self.wall_clock_ms / 1000));
        let restore = ReplicaRestore { storage: self.storage.clone(), node, first_id };
        let restored = RestoredGroup { group, kind, protocol, voters: vec![node], state };
        let mut record = match restore.adapt(prefix, after, restored) {
            Ok(record) => record,
            Err(ApplyError::Engine(error)) => return Ok(Err(call_error(error))),
            Err(ApplyError::Malformed(_)) => return Ok(Err(CallError::Malformed)),
        };
        let Some(old) = self.replicas.get(&group) else {
            let is_installed = self.install(group, record)?;
            return Ok(is_installed.then_some(Outcome::Done).ok_or(CallError::DiskFull));
        };
        record.membership.epoch = old.membership.epoch;
        let mut batch = WriteBatch::default();
        record.save(group, &mut batch);
        if !had_space(self.storage.engine.write(batch))? {
            return Ok(Err(CallError::DiskFull));
        }
        self.pending_records.insert(group);
        self.tasks
            .closing
            .extend(self.replicas.remove(&group).map(|old| old.close(None, &mut self.out)));
        self.open(group, record, None, None)
            .map_err(|error| StopReason::Storage(error.to_string()))?;
        Ok(Ok(Outcome::Done))
    }
}

pub(super) fn answer(result: &impl Wire) -> Outcome {
    Outcome::Answer(result.to_bytes())
}

fn read(files: &FileStore, file: FileId, position: u64, length: u32) -> Result<Bytes, EngineError> {
    Ok(files.read_padded(file, position, length.min(REPAIR_CHUNK_BYTES) as usize)?.into())
}

fn contents((length, checksum): FilePrefix) -> Contents {
    Contents { length, checksum }
}

fn call_error(error: EngineError) -> CallError {
    match error {
        EngineError::NoSpace(_) => CallError::DiskFull,
        EngineError::Damaged(_) => CallError::UnreadableFile,
        EngineError::Io(_) => CallError::Overloaded,
    }
}
