//! Collects what `quorum.rs` needs to decide whether this node can be stopped.
//!
//! Every check asks the members itself, so none waits for another or gets an outdated answer. A member that
//! does not answer in time counts as down.

use futures_util::future::join_all;
use synod_base::NodeId;
use synod_client::NodeHandle;
use synod_node::{Member, Request};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::node::HEALTH_TIMEOUT;
use super::quorum::Verdict;
use super::replicas::{Replicas, cluster_view};
use crate::peer::{self, Dialer, Local};

pub(crate) struct StopCheck {
    node: NodeHandle,
    local: Local,
    dialer: Dialer,
    slots: Semaphore,
}

/// Why the node should keep running.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CannotStop {
    #[error("too many checks are running; try again")]
    Overloaded,
    #[error("this node reaches no leader, so the state of the cluster is unknown")]
    NoLeader,
    #[error("this node has not reported its partitions; it is overloaded or its disk is full")]
    NoReport,
    #[error("{}", .0.trim_end())]
    Needed(String),
}

impl StopCheck {
    pub fn new(node: NodeHandle, local: Local, dialer: Dialer) -> Self {
        StopCheck { node, local, dialer, slots: Semaphore::new(MAX_CHECKS) }
    }

    /// Returns the warnings, one per line.
    pub async fn run(&self) -> Result<String, CannotStop> {
        let _slot = self.slots.try_acquire().map_err(|_| CannotStop::Overloaded)?;
        // This brings the view below up to date.
        let read = self.node.request(Request::MemberList { linearizable: true });
        if !matches!(timeout(HEALTH_TIMEOUT, read).await, Ok(Ok(_))) {
            return Err(CannotStop::NoLeader);
        }
        let view = cluster_view(&self.node).await.ok_or(CannotStop::NoReport)?;
        let (own, members) = (self.local.node, &view.members);
        let probes: Vec<_> = members.iter().map(|member| self.probe(member)).collect();
        let healthy: Vec<NodeId> = join_all(probes).await.into_iter().flatten().collect();

        let judge = |replicas: &Replicas| Verdict::of(own, members, &healthy, replicas);
        let mut replicas = Replicas::default();
        if view.has_groups {
            let is_done = |all: &Replicas| all.is_complete(&healthy) && judge(all).is_safe();
            replicas = Replicas::observe(&self.node, &healthy, is_done).await;
            // Without its own report, only all the others together know its groups.
            let others: Vec<NodeId> =
                members.iter().map(|one| one.id).filter(|id| *id != own).collect();
            if !replicas.is_complete(&[own]) && !replicas.is_complete(&others) {
                return Err(CannotStop::NoReport);
            }
        }
        let verdict = judge(&replicas);
        let lines = verdict.describe(members);
        if verdict.is_safe() { Ok(lines) } else { Err(CannotStop::Needed(lines)) }
    }

    async fn probe(&self, member: &Member) -> Option<NodeId> {
        let is_own = member.id == self.local.node;
        (is_own || peer::is_healthy(&self.dialer, self.local, member).await).then_some(member.id)
    }
}

/// On each port. A check takes one of every peer's 128 connections.
const MAX_CHECKS: usize = 16;
