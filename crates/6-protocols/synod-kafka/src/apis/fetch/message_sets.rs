//! Fetch before version 4, whose clients read message sets instead of batches.

use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::message_set::Converter;
use synod_kafka_wire::messages::*;
use tokio::time::Instant;

use super::MAX_RESPONSE_BYTES;
use crate::session::Session;

impl Session<'_> {
    pub async fn fetch_in_version(&self, request: FetchRequest, version: i16) -> FetchResponse {
        match version {
            ..4 => Box::pin(self.fetch_message_sets(request, version >= 2)).await,
            _ => self.fetch(request).await,
        }
    }

    /// A client advances only by the messages that it gets. So where a partition returns nothing but markers
    /// or compacted batches, the broker reads on for it.
    async fn fetch_message_sets(
        &self,
        mut request: FetchRequest,
        has_timestamps: bool,
    ) -> FetchResponse {
        let (started, max_wait_ms) = (Instant::now(), request.max_wait_ms);
        loop {
            request.max_wait_ms = max_wait_ms.saturating_sub(started.elapsed().as_millis() as i32);
            let (response, asked) = (self.fetch(request.clone()).await, request.clone());
            let convert = move || convert(asked, response, has_timestamps);
            match self.broker.blocking(&self.broker.decompressions, convert).await {
                Ok((response, None)) => return response,
                Ok((_, Some(next))) => request = next,
                Err(error) => {
                    let failed = |_: &str, asked: &FetchPartition| FetchedPartition {
                        index: asked.index,
                        error,
                        ..Default::default()
                    };
                    return FetchResponse {
                        topics: ByTopic::map(&request.topics, failed),
                        ..Default::default()
                    };
                }
            }
        }
    }
}

/// Also returns the request that reads on, if a partition needs that.
fn convert(
    mut request: FetchRequest,
    mut response: FetchResponse,
    has_timestamps: bool,
) -> (FetchResponse, Option<FetchRequest>) {
    let room_bytes = (request.max_bytes.max(1) as usize).min(MAX_RESPONSE_BYTES);
    let (mut converter, mut reads_on) = (Converter { has_timestamps, room_bytes }, false);
    let asked = request.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    let fetched = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for (asked, fetched) in asked.zip(fetched) {
        let batches = std::mem::take(&mut fetched.records);
        match converter.convert(&batches, asked.fetch_offset, asked.max_bytes.max(0) as usize) {
            Ok((set, end)) if set.is_empty() && end > asked.fetch_offset => {
                (asked.fetch_offset, reads_on) = (end, true);
            }
            Ok((set, _)) => fetched.records = set,
            Err(_) => fetched.error = ErrorCode::CORRUPT_MESSAGE,
        }
    }
    (response, reads_on.then_some(request))
}
