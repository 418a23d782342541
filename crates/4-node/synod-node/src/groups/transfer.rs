//! A replica's state goes to a member that has none, or that the log no longer reaches.
//!
//! The leader sends a frozen view of its shelf in pieces, one at a time. The receiver fills a shelf that is
//! marked as litter until the last piece has come, so a crash or silence leaves nothing behind. Consensus is
//! only told that the transfer is over, and asks the member where it stands.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{GroupId, Instant, NodeId};
use synod_storage::engine::{EngineError, EngineRead, Space, WriteBatch};

use super::message::{Message, Piece};
use super::stored::Shelf;
use super::{Groups, Hosted, had_room};
use crate::effects::StopReason;

/// All of one node.
#[derive(Default)]
pub(super) struct Transfers {
    outgoing: BTreeMap<u64, Outgoing>,
    incoming: BTreeMap<(NodeId, u64), Incoming>,
}

struct Outgoing {
    to: NodeId,
    view: Box<dyn EngineRead + Send>,
    shelf: Shelf,
    /// On its way, and the first key of the next one.
    piece: Piece,
    next_key: Bytes,
    sends: u32,
    send_at: Instant,
}

struct Incoming {
    shelf: Shelf,
    next: u64,
    heard: Instant,
}

impl<M: Hosted> Groups<M> {
    /// Begins, repeats and gives up transfers. The engine must have all that is applied.
    pub(super) fn tend_transfers(&mut self, now: Instant) -> Result<(), StopReason> {
        while self.transfers.outgoing.len() < MAX_OUTGOING
            && let Some((group, to)) = self.out.wanted.pop_first()
        {
            self.begin_transfer(group, to)?;
        }
        let mut lost = Vec::new();
        for (transfer, outgoing) in &mut self.transfers.outgoing {
            if outgoing.sends > MAX_SENDS || !self.peers.is_alive(outgoing.to) {
                lost.push(*transfer);
            } else if outgoing.send_at <= now {
                (outgoing.sends, outgoing.send_at) = (outgoing.sends + 1, now + SEND_AGAIN_AFTER);
                self.out.send(outgoing.to, Message::Piece(outgoing.piece.clone()));
            }
        }
        lost.into_iter().for_each(|transfer| self.end_transfer(transfer, false));
        let patience = SEND_AGAIN_AFTER * MAX_SENDS;
        let silent = self.transfers.incoming.extract_if(.., |_, one| one.heard + patience < now);
        self.litter.extend(silent.map(|(_, one)| (one.shelf, one.shelf.prefix())));
        Ok(())
    }

    fn begin_transfer(&mut self, group: GroupId, to: NodeId) -> Result<(), EngineError> {
        let transfer = self.next_number();
        let Some(replica) = self.replicas.get(&group) else { return Ok(()) };
        let is_same = |one: &Outgoing| (one.piece.group, one.to) == (group, to);
        let is_due = replica.leads() && replica.live.membership.contains(to);
        if !is_due || self.transfers.outgoing.values().any(is_same) {
            return Ok(());
        }
        let piece = Piece {
            group,
            transfer,
            sequence: 0,
            term: replica.core.status().term,
            applied: replica.stored,
            membership: replica.live.membership.clone(),
            pairs: Vec::new(),
            is_last: false,
        };
        let (view, shelf) = (self.engine.snapshot()?, replica.live.shelf);
        let (next_key, send_at) = (shelf.prefix(), Instant::ZERO);
        let outgoing = Outgoing { to, view, shelf, piece, next_key, sends: 0, send_at };
        self.transfers.outgoing.insert(transfer, outgoing);
        Ok(())
    }

    pub(super) fn on_ack(&mut self, transfer: u64, next: Option<u64>) -> Result<(), EngineError> {
        match (self.transfers.outgoing.get_mut(&transfer), next) {
            (Some(outgoing), Some(next)) if next == outgoing.piece.sequence + 1 => {
                outgoing.read_on(self.config.piece.bytes as usize)?;
            }
            (_, None) => self.end_transfer(transfer, true),
            _ => {}
        }
        Ok(())
    }

    fn end_transfer(&mut self, transfer: u64, was_answered: bool) {
        let Some(Outgoing { to, piece, .. }) = self.transfers.outgoing.remove(&transfer) else {
            return;
        };
        self.out.wanted.remove(&(piece.group, to));
        if let Some(replica) = self.replicas.get_mut(&piece.group) {
            replica.core.report_snapshot(to, was_answered);
        }
    }

    pub(super) fn on_piece(
        &mut self,
        now: Instant,
        from: NodeId,
        piece: Piece,
    ) -> Result<(), StopReason> {
        let (transfer, key) = (piece.transfer, (from, piece.transfer));
        let next = self.stage(now, key, piece)?;
        if next.is_none()
            && let Some(incoming) = self.transfers.incoming.remove(&key)
        {
            self.discard(incoming.shelf);
        }
        self.out.send(from, Message::Ack { transfer, next });
        Ok(())
    }

    /// Which piece is wanted after this one.
    fn stage(
        &mut self,
        now: Instant,
        key: (NodeId, u64),
        piece: Piece,
    ) -> Result<Option<u64>, StopReason> {
        let Piece { group, term, applied, membership, .. } = piece;
        if self.is_full || !self.fits(group, &membership) || !self.needs(group, applied) {
            return Ok(None);
        }
        if piece.sequence == 0 && self.transfers.incoming.len() < MAX_INCOMING {
            let shelf = Shelf(self.next_number());
            self.transfers.incoming.entry(key).or_insert(Incoming { shelf, next: 0, heard: now });
        }
        let Some(incoming) = self.transfers.incoming.get_mut(&key) else { return Ok(None) };
        if piece.sequence != incoming.next {
            return Ok(Some(incoming.next));
        }
        let (shelf, prefix) = (incoming.shelf, incoming.shelf.prefix());
        let mut batch = WriteBatch::default();
        shelf.mark(&mut batch);
        for (key, value) in piece.pairs {
            batch.put(Space::Data, [&prefix[..], &key].concat(), value);
        }
        if !had_room(self.engine.write(batch))? {
            return Ok(None);
        }
        (incoming.next, incoming.heard) = (piece.sequence + 1, now);
        if !piece.is_last {
            return Ok(Some(incoming.next));
        }
        if self.install(group, shelf, term, applied, membership)? {
            self.transfers.incoming.remove(&key);
        }
        Ok(None)
    }
}

impl Outgoing {
    /// Makes the next piece, of about so many bytes.
    fn read_on(&mut self, most: usize) -> Result<(), EngineError> {
        let (from, end) = (self.next_key.clone(), self.shelf.end());
        let (piece, mut bytes) = (&mut self.piece, 0);
        piece.pairs.clear();
        (piece.sequence, piece.is_last) = (piece.sequence + 1, true);
        (self.sends, self.send_at) = (0, Instant::ZERO);
        self.view.scan(Space::Data, &from, Some(&end), &mut |key, value| {
            let key = Bytes::copy_from_slice(key);
            if bytes >= most {
                (self.next_key, piece.is_last) = (key, false);
                return ControlFlow::Break(());
            }
            bytes += key.len() + value.len();
            piece.pairs.push((key.slice(end.len()..), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        })
    }
}

/// States that one node sends at a time, and that it receives.
const MAX_OUTGOING: usize = 4;
const MAX_INCOMING: usize = 32;

const SEND_AGAIN_AFTER: Duration = Duration::from_millis(500);
const MAX_SENDS: u32 = 20;
