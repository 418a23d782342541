//! Which other members have a full disk.
//!
//! A follower stores whatever its leader sends, even into its reserve. If a majority ran out of
//! space that way, the group could neither read nor delete. So a full member tells the others, and
//! a leader rejects writes that add data unless a majority of its voters is alive and has space.
//!
//! Both notices are `Refuse` frames that refuse nothing, which older versions ignore.

use synod_base::{Instant, NodeId, ProposalId};
use synod_consensus::Role;

use crate::frame::Frame;
use crate::node::Node;
use crate::request::RequestError;

impl Node {
    /// Whether writes that add keys must be rejected, for this node's disk or for its followers'.
    pub(crate) fn lacks_space(&self) -> bool {
        let voters = &self.state.applied.membership.voters;
        self.is_full()
            || (self.consensus.view.role == Role::Leader
                && self.groups.full_peers.block(voters, |node| self.is_alive(node)))
    }

    /// Tells the other members about this node's disk, and forgets reports that have expired.
    pub(crate) fn report_disk(&mut self, now: Instant) {
        // A member whose log is stuck stays silent, so that it does not count as alive.
        let (is_full, is_silent) = (self.is_full(), self.io.log_stuck);
        let (me, timing) = (self.config.node, self.config.timing);
        self.groups.full_peers.0.retain(|_, until| *until > now);
        let items = if is_full && !is_silent && self.io.next_disk_report.is_none_or(|at| at <= now)
        {
            self.io.next_disk_report = Some(now + timing.tick * timing.heartbeat_ticks);
            vec![(notice_of(me), RequestError::DiskFull)]
        } else if !is_full && self.io.next_disk_report.take().is_some() {
            Vec::new()
        } else {
            return;
        };
        let notice = Frame::Refuse { items }.encode();
        let others = self.state.applied.members.keys().filter(|node| **node != me);
        self.io.send.extend(others.map(|node| (*node, notice.clone())));
    }

    /// Takes note if the items of a `Refuse` frame are a report about the sender's disk.
    pub(crate) fn on_disk_report(&mut self, from: NodeId, items: &[(ProposalId, RequestError)]) {
        let until = &mut self.groups.full_peers.0;
        match items {
            [] => drop(until.remove(&from)),
            [(id, RequestError::DiskFull)] if *id == notice_of(from) => {
                until.insert(from, self.io.now + self.config.timing.election_timeout());
            }
            _ => {}
        }
    }
}

/// No proposal has this ID, because counters start at 1.
fn notice_of(node: NodeId) -> ProposalId {
    ProposalId { node, start_number: 0, counter: 0 }
}
