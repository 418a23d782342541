//! Decides which deleted tables are removed for good: those whose time is over, the oldest on a disk that
//! runs short, and those that have lost a partition. A replaced table is always kept for its time.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use synod_base::{GroupId, NodeId, Wire};
use synod_request::Member;
use synod_request::groups::{Call, DeletionMark, Outcome, REPLACED_KEY};
use tokio::time::timeout;

use super::ReconcilerEvent;
use crate::deletion::{MAX_DELETED_TABLES, TOO_MANY};
use crate::error::TableError;
use crate::overview::{GroupStatus, Overview};
use crate::router::Router;
use crate::router::deletion::PURGES_PER_EDIT;
use crate::router::records::{Records, SURVEY_TIMEOUT};
use crate::table::Table;
use crate::team::TEAM_PREFIX;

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
        // This read follows that of the deletions, so it has each of them that was a replacement.
        let unreadable = || TableError::Unavailable("the catalog cannot be read".into());
        let replaced = router.read_locally(REPLACED_KEY).await.ok_or_else(unreadable)?.replaced;
        (records.catalog, records.replaced) = (overview.catalog.clone(), replaced);
        if records.deletions.len() > MAX_DELETED_TABLES {
            records.teams = router.read_locally(TEAM_PREFIX).await.ok_or_else(unreadable)?.teams;
        }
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
        for mark in records.surplus() {
            plan.insert(mark, Some(TOO_MANY.into()));
        }
        let (statuses, earlier) = (overview.group_statuses(), std::mem::take(&mut self.lost_since));
        for (table, deletion) in records.expendable() {
            if has_lost_partition(table, deletion.is_marked, overview, &statuses) {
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

/// Whether a partition is gone for good. For a table that was already unavailable at its deletion, and so
/// blocks its name, it is enough that a partition cannot serve while each member is up, drained or removed.
fn has_lost_partition(
    table: &Table,
    is_marked: bool,
    overview: &Overview,
    statuses: &BTreeMap<GroupId, GroupStatus<'_>>,
) -> bool {
    let awaited = overview.members.iter().filter(|member| {
        overview.survey(member.id).is_none()
            && (is_marked || overview.catalog.site(&member.name).drained != Some(member.id))
    });
    table.all_partitions().any(|partition| {
        let Some(status) = statuses.get(&partition.group) else {
            return awaited.clone().count() == 0;
        };
        let voters = &status.report.voters;
        let is_voter = |member: &&Member| voters.contains(&member.id);
        match is_marked {
            true => {
                awaited.clone().count() == 0
                    && 2 * overview.members.iter().filter(is_voter).count() <= voters.len()
            }
            false => !overview.can_serve(status) && awaited.clone().filter(is_voter).count() == 0,
        }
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
    let sizes = Vec::from_iter(records.expendable().into_iter().map(|(table, deletion)| {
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

#[cfg(test)]
mod tests {
    use synod_base::ConsensusProtocol::Raft;
    use synod_request::groups::{HostReport, PartitionKind, ReplicaReport};
    use synod_request::rows::Summary;

    use super::*;
    use crate::catalog::MAX_PARTITIONS;
    use crate::table::Scheme;

    const NODE: NodeId = NodeId(1);

    /// One node with three deleted tables of 100 bytes, and their marks.
    fn cluster() -> (Records, Overview, Vec<DeletionMark>) {
        let members = vec![Member { id: NODE, name: "n".into(), ..Member::default() }];
        let (mut records, mut host) = (Records::default(), HostReport::default());
        let settings = Scheme::Hash(1).into();
        let tables = ["a", "b", "c"].map(|name| {
            records.create(name, PartitionKind::ROWS, settings, Raft, &members).unwrap()
        });
        for table in tables.iter().rev() {
            records.catalog.mark_bootstrapped(table);
            records.delete(&table.name, 0).unwrap();
        }
        host.replicas.extend(tables.iter().map(|table| ReplicaReport {
            group: table.id(),
            leads: true,
            rests: true,
            remembers: true,
            applied: Default::default(),
            voters: vec![NODE],
            learners: Vec::new(),
            calls: 0,
            summary: Summary { bytes: 100, ..Summary::default() }.to_bytes(),
        }));
        assert_eq!(records.deleted()[0].0.original_name(), "c");
        let marks = records.deleted().iter().map(|(_, own)| own.mark).collect();
        let catalog = records.catalog.clone();
        (records, Overview { catalog, members, surveys: vec![(NODE, host)] }, marks)
    }

    #[test]
    fn a_short_disk_purges_the_oldest_and_then_waits_for_their_space() {
        let (records, overview, marks) = cluster();
        for (room_bytes, count) in [(u64::MAX, 0), (300, 0), (299, 1), (0, 2)] {
            let (mut purges, rooms) = (Purges::default(), [(NODE, room_bytes)]);
            let mut plan = || purges.plan_early(Duration::ZERO, &records, &overview, &rooms);
            assert_eq!(Vec::from_iter(plan().into_keys()), marks[..count]);
            assert!(plan().is_empty());
        }
    }

    #[test]
    fn new_partitions_take_the_place_of_the_oldest_only_if_they_then_fit() {
        let (records, _, marks) = cluster();
        for (spare, count) in [(4, 0), (3, 1), (1, 3), (0, 0)] {
            assert_eq!(records.over_limits(MAX_PARTITIONS + 1 - spare, &|_| true), marks[..count]);
        }
        let only_a = |name: &str| name == "a";
        assert_eq!(records.over_limits(MAX_PARTITIONS - 2, &only_a), marks[2..]);
        assert_eq!(records.over_limits(MAX_PARTITIONS - 1, &only_a), []);
    }

    #[test]
    fn a_replaced_table_is_not_purged_for_space_a_limit_or_a_lost_partition() {
        let (mut records, mut overview, marks) = cluster();
        records.replaced.insert(records.deleted()[0].0.id());
        let mut purges = Purges::default();
        let mut plan = |now, overview: &Overview, rooms: &[(NodeId, u64)]| {
            Vec::from_iter(purges.plan_early(now, &records, overview, rooms).into_keys())
        };
        assert_eq!(plan(Duration::ZERO, &overview, &[(NODE, 0)]), marks[1..2]);
        assert_eq!(records.over_limits(MAX_PARTITIONS - 2, &|_| true), marks[1..2]);
        overview.surveys[0].1.replicas.clear();
        assert_eq!(plan(Duration::ZERO, &overview, &[]), []);
        assert_eq!(plan(LOST_AFTER, &overview, &[]), marks[1..]);
    }

    #[test]
    fn only_a_table_that_waits_for_no_member_is_taken_for_lost() {
        let (mut records, mut overview, marks) = cluster();
        let oldest = records.deleted()[0].0.name.clone();
        records.on_marked(&oldest, marks[0]);
        let lost = |overview: &Overview| {
            let mut purges = Purges::default();
            assert!(purges.plan_early(Duration::ZERO, &records, overview, &[]).is_empty());
            Vec::from_iter(purges.plan_early(LOST_AFTER, &records, overview, &[]).into_keys())
        };
        assert_eq!(lost(&overview), []);
        overview.surveys[0].1.replicas.iter_mut().for_each(|replica| replica.leads = false);
        assert_eq!(lost(&overview), marks[1..]);
        overview.surveys[0].1.replicas.clear();
        assert_eq!(lost(&overview), marks);
        overview.surveys.clear();
        assert_eq!(lost(&overview), []);
    }
}
