//! Changes the coordination group's consensus protocol, once every member has confirmed that it can follow.
//!
//! An older version would stop at the change's log entry. So the node that was asked first polls all members,
//! and then submits a membership change. The poll and its response are `Refuse` frames that refuse nothing.
//! Older versions ignore them, and therefore cannot be told apart from members that are down.

use std::collections::BTreeSet;

use synod_base::{ConsensusProtocol, Instant, NodeId, ProposalId};

use crate::frame::Frame;
use crate::item::ChangeOp;
use crate::node::Node;
use crate::request::{RequestError, RequestToken, Response, UnconfirmedMembers};

/// A requested change that waits for confirmations.
pub(crate) struct VersionPoll {
    pub token: RequestToken,
    protocol: ConsensusProtocol,
    /// Random, so that a response to an earlier poll does not count.
    number: u64,
    confirmed: BTreeSet<NodeId>,
    send_at: Instant,
    deadline: Instant,
}

impl Node {
    /// The protocol that this node's replica of the coordination group runs.
    #[must_use]
    pub fn protocol(&self) -> ConsensusProtocol {
        self.consensus.core.protocol()
    }

    /// Called behind a read barrier, so the applied membership is current.
    pub(crate) fn change_protocol(
        &mut self,
        token: RequestToken,
        protocol: ConsensusProtocol,
    ) -> Result<(), RequestError> {
        if self.consensus.version_poll.is_some() {
            return Err(RequestError::ChangeInProgress);
        }
        let stored = self.state.applied.membership.epoch.protocol;
        if stored == protocol && self.consensus.core.protocol() == protocol {
            self.reply(token, Ok((self.header(), Response::Consensus(protocol))));
            return Ok(());
        }
        self.consensus.version_poll = Some(VersionPoll {
            token,
            protocol,
            number: self.io.rng.u64(..),
            confirmed: BTreeSet::from([self.config.node]),
            send_at: self.io.now,
            deadline: self.io.now + self.config.timing.election_timeout(),
        });
        self.advance_version_poll(self.io.now);
        Ok(())
    }

    pub(crate) fn advance_version_poll(&mut self, now: Instant) {
        let Some(mut poll) = self.consensus.version_poll.take() else { return };
        let timing = self.config.timing;
        let mut missing = self.members();
        missing.retain(|member| !poll.confirmed.contains(&member.id));
        if missing.is_empty() {
            let op = ChangeOp::SetProtocol(poll.protocol);
            if let Err(error) = self.submit_change(now + timing.request_timeout, poll.token, op) {
                self.reply(poll.token, Err(error));
            }
        } else if poll.deadline <= now {
            let refusal = Response::ConsensusRefused(UnconfirmedMembers(missing));
            self.reply(poll.token, Ok((self.header(), refusal)));
        } else {
            if poll.send_at <= now {
                poll.send_at = now + timing.tick * timing.heartbeat_ticks;
                for member in missing {
                    self.send_frame(member.id, &poll_frame(POLL, poll.number));
                }
            }
            self.consensus.version_poll = Some(poll);
        }
    }

    /// Handles the items of a `Refuse` frame if they are a poll or a confirmation.
    pub(crate) fn on_version_poll(&mut self, from: NodeId, items: &[(ProposalId, RequestError)]) {
        let [(ProposalId { node: NodeId::NONE, start_number: kind, counter: number }, _)] = *items
        else {
            return;
        };
        match (kind, &mut self.consensus.version_poll) {
            (POLL, _) => self.send_frame(from, &poll_frame(CONFIRMATION, number)),
            (CONFIRMATION, Some(poll)) if poll.number == number => {
                poll.confirmed.insert(from);
            }
            _ => {}
        }
    }
}

/// No proposal has this ID, because no node has the ID 0.
fn poll_frame(kind: u32, number: u64) -> Frame {
    let id = ProposalId { node: NodeId::NONE, start_number: kind, counter: number };
    Frame::Refuse { items: vec![(id, RequestError::ChangeInProgress)] }
}

pub(crate) const POLL: u32 = 1;
pub(crate) const CONFIRMATION: u32 = 2;
