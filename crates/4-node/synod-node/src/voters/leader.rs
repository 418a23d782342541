//! The leader's side: observes the members, and proposes the change that `plan.rs` chooses.
//!
//! A replacement is one joint change, so a crash cannot leave a voter too many or too few. Older versions
//! apply all these entries. They only keep listing a demoted member as a voter.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{Instant, NodeId, Wire};
use synod_consensus::{MemberChange, Membership, MembershipChange};
use synod_request::groups::LEDGER_KEY;
use synod_state::kv::{KeyRange, RangeRequest};

use super::VoterPolicy;
use super::pacing::Pacing;
use super::plan::{Health, MemberState, RoleChange, next_change};
use crate::item::ChangeOp;
use crate::member::Member;
use crate::node::Node;

/// None of this is durable. A new leader observes the members again.
#[derive(Debug, Default)]
pub(crate) struct VoterSelection {
    pub pacing: Pacing,
    pub(super) policy: VoterPolicy,
    pub(super) next_offer: Instant,
    /// When each member's offer expires.
    pub(super) offers: BTreeMap<NodeId, Instant>,
    /// Whether each member responds and has caught up, and since when that has not changed.
    is_current_since: BTreeMap<NodeId, (bool, Instant)>,
    newest_voter: Option<NodeId>,
    next_check: Instant,
    paused_until: Instant,
}

impl VoterSelection {
    pub fn on_leadership_change(&mut self) {
        self.next_offer = Instant::ZERO;
        self.offers.clear();
        self.is_current_since.clear();
    }

    pub fn on_membership_change(&mut self, now: Instant, old: &Membership, new: &Membership) {
        let added = new.voters.iter().find(|voter| !old.voters.contains(voter));
        self.newest_voter = added.copied().or(self.newest_voter);
        if old.voters.iter().any(|voter| !new.contains(*voter)) {
            // In a series of removals, learners must take over before few voters are left.
            let is_first = old.voters.len() >= self.policy.max_voters;
            self.paused_until = if is_first { now + PAUSE_AFTER_REMOVAL } else { now };
            self.next_check = now;
        }
    }

    pub(super) fn check_soon(&mut self, now: Instant) {
        self.next_check = self.next_check.min(now + SHORT_CHECK_INTERVAL);
    }
}

impl Node {
    /// Call it before the first turn.
    pub fn set_voter_policy(&mut self, policy: VoterPolicy) {
        self.wake_coordination();
        self.voters.policy = policy;
    }

    pub(crate) fn select_voters(&mut self, now: Instant) {
        self.send_offer(now);
        let due_at = self.voters.next_check.max(self.voters.paused_until);
        if self.state.leading.is_none() || now < due_at {
            return;
        }
        if self.consensus.change_in_progress.is_some() || self.state.applied.membership.is_joint() {
            return;
        }
        self.voters.next_check = now + CHECK_INTERVAL;
        self.voters.offers.retain(|_, expires_at| now < *expires_at);
        self.observe_members(now);
        let has_automatic =
            !self.voters.offers.is_empty() || !self.state.applied.demoted.is_empty();
        // Three voters that an operator has chosen cannot be improved by a demotion.
        if !has_automatic && self.state.applied.membership.voters.len() <= 3 {
            return;
        }
        let (zones, members) = (self.zones(), self.state.applied.members.values());
        let members = Vec::from_iter(members.map(|member| self.state_of(now, member, &zones)));
        let Some(change) = next_change(&members, self.voters.policy.max_voters) else { return };
        self.voters.check_soon(now);
        // The next quorum may depend on the new voter, so it must have responded just now.
        if change.promote.is_none_or(|node| self.silence_of(node) <= 2 * SHORT_CHECK_INTERVAL) {
            self.propose_role_change(change);
        }
    }

    fn observe_members(&mut self, now: Instant) {
        let before = std::mem::take(&mut self.voters.is_current_since);
        let max_silence = MAX_SILENCE.max(self.config.timing.election_timeout());
        for follower in self.consensus.core.progress() {
            let is_current = self.silence_of(follower.node) <= max_silence
                && follower.matched >= self.io.lag.overdue_index()
                && self.has_caught_up(follower.matched)
                && !self.groups.full_peers.0.contains_key(&follower.node);
            let unchanged = before.get(&follower.node).filter(|old| old.0 == is_current);
            let state = unchanged.copied().unwrap_or((is_current, now));
            self.voters.is_current_since.insert(follower.node, state);
        }
    }

    fn state_of<'a>(
        &self,
        now: Instant,
        member: &Member,
        zones: &'a BTreeMap<String, String>,
    ) -> MemberState<'a> {
        let (id, selection) = (member.id, &self.voters);
        let replace_after = selection.policy.replace_after;
        // An operator may take any time to start a member after adding it.
        let is_gone = !member.client_urls.is_empty() && self.silence_of(id) >= replace_after;
        let health = match selection.is_current_since.get(&id) {
            Some(&(false, since)) if is_gone && since + replace_after <= now => Health::Lost,
            Some((false, _)) => Health::Unavailable,
            Some(&(true, since)) if now < since + replace_after / 6 => Health::Current,
            // Only the leader itself has no entry.
            Some((true, _)) | None => Health::Stable,
        };
        MemberState {
            id,
            zone: zones.get(&member.name).map_or("", String::as_str),
            is_voter: !member.is_learner,
            is_leader: id == self.config.node,
            is_newest_voter: selection.newest_voter == Some(id),
            is_automatic: selection.offers.contains_key(&id)
                || self.state.applied.demoted.contains(&id),
            health,
        }
    }

    fn silence_of(&self, node: NodeId) -> Duration {
        self.io.last_contact.get(&node).map_or(Duration::MAX, |at| self.io.now - *at)
    }

    /// Lost voters are replaced even if the ledger is unreadable.
    fn zones(&self) -> BTreeMap<String, String> {
        let request = RangeRequest { range: KeyRange::one(LEDGER_KEY), ..RangeRequest::default() };
        let Ok(Ok(found)) = self.state.kv.range(&request) else { return BTreeMap::new() };
        found.kvs.first().map(self.voters.policy.decode_zones).unwrap_or_default()
    }

    fn propose_role_change(&mut self, RoleChange { promote, demote }: RoleChange) {
        let id = self.consensus.proposals.next_id();
        let steps = [promote.map(MemberChange::AddVoter), demote.map(MemberChange::AddLearner)];
        let change = MembershipChange {
            changes: steps.into_iter().flatten().collect(),
            context: promote.map_or(Bytes::new(), |node| (id, ChangeOp::Promote(node)).to_bytes()),
        };
        if self.consensus.core.propose_change(&change).is_ok() {
            let index = self.consensus.core.status().last_index;
            self.consensus.change_in_progress = Some((index, self.consensus.view.term, id));
        }
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const SHORT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Longer than the interval of the heartbeats to learners.
const MAX_SILENCE: Duration = Duration::from_secs(3);

/// A voter with corrupt files is removed and added again. No learner should take its place in between.
const PAUSE_AFTER_REMOVAL: Duration = Duration::from_secs(2);
