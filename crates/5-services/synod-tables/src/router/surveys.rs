//! Asks the members about some groups, at a cost that does not depend on how many others they have.

use std::collections::BTreeMap;

use futures_util::future::{join, join_all};
use synod_base::{FormatVersion, GroupId, NodeId, Wire};
use synod_request::Member;
use synod_request::groups::{Call, HostReport, Outcome, VoterProgress};
use tokio::time::timeout;

use super::Router;
use super::records::{SURVEY_TIMEOUT, require_own_report};
use crate::error::TableError;
use crate::overview::Overview;

type Progress = BTreeMap<(NodeId, GroupId), Vec<VoterProgress>>;

#[doc(hidden)]
impl Router {
    /// `survey_members` and `survey_progress` for these groups, which are ascending. Before format 6, the
    /// result has all groups.
    pub async fn survey_groups(
        &self,
        groups: &[GroupId],
    ) -> Result<(Overview, Progress), TableError> {
        let view = self.roster().await?;
        if view.format < FormatVersion::V6 {
            let (overview, progress) = join(self.survey_members(), self.survey_progress()).await;
            return Ok((overview?, progress));
        }
        let (mut surveys, mut progress) = Default::default();
        if view.has_groups {
            (surveys, progress) = self.reports_on(&view.members, groups).await;
            surveys = require_own_report(surveys)?;
        }
        Ok((Overview { members: view.members, surveys, ..Overview::default() }, progress))
    }

    /// The highest group ID that one of these members has ever hosted, as far as they respond.
    pub(super) async fn highest_group(&self, members: &[Member]) -> u32 {
        let surveys = match self.has_format(FormatVersion::V6).await {
            true => self.reports_on(members, &[]).await.0,
            false => self.surveys(members).await,
        };
        surveys.iter().map(|(_, survey)| survey.highest.0).max().unwrap_or(0)
    }

    /// Leaves out the members that do not respond.
    async fn reports_on(
        &self,
        members: &[Member],
        groups: &[GroupId],
    ) -> (Vec<(NodeId, HostReport)>, Progress) {
        let ask = |node| timeout(SURVEY_TIMEOUT, self.call(node, Call::ReportOn(groups.to_vec())));
        let asked = Vec::from_iter(members.iter().map(|member| ask(member.id)));
        let (mut surveys, mut progress) = (Vec::new(), Progress::new());
        for (member, outcome) in members.iter().zip(join_all(asked).await) {
            if let Ok(Ok(Outcome::Answer(answer))) = outcome
                && let Ok((report, led)) = <(HostReport, Vec<(GroupId, _)>)>::from_bytes(answer)
            {
                surveys.push((member.id, report));
                progress
                    .extend(led.into_iter().map(|(group, voters)| ((member.id, group), voters)));
            }
        }
        (surveys, progress)
    }
}
