//! DescribeTopicPartitions: what Metadata says about topics, in pages that are ordered by name.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, RequestHeader};

use crate::host::Resource;
use crate::session::{CloseReason, Session};

impl Session<'_> {
    pub async fn describe_topic_partitions(
        &self,
        header: RequestHeader,
        body: Bytes,
    ) -> Result<Vec<Bytes>, CloseReason> {
        let request: DescribeTopicPartitionsRequest = header.decode_body(body)?;
        let is_confirmed = self.broker.topics.latest().await.is_some();
        let topics = self.broker.topics.cached();
        let mut names = BTreeSet::from_iter(request.topics.into_iter().map(|topic| topic.name));
        let is_valid = request.cursor.as_ref().is_none_or(|cursor| {
            cursor.index >= 0 && (names.is_empty() || names.contains(&cursor.topic))
        });
        if names.is_empty() {
            names.extend(self.visible(&topics).map(|topic| topic.name.clone()));
        }
        let cursor = request.cursor.filter(|_| is_valid).unwrap_or_default();
        // Each topic of a page but the first has at least one partition in it.
        let limit = request.partition_limit.clamp(1, MAX_PAGE_PARTITIONS) as usize;
        let listed = names.range(cursor.topic.clone()..).flat_map(|name| topics.get(name));
        let listed = listed.filter(|topic| self.may_describe(Resource::Topic, &topic.name));
        let listed = listed.filter(|topic| !topic.partitions.is_empty()).take(limit + 1);
        let groups = listed.flat_map(|topic| topic.groups()).collect();
        let cluster = self.confirmed_cluster(&topics, &groups, is_confirmed).await?;
        let find = |name: &str| match self.find_topic(&topics, name, 0) {
            _ if !is_valid => Err(ErrorCode::INVALID_REQUEST),
            Ok(topic) if topic.partitions.is_empty() => Err(ErrorCode::LEADER_NOT_AVAILABLE),
            Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) if !is_confirmed => {
                Err(ErrorCode::LEADER_NOT_AVAILABLE)
            }
            result => result,
        };
        let mut room = limit;
        let mut page = DescribeTopicPartitionsResponse::default();
        for name in names.split_off(&cursor.topic) {
            let topic = match find(&name) {
                Ok(topic) => topic,
                Err(error) => {
                    page.topics.push(PagedTopic { error, name, ..Default::default() });
                    continue;
                }
            };
            let start = if name == cursor.topic { cursor.index as usize } else { 0 };
            let indexes = start..topic.partitions.len().min(start + room);
            if room > 0 {
                let describe = |index| paged(cluster.describe_partition(topic, index));
                page.topics.push(PagedTopic {
                    name: name.clone(),
                    topic_id: topic.uuid,
                    partitions: indexes.clone().map(describe).collect(),
                    authorized_operations: self.operations(true, Resource::Topic, &name),
                    ..Default::default()
                });
            }
            if indexes.end < topic.partitions.len() {
                page.next_cursor = Some(PartitionCursor { topic: name, index: indexes.end as i32 });
                break;
            }
            room -= indexes.len();
        }
        Ok(header.encode_response::<DescribeTopicPartitionsRequest>(&page))
    }
}

/// It lists no eligible leaders: consensus elects a replica that has all committed records.
fn paged(partition: PartitionMetadata) -> PagedPartition {
    PagedPartition {
        error: partition.error,
        index: partition.index,
        leader_id: partition.leader_id,
        replicas: partition.replicas,
        in_sync_replicas: partition.in_sync_replicas,
        offline_replicas: partition.offline_replicas,
        ..Default::default()
    }
}

/// Kafka's default for `max.request.partition.size.limit`.
const MAX_PAGE_PARTITIONS: i32 = 2000;
