//! Compares the replicas of one partition at a time, and rebuilds a replica that differs from the majority.
//!
//! All replicas take a view at the same log position, and report checksums of its chunks. A replica is
//! rebuilt by removing it from its group: the planner then deletes it, and adds it again from a snapshot.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_base::{GroupId, LogStart, NodeId};
use synod_client::background::essential;
use synod_request::groups::{BackupCall, Call, LeaderCall, Outcome, StateChunk};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::planner::Operation;
use super::{ReconcilerEvent, repeat_until_done};
use crate::error::TableError;
use crate::overview::{GroupStatus, Overview};
use crate::router::Router;

/// The progress of the scrub. A new leader starts at an arbitrary partition.
#[derive(Default)]
pub(super) struct Scrub {
    /// The group of the last comparison.
    last: Option<GroupId>,
    /// That group is compared again, to confirm its repair.
    must_repeat: bool,
    idle_since: Option<Duration>,
    /// Comparisons in a row that ended without a verdict.
    failures: u32,
    comparison: JoinSet<Option<Verdict>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Equal,
    /// A majority agrees, and this node does not.
    Differs(NodeId),
    NoMajority,
}

impl Scrub {
    /// Whether no comparison runs or waits to be finished.
    pub fn is_idle(&self) -> bool {
        self.comparison.is_empty()
    }

    /// A single comparison also fails if its group elects a leader meanwhile.
    pub fn check(&self) -> Result<(), String> {
        match self.failures {
            ..MAX_FAILURES => Ok(()),
            count => {
                Err(format!("the replicas did not all respond in the last {count} comparisons"))
            }
        }
    }

    /// Takes the result of a finished comparison. Returns what to report, and what to do about it.
    pub fn finish(&mut self, overview: &Overview) -> Option<(ReconcilerEvent, Option<Operation>)> {
        let verdict = self.comparison.try_join_next()?.ok()?;
        self.failures = if verdict.is_some() { 0 } else { self.failures + 1 };
        let (verdict, group) = (verdict?, self.last?);
        let (table, partition) = overview.catalog.tables.iter().find_map(|table| {
            let index = table.partitions.iter().position(|own| own.group == group)?;
            Some((table.name.clone(), index))
        })?;
        let Verdict::Differs(node) = verdict else {
            let event = ReconcilerEvent::Compared {
                table,
                partition,
                are_equal: verdict == Verdict::Equal,
            };
            return Some((event, None));
        };
        self.must_repeat = true;
        let status = overview.group_statuses().remove(&group)?;
        let mut voters = leader_first(status, overview).filter(|all| all.len() >= 3)?;
        voters.remove(voters.iter().position(|voter| *voter == node)?);
        let member = overview.name(node);
        let event = ReconcilerEvent::Rebuilding { table: table.clone(), partition, member };
        Some((event, Some(Operation::Rebuild { table, group, node, voters })))
    }

    /// Starts the next comparison if it is due. The partitions are spread over `interval`.
    pub fn start(
        &mut self,
        router: &Router,
        now: Duration,
        interval: Duration,
        overview: &Overview,
    ) {
        let mut statuses = overview.group_statuses();
        statuses.retain(|_, status| status.report.voters.len() > 1);
        if statuses.is_empty() {
            self.failures = 0;
        }
        if !self.comparison.is_empty() || statuses.is_empty() {
            return;
        }
        let waited = now - *self.idle_since.get_or_insert(now);
        if waited < interval / statuses.len() as u32 {
            return;
        }
        // It differs between leaders and over time, without a source of randomness.
        let id = (statuses.values().map(|status| status.report.applied.index.0 ^ status.node.0))
            .fold(now.as_nanos() as u64, |sum, one| sum.wrapping_mul(31).wrapping_add(one));
        let must_repeat = std::mem::take(&mut self.must_repeat);
        let next = match self.last {
            Some(last) => statuses.range(GroupId(last.0 + u32::from(!must_repeat))..).next(),
            None => statuses.iter().nth(id as usize % statuses.len()),
        };
        let Some((&group, &status)) = next.or(statuses.first_key_value()) else { return };
        (self.last, self.idle_since) = (Some(group), None);
        if let Some(voters) = leader_first(status, overview) {
            let comparison = Comparison { router: router.clone(), id, group, voters };
            self.comparison.spawn(essential("replica-scrub", comparison.run()));
        }
    }
}

/// The voters of a group that has a leader, no learners, and all its voters up.
fn leader_first(status: GroupStatus<'_>, overview: &Overview) -> Option<Vec<NodeId>> {
    let mut voters = status.report.voters.clone();
    synod_base::sort::by_key(&mut voters, |voter| *voter != status.node);
    let are_up = voters.iter().all(|voter| overview.survey(*voter).is_some_and(|own| !own.is_full));
    (status.report.leads && status.report.learners.is_empty() && are_up).then_some(voters)
}

struct Comparison {
    router: Router,
    /// Identifies the views.
    id: u64,
    group: GroupId,
    /// The leader is the first.
    voters: Vec<NodeId>,
}

impl Comparison {
    /// `None` if a replica did not respond, or was at another position.
    async fn run(self) -> Option<Verdict> {
        let verdict = async {
            self.capture().await?;
            self.compare().await
        };
        let verdict = verdict.await;
        self.ask(&self.voters, BackupCall::Release).await;
        verdict
    }

    async fn capture(&self) -> Option<LogStart> {
        let (group, (leader, followers)) = (self.group, self.voters.split_at(1));
        self.ask(followers, BackupCall::Hold(group)).await?;
        let captured = self.ask(leader, BackupCall::Capture(group)).await?;
        let [Outcome::Captured(position)] = captured[..] else { return None };
        let call = BackupCall::CaptureAt { group, index: position.index };
        let others = self.ask(followers, call).await?;
        others.iter().all(|other| *other == captured[0]).then_some(position)
    }

    async fn compare(&self) -> Option<Verdict> {
        let mut from = Bytes::new();
        loop {
            let call = BackupCall::Checksum { group: self.group, from };
            let checksums = self.ask(&self.voters, call).await?;
            match (judge(&self.voters, &checksums), &checksums[0]) {
                (Verdict::Equal, Outcome::StateChunk(StateChunk { next: Some(next), .. })) => {
                    from = next.clone();
                }
                (verdict, _) => return Some(verdict),
            }
            sleep(CHUNK_INTERVAL).await;
        }
    }

    async fn ask(&self, nodes: &[NodeId], call: BackupCall) -> Option<Vec<Outcome>> {
        let call = Call::Backup { backup: self.id, call };
        let calls = Vec::from_iter(nodes.iter().map(|node| self.router.call(*node, call.clone())));
        join_all(calls).await.into_iter().map(Result::ok).collect()
    }
}

fn judge<T: PartialEq>(nodes: &[NodeId], checksums: &[T]) -> Verdict {
    let count = |one: &T| checksums.iter().filter(|other| *other == one).count();
    let Some(right) = checksums.iter().find(|one| 2 * count(one) > checksums.len()) else {
        return Verdict::NoMajority;
    };
    let wrong = checksums.iter().position(|one| one != right);
    wrong.map_or(Verdict::Equal, |index| Verdict::Differs(nodes[index]))
}

/// Leaves only `voters` in the group, and returns when `node` has deleted its replica. No other operation
/// runs on the group until then, so the old state cannot become a member again.
pub(super) async fn discard_replica(
    router: &Router,
    table: &str,
    (group, node): (GroupId, NodeId),
    voters: Vec<NodeId>,
) -> Result<(), TableError> {
    repeat_until_done(router, table, group, LeaderCall::Reconfigure(voters)).await?;
    let context = router.retry_context(table);
    while let Ok(Outcome::HostReport(report)) = router.call(node, Call::HostReport).await
        && report.replicas.iter().any(|replica| replica.group == group)
    {
        context.backoff("its damaged replica is still being deleted").await?;
    }
    Ok(())
}

const MAX_FAILURES: u32 = 3;

/// With chunks of 128 KiB, a node reads at most 16 MiB per second.
const CHUNK_INTERVAL: Duration = Duration::from_millis(8);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_decides_which_replica_is_wrong() {
        let nodes = [1, 2, 3, 4].map(NodeId);
        assert_eq!(judge(&nodes, &[7, 7, 7]), Verdict::Equal);
        assert_eq!(judge(&nodes, &[8, 7, 7]), Verdict::Differs(NodeId(1)));
        for checksums in [&[7, 8][..], &[7, 8, 9], &[7, 7, 8, 8]] {
            assert_eq!(judge(&nodes, checksums), Verdict::NoMajority);
        }
    }
}
