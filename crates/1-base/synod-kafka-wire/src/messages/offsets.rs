//! The committed offsets of consumer groups.

use super::{ByTopic, PartitionError};
use crate::ErrorCode;

messages! {
    OffsetCommitRequest {
        group_id: String;
        /// Or the member epoch. -1 for a client that is not a member.
        generation: i32, [1..] = -1;
        member_id: String, [1..];
        instance_id: Option<String>, [7..];
        retention_time_ms: i64, [2..=4] = -1;
        topics: Vec<ByTopic<OffsetCommitPartition>>;
    }
    OffsetCommitPartition {
        index: i32;
        offset: i64;
        leader_epoch: i32, [6..] = -1;
        // The client's time of the commit.
        _: i64, [1..=1] = |_| -1;
        metadata: String;
    }
    OffsetCommitResponse {
        throttle_time_ms: i32, [3..];
        topics: Vec<ByTopic<PartitionError>>;
    }

    OffsetFetchRequest {
        group_id: String, [..=7];
        topics: Option<Vec<ByTopic<i32>>>, [..=7];
        groups: Vec<OffsetFetchGroup>, [8..];
        require_stable: bool, [7..];
    }
    OffsetFetchGroup {
        group_id: String;
        member_id: Option<String>, [9..];
        member_epoch: i32, [9..] = -1;
        /// `None` asks for all.
        topics: Option<Vec<ByTopic<i32>>>;
    }
    OffsetFetchResponse {
        throttle_time_ms: i32, [3..];
        topics: Vec<ByTopic<FetchedOffset>>, [..=7];
        error: ErrorCode, [2..=7];
        groups: Vec<GroupOffsets>, [8..];
    }
    GroupOffsets {
        group_id: String;
        topics: Vec<ByTopic<FetchedOffset>>;
        error: ErrorCode;
    }
    FetchedOffset {
        index: i32;
        offset: i64 = -1;
        leader_epoch: i32, [5..] = -1;
        metadata: String;
        error: ErrorCode;
    }

    OffsetDeleteRequest {
        group_id: String;
        topics: Vec<ByTopic<i32>>;
    }
    OffsetDeleteResponse {
        error: ErrorCode;
        throttle_time_ms: i32;
        topics: Vec<ByTopic<PartitionError>>;
    }
}
