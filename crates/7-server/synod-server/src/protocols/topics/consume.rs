//! The HTTP handlers that read committed records, and a group's offsets.
//!
//! The node keeps no position: each response has the offsets for the next request, which may go to any node.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use axum::extract::State;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use synod_topics::{Record, TopicClient, TopicError};
use tokio::time::{Instant, timeout_at};

use super::error::check_partition;
use super::{MAX_CONCURRENT_REQUESTS, MAX_RECORDS, TopicApi};
use crate::protocols::http_api::{
    Answer, ApiError, ApiRequest, Seconds, check_count, done, encode_value,
};

/// By partition, the offset of the next record to read.
type Offsets = BTreeMap<i32, i64>;

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Consume {
    offsets: Option<Offsets>,
    group: Option<String>,
    from: Start,
    partitions: Option<BTreeSet<i32>>,
    limit: Option<usize>,
    wait: Seconds,
}

#[derive(Deserialize, Default, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Start {
    #[default]
    Earliest,
    Latest,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Commit {
    offsets: Offsets,
}

/// What can be read of a partition without waiting.
struct Unread {
    partition: i32,
    range: Range<i64>,
    /// The offsets after the group's that retention has deleted.
    skipped: i64,
}

/// A response that is being filled.
struct Page {
    records: Vec<Value>,
    offsets: Offsets,
    limit: usize,
    size_bytes: usize,
}

pub(super) async fn consume(
    State(api): State<TopicApi>,
    ApiRequest(call, body): ApiRequest<Consume>,
) -> Answer {
    let (limit, deadline) = (body.limit.unwrap_or(DEFAULT_RECORDS), body.wait.deadline());
    check_count("limit", limit, MAX_RECORDS)?;
    let (client, topic) = (&api.client(&call), call.name());
    let count = client.metadata(topic, false).await?.partitions.len();
    body.offsets.iter().try_for_each(|offsets| check_offsets(offsets, count))?;
    let mut partitions: Vec<i32> = match &body.partitions {
        Some(own) => {
            own.iter().map(|one| check_partition(*one, count)).collect::<Result<_, _>>()?
        }
        None => (0..count as i32).collect(),
    };
    // Otherwise a busy partition could fill every page.
    fastrand::shuffle(&mut partitions);
    let (page, ranges) = loop {
        let ranges = stream::iter(partitions.clone()).map(|one| body.unread(client, topic, one));
        let ranges: Vec<_> = ranges.buffered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
        match Page::of(client, topic, &ranges, limit, deadline).await {
            Ok(page) => break (page, ranges),
            Err(_) if body.has_lost_its_start(client, topic, &ranges).await? => {}
            Err(error) => return Err(error.into()),
        }
    };
    let skipped = ranges.iter().filter(|read| read.skipped > 0);
    let skipped = Offsets::from_iter(skipped.map(|read| (read.partition, read.skipped)));
    let mut answer = json!({ "records": page.records, "offsets": page.offsets });
    if !skipped.is_empty() {
        answer["skipped"] = json!(skipped);
    }
    Ok(call.respond(&answer))
}

pub(super) async fn committed(
    State(api): State<TopicApi>,
    ApiRequest(call, _): ApiRequest,
) -> Answer {
    let (client, topic) = (api.client(&call), call.name());
    let partitions = 0..client.metadata(topic, false).await?.partitions.len() as i32;
    let reads = stream::iter(partitions).map(|one| client.committed_offset(call.id(), topic, one));
    let found: Vec<_> = reads.buffered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
    let offsets = (0..).zip(found).filter_map(|(index, found)| Some((index, found?.offset)));
    Ok(call.respond(&json!({ "offsets": Offsets::from_iter(offsets) })))
}

pub(super) async fn commit(
    State(api): State<TopicApi>,
    ApiRequest(call, body): ApiRequest<Commit>,
) -> Answer {
    let (client, topic) = (api.client(&call), call.name());
    check_offsets(&body.offsets, client.metadata(topic, false).await?.partitions.len())?;
    let offsets = body.offsets.into_iter().map(|(index, offset)| ((topic.into(), index), offset));
    client.reset_offsets(call.id(), &offsets.collect()).await?;
    Ok(done())
}

impl Consume {
    fn given_offset(&self, partition: i32) -> Option<i64> {
        self.offsets.as_ref()?.get(&partition).copied()
    }

    /// Whether retention has meanwhile deleted a first offset that the node has chosen, not the client.
    async fn has_lost_its_start(
        &self,
        client: &TopicClient,
        topic: &str,
        ranges: &[Unread],
    ) -> Result<bool, TopicError> {
        for Unread { partition, range, .. } in ranges {
            if self.given_offset(*partition).is_none()
                && client.offset_range(topic, *partition).await?.start > range.start
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn unread(
        &self,
        client: &TopicClient,
        topic: &str,
        partition: i32,
    ) -> Result<Unread, TopicError> {
        let given = self.given_offset(partition);
        let mut committed = None;
        if let (None, Some(group)) = (given, &self.group) {
            committed =
                client.committed_offset(group, topic, partition).await?.map(|commit| commit.offset);
        }
        let stored = client.offset_range(topic, partition).await?;
        let skipped = committed.map_or(0, |offset| stored.start.saturating_sub(offset).max(0));
        let start = given
            .or(committed.map(|offset| offset.max(stored.start)))
            .unwrap_or(if self.from == Start::Latest { stored.end } else { stored.start });
        if start > stored.end {
            // Only a fetch tells an offset after the log's end from one after an open transaction.
            client.reader(topic, partition, start..i64::MAX).poll(|_| {}).await?;
        }
        Ok(Unread { partition, range: start..stored.end, skipped })
    }
}

impl Page {
    /// Reads the ranges. If they have no record, waits for one until the deadline.
    async fn of(
        client: &TopicClient,
        topic: &str,
        ranges: &[Unread],
        limit: usize,
        deadline: Instant,
    ) -> Result<Page, TopicError> {
        let offsets = Offsets::from_iter(ranges.iter().map(|one| (one.partition, one.range.start)));
        let mut page = Page { records: Vec::new(), offsets, limit, size_bytes: 0 };
        for Unread { partition, range, .. } in ranges {
            page.read(client, topic, *partition, range.clone()).await?;
        }
        if page.records.is_empty() && Instant::now() < deadline {
            timeout_at(deadline, page.wait(client, topic)).await.unwrap_or(Ok(()))?;
        }
        Ok(page)
    }

    async fn read(
        &mut self,
        client: &TopicClient,
        topic: &str,
        partition: i32,
        range: Range<i64>,
    ) -> Result<(), TopicError> {
        let mut reader = client.reader(topic, partition, range);
        while !self.is_full() && !reader.remaining().is_empty() {
            reader.poll(|record| self.add(partition, &record.to_record())).await?;
            if !self.is_full() {
                // This skips markers and aborted records.
                self.offsets.insert(partition, reader.remaining().start);
            }
        }
        Ok(())
    }

    /// Adds the first batch that any partition gets.
    async fn wait(&mut self, client: &TopicClient, topic: &str) -> Result<(), TopicError> {
        let reads = stream::iter(self.offsets.clone()).map(|(partition, offset)| async move {
            (partition, client.reader(topic, partition, offset..i64::MAX).next_batch().await)
        });
        if let Some((partition, batch)) = reads.buffer_unordered(usize::MAX).next().await {
            batch?.iter().flatten().for_each(|record| self.add(partition, record));
        }
        Ok(())
    }

    fn add(&mut self, partition: i32, record: &Record) {
        if self.is_full() {
            return;
        }
        let mut encode = |name: &str, bytes: &Option<Bytes>| {
            self.size_bytes += name.len() + bytes.as_ref().map_or(0, Bytes::len);
            (name.to_owned(), Value::from(bytes.as_deref().map(encode_value)))
        };
        let mut fields =
            Value::from_iter([encode("key", &record.key), encode("value", &record.value)]);
        fields["headers"] =
            record.headers.iter().map(|(name, value)| encode(name, value)).collect();
        fields["partition"] = partition.into();
        fields["offset"] = record.offset.into();
        fields["timestamp_ms"] = record.timestamp.into();
        self.records.push(fields);
        self.offsets.insert(partition, record.offset + 1);
    }

    fn is_full(&self) -> bool {
        self.records.len() >= self.limit || self.size_bytes >= MAX_PAGE_BYTES
    }
}

fn check_offsets(offsets: &Offsets, partition_count: usize) -> Result<(), ApiError> {
    for (partition, offset) in offsets {
        check_partition(*partition, partition_count)?;
        if !(0..i64::MAX).contains(offset) {
            return Err(ApiError::invalid(format!("{offset} is not an offset")));
        }
    }
    Ok(())
}

const DEFAULT_RECORDS: usize = 100;
/// The record that reaches this size is the last.
const MAX_PAGE_BYTES: usize = 4 * 1024 * 1024;
