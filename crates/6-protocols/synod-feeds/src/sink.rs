//! [`Sink`]: turns messages into the records or tasks of their destination, and delivers them.

use synod_base::GroupId;
use synod_client::Consistency;
use synod_kafka::Delivery;
use synod_request::rows::{Body, Destination, TaskBody, TaskOptions};
use synod_tables::{Feed, FeedState, TOPIC_PREFIX, TableError};
use synod_tasks::{SequencedTask, TaskDelivery, TaskRecord, deliver_completions};
use synod_topics::Record;

use crate::envelope::{Change, Envelopes, Origin};
use crate::error::DeliveryError;
use crate::relay::Relay;

pub(crate) enum Sink {
    Topic { id: GroupId, name: String },
    Queue { delivery: Box<TaskDelivery>, name: String },
    Feed { id: u32, name: String },
}

/// The messages of some partitions, with their sequence numbers.
type Batches = Vec<(GroupId, Vec<(u64, Body)>)>;

impl Sink {
    pub fn new(destination: &Destination) -> Self {
        match destination.clone() {
            Destination::Topic { id, name } => Sink::Topic { id, name },
            Destination::Queue(name) => {
                Sink::Queue { delivery: Box::new(TaskDelivery::new(&name)), name }
            }
            Destination::Feed { id, name } => Sink::Feed { id, name },
        }
    }

    /// It discards the messages for a topic or feed that has been deleted. A replaced topic still gets them.
    pub async fn deliver(&mut self, relay: &Relay, batches: Batches) -> Result<(), DeliveryError> {
        let now_ms = relay.now_ms().await?;
        match self {
            Sink::Topic { id, name } => {
                if !relay.broker.deliver(*id, name, &records(batches, now_ms)).await? {
                    tracing::warn!(
                        "discarded undelivered records, because topic {name} was deleted"
                    );
                }
            }
            Sink::Queue { delivery, name } => {
                let finished = completions(&batches);
                Box::pin(deliver_completions(&relay.router, name, &finished)).await?;
                delivery.deliver(relay.router.store(), tasks(batches, now_ms), now_ms).await?;
            }
            Sink::Feed { id, name } => {
                if let Some(feed) = relay.live_feed(*id, name).await? {
                    relay.deliver_changes(&feed, &changes(&feed, batches, now_ms)).await?;
                }
            }
        }
        Ok(())
    }
}

impl Relay {
    /// Only the absence of a feed has to be confirmed by the coordination group.
    async fn live_feed(&self, id: u32, name: &str) -> Result<Option<Feed>, TableError> {
        for consistency in [Consistency::Serializable, Consistency::Linearizable] {
            let mut found = self.router.feeds(Some(name), consistency).await?;
            if let Some(feed) = found.pop_if(|feed| feed.id == id) {
                return Ok(Some(feed).filter(|feed| feed.state != FeedState::Deleting));
            }
        }
        Ok(None)
    }

    /// No write has checked the topic's quota for them, so they wait until it has room.
    pub(crate) async fn deliver_changes(
        &self,
        feed: &Feed,
        all: &Delivery,
    ) -> Result<(), DeliveryError> {
        let table = format!("{TOPIC_PREFIX}{}", feed.settings.topic);
        self.router.check_quota(&table, all.size_bytes() as u64).await?;
        // A topic can be deleted or replaced only after its feeds.
        self.broker.deliver(feed.topic_id, &feed.settings.topic, all).await?;
        Ok(())
    }
}

fn records(batches: Batches, now_ms: u64) -> Delivery {
    let mut delivery = Delivery::default();
    for (group, sequence, body) in each(batches) {
        let Body::Record { partition, key, value, headers } = body else {
            unreachable!("{MISMATCH}")
        };
        let record = Record { offset: 0, timestamp: now_ms as i64, key, value, headers };
        delivery.push(partition, group.0.into(), (sequence, 0), record);
    }
    delivery
}

fn completions(batches: &Batches) -> Vec<(String, u64, String)> {
    let mut all = Vec::new();
    for (_, body) in batches.iter().flat_map(|(_, messages)| messages) {
        if let Body::Finish { id, instance, result } = body {
            all.push((id.clone(), *instance, result.clone()));
        }
    }
    all
}

fn tasks(batches: Batches, now_ms: u64) -> Vec<SequencedTask> {
    let task =
        |(group, sequence, body)| Some((group, sequence, task_of(group, sequence, body, now_ms)?));
    each(batches).filter_map(task).collect()
}

/// The task that a message to a queue submits, if it is delivered at this time.
#[must_use]
pub fn task_of(group: GroupId, sequence: u64, body: Body, now_ms: u64) -> Option<TaskRecord> {
    let (task, TaskOptions { id, timeout_ms }) = match body {
        Body::Task(task) => (task, TaskOptions::default()),
        Body::TaskWith(task, options) => (task, options),
        Body::Finish { .. } => return None,
        Body::Record { .. } | Body::Change { .. } => unreachable!("{MISMATCH}"),
    };
    let TaskBody { payload, delay_ms, priority, attempts, backoff_ms, traceparent } = task;
    let due_ms = now_ms + delay_ms.min(MAX_DELAY_MS);
    Some(TaskRecord {
        is_named: id.is_some(),
        id: id.unwrap_or_else(|| TaskDelivery::generated_id(group, sequence, due_ms)),
        payload,
        priority: priority.min(9) as u8,
        due_ms,
        attempts: attempts.max(1),
        backoff_ms,
        timeout_ms: timeout_ms.unwrap_or(0),
        traceparent,
        ..TaskRecord::default()
    })
}

fn changes(feed: &Feed, batches: Batches, now_ms: u64) -> Delivery {
    let mut envelopes = Envelopes::new(feed, now_ms);
    for (group, sequence, body) in each(batches) {
        let Body::Change { key, before, after, is_initial } = body else {
            unreachable!("{MISMATCH}")
        };
        let change = Change { key: key.to_string().into(), before, after, is_initial };
        envelopes.push(Origin::Row { group, sequence }, &change);
    }
    envelopes.delivery
}

fn each(batches: Batches) -> impl Iterator<Item = (GroupId, u64, Body)> {
    batches.into_iter().flat_map(|(group, messages)| {
        messages.into_iter().map(move |(sequence, body)| (group, sequence, body))
    })
}

const MISMATCH: &str = "a router gives a message the body that its destination takes";
/// A hundred years, as for other tasks.
const MAX_DELAY_MS: u64 = 100 * 366 * 24 * 3_600_000;
