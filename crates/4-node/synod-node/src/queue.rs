//! The queue of items that wait to be proposed or forwarded.
//!
//! Lease expiries go first. An expired lease is older than any lease that a queued grant would create,
//! and a revoke behind such a grant would hit the new lease.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_base::{LeaseId, ProposalId};

/// Where a queued item comes from, which decides what becomes of it when leadership changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    /// A client of this node, or the node itself: waits for the next leader.
    Own,
    /// Another node, for this leader and term only: dropped.
    Forwarded,
    /// The lease clock of this leader: dropped, the next leader has its own.
    Expiry,
}

#[derive(Debug)]
pub struct Queued {
    pub id: ProposalId,
    /// Its encoding (`item.rs`).
    pub item: Bytes,
    pub source: Source,
    /// The lease that it grants, if it is a grant.
    pub grants: Option<LeaseId>,
}

/// All items of a node that are neither proposed nor forwarded.
#[derive(Debug, Default)]
pub struct Queue {
    items: VecDeque<Queued>,
    /// The total size of the encoded items.
    bytes: usize,
}

impl Queue {
    /// Adds an item: an expiry in front, anything else behind.
    pub fn push(&mut self, queued: Queued) {
        self.bytes += queued.item.len();
        match queued.source {
            Source::Expiry => self.items.push_front(queued),
            Source::Own | Source::Forwarded => self.items.push_back(queued),
        }
    }

    /// Takes as many items from the front as fit into `room` bytes of payload.
    pub fn take_front(&mut self, mut room: usize) -> Vec<Queued> {
        let mut taken = Vec::new();
        while let Some(first) = self.items.front() {
            let cost = first.item.len() + ITEM_OVERHEAD_BYTES;
            if cost > room {
                break;
            }
            room -= cost;
            self.bytes -= first.item.len();
            taken.extend(self.items.pop_front());
        }
        taken
    }

    /// Returns items that could not be proposed to the front, in their original order.
    pub fn put_back(&mut self, taken: Vec<Queued>) {
        for queued in taken.into_iter().rev() {
            self.bytes += queued.item.len();
            self.items.push_front(queued);
        }
    }

    pub fn retain(&mut self, keep: impl FnMut(&Queued) -> bool) {
        self.items.retain(keep);
        self.bytes = self.items.iter().map(|queued| queued.item.len()).sum();
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn len(&self) -> usize {
        self.items.len()
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }
}

/// What an item costs in an entry beside its own bytes, at most.
pub const ITEM_OVERHEAD_BYTES: usize = 32;
