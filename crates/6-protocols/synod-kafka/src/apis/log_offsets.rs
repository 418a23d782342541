//! ListOffsets and DeleteRecords. Both go to the partitions' leaders from any broker.

use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, RequestHeader};
use synod_topic_log::{Command, Query};

use super::respond;
use super::routing::check_leader_epoch;
use crate::broker::for_all;
use crate::host::Access;
use crate::session::Session;

impl Session<'_> {
    pub async fn list_offsets(
        &self,
        request: ListOffsetsRequest,
        header: &RequestHeader,
    ) -> ListOffsetsResponse {
        let (topics, read_committed) = (&self.broker.topics.latest().await, request.read_committed);
        let results = for_all(&ByTopic::flatten(&request.topics), |&(name, asked)| {
            Box::pin(async move {
                self.check_topic(name, Access::Describe)?;
                let (topic, group) =
                    topics.as_ref().ok_or(UNAVAILABLE)?.partition(name, asked.index)?;
                check_leader_epoch(asked.current_leader_epoch)?;
                // There is no tiered storage, so every record is local.
                let timestamp = match asked.timestamp {
                    EARLIEST_LOCAL_TIMESTAMP => EARLIEST_TIMESTAMP,
                    LATEST_TIERED_TIMESTAMP | EARLIEST_PENDING_UPLOAD_TIMESTAMP => {
                        return Ok((-1, -1));
                    }
                    timestamp => timestamp,
                };
                let find = |timestamp| {
                    self.broker.query(topic, group, Query::ListOffset { timestamp, read_committed })
                };
                // Version 0 returns the end for a time after the last record. A record that arrives between
                // the two queries must not be skipped, so the end is read first.
                let end: Option<(i64, i64)> = match header.version == 0 && timestamp >= 0 {
                    true => Some(find(LATEST_TIMESTAMP).await?),
                    false => None,
                };
                let found = find(timestamp).await?;
                Ok(end.filter(|_| found.0 < 0).unwrap_or(found))
            })
        })
        .await;
        let topics = respond(&request.topics, results, |asked, result| {
            let (error, (offset, timestamp)) = (ErrorCode::of(&result), result.unwrap_or((-1, -1)));
            ListedOffset { index: asked.index, error, timestamp, offset, ..Default::default() }
        });
        ListOffsetsResponse { topics, ..Default::default() }
    }

    pub async fn delete_records(&self, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
        let topics = &self.broker.topics.latest().await;
        let results = for_all(&ByTopic::flatten(&request.topics), |&(name, asked)| {
            Box::pin(async move {
                self.check_topic(name, Access::Delete)?;
                let (topic, group) =
                    topics.as_ref().ok_or(UNAVAILABLE)?.partition(name, asked.index)?;
                ErrorCode::POLICY_VIOLATION
                    .unless(topic.policy.deletes || !topic.policy.compacts)?;
                self.broker.write(topic, group, Command::DeleteBefore(asked.offset)).await
            })
        })
        .await;
        let topics = respond(&request.topics, results, |asked, result| DeletedRecords {
            index: asked.index,
            low_watermark: result.unwrap_or(-1),
            error: ErrorCode::of(&result),
        });
        DeleteRecordsResponse { topics, ..Default::default() }
    }
}

const UNAVAILABLE: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;
