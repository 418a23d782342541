//! Producer IDs and transactions.

use super::ByTopic;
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
