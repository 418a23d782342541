//! The views of replicas that backups read. A view is a snapshot of the engine, so it stays the same while
//! its replica changes, moves or is removed. It is lost when the node stops.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{Encoder, GroupId, Instant, ProposalId};
use synod_request::groups::{BackupCall, CallError, CallResult, Outcome, StateChunk};
use synod_storage::engine::{EngineError, EngineRead, Space};

use super::PartitionHost;
use crate::record::{ReplicaRecord, StatePrefix};
use crate::task::Capture;

/// By the ID of the backup.
pub(super) type Backups = BTreeMap<u64, Backup>;

#[derive(Default)]
pub(super) struct Backup {
    views: BTreeMap<GroupId, View>,
    /// A view keeps the engine from freeing disk space, so an abandoned one must end.
    expires_at: Instant,
}

struct View {
    engine: Box<dyn EngineRead + Send>,
    prefix: StatePrefix,
}

impl PartitionHost {
    /// `None`: the answer follows the replica's next task.
    pub(super) fn serve_backup(
        &mut self,
        now: Instant,
        id: ProposalId,
        backup: u64,
        call: BackupCall,
    ) -> Result<Option<CallResult>, EngineError> {
        self.backups.entry(backup).and_modify(|own| own.expires_at = now + VIEW_TIMEOUT);
        Ok(Some(match call {
            BackupCall::Capture(group) => {
                let replica = self.replicas.get_mut(&group).ok_or(CallError::NoReplica);
                match replica.and_then(|replica| replica.capture(Capture { id, backup })) {
                    Ok(()) => {
                        self.ready.insert(group);
                        return Ok(None);
                    }
                    Err(error) => Err(error),
                }
            }
            BackupCall::Read { group, from, to } => {
                match self.backups.get(&backup).and_then(|own| own.views.get(&group)) {
                    Some(view) => {
                        let target_bytes = self.config.snapshot_chunk_bytes.min(CHUNK_BYTES);
                        Ok(Outcome::StateChunk(view.read(&from, to.as_deref(), target_bytes)?))
                    }
                    None => Err(CallError::NoReplica),
                }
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

    /// Called between two tasks of the replica, after one that has written all changes.
    pub(super) fn keep_view(
        &mut self,
        now: Instant,
        Capture { id, backup }: Capture,
        group: GroupId,
        record: &ReplicaRecord,
    ) -> Result<(), EngineError> {
        if self.backups.len() >= MAX_BACKUPS && !self.backups.contains_key(&backup) {
            self.out.reject([id], CallError::Overloaded);
            return Ok(());
        }
        let view = View { engine: self.engine.snapshot()?, prefix: record.prefix };
        let own = self.backups.entry(backup).or_default();
        own.views.insert(group, view);
        own.expires_at = now + VIEW_TIMEOUT;
        self.out.answers.push((id, Ok(Outcome::Captured(record.applied))));
        Ok(())
    }

    pub(super) fn expire_views(&mut self, now: Instant) {
        self.backups.retain(|_, backup| backup.expires_at > now);
    }
}

impl View {
    fn read(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        target_bytes: usize,
    ) -> Result<StateChunk, EngineError> {
        let start = self.prefix.start();
        let from = [&start[..], from].concat();
        let to = to.map_or_else(|| self.prefix.end(), |to| [&start[..], to].concat().into());
        let (mut pairs, mut next) = (Encoder::new(), None);
        self.engine.scan(Space::Data, &from, Some(&to), &mut |key, value| {
            let key = &key[start.len()..];
            if pairs.len() >= target_bytes {
                next = Some(Bytes::copy_from_slice(key));
                return ControlFlow::Break(());
            }
            pairs.bytes(key).bytes(value);
            ControlFlow::Continue(())
        })?;
        Ok(StateChunk { pairs: pairs.into_bytes(), next })
    }
}

const VIEW_TIMEOUT: Duration = Duration::from_secs(60);

/// Includes the attempts that failed and could not be released.
const MAX_BACKUPS: usize = 64;

/// The event loop reads a chunk, so it must be quick.
const CHUNK_BYTES: usize = 128 * 1024;
