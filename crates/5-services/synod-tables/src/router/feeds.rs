//! Creates and deletes feeds in the catalog, and tells a table's partitions about them.
//!
//! Every step is idempotent and may run on any node. `synod-feeds` delivers the changes.

use futures_util::future::try_join_all;
use synod_base::secret_tables::SECRET_TABLES;
use synod_base::{FormatVersion, GroupId, Revision, Wire};
use synod_client::{Consistency, Embedded, Kv};
use synod_request::groups::PartitionKind;
use synod_request::key_feed::{KEY_FEED_PREFIX, KeyCursor};
use synod_request::kv::{Change, KeyRange, RangeRequest};
use synod_request::rows::{Answer, Command, FeedSet, OutboxCommand};

use super::records::Records;
use super::{RetryContext, Router};
use crate::catalog::check_name;
use crate::error::{TableError, ensure};
use crate::feed::{FEED_PREFIX, Feed, FeedSettings, FeedSource, FeedState};
use crate::table::TOPIC_PREFIX;

#[doc(hidden)]
impl Router {
    /// The key-value store of its node, with all rights.
    #[must_use]
    pub fn store(&self) -> &Embedded {
        &self.kv
    }

    /// The feed with this name, or all feeds by name.
    pub async fn feeds(
        &self,
        name: Option<&str>,
        consistency: Consistency,
    ) -> Result<Vec<Feed>, TableError> {
        let one = |name| KeyRange::one(format!("{FEED_PREFIX}{name}"));
        let range = name.map_or_else(|| KeyRange::prefix(FEED_PREFIX), one);
        let found = self.kv.range(RangeRequest { range, ..Default::default() }, consistency).await;
        let found = found.map_err(|error| TableError::from(error).into_retryable())?;
        Ok(Records::decode(found.1.kvs)?.feeds.into_values().collect())
    }

    /// Checks everything about a new feed except its topic.
    pub async fn check_feed(&self, name: &str, settings: &FeedSettings) -> Result<(), TableError> {
        self.catalog_copy(Consistency::Linearizable).await?.records.check_feed(name, settings)?;
        if settings.has_schema {
            self.require_format(FormatVersion::V5, "feeds with a schema").await?;
        }
        self.require_format(FormatVersion::V4, "feeds").await
    }

    /// Stores a feed that has passed `check_feed`, or returns an equal one.
    pub async fn add_feed(&self, name: &str, settings: &FeedSettings) -> Result<Feed, TableError> {
        let topic = format!("{TOPIC_PREFIX}{}", settings.topic);
        let names = match &settings.source {
            FeedSource::Table(table) => vec![topic.as_str(), table],
            FeedSource::Prefix(_) => vec![topic.as_str()],
        };
        self.edit_tables(&names, |records, _| records.add_feed(name, settings))
            .await?
            .ok_or_else(changed)
    }

    /// Starts a deletion, which `finish_feed_change` completes. `None` if there is no such feed.
    pub async fn delete_feed(&self, name: &str) -> Result<Option<Feed>, TableError> {
        let delete = |records: &mut Records| {
            records.feeds.entry(name.into()).and_modify(|feed| feed.state = FeedState::Deleting);
            Ok(records.feeds.get(name).cloned())
        };
        self.edit_feeds(&delete).await
    }

    /// Completes a feed's deletion or initial scan. The caller has scanned a prefix itself.
    pub async fn finish_feed_change(&self, feed: &Feed) -> Result<(), TableError> {
        if let Some(table) = feed.table() {
            match self.update_partitions(table, feed).await {
                Err(TableError::NoSuchTable(_)) => {}
                result => result?,
            }
        }
        let finish = |Records { feeds, .. }: &mut Records| {
            match feeds.get_mut(&feed.name).filter(|stored| *stored == feed) {
                Some(_) if feed.state == FeedState::Deleting => drop(feeds.remove(&feed.name)),
                Some(stored) => stored.state = FeedState::Streaming,
                None => {}
            }
            Ok(None)
        };
        self.edit_feeds(&finish).await.map(drop)
    }

    pub(super) async fn check_no_feed(&self, table: &str) -> Result<(), TableError> {
        check_unused(&self.feeds(None, Consistency::Linearizable).await?, table)
    }

    /// Data of this table or topic was given up.
    pub(super) async fn mark_feeds_after_loss(&self, table: &str) -> Result<(), TableError> {
        let mark = |records: &mut Records| {
            for feed in records.feeds.values_mut().filter(|feed| feed.uses(table)) {
                feed.may_differ = true;
                feed.restart_scan();
            }
            Ok(None)
        };
        self.edit_feeds(&mark).await.map(drop)
    }

    async fn edit_feeds(&self, work: &(dyn Fn(&mut Records) -> Edited + Sync)) -> Edited {
        self.edit_tables(&[], |records, _| work(records)).await
    }

    async fn update_partitions(&self, name: &str, feed: &Feed) -> Result<(), TableError> {
        let (revision, table) = self.read_table(name).await?;
        let Records { ledger_revision: Revision(version), feeds, .. } =
            self.read_tables(&[]).await?;
        let feeds = feeds.values().filter(|feed| feed.uses(name));
        let feeds = feeds.map(|feed| (feed.destination(), Vec::new())).collect();
        let set =
            Command::Outbox(OutboxCommand::SetFeeds(FeedSet { version: version as u64, feeds }));
        for some in table.partitions.chunks(MAX_CONCURRENT_SCANS) {
            let context = self.retry_context(name);
            let updates = some.iter().map(|own| context.update_partition(own.group, &set, feed));
            try_join_all(Vec::from_iter(updates)).await?;
        }
        // Otherwise keys may have moved to a partition after it was asked.
        table.check_settled()?;
        if self.read_table(name).await?.0 == revision { Ok(()) } else { Err(changed()) }
    }
}

type Edited = Result<Option<Feed>, TableError>;

impl RetryContext<'_> {
    async fn update_partition(
        mut self,
        group: GroupId,
        set: &Command,
        feed: &Feed,
    ) -> Result<(), TableError> {
        self.write(group, set).await?;
        if feed.state == FeedState::Deleting {
            return Ok(());
        }
        let scan = Command::Outbox(OutboxCommand::Scan(feed.destination()));
        loop {
            match self.write(group, &scan).await? {
                Answer::Done => return Ok(()),
                Answer::Retry => self = self.with_new_deadline(),
                Answer::OutboxFull(why) => self.backoff(&why).await?,
                _ => return Err(changed()),
            }
        }
    }
}

impl Records {
    fn check_feed(&self, name: &str, settings: &FeedSettings) -> Result<(), TableError> {
        check_name("feed", name)?;
        if let Some(old) = self.feeds.get(name) {
            if old.state == FeedState::Deleting {
                return Err(TableError::Unavailable(format!("feed {name} is being deleted")));
            }
            let is_equal = old.settings == *settings;
            return ensure(is_equal, || format!("feed {name} already exists with other settings"));
        }
        let siblings = self.feeds.values().filter(|old| old.settings.source == settings.source);
        ensure(self.feeds.len() < MAX_FEEDS && siblings.clone().count() < MAX_PER_SOURCE, || {
            format!("a cluster can have {MAX_FEEDS} feeds, and one source {MAX_PER_SOURCE}")
        })?;
        for old in siblings.filter(|old| old.state != FeedState::Deleting) {
            ensure(old.settings.topic != settings.topic, || {
                format!("feed {} already delivers these changes to that topic", old.name)
            })?;
        }
        match &settings.source {
            FeedSource::Table(table) => {
                check_name("table", table)?;
                let is_secret = SECRET_TABLES.contains(&table.as_str());
                ensure(!is_secret, || format!("table {table} holds credentials"))?;
                let has_rows = self.kinds.of(self.catalog.table(table)?) == PartitionKind::ROWS;
                ensure(has_rows, || "Redis keys cannot have a feed".into())
            }
            FeedSource::Prefix(prefix) => {
                ensure(!prefix.starts_with("synod/") && prefix.len() <= MAX_PREFIX_BYTES, || {
                    format!(
                        "a prefix must be outside synod/ and at most {MAX_PREFIX_BYTES} bytes long"
                    )
                })
            }
        }
    }

    fn add_feed(&mut self, name: &str, settings: &FeedSettings) -> Edited {
        self.check_feed(name, settings)?;
        if !self.feeds.contains_key(name) {
            let topic = self.catalog.table(&format!("{TOPIC_PREFIX}{}", settings.topic))?;
            let feed = Feed {
                topic_id: topic.partitions[0].group,
                partitions: topic.partitions.len() as u32,
                id: self.catalog.next_number(),
                name: name.into(),
                settings: settings.clone(),
                state: FeedState::Scanning,
                may_differ: false,
            };
            self.feeds.insert(name.into(), feed);
        }
        Ok(self.feeds.get(name).cloned())
    }

    /// Fails if these records lack a table or topic of `old` that a feed needs.
    pub(super) fn check_removals(&self, old: &Records) -> Result<(), TableError> {
        let mut removed = old.catalog.tables.iter().filter(|table| {
            !self.catalog.table(&table.name).is_ok_and(|new| new.id() == table.id())
        });
        removed.try_for_each(|table| check_unused(self.feeds.values(), &table.name))
    }

    /// A feed of a prefix gets and loses its cursor together with its record.
    pub(super) fn change_cursors(&self, new: &[&Feed], mut change: Change) -> Change {
        for feed in new.iter().filter(|feed| !self.feeds.contains_key(&feed.name)) {
            if let FeedSource::Prefix(prefix) = &feed.settings.source {
                change = change.put(prefix_key(feed), prefix.clone());
                change = change.put(KeyCursor::key(feed.id), KeyCursor::default().to_bytes());
            }
        }
        let gone = self.feeds.values().filter(|old| new.iter().all(|feed| feed.id != old.id));
        gone.fold(change, |change, feed| {
            change.delete(KeyCursor::key(feed.id)).delete(prefix_key(feed))
        })
    }
}

pub(super) fn check_unused<'a>(
    feeds: impl IntoIterator<Item = &'a Feed>,
    table: &str,
) -> Result<(), TableError> {
    feeds.into_iter().try_for_each(|feed @ Feed { name, .. }| {
        ensure(!feed.uses(table), || {
            format!("feed {name} uses it; run `synod feeds delete {name}` first")
        })
    })
}

fn prefix_key(feed: &Feed) -> String {
    format!("{KEY_FEED_PREFIX}{}", feed.id)
}

fn changed() -> TableError {
    TableError::Unavailable("the feed or the partitions of its table have changed meanwhile".into())
}

const MAX_FEEDS: usize = 256;
/// Each stores its own copy of every change.
const MAX_PER_SOURCE: usize = 8;
const MAX_PREFIX_BYTES: usize = 1024;
const MAX_CONCURRENT_SCANS: usize = 16;
