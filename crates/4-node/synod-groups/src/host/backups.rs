//! The views of replicas that backups, exports and the scrub read. A view is a snapshot of the engine, so it
//! stays the same while its replica changes, moves or is removed. It is lost when the node stops.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::checksum::crc32c_append;
use synod_base::{Encoder, GroupId, Instant, ProposalId};
use synod_request::groups::{BackupCall, CallError, CallResult, Outcome, StateChunk};
use synod_request::rows::SNAPSHOT_VIEW_TAG;
use synod_storage::engine::EngineError;

use super::PartitionHost;
use crate::kinds::{self, inference};
use crate::message::Message;
use crate::partition::Kind;
use crate::record::ReplicaRecord;
use crate::replica::Replica;
use crate::task::Capture;
use crate::view::{SharedView, View};
use crate::work::Task;

/// By the ID of the backup.
pub(super) type Backups = BTreeMap<u64, Backup>;

#[derive(Default)]
pub(super) struct Backup {
    views: BTreeMap<GroupId, (SharedView, Kind)>,
    /// A view keeps the engine from freeing disk space, so an abandoned one must end.
    expires_at: Instant,
}

impl PartitionHost {
    /// `None`: the answer follows a task.
    pub(super) fn serve_backup(
        &mut self,
        now: Instant,
        id: ProposalId,
        backup: u64,
        call: BackupCall,
    ) -> Result<Option<CallResult>, EngineError> {
        self.backups.entry(backup).and_modify(|own| own.expires_at = now + VIEW_TIMEOUT);
        let capture = Capture { id, backup };
        let target_bytes = self.config.snapshot_chunk_bytes.min(CHUNK_BYTES);
        Ok(Some(match call {
            BackupCall::Capture(group) => {
                return Ok(self.with_replica(group, |one| one.capture(capture)).err().map(Err));
            }
            BackupCall::CaptureAt { group, index } => {
                let started = self.with_replica(group, |one| one.capture_at(capture, index));
                return Ok(started.err().map(Err));
            }
            BackupCall::Hold(group) => {
                self.with_replica(group, |one| one.hold(now, backup)).map(|()| Outcome::Done)
            }
            BackupCall::Read { group, from, to } => {
                return self.with_view(capture, group, move |view, _| {
                    let chunk =
                        read_chunk(view, (&from, to.as_deref()), target_bytes, |value| value)?;
                    Ok(chunk.map(Outcome::StateChunk))
                });
            }
            BackupCall::Checksum { group, from } => {
                return self.with_view(capture, group, move |view, kind| {
                    // The keys include the checksums of the files, which each node verifies itself.
                    let keys = (&from[..], Some(&[u8::MAX][..]));
                    let chunk = match read_chunk(view, keys, target_bytes, kind.replicated_part) {
                        // The file scrub finds this too, and stops the node only if it can be rebuilt.
                        Err(EngineError::Damaged(_)) => Err(CallError::UnreadableFile),
                        other => other?,
                    };
                    Ok(chunk.map(|chunk| {
                        let pairs = crc32c_append(0, &chunk.pairs).to_le_bytes().to_vec().into();
                        Outcome::StateChunk(StateChunk { pairs, ..chunk })
                    }))
                });
            }
            BackupCall::Export { group, request } => {
                return self.with_view(capture, group, move |view, kind| {
                    let answer = (kind.export)(view.state(), request)?;
                    Ok(answer.map(Outcome::Answer).ok_or(CallError::Malformed))
                });
            }
            BackupCall::ReadFile { group, number, position } => {
                return self.with_view(capture, group, move |view, _| {
                    let bytes = view.files.read_unverified(number, position, target_bytes);
                    Ok(bytes.map(Outcome::Answer).or(Err(CallError::UnreadableFile)))
                });
            }
            BackupCall::Renew => Ok(Outcome::Done),
            BackupCall::Release => {
                self.backups.remove(&backup);
                for (group, replica) in &mut self.replicas {
                    if replica.resume(backup, &mut self.out) {
                        self.ready.insert(*group);
                    }
                }
                Ok(Outcome::Done)
            }
        }))
    }

    fn with_replica(
        &mut self,
        group: GroupId,
        change: impl FnOnce(&mut Replica) -> Result<(), CallError>,
    ) -> Result<(), CallError> {
        change(self.replicas.get_mut(&group).ok_or(CallError::NoReplica)?)?;
        self.ready.insert(group);
        Ok(())
    }

    /// Has a task read from a view, and answers the call with its result.
    fn with_view(
        &mut self,
        Capture { id, backup }: Capture,
        group: GroupId,
        read: impl FnOnce(&mut View, Kind) -> Result<CallResult, EngineError> + Send + 'static,
    ) -> Result<Option<CallResult>, EngineError> {
        let view = self.backups.get(&backup).and_then(|own| own.views.get(&group));
        let Some((view, kind)) = view.cloned() else { return Ok(Some(Err(CallError::NoReplica))) };
        let run = move || view.read(|view| read(view, kind));
        self.tasks.chunks.push(Task::of_chunk(group, run, move |host, now, result| {
            host.answer_with_state(now, id, result?);
            host.ready.insert(group);
            Ok(())
        }));
        Ok(None)
    }

    /// The rate limit applies only to what leaves this node.
    pub(super) fn answer_with_state(&mut self, now: Instant, id: ProposalId, result: CallResult) {
        if id.node == self.config.node {
            self.out.answers.push((id, result));
        } else {
            self.out.send_state(now, id.node, Message::Answer { id, result });
        }
    }

    /// Called between two tasks of the replica, after one that has written all changes.
    pub(super) fn keep_view(
        &mut self,
        now: Instant,
        Capture { id, backup }: Capture,
        group: GroupId,
        record: &ReplicaRecord,
    ) -> Result<(), EngineError> {
        // Whoever may read a table can take snapshots of it, which must leave room for backups.
        let is_snapshot = |id: u64| id.to_be_bytes()[0] == SNAPSHOT_VIEW_TAG;
        let alike = self.backups.keys().filter(|id| is_snapshot(**id) == is_snapshot(backup));
        if alike.count() >= MAX_BACKUPS && !self.backups.contains_key(&backup) {
            self.out.reject([id], CallError::Overloaded);
            return Ok(());
        }
        let kind = record.kind.and_then(|id| kinds::find(self.config.kinds, id));
        let is_usable = |view: &View| !view.files.is_damaged() || self.peers.knows_repairs(id.node);
        let Some(view) = self.storage.view(record.prefix)?.filter(is_usable) else {
            self.out.reject([id], CallError::UnreadableFile);
            return Ok(());
        };
        let outcome = match view.files.is_damaged() {
            true => Outcome::CapturedDamaged(record.applied),
            false => Outcome::Captured(record.applied),
        };
        let view = (SharedView::new(view), kind.unwrap_or(inference::WHILE_UNKNOWN));
        let own = self.backups.entry(backup).or_default();
        own.views.insert(group, view);
        own.expires_at = now + VIEW_TIMEOUT;
        self.out.answers.push((id, Ok(outcome)));
        Ok(())
    }

    pub(super) fn expire_views(&mut self, now: Instant) {
        self.backups.retain(|_, backup| backup.expires_at > now);
    }
}

pub(crate) fn read_chunk(
    view: &mut View,
    range: (&[u8], Option<&[u8]>),
    target_bytes: usize,
    part_of: fn(&[u8]) -> &[u8],
) -> Result<Result<StateChunk, CallError>, EngineError> {
    let mut pairs = Encoder::new();
    let next = view.read(range, target_bytes, &mut |key, value| {
        let before = pairs.len();
        pairs.bytes(key).bytes(part_of(value)).len() - before
    })?;
    Ok(next.map(|next| StateChunk { pairs: pairs.into_bytes(), next }))
}

const VIEW_TIMEOUT: Duration = Duration::from_secs(60);

/// Includes the attempts that failed and could not be released.
const MAX_BACKUPS: usize = 64;

/// On its way to a released version, a chunk shares its connection with heartbeats.
const CHUNK_BYTES: usize = 128 * 1024;
