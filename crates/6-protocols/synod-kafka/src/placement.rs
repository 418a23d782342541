//! Which nodes hold and lead each partition, as the members last reported it. It is only a hint: a
//! partition refuses writes unless it leads. The members are asked only about the groups that are needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_base::{GroupId, NodeId, lock};
use synod_request::Member;
use synod_request::groups::VoterProgress;
use synod_tables::{Assignment, GroupStatus, Overview, Router};
use tokio::time::{Instant, sleep_until};

/// The members, and the groups that the caller has asked for.
#[derive(Clone, Default)]
pub(crate) struct Placement {
    /// The names of the members.
    pub members: Arc<BTreeMap<NodeId, String>>,
    pub roster: Arc<Vec<Member>>,
    pub responding: Arc<BTreeSet<NodeId>>,
    pub groups: BTreeMap<GroupId, Arc<Replicas>>,
}

pub(crate) struct Replicas {
    /// Only if it has a majority.
    pub leader: Option<NodeId>,
    pub voters: Vec<NodeId>,
    pub size_bytes: u64,
    /// The voters and learners that have reported their replica.
    pub stored: Vec<StoredReplica>,
}

pub(crate) struct StoredReplica {
    pub node: NodeId,
    pub size_bytes: u64,
    /// The time since it was last caught up. `None` if it is not in sync whatever the limit.
    lag_ms: Option<u64>,
}

pub(crate) struct PlacementCache {
    router: Router,
    known: Mutex<Known>,
    /// For few groups and for many, so that a small survey does not wait for a large one.
    queues: [SurveyQueue; 2],
}

/// Each time is the start of a survey.
#[derive(Default)]
struct Known {
    /// It has no groups.
    members: Option<(Instant, Placement)>,
    /// A group for which no replica was reported has only the time.
    groups: BTreeMap<GroupId, (Instant, Option<Arc<Replicas>>)>,
    /// The groups that `recent` has returned since its last survey.
    in_use: BTreeSet<GroupId>,
}

struct SurveyQueue {
    /// What the callers that wait for the next survey need.
    wanted: Mutex<BTreeSet<GroupId>>,
    /// Held during a survey: the earliest time for the next.
    next_survey: tokio::sync::Mutex<Instant>,
}

impl Placement {
    fn new(
        overview: &Overview,
        progress: &BTreeMap<(NodeId, GroupId), Vec<VoterProgress>>,
    ) -> Self {
        let groups = overview.group_statuses().into_iter().map(|(group, status)| {
            let leader = overview.can_serve(&status).then_some(status.node);
            let (voters, size_bytes) = (status.report.voters.clone(), status.summary().bytes);
            let progress = progress.get(&(status.node, group)).map(Vec::as_slice);
            let stored = status
                .members()
                .filter_map(|node| StoredReplica::new(overview, node, status, progress));
            (group, Arc::new(Replicas { leader, voters, size_bytes, stored: stored.collect() }))
        });
        let names = overview.members.iter().map(|one| (one.id, overview.name(one.id)));
        Placement {
            members: Arc::new(names.collect()),
            roster: Arc::new(overview.members.clone()),
            responding: Arc::new(overview.surveys.iter().map(|(node, _)| *node).collect()),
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

    pub fn replica(&self, group: GroupId, node: NodeId) -> Option<&StoredReplica> {
        self.groups.get(&group)?.stored.iter().find(|own| own.node == node)
    }

    pub fn is_in_sync(&self, group: GroupId, node: NodeId, max_lag_ms: u64) -> bool {
        self.replica(group, node).and_then(|own| own.lag_ms).is_some_and(|lag| lag <= max_lag_ms)
    }

    /// The replicas to show to clients, with the preferred leader first. Tools take their number for the
    /// replication factor, less those that a reassignment adds.
    pub fn listed_replicas(&self, group: GroupId, assignment: &Assignment) -> Vec<NodeId> {
        if let Some(previous) = &assignment.previous {
            let leaving = difference(previous.listed(), assignment.listed());
            return [assignment.listed(), &leaving].concat();
        }
        // While Synod moves a replica by itself, the old one is shown until the new one votes.
        let voters = self.groups.get(&group).map_or(&[][..], |own| &own.voters);
        let (all, leader) = (
            [&assignment.nodes[..], &difference(voters, &assignment.nodes)].concat(),
            self.leader(group),
        );
        let mut ranked = all.clone();
        synod_base::sort::by_key(&mut ranked, |node| {
            (Some(*node) != leader, !voters.contains(node))
        });
        difference(&all, &ranked[assignment.listed().len()..])
    }
}

/// It keeps the order.
pub(crate) fn difference(nodes: &[NodeId], without: &[NodeId]) -> Vec<NodeId> {
    nodes.iter().copied().filter(|node| !without.contains(node)).collect()
}

impl StoredReplica {
    fn new(
        overview: &Overview,
        node: NodeId,
        latest: GroupStatus<'_>,
        progress: Option<&[VoterProgress]>,
    ) -> Option<Self> {
        let host = overview.survey(node)?;
        let found = host.replicas.binary_search_by_key(&latest.report.group, |own| own.group);
        let report = &host.replicas[found.ok()?];
        let lag_entries = latest.report.applied.index.0.saturating_sub(report.applied.index.0);
        let has_stopped = host.is_full && lag_entries > 0;
        let lag_ms = match progress {
            _ if node == latest.node => Some(0),
            _ if has_stopped || !report.remembers || !latest.report.voters.contains(&node) => None,
            Some(voters) => voters.iter().find(|own| own.node == node).map(|own| own.lag_ms),
            None => (lag_entries <= MAX_UNMEASURED_LAG_ENTRIES).then_some(0),
        };
        let size_bytes = GroupStatus { node, report }.summary().bytes;
        Some(StoredReplica { node, size_bytes, lag_ms })
    }
}

impl PlacementCache {
    pub fn new(router: Router) -> Self {
        let queue =
            |_| SurveyQueue { wanted: Mutex::default(), next_survey: Instant::now().into() };
        PlacementCache { router, known: Mutex::default(), queues: std::array::from_fn(queue) }
    }

    /// `None` if one of them is unknown, older or invalidated.
    pub fn cached(&self, groups: &BTreeSet<GroupId>, max_age: Duration) -> Option<Placement> {
        lock(&self.known).select(groups, &|started_at| started_at.elapsed() <= max_age)
    }

    /// For callers that ask again and again. One survey refreshes the groups of all of them.
    pub async fn recent(&self, groups: &BTreeSet<GroupId>, max_age: Duration) -> Placement {
        if let Some(placement) = self.cached(groups, max_age) {
            lock(&self.known).in_use.extend(groups);
            return placement;
        }
        let mut wanted = std::mem::take(&mut lock(&self.known).in_use);
        wanted.extend(groups);
        self.latest(&wanted).await
    }

    pub fn invalidate(&self, group: GroupId) {
        lock(&self.known).groups.remove(&group);
    }

    /// Forgets the groups of the topics that are gone.
    pub fn keep_only(&self, groups: &BTreeSet<GroupId>) {
        let mut known = lock(&self.known);
        known.groups.retain(|group, _| groups.contains(group));
        known.in_use.retain(|group| groups.contains(group));
    }

    /// As `latest`, without any groups.
    pub async fn latest_members(&self) -> Placement {
        self.latest(&BTreeSet::new()).await
    }

    /// From surveys that start after this call. Concurrent callers share one.
    pub fn latest<'a>(&'a self, groups: &'a BTreeSet<GroupId>) -> BoxFuture<'a, Placement> {
        Box::pin(async move {
            let (called_at, queue) =
                (Instant::now(), &self.queues[usize::from(groups.len() > FEW_GROUPS)]);
            lock(&queue.wanted).extend(groups);
            let mut next_survey = queue.next_survey.lock().await;
            if let Some(placement) = lock(&self.known).select(groups, &|at| at > called_at) {
                return placement;
            }
            sleep_until(*next_survey).await;
            let mut wanted = std::mem::take(&mut *lock(&queue.wanted));
            // An earlier survey may have taken them, and then been dropped.
            wanted.extend(groups);
            let (started_at, wanted) = (Instant::now(), Vec::from_iter(wanted));
            let (overview, progress) = self.router.survey_groups(&wanted).await.unwrap_or_default();
            let placement = Placement::new(&overview, &progress);
            *next_survey = started_at + INTERVAL_PER_GROUP * placement.groups.len() as u32;
            lock(&self.known).update(started_at, &wanted, &placement);
            placement
        })
    }
}

impl Known {
    fn select(
        &self,
        groups: &BTreeSet<GroupId>,
        is_fresh: &dyn Fn(Instant) -> bool,
    ) -> Option<Placement> {
        let mut placement = self.members.as_ref().filter(|(at, _)| is_fresh(*at))?.1.clone();
        for group in groups {
            let (_, replicas) = self.groups.get(group).filter(|(at, _)| is_fresh(*at))?;
            placement.groups.extend(replicas.clone().map(|replicas| (*group, replicas)));
        }
        Some(placement)
    }

    /// The two queues' surveys may end in any order.
    fn update(&mut self, started_at: Instant, wanted: &[GroupId], found: &Placement) {
        for group in wanted {
            if self.groups.get(group).is_none_or(|(at, _)| *at <= started_at) {
                self.groups.insert(*group, (started_at, found.groups.get(group).cloned()));
            }
        }
        if self.members.as_ref().is_none_or(|(at, _)| *at <= started_at) {
            let (members, roster) = (found.members.clone(), found.roster.clone());
            let (responding, groups) = (found.responding.clone(), BTreeMap::new());
            self.members = Some((started_at, Placement { members, roster, responding, groups }));
        }
    }
}

/// For a partition whose leader is missing or runs an older version. The reports differ in age.
const MAX_UNMEASURED_LAG_ENTRIES: u64 = 16;

const FEW_GROUPS: usize = 256;

/// Keeps surveys below a tenth of the event loop's time.
const INTERVAL_PER_GROUP: Duration = Duration::from_micros(20);
