//! The calls behind `SYNOD.MOVE`. The cluster must have format 5.

use synod_resp::moving::{MoveRequest, MoveResponse, MoveStatus};
use synod_resp::partition::{Answer, Request};

use super::{CommandError, PartitionClient};

impl PartitionClient {
    pub async fn call_move(
        &self,
        partition: u32,
        request: MoveRequest,
    ) -> Result<MoveResponse, CommandError> {
        match self.call(partition, Request::Move { ticket: self.ticket(), request }).await? {
            Answer::Move(response) => Ok(*response),
            _ => Err(CommandError::unexpected()),
        }
    }

    /// It is frozen if any partition is.
    pub async fn move_status(&self) -> Result<MoveStatus, CommandError> {
        let mut all = MoveStatus::default();
        for partition in 0..self.partitions() {
            let response = self.call_move(partition, MoveRequest::Status).await;
            let MoveResponse::Status(own) = response.map_err(CommandError::into_retryable)? else {
                return Err(CommandError::unexpected());
            };
            all = MoveStatus { is_frozen: all.is_frozen || own.is_frozen, ..own };
        }
        Ok(all)
    }
}
