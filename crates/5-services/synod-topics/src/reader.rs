//! [`PartitionReader`]: reads the committed records in a range of offsets.
//!
//! It decompresses one batch at a time, which bounds its memory. It never skips to another offset when
//! retention overtakes it, and it does not join a consumer group.

use std::ops::Range;

use bytes::{Buf, Bytes};
use synod_kafka_wire::batch::{AbortedFilter, Batch, BatchError};
use synod_kafka_wire::messages::{ByTopic, FetchPartition, FetchRequest};
use synod_kafka_wire::{ErrorCode, KafkaError, Record, RecordRef};

use crate::admin::check;
use crate::offsets::only_partition;
use crate::{TopicClient, TopicError};

/// Its calls are cancel safe.
pub struct PartitionReader {
    client: TopicClient,
    topic: String,
    partition: i32,
    remaining: Range<i64>,
    /// The unread part of the last response.
    batches: Bytes,
    aborted: AbortedFilter,
    has_gaps: bool,
}

impl TopicClient {
    /// A reader that waits for those of the offsets that do not exist yet. End at `i64::MAX` to follow.
    #[must_use]
    pub fn reader(&self, topic: &str, partition: i32, offsets: Range<i64>) -> PartitionReader {
        PartitionReader {
            client: self.clone(),
            topic: topic.into(),
            partition,
            remaining: offsets,
            batches: Bytes::new(),
            aborted: AbortedFilter::new(Vec::new()),
            has_gaps: false,
        }
    }
}

impl PartitionReader {
    /// At least one record, or `None` at the end of the range.
    pub async fn next_batch(&mut self) -> Result<Option<Vec<Record>>, TopicError> {
        let mut records = Vec::new();
        while records.is_empty() && !self.remaining.is_empty() {
            self.poll(|record| records.push(record.to_record())).await?;
        }
        Ok(Some(records).filter(|records| !records.is_empty()))
    }

    /// Visits the records of the next batch without copying them. It waits at most half a second for one.
    pub async fn poll(&mut self, visit: impl FnMut(RecordRef<'_>)) -> Result<(), TopicError> {
        if self.remaining.is_empty() {
            return Ok(());
        }
        if self.batches.is_empty() {
            self.fetch().await?;
        }
        if !self.batches.is_empty() {
            self.visit_batch(visit).map_err(KafkaError::from)?;
        }
        Ok(())
    }

    /// The offsets that are still to be read.
    #[must_use]
    pub fn remaining(&self) -> Range<i64> {
        self.remaining.clone()
    }

    /// Whether compaction had removed any of the offsets read so far.
    #[must_use]
    pub fn has_gaps(&self) -> bool {
        self.has_gaps
    }

    async fn fetch(&mut self) -> Result<(), TopicError> {
        let (topic, index, fetch_offset) = (&self.topic, self.partition, self.remaining.start);
        let wanted =
            FetchPartition { index, fetch_offset, max_bytes: FETCH_BYTES, ..Default::default() };
        let request = FetchRequest {
            max_wait_ms: MAX_WAIT_MS,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            read_committed: true,
            topics: ByTopic::one(topic, wanted),
            ..Default::default()
        };
        let fetched = self.client.call_with_retries(&request, |response| {
            response.error.into_result()?;
            let fetched = only_partition(response.topics)?;
            let message = (fetched.error == ErrorCode::OFFSET_OUT_OF_RANGE).then(|| {
                format!(
                    "partition {index} of topic {topic:?} has no offset {fetch_offset}: it was \
                     deleted, for example by retention, or has not been written"
                )
            });
            check(topic, fetched.error, message).map(|()| fetched)
        });
        let fetched = fetched.await?;
        self.aborted = AbortedFilter::new(fetched.aborted_transactions);
        self.batches = fetched.records;
        Ok(())
    }

    fn visit_batch(&mut self, mut visit: impl FnMut(RecordRef<'_>)) -> Result<(), BatchError> {
        let batch @ Batch { header, .. } = Batch::parse(&self.batches)?;
        batch.verify()?;
        let Range { start, end } = self.remaining;
        let end = header.end_offset().clamp(start, end);
        if self.aborted.is_aborted(&header) || header.is_control() {
            self.has_gaps |= header.base_offset > start;
        } else {
            let mut count = 0;
            for record in header.records(&batch.decompress()?) {
                let record = record?;
                if (start..end).contains(&record.offset) {
                    count += 1;
                    visit(record);
                }
            }
            self.has_gaps |= count < end - start;
        }
        self.remaining.start = end;
        self.batches.advance(header.size_bytes);
        Ok(())
    }
}

const FETCH_BYTES: i32 = 1024 * 1024;
/// Well below the timeout of a `Remote`.
const MAX_WAIT_MS: i32 = 500;
