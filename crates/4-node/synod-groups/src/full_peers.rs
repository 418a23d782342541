//! [`FullPeers`]: the other members that have reported a full disk.

use std::collections::BTreeMap;

use synod_base::{Instant, NodeId};

/// When each member's report expires unless it is repeated.
#[derive(Debug, Default)]
pub struct FullPeers(pub BTreeMap<NodeId, Instant>);

impl FullPeers {
    /// Whether some voters are full, and those that are alive and have space are no majority.
    pub fn block(&self, voters: &[NodeId], is_alive: impl Fn(NodeId) -> bool) -> bool {
        let is_full = |node: &NodeId| self.0.contains_key(node);
        let with_space = voters.iter().filter(|node| !is_full(node) && is_alive(**node));
        voters.iter().any(is_full) && with_space.count() * 2 <= voters.len()
    }
}
