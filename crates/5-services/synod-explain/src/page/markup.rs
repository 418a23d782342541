//! What the diagram and the panels share: escaping, and the class that gives a role its color.

use synod_consensus::Role;

use crate::trace::NodeState;

/// Makes text safe between tags. No attribute contains text from a user.
pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

pub(super) fn role_class(node: &NodeState) -> &'static str {
    match node.role {
        None => "down",
        Some(_) if !node.is_voter => "observer",
        Some(Role::Follower) => "follower",
        Some(Role::PreCandidate) => "pre-candidate",
        Some(Role::Candidate) => "candidate",
        Some(Role::Leader) => "leader",
    }
}
