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
use crate::file_lists::keep_largest;
use crate::kinds::inference;
use crate::message::{Message, SnapshotChunk};
use crate::record::{ReplicaRecord, StatePrefix};
use crate::view::{SharedView, View};
use crate::work::Task;

#[derive(Default)]
pub(super) struct Transfers {
    outgoing: BTreeMap<u64, Outgoing>,
    /// By sender and transfer number.
    incoming: BTreeMap<(NodeId, u64), Incoming>,
}

struct Outgoing {
    to: NodeId,
    view: SharedView,
    /// As of `view`.
    record: ReplicaRecord,
    /// Not acknowledged yet.
    chunk: SnapshotChunk,
    /// `None` while a task reads the next chunk.
    next_key: Option<Bytes>,
    attempts: u32,
    send_at: Instant,
}

struct Incoming {
    prefix: StatePrefix,
    next: u64,
    last_chunk_at: Instant,
    /// Of the chunk `next`.
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Awaited,
    /// By a task.
    Storing,
    Stored,
    /// It did not fit, or the state is incomplete after it.
    Failed,
}

impl Transfers {
    /// Only the response to the first chunk counts, so the skipped parts do not change while files are sent.
    pub fn skip(&mut self, transfer: u64, files: FileTable) {
        if let Some(outgoing) = self
            .outgoing
            .get_mut(&transfer)
            .filter(|o| o.chunk.sequence == 0 && o.next_key.is_some())
        {
            outgoing.view.lock().files.skipped = files;
        }
    }

    /// Whether a member is accepting a snapshot of this group.
    pub fn is_sending(&self, group: GroupId) -> bool {
        self.outgoing.values().any(|one| one.chunk.group == group && one.chunk.sequence > 0)
    }

    pub fn receivers(&self) -> impl Iterator<Item = NodeId> {
        self.outgoing.values().map(|outgoing| outgoing.to)
    }

    pub fn incoming_prefixes(&self) -> impl Iterator<Item = StatePrefix> {
        self.incoming.values().map(|incoming| incoming.prefix)
    }
}

impl PartitionHost {
    /// Starts transfers, resends chunks, and abandons transfers that have timed out.
    pub(super) fn turn_transfers(&mut self, now: Instant) -> Result<(), StopReason> {
        let transfer_count = self.transfers.outgoing.len() + self.transfers.incoming.len();
        if transfer_count == 0 && self.out.snapshot_requests.is_empty() {
            return Ok(());
        }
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
            } else if outgoing.send_at <= now && outgoing.next_key.is_some() {
                (outgoing.attempts, outgoing.send_at) = (outgoing.attempts + 1, now + RESEND_AFTER);
                let kind = outgoing.record.kind;
                let chunk = outgoing.chunk.clone();
                let message = if self.peers.knows_kinds(outgoing.to) {
                    Message::TypedChunk { kind, chunk }
                } else if inference::is_inferable(kind) && chunk.membership.epoch.is_original() {
                    Message::Chunk(chunk)
                } else {
                    continue;
                };
                outgoing.send_at = self.out.send_state(now, outgoing.to, message) + RESEND_AFTER;
            }
        }
        failed.into_iter().for_each(|transfer| self.end_transfer(transfer, false));
        let timeout = RESEND_AFTER * MAX_ATTEMPTS;
        let silent = self.transfers.incoming.extract_if(.., |_, one| {
            one.last_chunk_at + timeout < now && one.stage != Stage::Storing
        });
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
        let (view, next_key) = (SharedView::new(view), Some(Bytes::new()));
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
                self.tasks
                    .chunks
                    .extend(outgoing.read_next_chunk(self.config.snapshot_chunk_bytes));
            }
            // The receiver is still linking the files that it has.
            (Some(outgoing), Some(0)) if outgoing.chunk.sequence == 0 => outgoing.attempts = 0,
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
        if (self.storage.files.is_sync_behind() || self.out.throttle.is_storage_behind)
            && !chunk.pairs.is_empty()
        {
            // The same, so that little is left to sync after the last chunk.
            return Ok(());
        }
        if self.space.must_delay_snapshots() {
            return Ok(());
        }
        let (transfer, key) = (chunk.transfer, (from, chunk.transfer));
        let is_storing = |host: &Self| {
            host.transfers.incoming.get(&key).is_some_and(|one| one.stage == Stage::Storing)
        };
        if is_storing(self) {
            if chunk.sequence == 0 {
                self.out.send(from, Message::ChunkAck { transfer, next: Some(0) });
            }
            return Ok(());
        }
        let next = self.store_chunk(now, key, kind, chunk)?;
        if is_storing(self) {
            return Ok(());
        }
        if next.is_none()
            && let Some(incoming) = self.transfers.incoming.remove(&key)
        {
            self.discard(incoming.prefix);
        }
        self.out.send(from, Message::ChunkAck { transfer, next });
        Ok(())
    }

    fn start_receiving(&mut self, now: Instant, key: (NodeId, u64)) {
        if self.transfers.incoming.len() < MAX_INCOMING {
            let prefix = StatePrefix(self.next_number());
            let new = Incoming { prefix, next: 0, last_chunk_at: now, stage: Stage::Awaited };
            self.transfers.incoming.entry(key).or_insert(new);
        }
        // There are files once the task for the first chunk has linked them.
        let Some(incoming) = self.transfers.incoming.get(&key) else { return };
        let ((from, transfer), files) = (key, self.storage.files.files_of(incoming.prefix.0));
        if !files.is_empty() {
            self.out.send(from, Message::HasFiles { transfer, files: keep_largest(files) });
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
        let SnapshotChunk { group, term, applied, .. } = chunk;
        let membership = chunk.membership.clone();
        if !self.admit_chunk(now, group, &chunk.pairs)
            || !self.can_host(group, kind, &membership)
            || !self.needs_snapshot(group, applied)
        {
            return Ok(None);
        }
        if chunk.sequence == 0 {
            self.start_receiving(now, key);
        }
        let Some(incoming) = self.transfers.incoming.get_mut(&key) else { return Ok(None) };
        if chunk.sequence != incoming.next {
            return Ok(Some(incoming.next));
        }
        let prefix = incoming.prefix;
        match incoming.stage {
            Stage::Awaited => {
                incoming.stage = Stage::Storing;
                self.start_storing(key.0, prefix, kind, chunk);
                return Ok(None);
            }
            Stage::Stored => incoming.stage = Stage::Awaited,
            Stage::Storing | Stage::Failed => return Ok(None),
        }
        (incoming.next, incoming.last_chunk_at) = (chunk.sequence + 1, now);
        if !chunk.is_last {
            return Ok(Some(incoming.next));
        }
        let vote = HardState { term, voted_for: NodeId::NONE };
        let record = ReplicaRecord { kind, prefix, installed: applied, vote, applied, membership };
        if !self.would_lose_files(group, prefix) && self.install(group, record)? {
            self.transfers.incoming.remove(&key);
        }
        Ok(None)
    }

    /// Has a task store the chunk's pairs. The chunk is then processed again without them.
    fn start_storing(
        &mut self,
        from: NodeId,
        prefix: StatePrefix,
        kind: Option<PartitionKind>,
        mut chunk: SnapshotChunk,
    ) {
        let (storage, pairs) = (self.storage.clone(), std::mem::take(&mut chunk.pairs));
        let SnapshotChunk { group, transfer, is_last, .. } = chunk;
        let old = self.replicas.get(&group).filter(|_| chunk.sequence == 0).map(|old| old.prefix);
        let store = move || -> Result<bool, EngineError> {
            if let Some(old) = old {
                storage.files.link_files(old.0, prefix.0);
            }
            let mut batch = WriteBatch::default();
            prefix.mark_garbage(&mut batch);
            Ok(had_space(storage.receive(prefix, pairs, batch))?
                && (!is_last || storage.finish_receiving(prefix)?))
        };
        self.tasks.chunks.push(Task::of_chunk(group, store, move |host, now, is_stored| {
            let incoming = host.transfers.incoming.get_mut(&(from, transfer));
            incoming.expect("a transfer outlives its task").stage =
                if is_stored? { Stage::Stored } else { Stage::Failed };
            host.ready.insert(group);
            host.on_chunk(now, from, kind, chunk)
        }));
    }
}

impl Outgoing {
    /// `None` if a task is reading it already.
    fn read_next_chunk(&mut self, target_bytes: usize) -> Option<Task> {
        let (from, view) = (self.next_key.take()?, self.view.clone());
        let SnapshotChunk { group, transfer, .. } = self.chunk;
        let read = move |view: &mut View| {
            let mut pairs = Vec::new();
            let next = view.read((&from, None), target_bytes, &mut |key, value| {
                pairs.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
                key.len() + value.len()
            });
            next.map(|next| next.map(|next| (pairs, next)))
        };
        Some(Task::of_chunk(
            group,
            move || view.read(read),
            move |host, _, result| {
                host.ready.insert(group);
                match (result?, host.transfers.outgoing.get_mut(&transfer)) {
                    (Ok((pairs, next)), Some(outgoing)) => outgoing.on_read(pairs, next),
                    _ => host.end_transfer(transfer, false),
                }
                Ok(())
            },
        ))
    }

    fn on_read(&mut self, pairs: Vec<(Bytes, Bytes)>, next: Option<Bytes>) {
        let chunk = &mut self.chunk;
        (chunk.pairs, chunk.sequence, chunk.is_last) = (pairs, chunk.sequence + 1, next.is_none());
        (self.next_key, self.attempts) = (Some(next.unwrap_or_default()), 0);
        self.send_at = Instant::ZERO;
    }
}

/// Concurrent transfers of one node.
const MAX_OUTGOING: usize = 4;
const MAX_INCOMING: usize = 32;

const RESEND_AFTER: Duration = Duration::from_millis(500);
const MAX_ATTEMPTS: u32 = 20;
