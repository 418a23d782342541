//! Appends the records of outboxes and feeds to a topic, each once.
//!
//! They belong to committed writes, so none of the topic's limits refuses them here. A record goes to the
//! topic with its ID even if that was replaced, because only that topic's cursors know whether it is new.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::{GroupId, NodeId};
use synod_groups::LedOutboxes;
use synod_kafka_wire::batch::{Batch, BatchEncoder, HEADER_BYTES, MAX_BATCH_BYTES};
use synod_kafka_wire::{ErrorCode, KafkaError, Record};
use synod_topic_coordinator::TopicId;
use synod_topic_log::{Append, Command, Query, SourcePosition, SourceRange};

use crate::broker::{Broker, for_all};
use crate::in_sync::Required;
use crate::topics::Topic;

/// Records for one topic. Those of one source must be added together and in order, and all its earlier
/// records must have been delivered.
#[derive(Default)]
pub struct Delivery(BTreeMap<u32, Sequenced>);

#[derive(Default)]
struct Sequenced {
    records: Vec<Record>,
    /// The source and position of each record.
    origins: Vec<(u64, SourcePosition)>,
}

/// The topic that gets a delivery.
#[derive(Clone, Copy)]
struct Recipient<'a> {
    topic: &'a Topic,
    is_replaced: bool,
}

impl Delivery {
    /// A repeated delivery must give each position the same partition.
    pub fn push(&mut self, partition: u32, source: u64, position: SourcePosition, record: Record) {
        let own = self.0.entry(partition).or_default();
        own.records.push(record);
        own.origins.push((source, position));
    }

    /// An upper bound for the size of its records.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.0.values().flat_map(|own| &own.records).map(size_bytes).sum()
    }
}

impl Broker {
    /// Its node, and the messages which that node has to deliver.
    pub fn outboxes(&self) -> (NodeId, &LedOutboxes) {
        (self.options.node, self.options.readers.outboxes())
    }

    /// Returns false if the topic has been deleted, unless it is kept as a replaced one. It is safe to
    /// repeat, also with more or fewer records.
    pub async fn deliver(
        &self,
        id: GroupId,
        name: &str,
        delivery: &Delivery,
    ) -> Result<bool, KafkaError> {
        let (topic_id, mut topics) = (TopicId(id.0), self.topics.cached());
        if !topics.by_id.contains_key(&topic_id) {
            topics = self.topics.latest().await.ok_or(ErrorCode::LEADER_NOT_AVAILABLE)?;
        }
        let replaced;
        let recipient = match topics.by_id.get(&topic_id) {
            Some(topic) => Recipient { topic, is_replaced: false },
            None => {
                let found = Box::pin(self.router.replaced_topic(id)).await;
                let found = found
                    .map_err(|error| ErrorCode::LEADER_NOT_AVAILABLE.because(error.to_string()))?;
                let Some((table, config)) = found else { return Ok(false) };
                replaced = topics.new_topic(name, table, &config);
                Recipient { topic: &replaced, is_replaced: true }
            }
        };
        let parts = Vec::from_iter(&delivery.0);
        let results =
            for_all(&parts, |(index, all)| Box::pin(self.deliver_to(recipient, **index, all)));
        for ((index, _), result) in parts.iter().zip(results.await) {
            if let Err(code) = result {
                self.topics.latest().await;
                let why = match code {
                    ErrorCode::KAFKA_STORAGE_ERROR => "is out of disk space",
                    ErrorCode::MESSAGE_TOO_LARGE => "cannot store a record of more than 10 MiB",
                    ErrorCode::NOT_ENOUGH_REPLICAS => {
                        "has fewer replicas in sync than min.insync.replicas"
                    }
                    _ => "has no leader or is overloaded",
                };
                return Err(code.because(format!("partition {index} of topic {name} {why}")));
            }
        }
        Ok(true)
    }

    async fn deliver_to(
        &self,
        recipient @ Recipient { topic, is_replaced }: Recipient<'_>,
        index: u32,
        all: &Sequenced,
    ) -> Result<(), ErrorCode> {
        let group = topic.group(index as i32)?;
        self.append_new(recipient, group, all).await?;
        // A replaced topic does not wait for more than a majority, because nobody can change its configs.
        if is_replaced || topic.policy.min_in_sync_replicas <= 1 {
            return Ok(());
        }
        let placement = self.placement.recent(&[group].into(), MAX_PLACEMENT_AGE).await;
        let leader = placement.leader(group).ok_or(ErrorCode::LEADER_NOT_AVAILABLE)?;
        if let Some(required) = Required::of(topic, index as usize, (group, leader), &placement) {
            self.in_sync.wait(required, 0).await.map_err(|_| ErrorCode::NOT_ENOUGH_REPLICAS)?;
        }
        Ok(())
    }

    /// Skips the records that an earlier attempt has appended.
    async fn append_new(
        &self,
        recipient @ Recipient { topic, .. }: Recipient<'_>,
        group: GroupId,
        all: &Sequenced,
    ) -> Result<(), ErrorCode> {
        match self.append_sequenced(recipient, group, all).await {
            Err(ErrorCode::DUPLICATE_SEQUENCE_NUMBER) => {}
            result => return result,
        }
        let sources = ranges_of(&all.origins);
        let cursors: Vec<Result<Option<SourcePosition>, ErrorCode>> =
            for_all(&sources, |own| Box::pin(self.query(topic, group, Query::Cursor(own.source))))
                .await;
        let cursors = BTreeMap::from_iter(sources.iter().map(|range| range.source).zip(cursors));
        let mut rest = Sequenced::default();
        for (record, &(source, position)) in all.records.iter().zip(&all.origins) {
            if cursors[&source]? < Some(position) {
                rest.records.push(record.clone());
                rest.origins.push((source, position));
            }
        }
        self.append_sequenced(recipient, group, &rest).await
    }

    async fn append_sequenced(
        &self,
        Recipient { topic, is_replaced }: Recipient<'_>,
        group: GroupId,
        Sequenced { records, origins }: &Sequenced,
    ) -> Result<(), ErrorCode> {
        let (policy, mut start) = (&topic.policy, 0);
        let limit = policy.max_batch_bytes.min(TARGET_BATCH_BYTES);
        let mut encoder = BatchEncoder::default();
        encoder.compression = policy.compression.map_or(encoder.compression, |(codec, _)| codec);
        while start < records.len() {
            let mut bytes = HEADER_BYTES;
            let fitting = records[start..].iter().take_while(|record| {
                bytes += size_bytes(record);
                bytes <= limit
            });
            let (end, now_ms) = (start + fitting.count().max(1), records[start].timestamp);
            let mut batch = encoder.encode(&records[start..end]);
            ErrorCode::MESSAGE_TOO_LARGE.unless(batch.len() <= MAX_BATCH_BYTES)?;
            if policy.uses_log_append_time {
                let parsed = Batch::parse(&batch).expect("it has just been encoded");
                batch = parsed.with_timestamp(now_ms, true);
            }
            let (segment_bytes, segment_ms) = (policy.segment_bytes, policy.roll_ms(group));
            let append =
                Append { now_ms, segment_bytes, segment_ms, follows_first_batch: false, batch };
            let (ranges, producer_expiry_ms) =
                (ranges_of(&origins[start..end]), policy.producer_expiry_ms);
            let command = match is_replaced {
                true => Command::DeliverToReplaced { ranges, append, producer_expiry_ms },
                false => Command::Deliver { ranges, append, producer_expiry_ms },
            };
            self.write(topic, group, command).await?;
            start = end;
        }
        Ok(())
    }
}

fn ranges_of(origins: &[(u64, SourcePosition)]) -> Vec<SourceRange> {
    let runs = origins.chunk_by(|one, next| one.0 == next.0);
    runs.map(|run| SourceRange { source: run[0].0, first: run[0].1, last: run[run.len() - 1].1 })
        .collect()
}

fn size_bytes(Record { key, value, headers, .. }: &Record) -> usize {
    let fields = [key, value].into_iter().chain(headers.iter().map(|(_, value)| value));
    let names: usize = headers.iter().map(|(name, _)| name.len()).sum();
    fields.fold(names, |sum, field| sum + FIELD_BYTES + field.as_ref().map_or(0, |own| own.len()))
}

const MAX_PLACEMENT_AGE: Duration = Duration::from_secs(2);
const TARGET_BATCH_BYTES: usize = 1024 * 1024;
/// More than the lengths and offsets that a key, a value or a header adds.
const FIELD_BYTES: usize = 12;
