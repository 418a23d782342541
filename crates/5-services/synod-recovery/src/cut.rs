//! Asks the nodes about their logs, and takes a cut.
//!
//! All leaders pause, and report where their logs end. The cut's moment is read from the clock. Then each
//! leader reports again as it resumes. If its log still ends there, and a majority of its voters has no later
//! term, nothing else was committed before that moment, and nothing in the log was proposed after it. So the
//! positions are a state that a power failure of all nodes could have left.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use synod_base::{GroupId, LogIndex, LogStart, NodeId, Term, Wire};
use synod_client::NodeHandle;
use synod_request::groups::{Call, Outcome};
use synod_request::logs::{LeaderLog, LogCall, LogPage, LogRange, LogReport};
use synod_request::{Request, Response};
use tokio::time::{Instant, timeout, timeout_at};

/// The reports of some nodes.
#[derive(Default)]
pub(crate) struct Survey {
    terms: BTreeMap<NodeId, Vec<(GroupId, Term)>>,
    /// For each group, the one with the highest term.
    leaders: BTreeMap<GroupId, (NodeId, LeaderLog)>,
}

/// The groups that are confirmed to have ended at these positions at one moment.
pub(crate) struct Cut {
    pub time_ms: u64,
    pub positions: BTreeMap<GroupId, LogStart>,
}

impl Survey {
    /// Sends the call to all nodes. Returns when `is_enough`, or all have answered, or after `limit`.
    async fn collect(
        node: &NodeHandle,
        nodes: &[NodeId],
        call: LogCall,
        limit: Duration,
        is_enough: impl Fn(&Survey) -> bool,
    ) -> Survey {
        let ask = |id: &NodeId| {
            let (id, answer) = (*id, ask::<LogReport>(node, *id, call.clone()));
            async move { (id, answer.await) }
        };
        let mut answers = FuturesUnordered::from_iter(nodes.iter().map(ask));
        let (mut survey, deadline) = (Survey::default(), Instant::now() + limit);
        while let Ok(Some((id, answer))) = timeout_at(deadline, answers.next()).await {
            let Some(LogReport { terms, leaders }) = answer else { continue };
            survey.terms.insert(id, terms);
            for log in leaders {
                if survey.leader(log.group).is_none_or(|(_, known)| known.term < log.term) {
                    survey.leaders.insert(log.group, (id, log));
                }
            }
            if is_enough(&survey) {
                break;
            }
        }
        survey
    }

    /// Finds the leaders of these groups, without waiting for a node that is not needed.
    pub async fn take(node: &NodeHandle, members: &[NodeId], groups: &[GroupId]) -> Survey {
        let is_enough = |survey: &Survey| groups.iter().all(|group| survey.is_led(*group));
        Survey::collect(node, members, LogCall::Report, REPORT_TIMEOUT, is_enough).await
    }

    pub fn leader(&self, group: GroupId) -> Option<(NodeId, &LeaderLog)> {
        self.leaders.get(&group).map(|(node, log)| (*node, log))
    }

    /// Whether the group has a leader, and a majority has reported no later term.
    pub fn is_led(&self, group: GroupId) -> bool {
        let Some((_, log)) = self.leader(group) else { return false };
        let agrees = |node: &&NodeId| {
            let Some(terms) = self.terms.get(node) else { return false };
            let found = terms.binary_search_by_key(&group, |(group, _)| *group);
            found.is_ok_and(|index| terms[index].1 <= log.term)
        };
        let is_majority =
            |voters: &[NodeId]| 2 * voters.iter().filter(agrees).count() > voters.len();
        is_majority(&log.voters)
            && (log.voters_outgoing.is_empty() || is_majority(&log.voters_outgoing))
    }

    /// Takes a cut of those groups that have a leader here. `survey_time` is how long this survey took.
    pub async fn cut(
        &self,
        node: &NodeHandle,
        members: &[NodeId],
        groups: &[GroupId],
        (id, survey_time): (u64, Duration),
        clock: &(dyn Fn() -> Option<u64> + Sync),
    ) -> Option<Cut> {
        let groups = Vec::from_iter(groups.iter().copied().filter(|group| self.is_led(*group)));
        let mut paused =
            Vec::from_iter(groups.iter().filter_map(|group| Some(self.leader(*group)?.0)));
        paused.sort_unstable();
        paused.dedup();
        let limit = (PAUSE_PER_SURVEY * survey_time).clamp(MIN_PAUSE, MAX_PAUSE);
        let pause = LogCall::Pause { id, max_ms: limit.as_millis() as u32 };
        let before = Survey::collect(node, &paused, pause, limit, |_| false).await;
        let time_ms = clock();
        let confirmed = |after: &Survey, group: GroupId| {
            let ((old_node, old), (node, new)) = (before.leader(group)?, after.leader(group)?);
            let is_same = (old_node, old.term, old.last) == (node, new.term, new.last);
            (is_same && after.is_led(group)).then_some(old.last)
        };
        let is_enough = |after: &Survey| groups.iter().all(|group| after.is_led(*group));
        let resume = LogCall::Resume { id };
        let after = Survey::collect(node, members, resume, REPORT_TIMEOUT, is_enough).await;
        let positions =
            groups.iter().filter_map(|group| Some((*group, confirmed(&after, *group)?)));
        Some(Cut { time_ms: time_ms?, positions: positions.collect() })
    }
}

/// Reads the first of these ranges. A page is `None` if that node's log does not continue from its position.
pub(crate) async fn read(
    node: &NodeHandle,
    from: NodeId,
    ranges: Vec<LogRange>,
) -> Vec<(LogRange, Option<LogPage>)> {
    let pages: Option<Vec<_>> = ask(node, from, LogCall::Read(ranges.clone())).await;
    ranges.into_iter().zip(pages.unwrap_or_default()).collect()
}

/// Tells all nodes what is stored. One that misses it keeps more entries, and hears it the next time.
pub(crate) async fn announce(
    node: &NodeHandle,
    members: &[NodeId],
    positions: Vec<(GroupId, LogIndex)>,
    moment_ms: u64,
) {
    let call = LogCall::Stored { positions, moment_ms };
    let calls = members.iter().map(|id| ask::<u64>(node, *id, call.clone()));
    drop(timeout(MIN_PAUSE, join_all(Vec::from_iter(calls))).await);
}

/// The newest moment that can be restored, if the shipper has told this node since its start. The call also
/// makes the node keep its entries for a shipper.
pub async fn newest_moment_ms(node: &NodeHandle, own_id: NodeId) -> Option<u64> {
    let call = LogCall::Stored { positions: Vec::new(), moment_ms: 0 };
    ask(node, own_id, call).await.filter(|time_ms| *time_ms > 0)
}

/// Sends the call at once. `None` if the node has not answered, which the caller's next round makes up for.
fn ask<T: Wire>(
    node: &NodeHandle,
    to: NodeId,
    call: LogCall,
) -> impl Future<Output = Option<T>> + use<T> {
    let reply = node.begin(Request::Groups { node: to, call: Call::Logs(call) });
    async move {
        match reply.await {
            Ok((_, Response::Groups(Ok(Outcome::Answer(bytes))))) => T::from_bytes(bytes).ok(),
            _ => None,
        }
    }
}

const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// A pause ends by itself after so many times the duration of a survey, within these bounds. It usually ends
/// after one such duration.
const PAUSE_PER_SURVEY: u32 = 4;
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);
