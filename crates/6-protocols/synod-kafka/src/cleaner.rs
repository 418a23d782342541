//! Compaction: keeps the last record of each key, at its old offset.
//!
//! The leader's broker reads the closed segments, and sends what remains through the log as new segments.
//! So all replicas have the same files whatever their codec versions, and no replica's task runs long.
//! Segments are replaced from the oldest on, so a tombstone never disappears before the records it deletes.
//!
//! Clients rely on two things that Kafka's cleaner never removes: the last record of a log, and the commit
//! marker of a transaction that still has records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use synod_base::FormatVersion;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::batch::{AbortedFilter, Batch, BatchError, MAX_BATCH_BYTES};
use synod_topic_log::{CleanerState, Command, Fetch, LogReader, Segment};

use crate::broker::Broker;
use crate::config::Policy;
use crate::maintenance::Led;

/// One compaction of a partition.
#[derive(Default)]
struct Pass {
    /// By a hash of the key.
    last_offsets: BTreeMap<[u8; 16], i64>,
    /// The tombstones below it have expired.
    tombstone_offset: i64,
    has_tombstones: bool,
    /// The abort markers below it are no longer in the list of aborted transactions.
    aborted_offset: i64,
    /// The record before it is the last one for consumers of committed records.
    stable_offset: i64,
    /// The IDs of the producers whose current transaction has kept a record.
    awaiting_marker: BTreeSet<i64>,
    /// What the current phase has yet to read.
    offsets: Range<i64>,
    /// Batches for the new segment, each part small enough for one command.
    output: Vec<Vec<u8>>,
}

/// Takes a batch, and whether it was aborted.
type Visit = fn(&mut Pass, Batch<'_>, bool) -> Result<(), BatchError>;

impl Broker {
    pub(crate) async fn compact(&self, partition: &Led) -> Result<(), ErrorCode> {
        let (policy, now_ms) = (&partition.topic.policy, self.now_ms().await?);
        let write = |command| self.write(&partition.topic, partition.group, command);
        let (bounds, mut segments, old) = partition.log.segments();
        if let Some(open) = segments.last().filter(|last| !last.is_closed)
            && now_ms - open.created_ms > policy.segment_ms.min(policy.max_compaction_lag_ms)
        {
            write(Command::Roll(open.file)).await?;
        }
        let is_cleanable = |own: &Segment| {
            let is_old = (now_ms - own.modified_ms).max(0) >= policy.min_compaction_lag_ms;
            own.is_closed && own.end_offset <= bounds.stable && is_old
        };
        segments.truncate(segments.iter().take_while(|own| is_cleanable(own)).count());
        let have_expired = now_ms - old.tombstone_ms >= policy.delete_retention_ms;
        let is_due =
            (have_expired && old.has_tombstones) || is_dirty(&segments, old, policy, now_ms);
        let Some(last) = segments.last().filter(|_| is_due) else { return Ok(()) };

        let mut pass = Pass {
            tombstone_offset: if have_expired { old.tombstone_offset } else { 0 },
            stable_offset: bounds.stable,
            offsets: old.clean_offset.max(bounds.start)..last.end_offset,
            ..Pass::default()
        };
        if old.clean_offset > 0 && self.router.has_format(FormatVersion::V5).await {
            // The last pass has removed their records.
            write(Command::ForgetAborted(old.clean_offset)).await?;
            pass.aborted_offset = old.clean_offset;
        }
        while !pass.offsets.is_empty() && pass.last_offsets.len() < MAX_KEYS {
            pass = self.step(partition, pass, Pass::note_keys).await?;
        }
        let clean_offset = std::mem::replace(&mut pass.offsets.start, bounds.start);
        while !segments.is_empty() && pass.offsets.start < clean_offset {
            let merged = Vec::from_iter(segments.drain(..merged_count(&segments, policy)));
            pass.offsets.end = merged[merged.len() - 1].end_offset;
            let (file, mut position) = (write(Command::StartRewrite).await? as u64, 0);
            while !pass.offsets.is_empty() {
                pass = self.step(partition, pass, Pass::rewrite).await?;
                for batches in std::mem::take(&mut pass.output) {
                    let length = batches.len() as u64;
                    write(Command::AddRewritten { file, position, batches: batches.into() })
                        .await?;
                    position += length;
                }
            }
            let replaced = merged.iter().map(|segment| segment.file).collect();
            write(Command::FinishRewrite { file, replaced }).await?;
        }
        let mut new = CleanerState { clean_offset, has_tombstones: pass.has_tombstones, ..old };
        if have_expired || !old.has_tombstones {
            (new.tombstone_offset, new.tombstone_ms) = (clean_offset, self.now_ms().await?);
        }
        write(Command::SetCleanerState(new)).await.map(drop)
    }

    async fn step(&self, partition: &Led, pass: Pass, visit: Visit) -> Result<Pass, ErrorCode> {
        let log = partition.log.clone();
        self.blocking(&self.decompressions, move || pass.read_some(&log, visit)).await?
    }
}

fn is_dirty(segments: &[Segment], state: CleanerState, policy: &Policy, now_ms: i64) -> bool {
    let dirty = &segments[segments.partition_point(|own| own.end_offset <= state.clean_offset)..];
    let size = |some: &[Segment]| some.iter().map(|own| own.size_bytes as f64).sum::<f64>();
    dirty.first().is_some_and(|first| {
        size(dirty) >= policy.min_dirty_ratio * size(segments)
            || now_ms - first.created_ms > policy.max_compaction_lag_ms
    })
}

/// How many of the first segments become one.
fn merged_count(segments: &[Segment], policy: &Policy) -> usize {
    let (mut size_bytes, mut oldest_ms) = (0, i64::MAX);
    let fitting = segments.iter().take_while(|own| {
        size_bytes += own.size_bytes;
        // Retention deletes only whole segments, so new records must not keep joining old ones.
        let time_ms = if own.max_timestamp < 0 { own.created_ms } else { own.max_timestamp };
        oldest_ms = oldest_ms.min(time_ms);
        let span_ms = (own.created_ms - segments[0].created_ms).max(time_ms - oldest_ms);
        size_bytes <= policy.segment_bytes && !(policy.deletes && span_ms > policy.segment_ms)
    });
    fitting.count().max(1)
}

impl Pass {
    fn read_some(mut self, log: &LogReader, visit: Visit) -> Result<Self, ErrorCode> {
        let (offset, max_bytes) = (self.offsets.start, STEP_BYTES as u32);
        let fetch = Fetch { offset, max_bytes, needs_one_batch: true, read_committed: true };
        let fetched = log.fetch_stored(fetch)?;
        let mut filter = AbortedFilter::new(fetched.aborted);
        let key_count = self.last_offsets.len();
        for batch in Batch::all(&fetched.batches).flatten() {
            if self.offsets.is_empty() || self.last_offsets.len() > MAX_KEYS.max(key_count) {
                break;
            }
            self.offsets.start = batch.header.end_offset();
            visit(&mut self, batch, filter.is_aborted(&batch.header))
                .or(Err(ErrorCode::CORRUPT_MESSAGE))?;
        }
        ErrorCode::OFFSET_OUT_OF_RANGE.unless(self.offsets.start > offset).map(|()| self)
    }

    fn note_keys(&mut self, batch: Batch<'_>, is_aborted: bool) -> Result<(), BatchError> {
        if !is_aborted && !batch.header.is_control() {
            for record in batch.header.records(&batch.decompress()?) {
                let record = record?;
                self.last_offsets.extend(record.key.map(|key| (hash(key), record.offset)));
            }
        }
        Ok(())
    }

    fn rewrite(&mut self, batch: Batch<'_>, is_aborted: bool) -> Result<(), BatchError> {
        let (header, producer_id) = (batch.header, batch.header.producer.id);
        let ends_kept_records = header.is_control() && self.awaiting_marker.remove(&producer_id);
        let kept = batch.retain(|record| match record.key {
            _ if ends_kept_records || record.offset + 1 == self.stable_offset => true,
            _ if is_aborted => false,
            // Consumers need an abort marker to end an entry in the list of aborted transactions.
            Some(marker_type) if header.is_control() => {
                marker_type == [0; 4] && record.offset >= self.aborted_offset
            }
            Some(key) if self.last_offsets.get(&hash(key)) > Some(&record.offset) => false,
            Some(_) if record.value.is_none() => {
                let is_kept = record.offset >= self.tombstone_offset;
                self.has_tombstones |= is_kept;
                is_kept
            }
            _ => true,
        })?;
        if kept.is_some() && header.is_transactional() && !header.is_control() {
            self.awaiting_marker.insert(producer_id);
        }
        let bytes = match kept {
            // The producer compressed it better. Keeping its old records could revive a deleted key.
            Some(bytes) if bytes.len() > MAX_BATCH_BYTES => return Err(BatchError::TooLarge),
            Some(bytes) => bytes,
            None if self.offsets.is_empty() => batch.placeholder(),
            None => Bytes::new(),
        };
        match self.output.last_mut().filter(|last| last.len() + bytes.len() <= STEP_BYTES) {
            Some(last) => last.extend_from_slice(&bytes),
            None if bytes.is_empty() => {}
            None => self.output.push(bytes.into()),
        }
        Ok(())
    }
}

/// A collision would delete a record, so the hash is cryptographic.
fn hash(key: &[u8]) -> [u8; 16] {
    *Sha256::digest(key).first_chunk().expect("SHA-256 has 32 bytes")
}

/// About 80 MB of memory. The next pass continues with the rest.
const MAX_KEYS: usize = 2_000_000;
const STEP_BYTES: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use synod_kafka_wire::Record;
    use synod_kafka_wire::batch::{BatchEncoder, Producer};

    use super::*;

    const PRODUCER: Producer = Producer { id: 1, epoch: 0 };

    fn put(key: &'static str, value: Option<&'static str>) -> Bytes {
        let (key, value) = (Some(key.into()), value.map(Bytes::from));
        let encoder =
            BatchEncoder { producer: PRODUCER, is_transactional: true, ..Default::default() };
        encoder.encode(&[Record { key, value, ..Record::default() }])
    }

    fn marker(commit: bool) -> Bytes {
        BatchEncoder::marker(PRODUCER, commit, 0)
    }

    /// Returns the offset and the record count of each remaining batch.
    fn compact(pass: &mut Pass, log: &[Bytes], aborted: Option<i64>) -> Vec<(i64, i32)> {
        for visit in [Pass::note_keys as Visit, Pass::rewrite] {
            for (offset, bytes) in (0_i64..).zip(log) {
                let bytes = [&offset.to_be_bytes()[..], &bytes[8..]].concat();
                pass.offsets = offset + 1..log.len() as i64;
                visit(pass, Batch::parse(&bytes).unwrap(), Some(offset) == aborted).unwrap();
            }
        }
        let output = pass.output.concat();
        let kept = Batch::all(&output).map(|batch| batch.unwrap().header);
        kept.map(|header| (header.base_offset, header.record_count)).collect()
    }

    #[test]
    fn compaction_keeps_last_committed_values_new_tombstones_their_markers_and_abort_markers() {
        let log = [
            put("a", Some("old")),
            put("b", Some("deleted")),
            put("b", None),
            marker(true),
            put("c", None),
            put("a", Some("last")),
            marker(true),
            put("a", Some("aborted")),
            marker(false),
        ];
        let mut pass = Pass { tombstone_offset: 3, ..Pass::default() };
        assert_eq!(compact(&mut pass, &log, Some(7)), [(4, 1), (5, 1), (6, 1), (8, 1)]);
        assert!(pass.has_tombstones);
    }

    #[test]
    fn the_markers_of_forgotten_aborts_are_removed() {
        let log = [marker(false), marker(false), put("a", Some("last")), marker(true)];
        let mut pass = Pass { aborted_offset: 1, ..Pass::default() };
        assert_eq!(compact(&mut pass, &log, None), [(1, 1), (2, 1), (3, 1)]);
    }

    #[test]
    fn the_last_record_of_a_log_stays_until_another_follows() {
        for last in [put("a", None), marker(true)] {
            for (stable_offset, count) in [(2, 1), (3, 0)] {
                let mut pass = Pass { tombstone_offset: 2, stable_offset, ..Pass::default() };
                assert_eq!(compact(&mut pass, &[put("b", None), last.clone()], None), [(1, count)]);
                // Otherwise a quiet log would be rewritten again and again.
                assert!(!pass.has_tombstones);
            }
        }
    }

    #[test]
    fn segments_that_expire_at_different_times_are_not_merged() {
        let segments = [100, 110, 111].map(|max_timestamp| {
            let mut segment = Segment::default();
            segment.max_timestamp = max_timestamp;
            segment
        });
        let counts = ["compact", "compact,delete"].map(|policy| {
            merged_count(
                &segments,
                &Policy::with(&[("cleanup.policy", policy), ("segment.ms", "10")]),
            )
        });
        assert_eq!(counts, [3, 2]);
    }
}
