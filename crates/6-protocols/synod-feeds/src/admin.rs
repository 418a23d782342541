//! Creates and describes feeds.

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use synod_client::Consistency;
use synod_tables::{Feed, FeedSettings, FeedSource, FeedState, TableError, ValueFormat};
use synod_topics::{ErrorCode, TopicError, TopicSettings};

use crate::key_feed::from_stored_cursor;
use crate::relay::Relay;

/// A GET lists the feeds, or the one whose name follows, and a POST creates or deletes one.
pub const FEEDS_PATH: &str = "/synod/v1/feeds";

/// A feed's settings and its progress in the whole cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FeedReport {
    pub name: String,
    pub table: Option<String>,
    pub prefix: Option<String>,
    pub topic: String,
    pub partitions: u32,
    pub format: String,
    pub tombstones: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub schema: bool,
    pub state: String,
    /// Changes whose delivery has not been recorded yet.
    pub lag_changes: u64,
    pub lag_bytes: u64,
    /// There may be more: a partition has not responded, or the history was too long to count.
    pub lag_is_partial: bool,
    /// Its source or its topic has lost data.
    pub may_differ: bool,
}

impl FeedReport {
    /// Such as `table orders`.
    #[must_use]
    pub fn source(&self) -> String {
        let prefix = || format!("prefix {:?}", self.prefix.as_deref().unwrap_or(""));
        self.table.as_ref().map_or_else(prefix, |table| format!("table {table}"))
    }

    /// The number of undelivered changes.
    #[must_use]
    pub fn lag(&self) -> String {
        format!("{}{}", self.lag_changes, if self.lag_is_partial { " or more" } else { "" })
    }

    /// Its state, with a warning if it has one.
    #[must_use]
    pub fn status(&self) -> String {
        format!("{}{}", self.state, if self.may_differ { ", after a loss of data" } else { "" })
    }
}

impl Relay {
    /// Creates the topic too, if necessary. The initial scan runs in the background. It is safe to repeat.
    pub async fn create_feed(&self, name: &str, settings: &FeedSettings) -> Result<(), TableError> {
        self.router.check_feed(name, settings).await?;
        match self.broker.client().create_topic(&settings.topic, TopicSettings::default()).await {
            Ok(()) => {}
            Err(TopicError::Kafka(error)) if error.code == ErrorCode::TOPIC_ALREADY_EXISTS => {}
            Err(TopicError::Kafka(error)) if !error.code.is_retriable() => {
                return Err(TableError::Invalid(error.message));
            }
            Err(error) => return Err(TableError::Unavailable(error.to_string())),
        }
        self.router.add_feed(name, settings).await.map(drop)
    }

    /// The feed with this name, or all feeds by name. It wakes the partitions of their tables.
    pub async fn describe_feeds(&self, name: Option<&str>) -> Result<Vec<FeedReport>, TableError> {
        let mut reports = Vec::new();
        let feeds = self.router.feeds(name, Consistency::Linearizable).await?;
        for some in feeds.chunks(MAX_CONCURRENT_REPORTS) {
            let described = Vec::from_iter(some.iter().map(|feed| self.describe(feed)));
            reports.extend(join_all(described).await);
        }
        Ok(reports)
    }

    async fn describe(&self, feed: &Feed) -> FeedReport {
        let format = match feed.settings.format {
            ValueFormat::Json => "json",
            ValueFormat::Text => "text",
            ValueFormat::Base64 => "base64",
        };
        let state = match feed.state {
            FeedState::Scanning => "scanning",
            FeedState::Streaming => "streaming",
            FeedState::Deleting => "deleting",
        };
        let mut report = FeedReport {
            name: feed.name.clone(),
            topic: feed.settings.topic.clone(),
            partitions: feed.partitions,
            format: format.into(),
            tombstones: feed.settings.has_tombstones,
            schema: feed.settings.has_schema,
            state: state.into(),
            may_differ: feed.may_differ,
            ..FeedReport::default()
        };
        match &feed.settings.source {
            FeedSource::Table(table) => {
                let (all, is_complete) = self.router.backlogs(table).await.unwrap_or_default();
                for backlog in all.iter().filter(|own| own.destination == feed.destination()) {
                    report.lag_changes += backlog.messages;
                    report.lag_bytes += backlog.bytes;
                }
                (report.table, report.lag_is_partial) = (Some(table.clone()), !is_complete);
            }
            FeedSource::Prefix(prefix) => {
                report.prefix = Some(prefix.clone());
                report.lag_is_partial = !self.count_key_changes(feed, prefix, &mut report).await;
            }
        }
        report
    }

    /// Returns whether it has counted all.
    async fn count_key_changes(&self, feed: &Feed, prefix: &str, report: &mut FeedReport) -> bool {
        let mut read = from_stored_cursor(feed, prefix);
        for _ in 0..MAX_COUNTED_PAGES {
            let Ok(page) = self.read_keys(&read).await else { break };
            for change in &page.changes {
                let parts = change.before.iter().chain(&change.after).chain([&change.key]);
                report.lag_changes += 1;
                report.lag_bytes += parts.map(|part| part.len() as u64).sum::<u64>();
            }
            if page.is_last {
                return true;
            }
            read.from = page.next;
        }
        false
    }
}

const MAX_CONCURRENT_REPORTS: usize = 32;
const MAX_COUNTED_PAGES: usize = 100;
