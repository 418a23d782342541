//! Replaces the replicas of a member that stays down, by draining it, and undoes that when it returns.
//!
//! A move adds a replica before it removes one, so it never weakens a majority. A member is drained only if
//! the others can hold all its replicas, because otherwise partitions would shrink. A partition that cannot
//! serve without the member does not hold up the others. It stays on the member's disk, and serves again when
//! that returns.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::NodeId;
use synod_client::{Consistency, Kv};
use synod_request::Member;
use synod_request::kv::{Change, KeyRange, RangeRequest};

use super::ReconcilerEvent;
use crate::catalog::SiteChange;
use crate::error::TableError;
use crate::overview::Overview;
use crate::router::Router;
use crate::table::Table;

/// Followed by a member's name, the key marks that it was drained automatically. The value is its ID.
pub const REPLACED_PREFIX: &str = "synod/replaced/";

/// Since when each member has not responded. A new leader starts again.
#[derive(Debug, Default)]
pub(super) struct DownMembers(BTreeMap<NodeId, Duration>);

impl DownMembers {
    /// Returns the members to replace, which have been down for `limit`.
    pub fn observe<'a>(
        &mut self,
        now: Duration,
        limit: Duration,
        overview: &'a Overview,
    ) -> Vec<&'a Member> {
        let down = overview.members.iter().filter(|member| overview.survey(member.id).is_none());
        let since = |member: &Member| (member.id, self.0.get(&member.id).copied().unwrap_or(now));
        self.0 = down.clone().map(since).collect();
        down.filter(|member| now - self.0[&member.id] >= limit)
            .filter(|member| can_replace(member, overview))
            .take(MAX_REPLACED_AT_ONCE)
            .collect()
    }
}

fn can_replace(member: &Member, overview: &Overview) -> bool {
    let hosts = overview.catalog.hosts(&overview.members);
    if hosts.iter().all(|host| host.id != member.id) {
        return false;
    }
    let has_space = |node| overview.survey(node).is_some_and(|own| !own.is_full);
    let usable = hosts.iter().filter(|host| has_space(host.id)).count();
    let held = overview.catalog.tables.iter().flat_map(|table| {
        let partitions = table.all_partitions().filter(|one| one.nodes.contains(&member.id));
        partitions.map(move |partition| (table, partition))
    });
    let held = Vec::from_iter(held);
    let statuses = overview.group_statuses();
    let serves = |group| statuses.get(&group).is_some_and(|status| overview.can_serve(status));
    // Synod's own tables ask for five replicas, which would rule out any replacement in up to five nodes.
    let may_shrink = |table: &Table| table.is_system() && usable >= 3;
    held.iter().any(|(_, partition)| serves(partition.group))
        && held
            .iter()
            .all(|(table, partition)| partition.nodes.len() <= usable || may_shrink(table))
}

impl Router {
    /// The marks come first, so that a member is never drained without one. All are drained in one edit, so
    /// that no replica is assigned from one of them to another.
    pub(super) async fn replace(
        &self,
        down: &[&Member],
    ) -> Result<Vec<ReconcilerEvent>, TableError> {
        let marks = down
            .iter()
            .fold(Change::new(), |all, one| all.put(key_of(&one.name), one.id.to_string()));
        self.kv.txn(marks.into_txn()).await?;
        self.set_drained(down, true).await?;
        Ok(down.iter().map(|member| ReconcilerEvent::Replacing(member.name.clone())).collect())
    }

    /// Lets the replaced members that respond take replicas again.
    pub(super) async fn readmit(
        &self,
        overview: &Overview,
    ) -> Result<Vec<ReconcilerEvent>, TableError> {
        let is_back = |member: &&Member| {
            overview.catalog.site(&member.name).drained == Some(member.id)
                && overview.survey(member.id).is_some()
        };
        let back: Vec<&Member> = overview.members.iter().filter(is_back).collect();
        if back.is_empty() {
            return Ok(Vec::new());
        }
        let all = RangeRequest { range: KeyRange::prefix(REPLACED_PREFIX), ..Default::default() };
        let marks = self.kv.range(all, Consistency::Linearizable).await?.1.kvs;
        let mut events = Vec::new();
        for member in back {
            let (key, id) = (key_of(&member.name), member.id.to_string());
            if marks.iter().any(|mark| mark.key == key && mark.value == id) {
                self.set_drained(&[member], false).await?;
                self.forget_replacement(&member.name).await?;
                events.push(ReconcilerEvent::Readmitted(member.name.clone()));
            }
        }
        Ok(events)
    }

    pub(crate) async fn forget_replacement(&self, name: &str) -> Result<(), TableError> {
        self.kv.txn(Change::new().delete(key_of(name)).into_txn()).await?;
        Ok(())
    }

    async fn set_drained(&self, changed: &[&Member], is_drained: bool) -> Result<(), TableError> {
        let change = SiteChange { drained: Some(is_drained), ..SiteChange::default() };
        let edit = self.edit(|catalog, members| {
            changed.iter().try_for_each(|one| catalog.change_site(&one.name, &change, members))
        });
        edit.await.map(drop)
    }
}

fn key_of(name: &str) -> String {
    format!("{REPLACED_PREFIX}{name}")
}

/// Below the limit on the operations of a transaction.
const MAX_REPLACED_AT_ONCE: usize = 64;

#[cfg(test)]
mod tests {
    use synod_base::secret_tables::S3_KEYS;
    use synod_request::groups::{HostReport, ReplicaReport};

    use super::*;
    use crate::table::{Scheme, Settings};

    /// Member 1 is down.
    fn cluster(size: u64, replicas: u32) -> Overview {
        let member = |n| Member { id: NodeId(n), name: format!("n{n}"), ..Member::default() };
        let mut overview =
            Overview { members: (1..=size).map(member).collect(), ..Default::default() };
        let settings = Settings { replicas, ..Scheme::Hash(8).into() };
        overview.catalog.create("t", settings, &overview.members).unwrap();
        let claims = overview.catalog.claims();
        let report = |node| {
            let own = claims.iter().filter(|claim| claim.nodes.contains(&node));
            let replicas = own.map(|claim| ReplicaReport {
                group: claim.group,
                leads: true,
                rests: false,
                remembers: true,
                applied: Default::default(),
                voters: claim.nodes.clone(),
                learners: Vec::new(),
                calls: 0,
                summary: Default::default(),
            });
            (node, HostReport { replicas: replicas.collect(), ..HostReport::default() })
        };
        overview.surveys = (2..=size).map(NodeId).map(report).collect();
        overview
    }

    fn replaced(down: &mut DownMembers, second: u64, overview: &Overview) -> Option<u64> {
        let [now, limit] = [second, 600].map(Duration::from_secs);
        down.observe(now, limit, overview).first().map(|member| member.id.0)
    }

    #[test]
    fn members_that_fail_together_are_replaced_together() {
        let mut overview = cluster(8, 5);
        overview.surveys.remove(0);
        let due = DownMembers::default().observe(Duration::ZERO, Duration::ZERO, &overview);
        assert_eq!(Vec::from_iter(due.iter().map(|member| member.id.0)), [1, 2]);
    }

    #[test]
    fn a_member_is_replaced_only_after_it_was_down_for_the_whole_time() {
        let (mut down, overview) = (DownMembers::default(), cluster(4, 3));
        let mut healthy = overview.clone();
        healthy.surveys.push((NodeId(1), HostReport::default()));
        assert_eq!(replaced(&mut down, 0, &overview), None);
        assert_eq!(replaced(&mut down, 500, &healthy), None);
        assert_eq!(replaced(&mut down, 700, &overview), None);
        assert_eq!(replaced(&mut down, 1300, &overview), Some(1));
    }

    #[test]
    fn an_unavailable_partition_does_not_hold_up_the_replacement() {
        let (mut down, mut overview) = (DownMembers::default(), cluster(4, 3));
        let settings = Settings { replicas: 1, ..Scheme::Hash(8).into() };
        overview.catalog.create("scratch", settings, &overview.members).unwrap();
        assert_eq!([0, 900].map(|at| replaced(&mut down, at, &overview)), [None, Some(1)]);
    }

    #[test]
    fn a_system_table_on_all_members_does_not_hold_up_the_replacement() {
        for (size, expected) in [(3, None), (4, Some(1)), (5, Some(1))] {
            let (mut down, mut overview) = (DownMembers::default(), cluster(size, 3));
            let settings = Settings { replicas: 5, ..Settings::default() };
            overview.catalog.create(S3_KEYS, settings, &overview.members).unwrap();
            assert_eq!([0, 900].map(|at| replaced(&mut down, at, &overview)), [None, expected]);
        }
    }

    #[test]
    fn a_member_keeps_its_data_while_another_replica_is_quarantined() {
        let mut overview = cluster(3, 3);
        overview.surveys[0].1.replicas[0].remembers = false;
        assert!(overview.table_that_needs(NodeId(1)).is_some());
    }

    #[test]
    fn a_member_may_lose_its_data_only_if_every_partition_keeps_a_majority() {
        assert!(cluster(3, 3).table_that_needs(NodeId(1)).is_none());
        for (overview, node) in [(cluster(3, 3), 2), (cluster(4, 2), 1), (cluster(4, 1), 1)] {
            assert!(overview.table_that_needs(NodeId(node)).is_some());
        }
    }

    #[test]
    fn a_member_stays_if_the_others_cannot_hold_its_replicas_or_a_majority_is_lost() {
        let mut full = cluster(4, 3);
        full.surveys[0].1.is_full = true;
        for overview in [cluster(3, 3), cluster(5, 5), full, cluster(4, 2), cluster(4, 1)] {
            let mut down = DownMembers::default();
            assert_eq!([0, 900].map(|at| replaced(&mut down, at, &overview)), [None, None]);
        }
    }
}
