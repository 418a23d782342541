//! Producing, fetching and deleting records, and looking up offsets.

use bytes::Bytes;

use super::ByTopic;
use crate::ErrorCode;

/// In ListOffsets: the offset after the last readable record.
pub const LATEST_TIMESTAMP: i64 = -1;
/// In ListOffsets: the log start offset.
pub const EARLIEST_TIMESTAMP: i64 = -2;
/// In ListOffsets: the record with the largest timestamp.
pub const MAX_TIMESTAMP: i64 = -3;
/// In ListOffsets: the first offset that is on the broker's own disk.
pub const EARLIEST_LOCAL_TIMESTAMP: i64 = -4;
/// In ListOffsets: the last offset in tiered storage.
pub const LATEST_TIERED_TIMESTAMP: i64 = -5;
/// In ListOffsets: the first offset that waits for its upload to tiered storage.
pub const EARLIEST_PENDING_UPLOAD_TIMESTAMP: i64 = -6;

messages! {
    ProduceRequest {
        transactional_id: Option<String>, [3..];
        acks: i16 = -1;
        timeout_ms: i32;
        topics: Vec<ByTopic<ProducePartition>>;
    }
    ProducePartition {
        index: i32;
        /// Exactly one batch. Before version 3, it may be a message set.
        records: Bytes;
    }
    ProduceResponse {
        topics: Vec<ByTopic<ProducedPartition>>;
        throttle_time_ms: i32, [1..];
    }
    ProducedPartition {
        index: i32;
        error: ErrorCode;
        base_offset: i64 = -1;
        log_append_time_ms: i64, [2..] = -1;
        log_start_offset: i64, [5..] = -1;
        record_errors: Vec<RecordError>, [8..];
        error_message: Option<String>, [8..];
    }
    RecordError {
        batch_index: i32;
        message: Option<String>;
    }

    FetchRequest {
        replica_id: i32, [..=14] = -1;
        max_wait_ms: i32;
        min_bytes: i32;
        max_bytes: i32, [3..];
        /// The isolation level.
        read_committed: bool, [4..];
        session_id: i32, [7..];
        session_epoch: i32, [7..] = -1;
        topics: Vec<ByTopic<FetchPartition>>;
        forgotten_topics: Vec<ByTopic<i32>>, [7..];
        rack_id: String, [11..];
    }
    FetchPartition {
        index: i32;
        current_leader_epoch: i32, [9..] = -1;
        fetch_offset: i64;
        last_fetched_epoch: i32, [12..] = -1;
        log_start_offset: i64, [5..] = -1;
        max_bytes: i32;
    }
    FetchResponse {
        throttle_time_ms: i32, [1..];
        error: ErrorCode, [7..];
        session_id: i32, [7..];
        topics: Vec<ByTopic<FetchedPartition>>;
    }
    FetchedPartition {
        index: i32;
        error: ErrorCode;
        high_watermark: i64 = -1;
        last_stable_offset: i64, [4..] = -1;
        log_start_offset: i64, [5..] = -1;
        aborted_transactions: Vec<AbortedTransaction>, [4..];
        preferred_read_replica: i32, [11..] = -1;
        /// Whole batches. The first may start before the requested offset.
        records: Bytes;
    }
    AbortedTransaction {
        producer_id: i64;
        first_offset: i64;
    }

    ListOffsetsRequest {
        replica_id: i32 = -1;
        read_committed: bool, [2..];
        topics: Vec<ByTopic<ListOffsetsPartition>>;
        // The timeout for tiered storage.
        _: i32, [10..] = |_| 0;
    }
    ListOffsetsPartition {
        index: i32;
        current_leader_epoch: i32, [4..] = -1;
        timestamp: i64;
        // The most offsets to return.
        _: i32, [..=0] = |_| 1;
    }
    ListOffsetsResponse {
        throttle_time_ms: i32, [2..];
        topics: Vec<ByTopic<ListedOffset>>;
    }
    ListedOffset {
        index: i32;
        error: ErrorCode;
        _: Vec<i64>, [..=0] = |found| Vec::from_iter((found.offset >= 0).then_some(found.offset));
        timestamp: i64, [1..] = -1;
        offset: i64, [1..] = -1;
        leader_epoch: i32, [4..] = -1;
    }

    DeleteRecordsRequest {
        topics: Vec<ByTopic<DeleteRecordsPartition>>;
        timeout_ms: i32;
    }
    DeleteRecordsPartition {
        index: i32;
        /// -1 is the high watermark.
        offset: i64;
    }
    DeleteRecordsResponse {
        throttle_time_ms: i32;
        topics: Vec<ByTopic<DeletedRecords>>;
    }
    DeletedRecords {
        index: i32;
        low_watermark: i64 = -1;
        error: ErrorCode;
    }
}
