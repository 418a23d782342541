//! Decides which replicas let committed entries collect, and apply them in batches.
//!
//! A lazy leader has the effects of its own entries before it proposes them. It treats those that wait to be
//! applied like those that wait to be committed, so a write needs one task instead of two.

use super::Replica;

impl Replica {
    pub(super) fn may_defer_entries(&self, is_leader: bool) -> bool {
        let is_lazy = match &self.leader {
            // Once the engine has an entry of this term, the queue has none of another leader.
            Some(leader) => {
                self.kind.has_lazy_leader && self.core.term_at(self.stored) == Some(leader.term)
            }
            None => self.kind.has_lazy_followers && !is_leader,
        };
        is_lazy && self.capture.is_none() && !self.is_held()
    }

    /// Whether a leader's calls and direct reads need nothing from the apply queue.
    pub(super) fn is_ahead_of_apply_queue(&self) -> bool {
        self.apply_queue.is_empty()
            || (self.kind.has_lazy_leader && self.deferred_until().is_some())
    }
}
