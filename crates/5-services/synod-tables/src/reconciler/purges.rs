//! Decides which deleted tables are removed for good: those whose time is over, the oldest on a disk that
//! runs short, and those that were deleted because they had lost a partition.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use synod_base::{GroupId, NodeId, Wire};
use synod_request::groups::{Call, DeletionMark, Outcome};
use tokio::time::timeout;

use super::ReconcilerEvent;
use crate::error::TableError;
use crate::overview::{GroupStatus, Overview};
use crate::router::Router;
use crate::router::deletion::PURGES_PER_EDIT;
use crate::router::records::{Records, SURVEY_TIMEOUT};
use crate::table::Table;

/// The history kept between rounds. Times are relative to an arbitrary origin.
#[derive(Default)]
pub(super) struct Purges {
    /// The space of a purged table takes a while to become free.
    next_for_space: Duration,
    lost_since: BTreeMap<DeletionMark, Duration>,
}

/// Oldest first, each with its reason if it is before its time.
type Plan = BTreeMap<DeletionMark, Option<String>>;

impl Purges {
    /// `records` has only the deletions.
    pub async fn round(
        &mut self,
        router: &Router,
        now: Duration,
        mut records: Records,
        overview: &Overview,
    ) -> Result<Vec<ReconcilerEvent>, TableError> {
        if records.deletions.is_empty() {
            return Ok(Vec::new());
        }
        records.catalog = overview.catalog.clone();
        let (rooms, now_ms) = (rooms(router, overview).await, router.now_ms().await?);
        let mut plan = self.plan_early(now, &records, overview, &rooms);
        let deleted = records.deleted();
        let expired = deleted.iter().filter(|(_, own)| own.purge_ms(router.keep_deleted) <= now_ms);
        plan.extend(expired.map(|(_, own)| (own.mark, None)));
        let marks = Vec::from_iter(plan.keys().copied().take(MAX_PER_ROUND));
        let purged = router.purge(&marks).await?;
        let tables = deleted.iter().filter(|(_, own)| purged.contains(&own.mark));
        let events = tables.map(|(table, own)| ReconcilerEvent::Purged {
            table: table.original_name().into(),
            reason: plan[&own.mark].clone(),
        });
        Ok(events.collect())
    }

    fn plan_early(
        &mut self,
        now: Duration,
        records: &Records,
        overview: &Overview,
        rooms: &[(NodeId, u64)],
    ) -> Plan {
        let mut plan = Plan::new();
        // A split needs one more partition.
        for mark in records.over_limits(1) {
            plan.insert(mark, Some("the cluster has too many tables or partitions".into()));
        }
        let (statuses, earlier) = (overview.group_statuses(), std::mem::take(&mut self.lost_since));
        for (table, deletion) in records.deleted() {
            if !deletion.is_marked && has_lost_partition(table, overview, &statuses) {
                let since = earlier.get(&deletion.mark).copied().unwrap_or(now);
                self.lost_since.insert(deletion.mark, since);
                if now - since >= LOST_AFTER {
                    plan.insert(deletion.mark, Some("it had lost a partition".into()));
                }
            }
        }
        if now >= self.next_for_space {
            for &(node, room_bytes) in rooms {
                for mark in oldest_for_space(records, overview, node, room_bytes) {
                    let reason = format!("member {} is short of disk space", overview.name(node));
                    plan.insert(mark, Some(reason));
                    self.next_for_space = now + SPACE_INTERVAL;
                }
            }
        }
        plan
    }
}

/// The room for partitions on the nodes that respond.
async fn rooms(router: &Router, overview: &Overview) -> Vec<(NodeId, u64)> {
    let ask = |node| async move {
        match timeout(SURVEY_TIMEOUT, router.call(node, Call::Room)).await {
            Ok(Ok(Outcome::Answer(bytes))) => Some((node, Wire::from_bytes(bytes).ok()?)),
            _ => None,
        }
    };
    join_all(overview.responding().into_iter().map(ask)).await.into_iter().flatten().collect()
}

/// Whether a partition cannot serve although it waits for no member: each is up, drained or removed.
fn has_lost_partition(
    table: &Table,
    overview: &Overview,
    statuses: &BTreeMap<GroupId, GroupStatus<'_>>,
) -> bool {
    let down = overview.members.iter().filter(|member| {
        overview.survey(member.id).is_none()
            && overview.catalog.site(&member.name).drained != Some(member.id)
    });
    table.all_partitions().any(|partition| match statuses.get(&partition.group) {
        Some(status) => {
            let voters = &status.report.voters;
            !overview.can_serve(status) && !down.clone().any(|own| voters.contains(&own.id))
        }
        None => down.clone().next().is_none(),
    })
}

/// A node is short of space if it has little room, and less than its deleted tables take. So they are purged
/// before writes are refused, and only as far as that helps.
fn oldest_for_space(
    records: &Records,
    overview: &Overview,
    node: NodeId,
    mut room_bytes: u64,
) -> Vec<DeletionMark> {
    let Some(survey) = overview.survey(node).filter(|_| room_bytes < LITTLE_ROOM_BYTES) else {
        return Vec::new();
    };
    let size_of = |group| {
        let index = survey.replicas.binary_search_by_key(&group, |report| report.group).ok()?;
        Some(GroupStatus { node, report: &survey.replicas[index] }.summary().bytes)
    };
    let sizes = Vec::from_iter(records.deleted().into_iter().map(|(table, deletion)| {
        (deletion.mark, table.all_partitions().filter_map(|own| size_of(own.group)).sum::<u64>())
    }));
    let (mut kept_bytes, mut marks) = (sizes.iter().map(|own| own.1).sum::<u64>(), Vec::new());
    for (mark, bytes) in sizes {
        if bytes > 0 && room_bytes < kept_bytes.min(LITTLE_ROOM_BYTES) {
            (room_bytes, kept_bytes) = (room_bytes + bytes, kept_bytes - bytes);
            marks.push(mark);
        }
    }
    marks
}

/// It outlasts a few rounds at the highest rate of writes.
const LITTLE_ROOM_BYTES: u64 = 4 * 1024 * 1024 * 1024;
const SPACE_INTERVAL: Duration = Duration::from_secs(5);
/// It covers several elections.
const LOST_AFTER: Duration = Duration::from_secs(15);
const MAX_PER_ROUND: usize = 8 * PURGES_PER_EDIT;
