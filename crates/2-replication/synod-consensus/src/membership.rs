//! Validation of a membership, and the effect and encoding of a membership change.
//!
//! The rules are those of joint consensus (Raft dissertation, section 4.3).

use synod_base::{ConsensusProtocol, DecodeError, Decoder, NodeId, Wire, wire};
use thiserror::Error;

use crate::core::{MemberChange, Membership, MembershipChange};
use crate::epoch::Epoch;

/// Why a membership cannot be that of any group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum MembershipError {
    /// A group without voters can decide nothing.
    #[error("the membership has no voters")]
    NoVoter,
    /// The id 0 means "nobody".
    #[error("{0} contains the reserved ID 0")]
    Nobody(&'static str),
    /// Lists are ascending, so that equal memberships have equal bytes.
    #[error("{0} is not strictly ascending")]
    NotAscending(&'static str),
    /// The two roles exclude each other.
    #[error("node {0} is both a voter and a learner")]
    VoterAndLearner(NodeId),
    /// Only an outgoing voter can be waiting to become a learner.
    #[error("node {0} is waiting to become a learner but is not an outgoing voter")]
    NotOutgoing(NodeId),
    /// Parts that only a joint configuration has.
    #[error("the membership is not joint but has settings for leaving a joint configuration")]
    NotJoint,
}

impl Membership {
    /// Whether this is a membership that a group can have; a peer's is checked before it is used.
    pub fn validate(&self) -> Result<(), MembershipError> {
        let lists = [
            ("voters", &self.voters),
            ("outgoing voters", &self.voters_outgoing),
            ("learners", &self.learners),
            ("next learners", &self.learners_next),
        ];
        for (name, list) in lists {
            if list.contains(&NodeId::NONE) {
                return Err(MembershipError::Nobody(name));
            }
            if !list.is_sorted_by(|a, b| a < b) {
                return Err(MembershipError::NotAscending(name));
            }
        }
        if self.voters.is_empty() {
            return Err(MembershipError::NoVoter);
        }
        for learner in &self.learners {
            if self.voters.contains(learner) || self.voters_outgoing.contains(learner) {
                return Err(MembershipError::VoterAndLearner(*learner));
            }
        }
        for next in &self.learners_next {
            if self.voters.contains(next) || self.learners.contains(next) {
                return Err(MembershipError::VoterAndLearner(*next));
            }
            if !self.voters_outgoing.contains(next) {
                return Err(MembershipError::NotOutgoing(*next));
            }
        }
        if !self.is_joint() && (self.auto_leave || !self.learners_next.is_empty()) {
            return Err(MembershipError::NotJoint);
        }
        Ok(())
    }

    /// The membership after a change, or `None` if the change does not apply to this one.
    pub(crate) fn after(&self, change: &MembershipChange) -> Option<Membership> {
        if self.is_joint() != change.changes.is_empty() {
            return None;
        }
        let mut next = self.clone();
        if let Some(protocol) = change.protocol() {
            next.epoch = Epoch { number: self.epoch.number.checked_add(1)?, protocol };
            return Some(next);
        }
        next.auto_leave = change.changes.len() > 1;
        next.voters_outgoing = if next.auto_leave { self.voters.clone() } else { Vec::new() };
        next.learners.append(&mut next.learners_next);
        for step in &change.changes {
            use MemberChange::{AddLearner, AddVoter, Remove};
            let (AddVoter(node) | AddLearner(node) | Remove(node)) = *step else { return None };
            for list in [&mut next.voters, &mut next.learners, &mut next.learners_next] {
                list.retain(|member| *member != node);
            }
            match step {
                AddVoter(_) => next.voters.push(node),
                AddLearner(_) if next.voters_outgoing.contains(&node) => {
                    next.learners_next.push(node)
                }
                AddLearner(_) => next.learners.push(node),
                _ => {}
            }
        }
        for list in [&mut next.voters, &mut next.learners, &mut next.learners_next] {
            list.sort_unstable();
        }
        next.validate().is_ok().then_some(next)
    }

    /// Whether two majorities are needed: a change of several members is under way.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.voters_outgoing.is_empty()
    }
}

impl MembershipChange {
    /// A change without a context of the host.
    #[must_use]
    pub fn of(changes: Vec<MemberChange>) -> Self {
        MembershipChange { changes, ..Self::default() }
    }

    /// The new protocol, if that is what changes.
    pub(crate) fn protocol(&self) -> Option<ConsensusProtocol> {
        match self.changes[..] {
            [MemberChange::SetProtocol(protocol)] => Some(protocol),
            _ => None,
        }
    }

    /// Reads a change, and rejects one that names the member 0.
    pub fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        use MemberChange::{AddLearner, AddVoter, Remove};
        let change = Self::take(input)?;
        let invalid = [AddVoter(NodeId::NONE), AddLearner(NodeId::NONE), Remove(NodeId::NONE)];
        if change.changes.iter().any(|step| invalid.contains(step)) {
            return Err(DecodeError::Invalid { what: "member id", value: 0 });
        }
        Ok(change)
    }

    /// Reads the payload of a membership entry, to its last byte.
    pub fn from_payload(payload: bytes::Bytes) -> Result<Self, DecodeError> {
        let mut input = Decoder::new(payload);
        let change = Self::decode(&mut input)?;
        input.finish()?;
        Ok(change)
    }
}

wire!(struct MembershipChange { changes, context });
wire!(enum MemberChange {
    1 => AddVoter(node), 2 => AddLearner(node), 3 => Remove(node), 4 => SetProtocol(protocol),
});

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn ids(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn a_change_comes_back_as_it_went_in() {
        let change = MembershipChange {
            changes: vec![
                MemberChange::AddVoter(NodeId(1)),
                MemberChange::AddLearner(NodeId(u64::MAX)),
                MemberChange::Remove(NodeId(3)),
            ],
            context: Bytes::from_static(b"who asked"),
        };
        assert_eq!(MembershipChange::from_payload(change.to_bytes()), Ok(change));
        let leave = MembershipChange::default();
        assert_eq!(MembershipChange::from_payload(leave.to_bytes()), Ok(leave));
    }

    #[test]
    fn a_cut_unknown_or_overlong_change_is_refused() {
        let change = MembershipChange::of(vec![MemberChange::Remove(NodeId(3))]);
        let payload = change.to_bytes();
        for cut in 0..payload.len() {
            assert!(MembershipChange::from_payload(payload.slice(..cut)).is_err(), "cut at {cut}");
        }
        let mut longer = payload.to_vec();
        longer.push(0);
        assert!(MembershipChange::from_payload(longer.into()).is_err());
        let mut unknown = payload.to_vec();
        unknown[1] = 9;
        assert!(MembershipChange::from_payload(unknown.into()).is_err());
        let nobody = MembershipChange::of(vec![MemberChange::AddVoter(NodeId::NONE)]);
        assert!(MembershipChange::from_payload(nobody.to_bytes()).is_err());
    }

    #[test]
    fn only_memberships_a_group_can_have_are_valid() {
        let joint = Membership {
            voters: ids(&[1, 2, 3]),
            voters_outgoing: ids(&[1, 2, 4, 6]),
            learners: ids(&[5]),
            learners_next: ids(&[4]),
            auto_leave: true,
            epoch: Epoch::default(),
        };
        assert_eq!(joint.validate(), Ok(()));
        assert_eq!(Membership::default().validate(), Err(MembershipError::NoVoter));
        let wrong = |change: fn(&mut Membership)| {
            let mut membership = joint.clone();
            change(&mut membership);
            membership.validate().expect_err("it should be refused")
        };
        assert_eq!(wrong(|m| m.voters = ids(&[0, 1])), MembershipError::Nobody("voters"));
        assert_eq!(wrong(|m| m.voters = ids(&[2, 1])), MembershipError::NotAscending("voters"));
        assert_eq!(wrong(|m| m.learners = ids(&[5, 5])), MembershipError::NotAscending("learners"));
        assert_eq!(wrong(|m| m.learners = ids(&[6])), MembershipError::VoterAndLearner(NodeId(6)));
        assert_eq!(wrong(|m| m.learners_next = ids(&[7])), MembershipError::NotOutgoing(NodeId(7)));
        assert_eq!(
            wrong(|m| m.learners_next = ids(&[1])),
            MembershipError::VoterAndLearner(NodeId(1))
        );
        assert_eq!(
            wrong(|m| {
                m.voters_outgoing.clear();
                m.learners_next.clear();
            }),
            MembershipError::NotJoint
        );
    }
}
