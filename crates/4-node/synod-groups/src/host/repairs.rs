//! Serves the steps of a repair, and restarts a group that an operator has given up.

use bytes::Bytes;
use synod_base::checksum::crc32c_append;
use synod_base::{GroupId, LogIndex, LogStart, ProposalId, Wire};
use synod_consensus::new_core;
use synod_request::groups::{CallError, CallResult, Outcome};
use synod_request::repair::{FilePrefix, LogBounds, REPAIR_CHUNK_BYTES, RepairCall, Reset};
use synod_storage::engine::{EngineError, WriteBatch};
use synod_storage::files::{Contents, FileId};
use synod_storage::wal::LogRecord;

use super::{PartitionHost, had_space};
use crate::effects::StopReason;
use crate::partition::ApplyError;
use crate::record::{StatePrefix, Tombstone};
use crate::restore::{ReplicaRestore, RestoredGroup, first_id_at};

impl PartitionHost {
    /// `None`: the answer follows the replica's next task.
    pub(super) fn serve_repair(
        &mut self,
        id: ProposalId,
        group: GroupId,
        call: RepairCall,
    ) -> Result<Option<CallResult>, StopReason> {
        let (files, prefix) = (self.storage.files.clone(), self.prefix_of(group));
        let locate =
            |number| prefix.map(|own| FileId { owner: own.0, number }).ok_or(CallError::NoReplica);
        let read = |number, position, length: u32| {
            let mut bytes = vec![0; length.min(REPAIR_CHUNK_BYTES) as usize];
            files.read(locate(number)?, position, &mut bytes).map_err(call_error)?;
            Ok::<_, CallError>(Bytes::from(bytes))
        };
        Ok(Some(match call {
            RepairCall::Checksum { file, from: (position, checksum), length } => {
                read(file, position, length).map(|bytes| {
                    answer(&(position + bytes.len() as u64, crc32c_append(checksum, &bytes)))
                })
            }
            RepairCall::Read { file, position, length } => {
                read(file, position, length).map(|bytes| answer(&bytes))
            }
            // A repair must not use up the disk's reserve.
            RepairCall::Patch { ref bytes, .. } if self.lacks_room() && !bytes.is_empty() => {
                Err(CallError::DiskFull)
            }
            RepairCall::Patch { file, from, to, bytes } => locate(file).and_then(|id| {
                let matched = files.patch(id, (contents(from), contents(to)), &bytes);
                Ok(answer(&matched.map_err(call_error)?))
            }),
            RepairCall::Finish { file } => locate(file).and_then(|id| {
                let is_done = files.finish_repair(id).map_err(call_error)?;
                Ok(if is_done { Outcome::Done } else { Outcome::InProgress })
            }),
            RepairCall::Salvage(cursor) => match self.replicas.get_mut(&group) {
                Some(replica) => {
                    replica.read_locally(id, cursor.to_query());
                    self.ready.insert(group);
                    return Ok(None);
                }
                None => Err(CallError::NoReplica),
            },
            RepairCall::Inspect => match (prefix, self.tombstones.get(&group)) {
                (Some(_), _) => Ok(answer(&self.log_bounds(group))),
                (None, Some(&Tombstone { index, vote })) => {
                    let (start, last) = (LogIndex(u64::MAX), LogStart { index, term: vote.term });
                    Ok(answer(&LogBounds { term: vote.term, start, last, stored: None }))
                }
                (None, None) => Err(CallError::NoReplica),
            },
            RepairCall::CommitLog => self.commit_log(group),
            RepairCall::Reset(reset) => self.reset(group, reset)?,
        }))
    }

    pub(super) fn log_bounds(&self, group: GroupId) -> LogBounds {
        let log = self.log_of(group);
        let last = log.entries.last().map(|last| LogStart { index: last.index, term: last.term });
        LogBounds {
            term: log.hard_state.term,
            start: log.start.index,
            last: last.unwrap_or(log.start),
            stored: self.replicas.get(&group).map(|replica| replica.stored),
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
            (Some(old), None) => (old.prefix, Ok(position)),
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
        self.tasks.closing.extend(self.replicas.remove(&group).map(|old| old.close(&mut self.out)));
        self.open(group, record, None).map_err(|error| StopReason::Storage(error.to_string()))?;
        Ok(Ok(Outcome::Done))
    }
}

pub(super) fn answer(result: &impl Wire) -> Outcome {
    Outcome::Answer(result.to_bytes())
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
