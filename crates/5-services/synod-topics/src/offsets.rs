//! What readers and producers look up first: a topic's partitions, and offsets in them.
//!
//! Unlike the listings in `admin.rs`, these calls wait for a partition that has no leader.

use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};
use synod_kafka_wire::MalformedMessage;
use synod_kafka_wire::messages::{
    ByTopic, EARLIEST_TIMESTAMP, FetchedOffset, LATEST_TIMESTAMP, ListOffsetsPartition,
    ListOffsetsRequest, MetadataRequest, MetadataRequestTopic, OffsetFetchGroup,
    OffsetFetchRequest, TopicMetadata,
};

use crate::admin::check;
use crate::{TopicClient, TopicError};

impl TopicClient {
    /// A topic's ID and partitions. With `create`, a missing topic is created with default settings.
    pub async fn metadata(&self, topic: &str, create: bool) -> Result<TopicMetadata, TopicError> {
        let topics = Some(vec![MetadataRequestTopic { topic_id: 0, name: Some(topic.into()) }]);
        let request =
            MetadataRequest { topics, allow_auto_topic_creation: create, ..Default::default() };
        self.call_with_retries(&request, |mut response| {
            let found = response.topics.pop().ok_or(INCOMPLETE)?;
            check(topic, found.error, None)?;
            Ok(Some(found).filter(|found| !found.partitions.is_empty()).ok_or(INCOMPLETE)?)
        })
        .await
    }

    /// The offsets of a partition that can be read now. They end before the oldest open transaction.
    pub async fn offset_range(
        &self,
        topic: &str,
        partition: i32,
    ) -> Result<Range<i64>, TopicError> {
        let start =
            self.offset_at(topic, partition, EARLIEST_TIMESTAMP).await?.ok_or(INCOMPLETE)?;
        let end = self.offset_at(topic, partition, LATEST_TIMESTAMP).await?.ok_or(INCOMPLETE)?;
        Ok(start..end.max(start))
    }

    /// The [`offset_range`](Self::offset_range) of every partition, in order.
    pub async fn offset_ranges(&self, topic: &str) -> Result<Vec<Range<i64>>, TopicError> {
        let count = self.metadata(topic, false).await?.partitions.len() as i32;
        let ranges = stream::iter(0..count).map(|partition| self.offset_range(topic, partition));
        ranges.buffered(MAX_CONCURRENT_REQUESTS).try_collect().await
    }

    /// The offset of the first record at or after this time, in milliseconds since 1970.
    pub async fn offset_at(
        &self,
        topic: &str,
        partition: i32,
        timestamp: i64,
    ) -> Result<Option<i64>, TopicError> {
        let wanted = ListOffsetsPartition { index: partition, timestamp, ..Default::default() };
        let topics = ByTopic::one(topic, wanted);
        let request = ListOffsetsRequest { topics, read_committed: true, ..Default::default() };
        self.call_with_retries(&request, |response| {
            let listed = only_partition(response.topics)?;
            check(topic, listed.error, None).map(|()| (listed.offset >= 0).then_some(listed.offset))
        })
        .await
    }

    /// The offset that a group has committed. It waits for open transactions that would change it.
    pub async fn committed_offset(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
    ) -> Result<Option<FetchedOffset>, TopicError> {
        let topics = Some(ByTopic::one(topic, partition));
        let groups =
            vec![OffsetFetchGroup { group_id: group.into(), topics, ..Default::default() }];
        let request = OffsetFetchRequest { groups, require_stable: true, ..Default::default() };
        self.call_with_retries(&request, |mut response| {
            let group = response.groups.pop().ok_or(INCOMPLETE)?;
            group.error.into_result()?;
            let found = only_partition(group.topics)?;
            check(topic, found.error, None).map(|()| (found.offset >= 0).then_some(found))
        })
        .await
    }
}

/// The result in the response to a request for one partition.
pub(crate) fn only_partition<T>(mut topics: Vec<ByTopic<T>>) -> Result<T, MalformedMessage> {
    topics.pop().and_then(|mut topic| topic.partitions.pop()).ok_or(INCOMPLETE)
}

/// Of one call that addresses many partitions.
pub(crate) const MAX_CONCURRENT_REQUESTS: usize = 32;
const INCOMPLETE: MalformedMessage = MalformedMessage("it lacks a requested partition");
