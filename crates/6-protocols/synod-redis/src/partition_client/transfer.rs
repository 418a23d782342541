//! Sends calls, and fetches answers, that do not fit into a frame between nodes.

use std::time::Duration;

use bytes::Bytes;
use synod_base::Wire;
use synod_resp::limits::{MAX_FRAMED_BYTES, TRANSFER_PART_BYTES};
use synod_resp::partition::{Answer, Call, Request};
use synod_tables::TableError;
use tokio::time::{Instant, sleep};

use super::PartitionClient;

impl PartitionClient {
    /// Makes an encoded call of any size, at most once.
    pub(super) async fn serve(&self, partition: u32, call: Bytes) -> Result<Answer, TableError> {
        let answer = match call.len() <= MAX_FRAMED_BYTES {
            true => self.serve_frame(partition, call).await?,
            false => Box::pin(self.serve_in_parts(partition, call)).await?,
        };
        self.download(partition, answer).await
    }

    /// Like `serve`, for a small call that continues an attempt from `started_at`.
    pub(super) async fn serve_since(
        &self,
        started_at: Instant,
        partition: u32,
        call: Bytes,
    ) -> Result<Answer, TableError> {
        let answer = self.call_leader(Some(started_at), partition, call);
        self.download(partition, decode(answer.await?)?).await
    }

    async fn download(&self, partition: u32, answer: Answer) -> Result<Answer, TableError> {
        let Answer::Download { number, total } = answer else { return Ok(answer) };
        let mut all = Vec::new();
        while (all.len() as u64) < total {
            let request = Request::Download { number, from: all.len() as u64 };
            match Box::pin(self.request(partition, request)).await {
                Ok(Answer::Part(part)) => all.extend_from_slice(&part),
                _ => {
                    return Err(TableError::Unknown(REPLY_LOST.into()));
                }
            }
        }
        decode(all.into())
    }

    async fn serve_in_parts(&self, partition: u32, call: Bytes) -> Result<Answer, TableError> {
        let started_at = Instant::now();
        while started_at.elapsed() < UPLOAD_TIMEOUT {
            let number = self.service.next_number();
            if self.upload(partition, number, &call).await? {
                match self.request(partition, Request::Uploaded(number)).await? {
                    Answer::TransferLost => {}
                    answer => return Ok(answer),
                }
            }
            sleep(UPLOAD_BACKOFF).await;
        }
        Err(TableError::Unavailable("the partition leader has too many large commands".into()))
    }

    /// Returns whether one leader has all parts.
    async fn upload(&self, partition: u32, number: u64, call: &Bytes) -> Result<bool, TableError> {
        for (part, from) in call.chunks(TRANSFER_PART_BYTES).zip((0..).step_by(TRANSFER_PART_BYTES))
        {
            let (total, part) = (call.len() as u64, call.slice_ref(part));
            match self.request(partition, Request::Upload { number, from, total, part }).await {
                Ok(Answer::Done) => {}
                Ok(Answer::Refused(_)) => return Err(TableError::Invalid(OLD_LEADER.into())),
                Ok(_) | Err(TableError::Unknown(_)) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    async fn request(&self, partition: u32, request: Request) -> Result<Answer, TableError> {
        let call = Call { partition, partitions: self.partitions(), request };
        self.serve_frame(partition, call.to_bytes()).await
    }

    async fn serve_frame(&self, partition: u32, call: Bytes) -> Result<Answer, TableError> {
        decode(self.call_leader(None, partition, call).await?)
    }
}

/// The extra time that a retry of this call gets, at 5 MB/s.
pub(super) fn transfer_time(call: &Bytes) -> Duration {
    Duration::from_micros(if call.len() > MAX_FRAMED_BYTES { call.len() as u64 / 5 } else { 0 })
}

fn decode(answer: Bytes) -> Result<Answer, TableError> {
    Answer::from_bytes(answer).map_err(|error| TableError::Unknown(error.to_string()))
}

const REPLY_LOST: &str = "the reply was lost in a leader change";
const OLD_LEADER: &str = "commands above 10 MiB need all nodes to be upgraded";
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30);
const UPLOAD_BACKOFF: Duration = Duration::from_millis(100);
