//! Proposes and applies the requests of `synod move`, and keeps clients from a partial copy of an etcd.
//!
//! The lease clock does not run while the store follows, because the source decides when a lease expires.

use synod_base::limits::LARGEST_REQUEST_BYTES;
use synod_base::{FormatVersion, Instant, ProposalId, Wire};
use synod_state::auth::Identity;
use synod_state::kv::follow::{FollowCommand, FollowRefusal, LISTS_PARTIAL_COPY};

use crate::item::Item;
use crate::node::Node;
use crate::request::{RequestError, RequestToken, Response};
use crate::requests::Read;

impl Node {
    /// Takes a request of root that has passed the read barrier.
    pub(crate) fn follow(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        command: Box<FollowCommand>,
    ) -> Result<(), RequestError> {
        let result = match &*command {
            _ if self.format() < FormatVersion::V5 => Err(FollowRefusal::OldFormat),
            FollowCommand::Status => self.state.kv.follow_status(),
            FollowCommand::Apply { step, .. }
                if !step.events.is_empty()
                    && (self.lacks_space()
                        || self.leader_lacks_space()
                        || self.is_over_quota()) =>
            {
                return Err(RequestError::DiskFull);
            }
            _ => {
                // The source has accepted these values, so the limit for clients does not apply.
                let item = Item::Follow(command).to_bytes();
                if item.len() > LARGEST_REQUEST_BYTES {
                    return Err(RequestError::TooLarge);
                }
                return self.consensus.proposals.push(token, deadline, item, None);
            }
        };
        self.reply(token, Ok((self.header(), Response::Follow(result))));
        Ok(())
    }

    pub(crate) fn apply_follow(&mut self, now: Instant, id: ProposalId, command: &FollowCommand) {
        let state = &mut self.state;
        let was_following = state.kv.is_following();
        let result = match state.kv.follow(command, &mut state.auth, &mut state.batch) {
            Ok(result) => result,
            Err(error) => return self.stop_on(error),
        };
        if was_following && !self.state.kv.is_following() {
            self.on_auth_changed();
            self.restart_lease_clock(now);
        }
        if let Some(token) = self.consensus.proposals.finish(id) {
            self.reply(token, Ok((self.header(), Response::Follow(result))));
        }
    }

    /// Gives every lease its full TTL, if this node decides when they expire.
    pub(crate) fn restart_lease_clock(&mut self, now: Instant) {
        if self.state.leading.is_some() && !self.state.kv.is_following() {
            let leases = self.state.kv.leases().map(|(id, lease)| (id, lease.ttl_seconds));
            self.state.lease_clock.restart(now, leases);
        }
    }

    /// Whether the copy would give a wrong answer to this read.
    pub(crate) fn is_hidden_by_move(&self, read: &Read) -> bool {
        let kv = &self.state.kv;
        let is_client = |token: &RequestToken| *self.identities.of(*token) != Identity::Node;
        match read {
            _ if !kv.is_following() => false,
            Read::Lease { .. } => true,
            Read::Txn(token, _) => kv.is_partial() && is_client(token),
            Read::Range(token, request) | Read::RangeInParts(token, request) => {
                // A follower that resumes lists the keys that it has copied.
                let lists_copy = request.min_create_revision == LISTS_PARTIAL_COPY;
                kv.is_partial() && is_client(token) && !lists_copy
            }
            _ => false,
        }
    }
}
