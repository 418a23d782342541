//! Records that all members run format 4, so that the features which need it work while one is down.
//!
//! The creation of a table of rows records it too, but not on a single node or before an upgrade.

use std::time::Duration;

use crate::overview::Overview;
use crate::router::Router;

#[derive(Default)]
pub(super) struct UpgradeRecord {
    exists: bool,
    next_attempt_at: Duration,
}

impl UpgradeRecord {
    pub async fn ensure(&mut self, router: &Router, now: Duration, overview: &Overview) {
        let is_due = !self.exists
            && now >= self.next_attempt_at
            && overview.members.len() > 1
            && !overview.catalog.tables.is_empty()
            // Asking a member that is down would delay the round.
            && (overview.members.iter().all(|member| overview.survey(member.id).is_some())
                || router.roster().await.is_ok_and(|view| view.has_seen_all_upgraded));
        if is_due {
            self.next_attempt_at = now + RETRY_INTERVAL;
            self.exists = router.is_upgrade_recorded().await
                || router.are_members_upgraded().await && router.record_upgrade().await == Ok(true);
        }
    }
}

const RETRY_INTERVAL: Duration = Duration::from_secs(3);
