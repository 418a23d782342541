//! A change feed's record in the catalog.

use synod_base::{DecodeError, Decoder, Encoder, GroupId, Wire, wire};
use synod_request::rows::Destination;

use crate::table::TOPIC_PREFIX;

/// Followed by a feed's name. Older versions skip these keys.
pub const FEED_PREFIX: &str = "synod/tables/.feed/";

/// What a user declares.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeedSettings {
    pub source: FeedSource,
    pub topic: String,
    pub format: ValueFormat,
    /// A deletion is followed by a record without a value.
    pub has_tombstones: bool,
    /// Keys and values carry their schema, for Kafka Connect. Since format 5.
    pub has_schema: bool,
}

/// Whose changes a feed delivers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FeedSource {
    Table(String),
    /// Of keys in the key-value store.
    Prefix(String),
}

/// How values are written. One that does not fit a format gets the next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueFormat {
    Json,
    Text,
    Base64,
}

/// The stages of a feed, in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FeedState {
    Scanning,
    Streaming,
    /// Its changes are discarded, and some partitions may still record them.
    Deleting,
}

/// A feed as it is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Feed {
    pub id: u32,
    pub name: String,
    pub settings: FeedSettings,
    pub topic_id: GroupId,
    /// The topic's partitions when the feed was created. It uses no others, so a key keeps its partition.
    pub partitions: u32,
    pub state: FeedState,
    /// Its source or its topic has lost data, so the two may no longer agree.
    pub may_differ: bool,
}

impl Feed {
    /// The name of its queue in an outbox.
    #[must_use]
    pub fn destination(&self) -> Destination {
        Destination::Feed { id: self.id, name: self.name.clone() }
    }

    /// The table that it reads.
    #[must_use]
    pub fn table(&self) -> Option<&str> {
        match &self.settings.source {
            FeedSource::Table(table) => Some(table),
            FeedSource::Prefix(_) => None,
        }
    }

    /// Whether it needs this table of the catalog, as its source or its topic.
    pub(crate) fn uses(&self, table: &str) -> bool {
        let is_topic = table.strip_prefix(TOPIC_PREFIX) == Some(&self.settings.topic);
        self.state != FeedState::Deleting && (is_topic || self.table() == Some(table))
    }

    /// A partition that was replaced has to be told about the feed again.
    pub(crate) fn restart_scan(&mut self) {
        if self.state == FeedState::Streaming {
            self.state = FeedState::Scanning;
        }
    }
}

/// Without a schema, it has the encoding of released versions.
impl Wire for FeedSettings {
    fn put(&self, out: &mut Encoder) {
        self.source.put(out);
        self.topic.put(out);
        self.format.put(out);
        (u32::from(self.has_tombstones) | (u32::from(self.has_schema) << 1)).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let (source, topic, format) = (Wire::take(input)?, Wire::take(input)?, Wire::take(input)?);
        let (has_tombstones, has_schema) = match u32::take(input)? {
            flags @ 0..4 => (flags & 1 != 0, flags & 2 != 0),
            flags => return Err(DecodeError::Invalid { what: "feed flags", value: flags.into() }),
        };
        Ok(FeedSettings { source, topic, format, has_tombstones, has_schema })
    }
}

wire!(enum FeedSource { 0 => Table(name), 1 => Prefix(prefix) });
wire!(enum ValueFormat { 0 => Json, 1 => Text, 2 => Base64 });
wire!(enum FeedState { 0 => Scanning, 1 => Streaming, 2 => Deleting });
wire!(struct Feed { id, name, settings, topic_id, partitions, state, may_differ });
