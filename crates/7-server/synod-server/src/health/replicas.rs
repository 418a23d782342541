//! Finds out which replicas have caught up, from reports that release 761868b also sends.
//!
//! Under load a follower is always a little behind. So it counts as caught up if it reaches, within
//! [`CATCH_UP_WINDOW`], the position that its group had when it was first observed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use synod_base::{GroupId, LogIndex, NodeId, Wire};
use synod_client::NodeHandle;
use synod_node::{Request, Response};
use synod_request::groups::{Call, CallError, CallResult, ClusterView, HostReport, Outcome};
use synod_request::repair::Quarantine;
use synod_tables::{GroupStatus, Overview};
use tokio::time::{Instant, sleep, timeout};

/// The latest reports of the nodes.
#[derive(Default)]
pub(super) struct Replicas {
    /// Has only the reports.
    overview: Overview,
    quarantined: BTreeSet<(NodeId, GroupId)>,
    /// By the node that reported the position, since the first reports may lack the leader's.
    first_positions: BTreeMap<GroupId, BTreeMap<NodeId, LogIndex>>,
}

/// Why a voter does not count towards a majority.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error("is down or unhealthy")]
    Down,
    #[error("is catching up")]
    Lagging,
    #[error("has a quarantined replica")]
    Quarantined,
}

/// What one node has answered.
pub(super) struct NodeReport {
    pub node: NodeId,
    pub host: HostReport,
    pub quarantined: Vec<GroupId>,
}

impl Replicas {
    /// Polls these nodes until `is_done`, or until the window ends.
    pub async fn observe(
        handle: &NodeHandle,
        nodes: &[NodeId],
        is_done: impl Fn(&Replicas) -> bool,
    ) -> Replicas {
        let (mut replicas, mut deadline) = (Replicas::default(), None);
        loop {
            let asked: Vec<_> = nodes.iter().map(|node| report_of(handle, *node)).collect();
            replicas.on_reports(join_all(asked).await.into_iter().flatten().collect());
            let now = Instant::now();
            if is_done(&replicas) || *deadline.get_or_insert(now + CATCH_UP_WINDOW) <= now {
                return replicas;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Replaces the reports with those of a new round.
    pub fn on_reports(&mut self, reports: Vec<NodeReport>) {
        self.overview.surveys.clear();
        self.quarantined.clear();
        for NodeReport { node, host, quarantined } in reports {
            for replica in &host.replicas {
                let positions = self.first_positions.entry(replica.group).or_default();
                positions.entry(node).or_insert(replica.applied.index);
            }
            self.quarantined.extend(quarantined.into_iter().map(|group| (node, group)));
            self.overview.surveys.push((node, host));
        }
    }

    pub fn is_complete(&self, nodes: &[NodeId]) -> bool {
        nodes.iter().all(|node| self.overview.survey(*node).is_some())
    }

    pub fn is_full(&self, node: NodeId) -> bool {
        self.overview.survey(node).is_some_and(|host| host.is_full)
    }

    pub fn groups(&self) -> BTreeMap<GroupId, GroupStatus<'_>> {
        self.overview.group_statuses()
    }

    /// `None` if the node has an intact replica that has caught up.
    pub fn fault(&self, node: NodeId, group: GroupId) -> Option<Fault> {
        let Some(host) = self.overview.survey(node) else { return Some(Fault::Down) };
        if self.quarantined.contains(&(node, group)) {
            return Some(Fault::Quarantined);
        }
        let target = self.first_positions.get(&group).and_then(|all| all.values().max());
        match host.replicas.binary_search_by_key(&group, |replica| replica.group) {
            Ok(at) if Some(&host.replicas[at].applied.index) >= target => None,
            _ => Some(Fault::Lagging),
        }
    }

    /// Whether the reports show the lag of this node: they come from it, from most of `nodes`, and from
    /// the leaders of all its groups.
    pub fn is_lag_known(&self, node: NodeId, nodes: &[NodeId]) -> bool {
        let mut own = self.groups().into_values().filter(|one| one.report.voters.contains(&node));
        self.is_complete(&[node])
            && 2 * self.overview.surveys.len() > nodes.len()
            && own.all(|status| self.overview.can_serve(&status))
    }

    /// The number of groups in which this voter is behind, and has an intact leader to catch up from.
    pub fn lagging_on(&self, node: NodeId) -> usize {
        let lagging = self.groups().into_iter().filter(|(group, status)| {
            status.report.voters.contains(&node)
                && self.overview.can_serve(status)
                && !self.quarantined.contains(&(status.node, *group))
                && matches!(self.fault(node, *group), Some(Fault::Lagging | Fault::Down))
        });
        lagging.count()
    }
}

pub(crate) async fn cluster_view(handle: &NodeHandle) -> Option<ClusterView> {
    match call(handle, NodeId::NONE, Call::ClusterView).await.ok()? {
        Outcome::ClusterView(view) => Some(view),
        _ => None,
    }
}

async fn report_of(handle: &NodeHandle, node: NodeId) -> Option<NodeReport> {
    let (host, quarantines) =
        tokio::join!(call(handle, node, Call::HostReport), call(handle, node, Call::Quarantines));
    let Ok(Outcome::HostReport(host)) = host else { return None };
    let quarantines: Vec<Quarantine> = match quarantines {
        Ok(Outcome::Answer(list)) => Wire::from_bytes(list).ok()?,
        Err(CallError::OutdatedNode(_)) => Vec::new(),
        _ => return None,
    };
    Some(NodeReport { node, host, quarantined: quarantines.iter().map(|one| one.group).collect() })
}

async fn call(handle: &NodeHandle, node: NodeId, call: Call) -> CallResult {
    match timeout(CALL_TIMEOUT, handle.request(Request::Groups { node, call })).await {
        Ok(Ok((_, Response::Groups(result)))) => result,
        _ => Err(CallError::Unknown),
    }
}

const CATCH_UP_WINDOW: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
