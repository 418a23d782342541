//! [`PreferredLeaders`]: the leaders that the nodes prefer because of where calls arrive. They override the
//! catalog's evenly spread leaders, and are not stored. Neither are the members that are too slow to lead.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use synod_base::{GroupId, NodeId, Wire};
use synod_request::groups::{Call, Outcome};
use tokio::time::timeout;

use crate::overview::Overview;
use crate::router::Router;

#[derive(Default)]
pub(super) struct PreferredLeaders {
    /// The last response of each node that has a preference.
    by_node: BTreeMap<NodeId, BTreeMap<GroupId, NodeId>>,
    slow: Vec<NodeId>,
}

impl PreferredLeaders {
    /// Asks the nodes that are up. If one does not respond, its previous response stays.
    pub async fn refresh(&mut self, router: &Router, overview: &Overview) {
        let ask = |node| async move {
            (node, timeout(TIMEOUT, router.call(node, Call::PreferredLeaders)).await)
        };
        let asked: Vec<_> = overview.surveys.iter().map(|(node, _)| ask(*node)).collect();
        self.by_node.retain(|node, _| overview.survey(*node).is_some());
        for (node, response) in join_all(asked).await {
            if let Ok(Ok(Outcome::PreferredLeaders(groups))) = response {
                self.by_node.insert(node, groups.into_iter().collect());
            }
        }
        self.by_node.retain(|_, groups| !groups.is_empty());
        if let Ok(Outcome::Answer(slow)) = router.call(NodeId::NONE, Call::SlowMembers).await {
            self.slow = Wire::from_bytes(slow).expect("this node has encoded it");
        }
    }

    /// Whether this member would hand a leadership on at once.
    pub fn is_slow(&self, node: NodeId) -> bool {
        self.slow.contains(&node)
    }

    /// The current leader stays while any node prefers it, as its predecessor does during the cooldown.
    /// Otherwise its own preference counts.
    pub fn of(&self, group: GroupId, leader: NodeId) -> Option<NodeId> {
        if self.by_node.values().any(|groups| groups.get(&group) == Some(&leader)) {
            return Some(leader);
        }
        self.by_node.get(&leader)?.get(&group).copied()
    }
}

const TIMEOUT: Duration = Duration::from_secs(1);
