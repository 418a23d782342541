//! Keeps this node's flags, and the copies of defaults for older nodes, current in the catalog.

use std::time::Duration;

use synod_base::FormatVersion;
use synod_client::background::LoopStatus;
use synod_tables::{ConfigEdit, TableError, TopicConfig};
use tokio::time::{sleep, timeout};

use super::inherited::own_config;
use super::settings::{FLAGS_RECORD, Settings};
use crate::broker::Broker;

impl Broker {
    /// Runs forever. It accesses nothing until a flag or a request sets a default that deletes data.
    pub(crate) async fn keep_configs_published(&self) {
        let (status, mut has_warned) = (LoopStatus::new("topic-configs"), false);
        loop {
            // Until it succeeds, this node goes by both the published flags and its own.
            let attempt = status.long_attempt();
            let is_published = status.record(self.publish_configs().await).is_some();
            drop(attempt);
            if !is_published || !self.settings().needs_new_copies(&TopicConfig::new()) {
                sleep(INTERVAL).await;
                continue;
            }
            if !has_warned && !self.router.has_format(FormatVersion::V4).await {
                has_warned = true;
                tracing::warn!(
                    "an older member may not know this cluster's default retention: until it is \
                     upgraded, set the retention on each topic that you create or reconfigure"
                );
            }
            self.follow_catalog().await;
        }
    }

    /// A topic that an older node creates gets its copies while that node is still starting its partitions.
    async fn follow_catalog(&self) {
        let changed = Box::pin(self.router.catalog_changed(self.topics.cached().revision));
        if let Ok(changed) = timeout(INTERVAL, changed).await
            && (changed.is_err() || self.topics.latest().await.is_none())
        {
            sleep(INTERVAL).await;
        }
    }

    pub(crate) async fn publish_configs(&self) -> Result<(), TableError> {
        let topics = self.topics.cached();
        if !topics.settings.needs_member_flags() {
            return Ok(());
        }
        let (published, members) = (&topics.settings.members, self.router.member_list().await?);
        if topics.by_name.values().any(|topic| topic.needs_new_copies)
            || published.updated(self.options.node, &self.options.flags, &members) != *published
        {
            while self.router.edit_configs(&|edit| self.publish_some(edit)).await? {}
            self.topics.latest().await;
        }
        Ok(())
    }

    /// Returns whether more is left to do.
    fn publish_some(&self, ConfigEdit { configs, tables, members }: ConfigEdit<'_>) -> bool {
        let flags = &self.options.flags;
        let updated =
            Settings::new(flags, configs).members.updated(self.options.node, flags, members);
        configs.insert(FLAGS_RECORD.into(), updated.0);
        let (settings, mut count) = (Settings::new(flags, configs), 0);
        for table in tables.iter().filter(|table| table.topic_name().is_some()) {
            let stored = configs.get(&table.name).cloned().unwrap_or_default();
            if count < TOPICS_PER_EDIT && settings.needs_new_copies(&stored) {
                configs
                    .insert(table.name.clone(), settings.replacing(&stored, own_config(&stored)));
                count += 1;
            }
        }
        count == TOPICS_PER_EDIT
    }
}

const INTERVAL: Duration = Duration::from_secs(1);
/// Below the limit on the operations of a transaction.
const TOPICS_PER_EDIT: usize = 64;
