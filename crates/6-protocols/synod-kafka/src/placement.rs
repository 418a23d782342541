//! Which nodes hold and lead each partition, as the members last reported it. It is only a hint: a
//! partition refuses writes unless it leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_base::{GroupId, NodeId, lock};
use synod_tables::{HostReport, Overview, ReplicaReport, Router};
use tokio::time::{Instant, sleep_until};

#[derive(Default)]
pub(crate) struct Placement {
    /// The names of the members.
    pub members: BTreeMap<NodeId, String>,
    pub responding: BTreeSet<NodeId>,
    pub groups: BTreeMap<GroupId, Replicas>,
}

pub(crate) struct Replicas {
    /// Only if it has a majority.
    pub leader: Option<NodeId>,
    pub voters: Vec<NodeId>,
    /// The voters that have fallen behind on a full disk.
    pub stopped: Vec<NodeId>,
    pub size_bytes: u64,
}

pub(crate) struct PlacementCache {
    router: Router,
    /// With the start of its survey, unless it has turned out to be wrong.
    last: Mutex<(Option<Instant>, Arc<Placement>)>,
    /// Held during a survey: the earliest time for the next.
    next_survey: tokio::sync::Mutex<Instant>,
}

impl Placement {
    fn new(overview: &Overview) -> Self {
        let groups = overview.group_statuses().into_iter().map(|(group, status)| {
            let leader = overview.can_serve(&status).then_some(status.node);
            let (voters, size_bytes) = (status.report.voters.clone(), status.summary().bytes);
            let stopped = stopped_replicas(overview, status.report);
            (group, Replicas { leader, voters, stopped, size_bytes })
        });
        Placement {
            members: overview.members.iter().map(|one| (one.id, overview.name(one.id))).collect(),
            responding: overview.surveys.iter().map(|(node, _)| *node).collect(),
            groups: groups.collect(),
        }
    }

    /// False if this node could not ask the members, for example because its disk is full.
    pub fn is_known(&self) -> bool {
        !self.members.is_empty()
    }

    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.groups.get(&group)?.leader
    }
}

fn stopped_replicas(overview: &Overview, latest: &ReplicaReport) -> Vec<NodeId> {
    let is_current = |own: &HostReport| {
        let found = own.replicas.binary_search_by_key(&latest.group, |replica| replica.group);
        found.is_ok_and(|index| own.replicas[index].applied.index >= latest.applied.index)
    };
    let stopped = overview.surveys.iter().filter(|(_, own)| own.is_full && !is_current(own));
    stopped.map(|(node, _)| *node).collect()
}

impl PlacementCache {
    pub fn new(router: Router) -> Self {
        PlacementCache { router, last: Mutex::default(), next_survey: Instant::now().into() }
    }

    /// `None` if it is older or was invalidated.
    pub fn cached(&self, max_age: Duration) -> Option<Arc<Placement>> {
        let (started_at, placement) = lock(&self.last).clone();
        (started_at?.elapsed() <= max_age).then_some(placement)
    }

    pub fn invalidate(&self) {
        lock(&self.last).0 = None;
    }

    /// From a survey that starts after this call. Concurrent callers share one.
    pub fn latest(&self) -> BoxFuture<'_, Arc<Placement>> {
        Box::pin(async {
            let called_at = Instant::now();
            let mut next_survey = self.next_survey.lock().await;
            if lock(&self.last).0 <= Some(called_at) {
                sleep_until(*next_survey).await;
                let started_at = Instant::now();
                let placement =
                    Placement::new(&self.router.survey_members().await.unwrap_or_default());
                *next_survey = started_at + INTERVAL_PER_GROUP * placement.groups.len() as u32;
                *lock(&self.last) = (Some(started_at), Arc::new(placement));
            }
            lock(&self.last).1.clone()
        })
    }
}

/// Keeps surveys below a tenth of the event loop's time.
const INTERVAL_PER_GROUP: Duration = Duration::from_micros(20);
