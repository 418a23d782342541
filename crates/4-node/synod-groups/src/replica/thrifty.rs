//! [`ThriftyQuorum`]: a busy leader sends immediately only to enough followers for a majority. The others
//! get the same messages a few milliseconds later, in one frame and with one sync.
//!
//! To consensus this looks like a slow network. After each window the leader sends to all again, and chooses
//! those whose responses complete the next round. So a failed follower costs one window.

use std::time::Duration;

use bytes::Bytes;
use synod_base::{Instant, NodeId};
use synod_consensus::{Core, Membership};

#[derive(Default)]
pub(crate) struct ThriftyQuorum {
    /// Followers in the order of their latest message.
    responders: Vec<NodeId>,
    last_round: Instant,
    window: Option<Window>,
}

struct Window {
    until: Instant,
    delayed: Vec<NodeId>,
    held: Vec<(NodeId, Bytes)>,
    held_bytes: usize,
}

impl ThriftyQuorum {
    pub fn on_message(&mut self, from: NodeId) {
        self.forget(from);
        self.responders.push(from);
    }

    pub fn forget(&mut self, peer: NodeId) {
        self.responders.retain(|node| *node != peer);
    }

    /// Whether this peer's replica has sent a message.
    pub fn has_heard(&self, peer: NodeId) -> bool {
        self.responders.contains(&peer)
    }

    pub fn delays(&self, peer: NodeId) -> bool {
        self.window.as_ref().is_some_and(|window| window.delayed.contains(&peer))
    }

    /// A majority has answered. A window begins if that happens often.
    pub fn on_round(&mut self, now: Instant, core: &dyn Core, members: &Membership) {
        let is_busy = now < std::mem::replace(&mut self.last_round, now) + WINDOW / 2;
        if self.window.is_some() || !is_busy || members.is_joint() {
            return;
        }
        let (mut followers, commit) = (core.progress(), core.status().commit_index);
        followers.retain(|one| members.voters.contains(&one.node));
        let recency = |node| self.responders.iter().position(|other| *other == node);
        followers.sort_by_key(|one| (one.matched >= commit, recency(one.node)));
        followers.truncate(followers.len().saturating_sub(members.voters.len() / 2));
        if !followers.is_empty() {
            let delayed = followers.iter().map(|one| one.node).collect();
            self.window =
                Some(Window { until: now + WINDOW, delayed, held: Vec::new(), held_bytes: 0 });
        }
    }

    /// Returns the message unless it is delayed.
    pub fn pass(&mut self, to: NodeId, body: Bytes) -> Option<Bytes> {
        let Some(window) = self.window.as_mut().filter(|window| window.delayed.contains(&to))
        else {
            return Some(body);
        };
        window.held_bytes += body.len();
        window.held.push((to, body));
        if window.held_bytes > MAX_HELD_BYTES || window.held.len() > MAX_HELD_MESSAGES {
            window.until = Instant::ZERO;
        }
        None
    }

    /// When the window ends, if there is one.
    pub fn deadline(&self) -> Option<Instant> {
        self.window.as_ref().map(|window| window.until)
    }

    /// The messages of a window that is over, in their order.
    pub fn release(&mut self, now: Instant) -> Vec<(NodeId, Bytes)> {
        self.window
            .take_if(|window| window.until <= now)
            .map(|window| window.held)
            .unwrap_or_default()
    }
}

const WINDOW: Duration = Duration::from_millis(10);

/// Well below what consensus leaves unanswered, so that nobody falls behind by waiting.
const MAX_HELD_MESSAGES: usize = 64;
const MAX_HELD_BYTES: usize = 256 * 1024;
