//! [`Thrift`]: a busy leader speaks at once only to as many followers as make a majority with it. The others
//! get the same messages a few milliseconds later, in one frame and for one sync.
//!
//! To consensus that is a slow network. After each such spell all are spoken to again, and those whose
//! answers bring the next commit or proof are chosen: a follower that fails costs one spell.

use std::time::Duration;

use bytes::Bytes;
use synod_base::{Instant, NodeId};
use synod_consensus::{Core, Membership};

/// See the module's text.
#[derive(Default)]
pub(super) struct Thrift {
    /// Each once, the latest last.
    heard: Vec<NodeId>,
    last_round: Instant,
    spell: Option<Spell>,
}

struct Spell {
    until: Instant,
    spared: Vec<NodeId>,
    held: Vec<(NodeId, Bytes)>,
    held_bytes: usize,
}

impl Thrift {
    pub fn on_heard(&mut self, from: NodeId) {
        self.heard.retain(|node| *node != from);
        self.heard.push(from);
    }

    /// A majority has answered. A spell begins if that happens often.
    pub fn on_round(&mut self, now: Instant, core: &dyn Core, members: &Membership) {
        let is_busy = now < std::mem::replace(&mut self.last_round, now) + SPELL / 2;
        if self.spell.is_some() || !is_busy || members.is_joint() {
            return;
        }
        let (mut followers, commit) = (core.progress(), core.status().commit_index);
        followers.retain(|one| members.voters.contains(&one.node));
        let recency = |node| self.heard.iter().position(|heard| *heard == node);
        followers.sort_by_key(|one| (one.matched >= commit, recency(one.node)));
        followers.truncate(followers.len().saturating_sub(members.voters.len() / 2));
        if !followers.is_empty() {
            let spared = followers.iter().map(|one| one.node).collect();
            self.spell =
                Some(Spell { until: now + SPELL, spared, held: Vec::new(), held_bytes: 0 });
        }
    }

    /// Gives back a message that is to leave now.
    pub fn pass(&mut self, to: NodeId, body: Bytes) -> Option<Bytes> {
        let Some(spell) = self.spell.as_mut().filter(|spell| spell.spared.contains(&to)) else {
            return Some(body);
        };
        spell.held_bytes += body.len();
        spell.held.push((to, body));
        if spell.held_bytes > MAX_HELD_BYTES || spell.held.len() > MAX_HELD_MESSAGES {
            spell.until = Instant::ZERO;
        }
        None
    }

    /// When the spell ends, if there is one.
    pub fn deadline(&self) -> Option<Instant> {
        self.spell.as_ref().map(|spell| spell.until)
    }

    /// The messages of a spell that is over, in their order.
    pub fn release(&mut self, now: Instant) -> Vec<(NodeId, Bytes)> {
        self.spell.take_if(|spell| spell.until <= now).map(|spell| spell.held).unwrap_or_default()
    }
}

const SPELL: Duration = Duration::from_millis(10);

/// Well below what consensus leaves unanswered, so that nobody falls behind by waiting.
const MAX_HELD_MESSAGES: usize = 64;
const MAX_HELD_BYTES: usize = 256 * 1024;
