//! Sends a replica's state to a member that has none, or whose entries are no longer in the log.
//!
//! The leader sends an engine snapshot of its prefix, one chunk at a time. The receiver fills a prefix that
//! is marked as garbage until the last chunk arrives, so a crash or a timeout leaves nothing behind.
//! It reuses the files of its old replica, so only their new parts are sent.
//! Consensus only learns that the transfer has ended, and then probes the member's position.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{GroupId, HardState, Instant, NodeId};
use synod_request::groups::PartitionKind;
use synod_storage::engine::{EngineError, WriteBatch};
use synod_storage::files::FileTable;

use super::{PartitionHost, had_space};
use crate::effects::StopReason;
use crate::kinds::inference;
use crate::message::{Message, SnapshotChunk};
use crate::record::{ReplicaRecord, StatePrefix};
use crate::view::View;

#[derive(Default)]
pub(super) struct Transfers {
    outgoing: BTreeMap<u64, Outgoing>,
    /// By sender and transfer number.
    incoming: BTreeMap<(NodeId, u64), Incoming>,
}

struct Outgoing {
    to: NodeId,
    view: View,
    /// As of `view`.
    record: ReplicaRecord,
    /// Not acknowledged yet.
    chunk: SnapshotChunk,
    next_key: Bytes,
    attempts: u32,
    send_at: Instant,
}

struct Incoming {
    prefix: StatePrefix,
    next: u64,
    last_chunk_at: Instant,
}

impl Transfers {
    /// Only the response to the first chunk counts, so the skipped parts do not change while files are sent.
    pub fn skip(&mut self, transfer: u64, files: FileTable) {
        if let Some(outgoing) = self.outgoing.get_mut(&transfer).filter(|o| o.chunk.sequence == 0) {
            outgoing.view.files.skipped = files;
        }
    }

    pub fn incoming_prefixes(&self) -> impl Iterator<Item = StatePrefix> {
        self.incoming.values().map(|incoming| incoming.prefix)
    }
}

impl PartitionHost {
    /// Starts transfers, resends chunks, and abandons transfers that have timed out.
    pub(super) fn turn_transfers(&mut self, now: Instant) -> Result<(), StopReason> {
        let mut postponed = Vec::new();
        while self.transfers.outgoing.len() < MAX_OUTGOING
            && let Some((group, to)) = self.out.snapshot_requests.pop_first()
        {
            let leads = self.replicas.get(&group).is_some_and(|replica| replica.is_leader());
            if leads && !self.try_start_transfer(group, to)? {
                postponed.push((group, to));
            }
        }
        self.out.snapshot_requests.extend(postponed);
        let mut failed = Vec::new();
        for (transfer, outgoing) in &mut self.transfers.outgoing {
            if outgoing.attempts > MAX_ATTEMPTS || !self.peers.is_alive(outgoing.to) {
                failed.push(*transfer);
            } else if outgoing.send_at <= now {
                (outgoing.attempts, outgoing.send_at) = (outgoing.attempts + 1, now + RESEND_AFTER);
                let kind = outgoing.record.kind;
                let chunk = outgoing.chunk.clone();
                if self.peers.knows_kinds(outgoing.to) {
                    self.out.send(outgoing.to, Message::TypedChunk { kind, chunk });
                } else if inference::is_inferable(kind) && chunk.membership.epoch.is_original() {
                    self.out.send(outgoing.to, Message::Chunk(chunk));
                }
            }
        }
        failed.into_iter().for_each(|transfer| self.end_transfer(transfer, false));
        let timeout = RESEND_AFTER * MAX_ATTEMPTS;
        let silent =
            self.transfers.incoming.extract_if(.., |_, one| one.last_chunk_at + timeout < now);
        Vec::from_iter(silent).into_iter().for_each(|(_, one)| self.discard(one.prefix));
        Ok(())
    }

    /// Starts a transfer from a replica that does not lead, if that is possible now.
    pub(super) fn offer_snapshot(&mut self, group: GroupId, to: NodeId) -> Result<(), EngineError> {
        if self.transfers.outgoing.len() < MAX_OUTGOING {
            self.try_start_transfer(group, to)?;
        }
        Ok(())
    }

    /// False if it must wait for a task: until then the stored state is changing, or lacks the member.
    fn try_start_transfer(&mut self, group: GroupId, to: NodeId) -> Result<bool, EngineError> {
        let Some(replica) = self.replicas.get(&group) else { return Ok(true) };
        let is_same = |one: &Outgoing| (one.chunk.group, one.to) == (group, to);
        if !replica.membership.contains(to) || self.transfers.outgoing.values().any(is_same) {
            return Ok(true);
        }
        let Some(record) = replica.record().filter(|own| own.membership == replica.membership)
        else {
            return Ok(false);
        };
        let (record, term) = (record.clone(), replica.core.status().term);
        let transfer = self.next_number();
        let chunk = SnapshotChunk {
            group,
            transfer,
            sequence: 0,
            term,
            applied: record.applied,
            membership: record.membership.clone(),
            pairs: Vec::new(),
            is_last: false,
        };
        let Some(view) = self.storage.view(record.prefix)? else { return Ok(true) };
        let next_key = Bytes::new();
        let outgoing =
            Outgoing { to, view, record, chunk, next_key, attempts: 0, send_at: Instant::ZERO };
        self.transfers.outgoing.insert(transfer, outgoing);
        Ok(true)
    }

    pub(super) fn on_chunk_ack(
        &mut self,
        transfer: u64,
        next: Option<u64>,
    ) -> Result<(), EngineError> {
        match (self.transfers.outgoing.get_mut(&transfer), next) {
            (Some(outgoing), Some(next)) if next == outgoing.chunk.sequence + 1 => {
                outgoing.read_next_chunk(self.config.snapshot_chunk_bytes)?;
            }
            (_, None) => self.end_transfer(transfer, true),
            _ => {}
        }
        Ok(())
    }

    fn end_transfer(&mut self, transfer: u64, was_answered: bool) {
        let Some(Outgoing { to, chunk, .. }) = self.transfers.outgoing.remove(&transfer) else {
            return;
        };
        self.out.snapshot_requests.remove(&(chunk.group, to));
        if let Some(replica) = self.replicas.get_mut(&chunk.group) {
            replica.core.report_snapshot(to, was_answered);
        }
    }

    pub(super) fn on_chunk(
        &mut self,
        now: Instant,
        from: NodeId,
        kind: Option<PartitionKind>,
        chunk: SnapshotChunk,
    ) -> Result<(), StopReason> {
        if chunk.is_last && self.is_task_running(chunk.group) {
            // The sender repeats it. A replica that needs a snapshot soon runs out of work.
            return Ok(());
        }
        if self.storage.files.is_sync_behind() && !chunk.pairs.is_empty() {
            // The same, so that little is left to sync after the last chunk.
            return Ok(());
        }
        if self.space.must_delay_snapshots() {
            return Ok(());
        }
        let (transfer, key) = (chunk.transfer, (from, chunk.transfer));
        let next = self.store_chunk(now, key, kind, chunk)?;
        if next.is_none()
            && let Some(incoming) = self.transfers.incoming.remove(&key)
        {
            self.discard(incoming.prefix);
        }
        self.out.send(from, Message::ChunkAck { transfer, next });
        Ok(())
    }

    fn start_receiving(&mut self, now: Instant, (from, transfer): (NodeId, u64), group: GroupId) {
        let prefix = StatePrefix(self.next_number());
        let incoming = self.transfers.incoming.entry((from, transfer)).or_insert_with(|| {
            if let Some(old) = self.replicas.get(&group) {
                self.storage.files.link_files(old.prefix.0, prefix.0);
            }
            Incoming { prefix, next: 0, last_chunk_at: now }
        });
        let files = self.storage.files.files_of(incoming.prefix.0);
        if !files.is_empty() {
            self.out.send(from, Message::HasFiles { transfer, files });
        }
    }

    /// Returns the chunk that is needed next.
    fn store_chunk(
        &mut self,
        now: Instant,
        key: (NodeId, u64),
        kind: Option<PartitionKind>,
        chunk: SnapshotChunk,
    ) -> Result<Option<u64>, StopReason> {
        let SnapshotChunk { group, term, applied, membership, .. } = chunk;
        if !self.admit_chunk(now, group, &chunk.pairs)
            || !self.can_host(group, kind, &membership)
            || !self.needs_snapshot(group, applied)
        {
            return Ok(None);
        }
        if chunk.sequence == 0 && self.transfers.incoming.len() < MAX_INCOMING {
            self.start_receiving(now, key, group);
        }
        let Some(incoming) = self.transfers.incoming.get_mut(&key) else { return Ok(None) };
        if chunk.sequence != incoming.next {
            return Ok(Some(incoming.next));
        }
        let (prefix, mut batch) = (incoming.prefix, WriteBatch::default());
        prefix.mark_garbage(&mut batch);
        if !had_space(self.storage.receive(prefix, chunk.pairs, batch))? {
            return Ok(None);
        }
        (incoming.next, incoming.last_chunk_at) = (chunk.sequence + 1, now);
        if !chunk.is_last {
            return Ok(Some(incoming.next));
        }
        let vote = HardState { term, voted_for: NodeId::NONE };
        let record = ReplicaRecord { kind, prefix, installed: applied, vote, applied, membership };
        if !self.would_lose_files(group, prefix)
            && self.storage.finish_receiving(prefix)?
            && self.install(group, record)?
        {
            self.transfers.incoming.remove(&key);
        }
        Ok(None)
    }
}

impl Outgoing {
    fn read_next_chunk(&mut self, target_bytes: usize) -> Result<(), EngineError> {
        let chunk = &mut self.chunk;
        chunk.pairs.clear();
        let next = self.view.read((&self.next_key, None), target_bytes, &mut |key, value| {
            chunk.pairs.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            key.len() + value.len()
        });
        let Ok(next) = next.or_else(|error| self.view.on_error(error))? else {
            // The next turn ends the transfer.
            self.attempts = u32::MAX;
            return Ok(());
        };
        (chunk.sequence, chunk.is_last) = (chunk.sequence + 1, next.is_none());
        (self.next_key, self.attempts, self.send_at) = (next.unwrap_or_default(), 0, Instant::ZERO);
        Ok(())
    }
}

/// Concurrent transfers of one node.
const MAX_OUTGOING: usize = 4;
const MAX_INCOMING: usize = 32;

const RESEND_AFTER: Duration = Duration::from_millis(500);
const MAX_ATTEMPTS: u32 = 20;
