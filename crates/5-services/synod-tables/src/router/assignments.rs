//! Stores an operator's assignments of replicas, and asks how far replicas have come.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use synod_base::{GroupId, NodeId, Wire};
use synod_client::Consistency;
use synod_request::groups::{Call, Outcome, PartitionKind, VoterProgress};
use tokio::time::timeout;

use super::records::{SURVEY_TIMEOUT, Scope, TABLES_PER_EDIT};
use super::{NewTopic, Router};
use crate::assignment::{AssignmentError, Reassignment};
use crate::error::TableError;
use crate::overview::Overview;

#[doc(hidden)]
impl Router {
    /// Creates a topic with a list of replicas for each partition.
    pub async fn create_assigned_topic(
        &self,
        new: &NewTopic,
        lists: &[Vec<NodeId>],
    ) -> Result<(), TableError> {
        let view = self.roster().await?;
        self.meet_hosts(&view.members).await;
        let up = self.survey_for_assignment().await?.responding();
        let created = self.edit_records(|records, members| {
            records.create_topic(new, PartitionKind::TOPIC, view.protocol, members)?;
            records.assign_new(&new.table, lists, members, &up)
        });
        created.await?;
        // If this fails, the reconciler completes it.
        drop(self.finish(&new.table).await);
        Ok(())
    }

    /// Like `grow_topic`, with a list of replicas for each new partition.
    pub async fn grow_assigned_topic(
        &self,
        table: &str,
        count: usize,
        lists: &[Vec<NodeId>],
    ) -> Result<(), TableError> {
        let up = self.survey_for_assignment().await?.responding();
        let grown = self.edit_records(|records, members| {
            records.catalog.grow(table, count, members, &records.others)?;
            records.assign_new(table, lists, members, &up)
        });
        grown.await?;
        // If this fails, the reconciler completes it.
        drop(self.finish(table).await);
        Ok(())
    }

    /// Records the requests for one topic, and returns a result for each. The reconciler moves the replicas.
    pub async fn reassign(
        &self,
        table: &str,
        requests: &[Reassignment],
        survey: &Overview,
    ) -> Result<Vec<Result<(), AssignmentError>>, TableError> {
        let (statuses, up) = (survey.group_statuses(), survey.responding());
        let edited = self.edit_records(|records, members| {
            let results = records.reassign(table, requests, members, &up)?;
            // One that only changes the order is complete at once.
            records.complete_reassignments(table, &statuses).map(|()| results)
        });
        edited.await
    }

    /// Like `survey_members`, but it fails while the reconciler of some member would undo an assignment.
    pub async fn survey_for_assignment(&self) -> Result<Overview, TableError> {
        self.check_versions("cannot use replica assignments").await?;
        self.survey_members().await
    }

    pub(crate) async fn complete_reassignments(&self, seen: &Overview) -> Result<(), TableError> {
        if seen.catalog.assigned_groups().is_empty() {
            return Ok(());
        }
        let statuses = seen.group_statuses();
        let edited = self.edit_scope(Scope::All, Consistency::Serializable, |records, _| {
            let mut changed = 0;
            for (name, old) in records.assignments.clone() {
                if changed < TABLES_PER_EDIT && records.catalog.table(&name).is_ok() {
                    records.complete_reassignments(&name, &statuses)?;
                    changed += usize::from(records.assignments.get(&name) != Some(&old));
                }
            }
            Ok(())
        });
        edited.await
    }

    /// By leader and partition, for all topics. Leaders of an older version are missing.
    pub async fn survey_progress(&self) -> BTreeMap<(NodeId, GroupId), Vec<VoterProgress>> {
        let view = self.roster().await.ok().filter(|view| view.has_groups).unwrap_or_default();
        let ask = |node| timeout(SURVEY_TIMEOUT, self.call(node, Call::Progress));
        let asked = Vec::from_iter(view.members.iter().map(|member| ask(member.id)));
        let mut all = BTreeMap::new();
        for (member, outcome) in view.members.iter().zip(join_all(asked).await) {
            if let Ok(Ok(Outcome::Answer(answer))) = outcome {
                let led: Vec<(GroupId, _)> = Wire::from_bytes(answer).unwrap_or_default();
                all.extend(led.into_iter().map(|(group, voters)| ((member.id, group), voters)));
            }
        }
        all
    }
}
