//! Pending writes. Each is queued until there is a leader, proposed or forwarded, and answered when its
//! entry is applied here.
//!
//! A write that was never sent did not happen (`NoLeader`). One that was sent may have happened if its
//! leader is gone (`LeaderChanged`) or does not respond (`TimedOut`). No write is sent twice.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::limits::{MAX_ENTRY_BYTES, MAX_WAITING_PROPOSALS};
use synod_base::{Instant, LeaseId, NodeId, ProposalId, Term, Wire};
use synod_consensus::{ProposeError, Role};
use synod_state::kv::Command;

use crate::frame::Frame;
use crate::item::{self, ChangeOp, Item};
use crate::node::Node;
use crate::queue::{ITEM_OVERHEAD_BYTES, Queue, Queued, Source};
use crate::request::{RequestError, RequestToken};

/// Bytes of items that wait to be proposed or forwarded; a write more is refused as overload.
const MAX_QUEUED_BYTES: usize = 64 * 1024 * 1024;

/// Bytes of items per forwarded frame.
const FORWARD_FRAME_BYTES: usize = MAX_ENTRY_BYTES;

#[derive(Debug)]
struct Waiter {
    token: RequestToken,
    deadline: Instant,
    /// Set for the leader's own removal, which the next leader proposes.
    outlives_leader: bool,
}

/// All proposals of one node that are not finished.
#[derive(Debug)]
pub struct Proposals {
    node: NodeId,
    start_number: u32,
    counter: u64,
    queue: Queue,
    /// Clients' proposals by counter; deadlines ascend with it.
    waiting: BTreeMap<u64, Waiter>,
    /// Own proposals up to this counter have been proposed or forwarded.
    sent_through: u64,
}

impl Proposals {
    #[must_use]
    pub fn new(node: NodeId, start_number: u32) -> Self {
        Proposals {
            node,
            start_number,
            counter: 0,
            queue: Queue::default(),
            waiting: BTreeMap::new(),
            sent_through: 0,
        }
    }

    /// A client's write; `grants` names the lease if it is a grant.
    pub fn push(
        &mut self,
        token: RequestToken,
        deadline: Instant,
        item: Bytes,
        grants: Option<LeaseId>,
    ) -> Result<(), RequestError> {
        if self.waiting.len() >= MAX_WAITING_PROPOSALS || !self.has_room_for(&item) {
            return Err(RequestError::Overloaded);
        }
        let id = self.next_id();
        self.waiting.insert(id.counter, Waiter { token, deadline, outlives_leader: false });
        self.queue.push(Queued { id, item, source: Source::Own, grants });
        Ok(())
    }

    /// Queues an item of the node itself, for which no client waits.
    pub fn push_own(&mut self, item: Bytes) {
        let id = self.next_id();
        self.queue.push(Queued { id, item, source: Source::Own, grants: None });
    }

    /// Queues the revoke of an expired lease.
    pub fn push_expiry(&mut self, item: Bytes) {
        let id = self.next_id();
        self.queue.push(Queued { id, item, source: Source::Expiry, grants: None });
    }

    /// Queues a follower's proposal, which is valid only for this leader and term.
    pub fn push_forwarded(
        &mut self,
        id: ProposalId,
        item: Bytes,
        grants: Option<LeaseId>,
    ) -> Result<(), RequestError> {
        if self.queue.len() >= MAX_WAITING_PROPOSALS || !self.has_room_for(&item) {
            return Err(RequestError::Overloaded);
        }
        self.queue.push(Queued { id, item, source: Source::Forwarded, grants });
        Ok(())
    }

    /// A client's membership change: waits like a write, but its entry is made elsewhere, perhaps by the next
    /// leader.
    pub fn wait_for_change(
        &mut self,
        token: RequestToken,
        deadline: Instant,
        outlives_leader: bool,
    ) -> Result<ProposalId, RequestError> {
        if self.waiting.len() >= MAX_WAITING_PROPOSALS {
            return Err(RequestError::Overloaded);
        }
        let id = self.next_id();
        self.waiting.insert(id.counter, Waiter { token, deadline, outlives_leader });
        Ok(id)
    }

    /// A membership change has been proposed.
    pub fn change_sent(&mut self, id: ProposalId) {
        self.mark_sent(std::iter::once(id));
    }

    /// Completes a proposal, and returns the local request that waits for it.
    pub fn finish(&mut self, id: ProposalId) -> Option<RequestToken> {
        if id.node != self.node || id.start_number != self.start_number {
            return None;
        }
        self.waiting.remove(&id.counter).map(|waiter| waiter.token)
    }

    /// The leader or the term changed: everything sent is uncertain.
    pub fn on_leadership_change(&mut self) -> Vec<(RequestToken, RequestError)> {
        self.queue.retain(|queued| queued.source == Source::Own);
        self.waiting
            .extract_if(..=self.sent_through, |_, waiter| !waiter.outlives_leader)
            .map(|(_, waiter)| (waiter.token, RequestError::LeaderChanged))
            .collect()
    }

    pub fn take_overdue(&mut self, now: Instant) -> Vec<(RequestToken, RequestError)> {
        let mut overdue = Vec::new();
        let mut unsent = BTreeSet::new();
        while let Some(first) = self.waiting.first_entry() {
            if first.get().deadline > now {
                break;
            }
            let (counter, waiter) = first.remove_entry();
            if counter <= self.sent_through {
                overdue.push((waiter.token, RequestError::TimedOut));
            } else {
                unsent.insert(counter);
                overdue.push((waiter.token, RequestError::NoLeader));
            }
        }
        if !unsent.is_empty() {
            self.queue.retain(|q| q.source != Source::Own || !unsent.contains(&q.id.counter));
        }
        overdue
    }

    /// Removes all proposals when the node stops.
    pub fn take_all(&mut self) -> Vec<RequestToken> {
        self.queue = Queue::default();
        std::mem::take(&mut self.waiting).into_values().map(|waiter| waiter.token).collect()
    }

    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.waiting.is_empty()
    }

    fn has_room_for(&self, item: &Bytes) -> bool {
        self.queue.bytes() + item.len() <= MAX_QUEUED_BYTES
    }

    pub fn next_id(&mut self) -> ProposalId {
        self.counter += 1;
        ProposalId { node: self.node, start_number: self.start_number, counter: self.counter }
    }

    /// Skips expiries, because they overtake proposals with lower counters.
    fn mark_queued_sent(&mut self, taken: &[Queued]) {
        self.mark_sent(taken.iter().filter(|q| q.source != Source::Expiry).map(|q| q.id));
    }

    fn mark_sent(&mut self, ids: impl Iterator<Item = ProposalId>) {
        for id in ids {
            if id.node == self.node && id.start_number == self.start_number {
                self.sent_through = self.sent_through.max(id.counter);
            }
        }
    }
}

/// What a turn proposes, and a follower accepts in one frame, while the engine is behind.
pub(crate) const BYTES_WHILE_BEHIND: usize = 64 * 1024;

impl Node {
    /// Proposes or forwards what is queued.
    pub(crate) fn propose(&mut self, _now: Instant) {
        if self.consensus.proposals.queue.is_empty() {
            return;
        }
        if self.consensus.view.role == Role::Leader {
            if !self.groups.is_paused() {
                self.propose_here();
            }
        } else if self.consensus.view.leader != NodeId::NONE
            && self.consensus.view.leader != self.config.node
        {
            self.forward_to(self.consensus.view.leader);
        }
    }

    /// Proposals that a follower forwarded.
    pub(crate) fn on_forwarded(
        &mut self,
        from: NodeId,
        term: Term,
        items: Vec<(ProposalId, Bytes)>,
    ) {
        if self.consensus.view.role != Role::Leader || term != self.consensus.view.term {
            return;
        }
        if self.on_offer(from, &items) {
            return;
        }
        let mut refused = Vec::new();
        for (id, bytes) in items {
            // What does not decode must never become an entry: every replica would stop on it.
            let Ok(item) = Item::from_bytes(bytes.clone()) else { continue };
            if !self.consensus.duplicates.first_time(id) {
                continue;
            }
            let taken = match item {
                Item::Change(ChangeOp::Remove(node)) if node == from => {
                    self.on_self_removal_request(id, node);
                    continue;
                }
                Item::Change(op) => self.propose_change(id, op),
                // An older follower checks no limits, and the entry could crash it. The protocol
                // has no rejection for this, so its client gets a timeout.
                Item::Auth(_, command) if !self.state.auth.is_within_limits(&command) => continue,
                Item::PeerUrls { member, peer_urls }
                    if self.check_urls_fit(&peer_urls, member).is_err() =>
                {
                    Err(RequestError::MemberUrlInvalid)
                }
                Item::Kv(command) | Item::KvBy(_, command) => {
                    self.check_room_for_forwarded(&command).and_then(|()| {
                        self.consensus.proposals.push_forwarded(id, bytes, granted_lease(&command))
                    })
                }
                _ => self.consensus.proposals.push_forwarded(id, bytes, None),
            };
            if let Err(error) = taken {
                refused.push((id, error));
            }
        }
        if !refused.is_empty() {
            self.send_frame(from, &Frame::Refuse { items: refused });
        }
    }

    /// The leader did not take these proposals of this node, and never will.
    pub(crate) fn on_refused(&mut self, items: Vec<(ProposalId, RequestError)>) {
        for (id, error) in items {
            if let Some(token) = self.consensus.proposals.finish(id) {
                self.reply(token, Err(error));
            }
        }
    }

    /// Large entries wait meanwhile, because the event loop does not wait for the engine.
    pub(crate) fn is_engine_behind(&self) -> bool {
        self.state.engine.is_behind(synod_storage::engine::Space::History)
    }

    fn propose_here(&mut self) {
        // Take only as much as the core accepts, so that nothing is packed in vain.
        let limit = if self.is_engine_behind() { BYTES_WHILE_BEHIND } else { usize::MAX };
        let room = self.consensus.core.proposal_room().min(limit);
        let taken = self.consensus.proposals.queue.take_front(room);
        if taken.is_empty() {
            return;
        }
        let items: Vec<_> = taken.iter().map(|q| (q.id, q.item.clone())).collect();
        match self.consensus.core.propose(item::pack(&items)) {
            Ok(()) => {
                self.consensus.proposals.mark_queued_sent(&taken);
                for queued in taken {
                    if let Some(lease) = queued.grants {
                        self.state.lease_clock.hold(lease, queued.id);
                    }
                }
            }
            // Nothing was appended. The items wait for a later turn or leader, until their deadline.
            Err(
                ProposeError::Overloaded | ProposeError::Transferring | ProposeError::NotLeader,
            ) => self.consensus.proposals.queue.put_back(taken),
        }
    }

    fn forward_to(&mut self, leader: NodeId) {
        let term = self.consensus.view.term;
        let taken = self.consensus.proposals.queue.take_front(usize::MAX);
        self.consensus.proposals.mark_queued_sent(&taken);
        let mut items = Vec::new();
        let mut bytes = 0;
        for queued in taken {
            if bytes + queued.item.len() > FORWARD_FRAME_BYTES && !items.is_empty() {
                let items = std::mem::take(&mut items);
                self.send_frame(leader, &Frame::Propose { term, items });
                bytes = 0;
            }
            bytes += queued.item.len() + ITEM_OVERHEAD_BYTES;
            items.push((queued.id, queued.item));
        }
        self.send_frame(leader, &Frame::Propose { term, items });
    }

    /// Sends proposals to the leader of `term`.
    pub(crate) fn forward(&mut self, leader: NodeId, term: Term, items: Vec<(ProposalId, Bytes)>) {
        self.consensus.proposals.mark_sent(items.iter().map(|(id, _)| *id));
        self.send_frame(leader, &Frame::Propose { term, items });
    }
}

/// The lease that a command grants.
pub(crate) fn granted_lease(command: &Command) -> Option<LeaseId> {
    match command {
        Command::LeaseGrant { id, .. } => Some(*id),
        _ => None,
    }
}
