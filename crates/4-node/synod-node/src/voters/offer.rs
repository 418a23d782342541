//! An *offer* tells the leader that it may promote and demote the sender.
//!
//! It is a `Propose` frame whose first item is no command, so older leaders skip that item. For them, a
//! learner adds a request for its own promotion while there are too few voters.

use std::time::Duration;

use bytes::Bytes;
use synod_base::{Instant, NodeId, ProposalId, Wire};

use crate::frame::Frame;
use crate::item::{ChangeOp, Item};
use crate::node::{Node, View};

impl Node {
    pub(super) fn send_offer(&mut self, now: Instant) {
        let (me, View { term, leader, .. }) = (self.config.node, self.consensus.view);
        if !self.voters.policy.is_automatic || !self.is_offer_due(now) {
            return;
        }
        let (selection, membership) = (&mut self.voters, &self.state.applied.membership);
        // Any frame is a sign of life, which a member with a stuck log must not give.
        if leader == NodeId::NONE || self.io.log_stuck || !membership.contains(me) {
            return;
        }
        let expects_promotion = membership.learners.contains(&me)
            && membership.voters.len() < selection.policy.max_voters;
        selection.next_offer = now + if expects_promotion { RETRY_INTERVAL } else { INTERVAL };
        let id = self.consensus.proposals.next_id();
        let mut items = vec![(id, Bytes::from_static(OFFER))];
        if expects_promotion {
            items.push((id, Item::Change(ChangeOp::Promote(me)).to_bytes()));
        }
        match leader == me {
            true => drop(self.on_offer(me, &items)),
            false => self.send_frame(leader, &Frame::Propose { term, items }),
        }
    }

    /// A large cluster sends offers with heartbeat responses, so that they do not wake the leader again.
    fn is_offer_due(&self, now: Instant) -> bool {
        let heard_at = || self.io.last_contact.get(&self.consensus.view.leader);
        self.voters.next_offer <= now
            && (!self.is_in_large_cluster()
                || heard_at().is_none_or(|at| now < *at + self.config.timing.tick)
                || self.voters.next_offer + MAX_DELAY <= now)
    }

    /// Returns whether the items of a `Propose` frame are an offer.
    pub(crate) fn on_offer(&mut self, from: NodeId, items: &[(ProposalId, Bytes)]) -> bool {
        let is_offer = items.first().is_some_and(|(_, item)| item == OFFER);
        if is_offer && self.voters.offers.insert(from, self.io.now + TTL).is_none() {
            self.voters.check_soon(self.io.now);
        }
        is_offer
    }
}

/// No `Item` has this kind.
const OFFER: &[u8] = &[58];

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const INTERVAL: Duration = Duration::from_secs(10);
const MAX_DELAY: Duration = Duration::from_secs(2);

/// Offers expire, because a node may restart with other settings.
const TTL: Duration = Duration::from_secs(25);
