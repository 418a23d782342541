//! Membership changes and leader transfers: validating, proposing and applying them.
//!
//! A change is validated twice: by the node that received it, against its local state, so that the client
//! gets a precise error, and by the leader when it creates the entry. The leader proposes one change at a
//! time, so what it validated is what every replica applies.

use synod_base::address::{self, host_and_port};
use synod_base::{Decoder, Encoder, Entry, Instant, LogIndex, NodeId, ProposalId, Wire};
use synod_consensus::{MemberChange, MembershipChange, Role};

use crate::effects::StopReason;
use crate::frame::Frame;
use crate::item::{ChangeOp, Item};
use crate::member::Member;
use crate::node::Node;
use crate::request::{Request, RequestError, RequestToken, Response};
use crate::version::Goal;

/// A learner may be promoted once it has this share of the leader's log (etcd's rule: 90 %).
const LEARNER_READY_PERCENT: u64 = 90;

/// Clients that wait for leadership to move; one more is refused.
const MAX_LEADER_TRANSFERS: usize = 64;

/// Peer URLs of one member together, in bytes. A node names its URL in the peer handshake, which
/// has at most 4 KiB; with a longer one, no peer would accept its connections.
const MAX_MEMBER_URL_BYTES: usize = 3 * 1024;

/// Peer URLs of all members together, in bytes. The member list is one storage engine value, and
/// a joining member receives it in one answer of at most 256 KiB.
const MAX_CLUSTER_URL_BYTES: usize = 64 * 1024;

/// A client waits until `to` leads.
#[derive(Debug)]
pub(crate) struct LeaderTransfer {
    pub token: RequestToken,
    pub to: NodeId,
    pub deadline: Instant,
}

impl Node {
    /// Handles a client's membership change or leader transfer.
    pub(crate) fn change_members(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        request: Request,
    ) -> Result<(), RequestError> {
        let op = match request {
            Request::MemberAdd { peer_urls, learner } => {
                let id = self.new_member_id();
                let (peer_urls, is_learner) = (address::urls(&peer_urls), learner);
                ChangeOp::Add(Member { id, peer_urls, is_learner, ..Member::default() })
            }
            Request::MemberRemove { id } => ChangeOp::Remove(id),
            Request::MemberPromote { id } => ChangeOp::Promote(id),
            Request::MemberUpdate { id, peer_urls } => {
                self.check_known(id)?;
                let peer_urls = address::urls(&peer_urls);
                check_urls(&peer_urls)?;
                self.check_urls_fit(&peer_urls, id)?;
                self.check_urls_free(&peer_urls, id)?;
                let item = Item::PeerUrls { member: id, peer_urls }.to_bytes();
                return self.consensus.proposals.push(token, deadline, item, None);
            }
            Request::MoveLeader { to } => return self.move_leader(deadline, token, to),
            Request::SetConsensus(protocol) => {
                return self.start_poll(token, Goal::SetProtocol(protocol));
            }
            Request::FinishUpgrade => return self.start_poll(token, Goal::StoreFormat),
            _ => return Err(RequestError::MemberNotFound),
        };
        self.submit_change(deadline, token, op)
    }

    /// Validates a change, and proposes it or forwards it to the leader.
    pub(crate) fn submit_change(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        op: ChangeOp,
    ) -> Result<(), RequestError> {
        self.check_change(&op)?;
        self.check_steady(&op)?;
        let leads = self.consensus.view.role == Role::Leader;
        if leads && self.consensus.change_in_progress.is_some() {
            return Err(RequestError::ChangeInProgress);
        }
        if self.consensus.view.leader == NodeId::NONE {
            return Err(RequestError::NoLeader);
        }
        let removes_leader = op == ChangeOp::Remove(self.consensus.view.leader);
        let id = self.consensus.proposals.wait_for_change(token, deadline, removes_leader)?;
        if leads {
            if let Err(error) = self.propose_change(id, op) {
                self.consensus.proposals.finish(id);
                return Err(error);
            }
        } else {
            let item = Item::Change(op).to_bytes();
            self.forward(self.consensus.view.leader, self.consensus.view.term, vec![(id, item)]);
        }
        Ok(())
    }

    /// On the leader: validates the change again and proposes it.
    pub(crate) fn propose_change(
        &mut self,
        id: ProposalId,
        op: ChangeOp,
    ) -> Result<(), RequestError> {
        if self.consensus.change_in_progress.is_some() {
            return Err(RequestError::ChangeInProgress);
        }
        self.check_change(&op)?;
        if op == ChangeOp::Remove(self.config.node) {
            self.defer_own_removal(id, op);
            return Ok(());
        }
        let change = match &op {
            ChangeOp::Add(member) if member.is_learner => MemberChange::AddLearner(member.id),
            ChangeOp::Add(member) => MemberChange::AddVoter(member.id),
            ChangeOp::Promote(node) => MemberChange::AddVoter(*node),
            ChangeOp::Remove(node) => MemberChange::Remove(*node),
            ChangeOp::SetProtocol(protocol) => MemberChange::SetProtocol(*protocol),
        };
        let mut context = Encoder::new();
        id.put(&mut context);
        op.put(&mut context);
        let change = MembershipChange { changes: vec![change], context: context.into_bytes() };
        match self.consensus.core.propose_change(&change) {
            Ok(()) => {
                self.consensus.proposals.change_sent(id);
                let index = self.consensus.core.status().last_index;
                self.consensus.change_in_progress = Some((index, self.consensus.view.term, id));
                Ok(())
            }
            // Appended nowhere: this node no longer leads, or hands leadership over.
            Err(_) => Err(RequestError::ChangeInProgress),
        }
    }

    /// A leader does not remove itself: it would stop before the others know that the entry is committed,
    /// and of two voters the one that stays would then need the vote of the one that is gone. The next
    /// leader removes it.
    fn defer_own_removal(&mut self, id: ProposalId, op: ChangeOp) {
        let until = self.io.now + self.config.timing.request_timeout;
        self.consensus.own_removal = Some((id, op, until));
    }

    /// Transfers leadership, then forwards this node's removal to the new leader.
    pub(crate) fn advance_own_removal(&mut self) {
        self.consensus.own_removal.take_if(|(_, _, until)| *until <= self.io.now);
        let Some((id, op, _)) = &self.consensus.own_removal else { return };
        if self.consensus.view.role == Role::Leader {
            let mut progress = self.consensus.core.progress();
            progress.retain(|p| {
                self.state.applied.membership.voters.contains(&p.node) && self.is_alive(p.node)
            });
            if let Some(transferee) = progress.iter().max_by_key(|p| p.matched) {
                self.consensus.core.transfer_leader(transferee.node);
            }
        } else if self.consensus.view.leader != NodeId::NONE && self.has_commit_of_this_term() {
            let items = vec![(*id, Item::Change(op.clone()).to_bytes())];
            self.consensus.own_removal = None;
            self.forward(self.consensus.view.leader, self.consensus.view.term, items);
        }
    }

    /// Until then a new leader may only probe this node, and remove it without sending it that entry.
    fn has_commit_of_this_term(&self) -> bool {
        let core = &self.consensus.core;
        core.term_at(core.status().commit_index) == Some(self.consensus.view.term)
    }

    /// On the leader: a member has forwarded its own removal. Right after a transfer, the other voters
    /// may not have responded to this leader yet, so they get an election timeout to do so.
    pub(crate) fn on_self_removal_request(&mut self, id: ProposalId, node: NodeId) {
        match self.propose_change(id, ChangeOp::Remove(node)) {
            Ok(()) => {}
            Err(RequestError::NotEnoughMembers) if self.consensus.deferred_removal.is_none() => {
                let until = self.io.now + self.config.timing.election_timeout();
                self.consensus.deferred_removal = Some((id, node, until));
            }
            Err(error) => self.refuse_change(id, error),
        }
    }

    /// Proposes the deferred removal once enough voters have responded, or rejects it at its deadline.
    pub(crate) fn resolve_deferred_removal(&mut self) {
        let Some((id, node, until)) = self.consensus.deferred_removal else { return };
        if self.has_quorum_without(node) || until <= self.io.now {
            self.consensus.deferred_removal = None;
            if let Err(error) = self.propose_change(id, ChangeOp::Remove(node)) {
                self.refuse_change(id, error);
            }
        }
    }

    /// Consensus rejects a change by putting a normal entry in its place. Reports that to the requester.
    pub(crate) fn fail_rejected_change(&mut self, entry: &Entry) {
        let Some((index, term, id)) = self.consensus.change_in_progress else { return };
        if (index, term) != (entry.index, entry.term) {
            return;
        }
        self.consensus.change_in_progress = None;
        self.refuse_change(id, RequestError::ChangeInProgress);
    }

    /// Sends the error to the node whose client waits, which need not be the one that forwarded the
    /// change.
    fn refuse_change(&mut self, id: ProposalId, error: RequestError) {
        let items = vec![(id, error)];
        if id.node == self.config.node {
            self.on_refused(items);
        } else {
            self.send_frame(id.node, &Frame::Refuse { items });
        }
    }

    /// Applies a committed membership entry.
    pub(crate) fn apply_change(&mut self, entry: &Entry) {
        self.consensus
            .change_in_progress
            .take_if(|(index, term, _)| (*index, *term) == (entry.index, entry.term));
        let change = match MembershipChange::decode(&mut Decoder::new(entry.payload.clone())) {
            Ok(change) => change,
            Err(error) => return self.stop_on_entry(entry, &error),
        };
        let membership = self.consensus.core.apply_change(&change);
        self.voters.on_membership_change(self.io.now, &self.state.applied.membership, &membership);
        self.state.applied.set_membership(membership);
        let mut finished = None;
        // An empty context: a voter is demoted, or consensus itself leaves a joint configuration.
        if !change.context.is_empty() {
            match <(ProposalId, ChangeOp)>::from_bytes(change.context) {
                Ok((id, op)) => {
                    let subject = self.record_change(op);
                    finished = Some((id, subject));
                }
                Err(error) => return self.stop_on_entry(entry, &error),
            }
        }
        self.state.has_unsaved_members = true;
        self.consensus.members_changed = true;
        // A node that restarted with the old membership could need the vote of a member that is gone. See
        // `membership_gate.rs`.
        self.consensus.members_changed_at = entry.index;
        self.state.persist_now = true;
        if let Some((id, subject)) = finished
            && let Some(token) = self.consensus.proposals.finish(id)
        {
            let response = match change.changes[..] {
                [MemberChange::SetProtocol(protocol)] => Response::Consensus(protocol),
                _ => Response::Members { members: self.members(), subject },
            };
            self.reply(token, Ok((self.header(), response)));
        }
        let me = self.config.node;
        if !self.state.applied.membership.contains(me)
            && !self.state.applied.members.contains_key(&me)
        {
            self.stop(StopReason::Removed);
        }
    }

    /// Names and addresses that arrived as ordinary items.
    pub(crate) fn apply_member_item(&mut self, id: ProposalId, item: Item) {
        let member = match &item {
            Item::Attributes { member, .. } | Item::PeerUrls { member, .. } => *member,
            _ => return,
        };
        let known = self.state.applied.members.get_mut(&member);
        let found = known.is_some();
        if let Some(known) = known {
            match item {
                Item::Attributes { name, client_urls, .. } => {
                    known.name = name;
                    known.client_urls = client_urls;
                }
                Item::PeerUrls { peer_urls, .. } => known.peer_urls = peer_urls,
                _ => {}
            }
            self.state.has_unsaved_members = true;
            self.consensus.members_changed = true;
        }
        if let Some(token) = self.consensus.proposals.finish(id) {
            let subject = self.state.applied.members.get(&member).cloned();
            let response = Response::Members { members: self.members(), subject };
            let header = self.header();
            let reply =
                if found { Ok((header, response)) } else { Err(RequestError::MemberNotFound) };
            self.reply(token, reply);
        }
    }

    /// Makes the node keep its entry in the member list at these peer URLs, to which it has moved.
    pub fn set_peer_urls(&mut self, peer_urls: Vec<String>) {
        self.consensus.moved_to = Some(peer_urls);
    }

    /// Tells the others this node's name and addresses, if they do not know them yet.
    pub(crate) fn publish_attributes(&mut self) {
        let me = self.config.node;
        let Some(known) = self.state.applied.members.get(&me) else {
            // This node has not yet applied its own addition.
            return;
        };
        let (name, client_urls) = (self.config.name.clone(), self.config.client_urls.clone());
        if known.name != name || known.client_urls != client_urls {
            let item = Item::Attributes { member: me, name, client_urls };
            self.consensus.proposals.push_own(item.to_bytes());
        }
        // Another member may still be listed at these URLs, because members can swap their addresses.
        if let Some(peer_urls) = self.consensus.moved_to.clone().filter(|to| *to != known.peer_urls)
        {
            self.consensus.proposals.push_own(Item::PeerUrls { member: me, peer_urls }.to_bytes());
        }
    }

    fn check_change(&self, op: &ChangeOp) -> Result<(), RequestError> {
        match op {
            ChangeOp::Add(member) => {
                check_urls(&member.peer_urls)?;
                self.check_urls_fit(&member.peer_urls, member.id)?;
                self.check_urls_free(&member.peer_urls, member.id)?;
                if self.state.applied.members.contains_key(&member.id) {
                    return Err(RequestError::MemberExists);
                }
                Ok(())
            }
            ChangeOp::Remove(node) => {
                self.check_known(*node)?;
                let voters = &self.state.applied.membership.voters;
                let is_needed = voters.contains(node) && !self.has_quorum_without(*node);
                // In a large cluster, only the leader hears from all members, and it checks again.
                let has_replicas = (self.groups.known_to_have_replicas(self.io.now, *node))
                    .unwrap_or(self.consensus.view.role == Role::Leader);
                if is_needed || has_replicas {
                    return Err(RequestError::NotEnoughMembers);
                }
                Ok(())
            }
            ChangeOp::Promote(node) => {
                self.check_known(*node)?;
                if !self.state.applied.membership.learners.contains(node) {
                    return Err(RequestError::NotLearner);
                }
                self.check_caught_up(*node)
            }
            ChangeOp::SetProtocol(_) => Ok(()),
        }
    }

    /// Checks that the voters have been connected for `Rules::steady_for`. As in etcd, only the node that
    /// received the request checks, because every member is connected to all others.
    fn check_steady(&self, op: &ChangeOp) -> Result<(), RequestError> {
        let wanted = self.config.rules.steady_for;
        let voters = &self.state.applied.membership.voters;
        let connected = |id: &NodeId| {
            *id == self.config.node
                || self.io.connected.get(id).is_some_and(|at| *at + wanted <= self.io.now)
        };
        let steady = voters.iter().filter(|id| connected(id)).count();
        let is_steady = match op {
            _ if wanted.is_zero() => true,
            ChangeOp::Add(_) => steady == voters.len(),
            // Removing a disconnected member does not weaken the group.
            ChangeOp::Remove(node) => {
                let is_there = *node == self.config.node || self.io.connected.contains_key(node);
                !voters.contains(node) || !is_there || steady > voters.len().div_ceil(2)
            }
            ChangeOp::Promote(_) | ChangeOp::SetProtocol(_) => true,
        };
        if is_steady { Ok(()) } else { Err(RequestError::Unsteady) }
    }

    /// Whether other voters remain and, if this node leads, a majority of them is alive.
    fn has_quorum_without(&self, voter: NodeId) -> bool {
        let others = self.state.applied.membership.voters.iter().filter(|id| **id != voter);
        let count = others.clone().count();
        let leads = self.consensus.view.role == Role::Leader;
        let alive = others.filter(|id| !leads || self.is_alive(**id)).count();
        count > 0 && alive > count / 2
    }

    /// Only the leader knows a learner's progress, so the check passes on other nodes.
    fn check_caught_up(&self, learner: NodeId) -> Result<(), RequestError> {
        if self.consensus.view.role != Role::Leader {
            return Ok(());
        }
        let progress = self.consensus.core.progress().into_iter().find(|p| p.node == learner);
        let matched = progress.map_or(LogIndex(0), |progress| progress.matched);
        if self.has_caught_up(matched) { Ok(()) } else { Err(RequestError::LearnerNotReady) }
    }

    pub(crate) fn has_caught_up(&self, matched: LogIndex) -> bool {
        matched.0 * 100 >= self.consensus.core.status().last_index.0 * LEARNER_READY_PERCENT
    }

    fn check_known(&self, node: NodeId) -> Result<(), RequestError> {
        let known = self.state.applied.members.contains_key(&node);
        if known { Ok(()) } else { Err(RequestError::MemberNotFound) }
    }

    /// Whether these are short enough to be the peer URLs of this member. Shorter URLs than it has
    /// now always fit into the member list.
    pub(crate) fn check_urls_fit(&self, urls: &[String], id: NodeId) -> Result<(), RequestError> {
        let bytes = |urls: &[String]| urls.iter().map(String::len).sum::<usize>();
        if bytes(urls) > MAX_MEMBER_URL_BYTES {
            return Err(RequestError::MemberUrlInvalid);
        }
        let members = &self.state.applied.members;
        let total: usize = members.values().map(|member| bytes(&member.peer_urls)).sum();
        let replaced = members.get(&id).map_or(0, |member| bytes(&member.peer_urls));
        let added = bytes(urls).saturating_sub(replaced);
        if added > 0 && total + added > MAX_CLUSTER_URL_BYTES {
            return Err(RequestError::TooLarge);
        }
        Ok(())
    }

    fn check_urls_free(&self, urls: &[String], except: NodeId) -> Result<(), RequestError> {
        let taken = |url: &String| {
            self.state.applied.members.values().any(|member| {
                member.id != except
                    && member.peer_urls.iter().any(|u| host_and_port(u) == host_and_port(url))
            })
        };
        if urls.iter().any(taken) { Err(RequestError::MemberExists) } else { Ok(()) }
    }

    /// Updates the member table, and returns the affected member.
    fn record_change(&mut self, op: ChangeOp) -> Option<Member> {
        let subject = match op {
            ChangeOp::Add(member) => {
                self.state.applied.members.insert(member.id, member.clone());
                Some(member)
            }
            ChangeOp::Remove(node) => self.state.applied.members.remove(&node),
            ChangeOp::SetProtocol(_) => None,
            ChangeOp::Promote(node) => {
                let member = self.state.applied.members.get_mut(&node)?;
                member.is_learner = false;
                Some(member.clone())
            }
        };
        if let Some(gone) =
            subject.as_ref().filter(|m| !self.state.applied.members.contains_key(&m.id))
        {
            self.consensus.outgoing.remove(&gone.id);
            self.consensus.catching_up.remove(&gone.id);
        }
        subject
    }

    fn new_member_id(&mut self) -> NodeId {
        loop {
            let id = NodeId(self.io.rng.u64(1..));
            if !self.state.applied.members.contains_key(&id) {
                return id;
            }
        }
    }

    fn move_leader(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        to: NodeId,
    ) -> Result<(), RequestError> {
        if self.consensus.view.role != Role::Leader {
            return Err(RequestError::NotLeader);
        }
        if !self.state.applied.membership.voters.contains(&to) {
            return Err(RequestError::BadTransferee);
        }
        if self.consensus.leader_transfers.len() >= MAX_LEADER_TRANSFERS {
            return Err(RequestError::Overloaded);
        }
        self.consensus.core.transfer_leader(to);
        self.consensus.leader_transfers.push(LeaderTransfer { token, to, deadline });
        Ok(())
    }

    /// Answers the transfer requests whose transferee now leads.
    pub(crate) fn finish_leader_transfers(&mut self) {
        let leader = self.consensus.view.leader;
        for moved in
            self.consensus.leader_transfers.extract_if(.., |m| m.to == leader).collect::<Vec<_>>()
        {
            self.on_explicit_leader();
            self.reply(moved.token, Ok((self.header(), Response::Moved)));
        }
    }

    pub(crate) fn take_overdue_leader_transfers(&mut self, now: Instant) -> Vec<RequestToken> {
        self.consensus
            .leader_transfers
            .extract_if(.., |m| m.deadline <= now)
            .map(|m| m.token)
            .collect()
    }
}

fn check_urls(urls: &[String]) -> Result<(), RequestError> {
    let valid = |url: &String| {
        host_and_port(url)
            .rsplit_once(':')
            .is_some_and(|(hostname, port)| !hostname.is_empty() && port.parse::<u16>().is_ok())
    };
    if urls.is_empty() || !urls.iter().all(valid) {
        return Err(RequestError::MemberUrlInvalid);
    }
    Ok(())
}
