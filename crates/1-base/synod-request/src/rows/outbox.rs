//! The messages that a table partition keeps until they are delivered, and the commands of its outbox.
//! They came with format 4, unless noted.

use bytes::Bytes;
use synod_base::{GroupId, wire};

use super::{Key, Span};

/// A partition refuses writes that add to a backlog of this size for one destination.
pub const MAX_BACKLOG_BYTES: u64 = 64 * 1024 * 1024;

/// How long a transaction may rely on a topic's existence. The deletion of a topic waits for that.
pub const TOPIC_CACHE_MS: u64 = 200;

/// A record or task that is delivered once if its transaction commits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    pub destination: Destination,
    pub body: Body,
}

/// A partition has one queue of messages for each.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Destination {
    /// `id` is the group of the topic's first partition.
    Topic { id: GroupId, name: String },
    /// A task queue.
    Queue(String),
    /// The ID is never reused, and is not 0.
    Feed { id: u32, name: String },
}

/// The contents of a message. Each variant is for one kind of destination.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    Record {
        partition: u32,
        key: Option<Bytes>,
        value: Option<Bytes>,
        headers: Vec<(String, Option<Bytes>)>,
    },
    Task(TaskBody),
    /// Since format 5.
    TaskWith(TaskBody, TaskOptions),
    /// To a queue: this submission of a task has succeeded. Since format 5.
    Finish {
        id: String,
        instance: u64,
        result: String,
    },
    /// `is_initial` marks a row that the feed's initial scan has found.
    Change {
        key: Key,
        before: Option<Bytes>,
        after: Option<Bytes>,
        is_initial: bool,
    },
}

/// A task for a queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskBody {
    pub payload: String,
    /// It counts from the delivery.
    pub delay_ms: u64,
    pub priority: u32,
    pub attempts: u32,
    pub backoff_ms: u64,
    pub traceparent: String,
}

/// What format 5 adds to a task.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TaskOptions {
    pub id: Option<String>,
    pub timeout_ms: Option<u64>,
}

/// A place between two chunks of a queue, with the totals before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QueuePosition {
    /// Unique in the partition. It changes when the queue has been empty or was restored.
    pub generation: u64,
    pub chunks: u64,
    pub messages: u64,
    pub bytes: u64,
}

/// The feeds of a table, as one partition knows them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FeedSet {
    /// The catalog's revision. A higher one replaces the list.
    pub version: u64,
    /// Each with the keys that its initial scan has passed, as sorted and disjoint spans.
    pub feeds: Vec<(Destination, Vec<Span>)>,
}

/// What the target of a split or merge needs to know about the source's outbox.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OutboxHandover {
    pub feeds: FeedSet,
    /// The destinations for which the source still has messages from before it was sealed.
    pub undelivered: Vec<Destination>,
}

/// A change of an outbox. Each may be repeated, and may come late.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OutboxCommand {
    /// Deletes the delivered messages before this position.
    Trim(QueuePosition),
    SetFeeds(FeedSet),
    /// Adds the next rows of a feed's initial scan. The answer is `Retry` until it is complete.
    Scan(Destination),
    /// To the target of this handover, before the last chunk.
    Inherit {
        number: u64,
        source: OutboxHandover,
    },
    /// To the target of this handover: only these destinations still have to wait for the source.
    Release {
        number: u64,
        undelivered: Vec<Destination>,
    },
}

/// The undelivered messages of a partition for one destination.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backlog {
    pub destination: Destination,
    pub messages: u64,
    pub bytes: u64,
    /// Some of them are older than the partition's last split or merge.
    pub precedes_seal: bool,
}

impl Destination {
    /// "topic", "queue" or "feed", and its name.
    #[must_use]
    pub fn kind_and_name(&self) -> (&'static str, &str) {
        match self {
            Destination::Topic { name, .. } => ("topic", name),
            Destination::Queue(name) => ("queue", name),
            Destination::Feed { name, .. } => ("feed", name),
        }
    }
}

impl std::fmt::Display for Destination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (kind, name) = self.kind_and_name();
        write!(f, "{kind} {name}")
    }
}

wire!(struct Message { destination, body });
wire!(enum Destination { 0 => Topic { id, name }, 1 => Queue(name), 2 => Feed { id, name } });
wire!(enum Body {
    0 => Record { partition, key, value, headers },
    1 => Task(task), 3 => TaskWith(task, options), 4 => Finish { id, instance, result },
    2 => Change { key, before, after, is_initial },
});
wire!(struct TaskBody { payload, delay_ms, priority, attempts, backoff_ms, traceparent });
wire!(struct TaskOptions { id, timeout_ms });
wire!(struct QueuePosition { generation, chunks, messages, bytes });
wire!(struct FeedSet { version, feeds });
wire!(struct OutboxHandover { feeds, undelivered });
wire!(enum OutboxCommand {
    0 => Trim(to), 1 => SetFeeds(feeds), 2 => Scan(feed), 3 => Inherit { number, source },
    4 => Release { number, undelivered },
});
wire!(struct Backlog { destination, messages, bytes, precedes_seal });
