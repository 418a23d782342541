//! Producer IDs and transactions.

use super::{ByTopic, PartitionError};
use crate::ErrorCode;

messages! {
    InitProducerIdRequest {
        transactional_id: Option<String>;
        transaction_timeout_ms: i32;
        producer_id: i64, [3..] = -1;
        producer_epoch: i16, [3..] = -1;
    }
    InitProducerIdResponse {
        throttle_time_ms: i32;
        error: ErrorCode;
        producer_id: i64 = -1;
        producer_epoch: i16 = -1;
    }

    AddPartitionsToTxnRequest {
        transactional_id: String;
        producer_id: i64;
        producer_epoch: i16;
        topics: Vec<ByTopic<i32>>;
    }
    AddPartitionsToTxnV4Request {
        transactions: Vec<TxnPartitions>;
    }
    TxnPartitions {
        transactional_id: String;
        producer_id: i64;
        producer_epoch: i16;
        /// It asks whether the partitions have been added, and adds none.
        verify_only: bool;
        topics: Vec<ByTopic<i32>>;
    }
    AddPartitionsToTxnV4Response {
        throttle_time_ms: i32;
        error: ErrorCode;
        transactions: Vec<TxnPartitionErrors>;
    }
    TxnPartitionErrors {
        transactional_id: String;
        topics: Vec<ByTopic<PartitionError>>;
    }
    AddOffsetsToTxnRequest {
        transactional_id: String;
        producer_id: i64;
        producer_epoch: i16;
        group_id: String;
    }
    EndTxnRequest {
        transactional_id: String;
        producer_id: i64;
        producer_epoch: i16;
        commit: bool;
    }
    EndTxnResponse {
        throttle_time_ms: i32;
        error: ErrorCode;
        /// For the next transaction.
        producer_id: i64, [5..] = -1;
        producer_epoch: i16, [5..] = -1;
    }

    WriteTxnMarkersRequest {
        markers: Vec<TxnMarker>;
    }
    TxnMarker {
        producer_id: i64;
        producer_epoch: i16;
        commit: bool;
        topics: Vec<ByTopic<i32>>;
        coordinator_epoch: i32;
        transaction_version: i8, [2..];
    }
    WriteTxnMarkersResponse {
        markers: Vec<WrittenTxnMarker>;
    }
    WrittenTxnMarker {
        producer_id: i64;
        topics: Vec<ByTopic<PartitionError>>;
    }

    DescribeProducersRequest {
        topics: Vec<ByTopic<i32>>;
    }
    DescribeProducersResponse {
        throttle_time_ms: i32;
        topics: Vec<ByTopic<PartitionProducers>>;
    }
    PartitionProducers {
        index: i32;
        error: ErrorCode;
        error_message: Option<String>;
        producers: Vec<DescribedProducer>;
    }
    DescribedProducer {
        id: i64;
        epoch: i32;
        last_sequence: i32 = -1;
        last_timestamp: i64 = -1;
        coordinator_epoch: i32;
        txn_start_offset: i64 = -1;
    }

    TxnOffsetCommitRequest {
        transactional_id: String;
        group_id: String;
        producer_id: i64;
        producer_epoch: i16;
        generation: i32, [3..] = -1;
        member_id: String, [3..];
        instance_id: Option<String>, [3..];
        topics: Vec<ByTopic<TxnOffsetCommitPartition>>;
    }
    TxnOffsetCommitPartition {
        index: i32;
        offset: i64;
        leader_epoch: i32, [2..] = -1;
        metadata: String;
    }

    DescribeTransactionsRequest {
        transactional_ids: Vec<String>;
    }
    DescribeTransactionsResponse {
        throttle_time_ms: i32;
        transactions: Vec<DescribedTransaction>;
    }
    DescribedTransaction {
        error: ErrorCode;
        transactional_id: String;
        state: String;
        timeout_ms: i32;
        start_time_ms: i64 = -1;
        producer_id: i64 = -1;
        producer_epoch: i16 = -1;
        topics: Vec<ByTopic<i32>>;
    }

    ListTransactionsRequest {
        states: Vec<String>;
        producer_ids: Vec<i64>;
        min_duration_ms: i64, [1..] = -1;
    }
    ListTransactionsV2Request {
        states: Vec<String>;
        producer_ids: Vec<i64>;
        min_duration_ms: i64, [1..] = -1;
        id_pattern: Option<String>, [2..];
    }
    ListTransactionsResponse {
        throttle_time_ms: i32;
        error: ErrorCode;
        unknown_states: Vec<String>;
        transactions: Vec<ListedTransaction>;
    }
    ListedTransaction {
        transactional_id: String;
        producer_id: i64;
        state: String;
    }
}
