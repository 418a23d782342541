//! Waits for locked rows in their partition's line (`synod-state/src/rows/line.rs`).
//!
//! A wait is interrupted now and then, so that the router can notice its deadline or an abandoned lock. The
//! line is ordered by the age of requests, so the command keeps its place. Before format 5, routers poll.

use std::time::Duration;

use futures_util::FutureExt;
use synod_base::{FormatVersion, GroupId, Wire};
use synod_request::rows::{Answer, Command, Query, Waiting};
use tokio::time::sleep;

use super::RetryContext;
use crate::error::TableError;

impl RetryContext<'_> {
    /// Like `write`, but it never answers `Locked`.
    pub(super) async fn write_in_line(
        self,
        group: GroupId,
        command: &Command,
    ) -> Result<Answer, TableError> {
        let is_whole_transaction = match command {
            Command::CommitPart(last) => last.others.is_none(),
            other => matches!(other, Command::Txn(_)),
        };
        // It takes no locks, so it delays nobody by going first.
        if is_whole_transaction {
            match self.write(group, command).await? {
                Answer::Locked(_) => {}
                answer => return Ok(answer),
            }
        }
        self.retry_on_lock(group, || self.write_within(group, command, LONGEST_WAIT)).boxed().await
    }

    /// Like `read`, but it never answers `Locked`. A contended row is free only within a log entry, so the
    /// query may have to go through the log.
    pub(super) async fn read_in_line(
        self,
        group: GroupId,
        query: &Query,
    ) -> Result<Answer, TableError> {
        match self.read(group, query).await? {
            Answer::Locked(_) => {}
            answer => return Ok(answer),
        }
        if self.router.has_format(FormatVersion::V5).await {
            let command = Command::Read(Box::new(query.clone()));
            match Box::pin(self.write_in_line(group, &command)).await {
                // A read must survive a failover and a full disk.
                Err(TableError::Unknown(_) | TableError::NoRoom) => {}
                result => return result,
            }
        }
        self.retry_on_lock(group, || self.read(group, query)).boxed().await
    }

    /// Answers `Locked` if the rows are not free within about this time.
    pub(super) async fn write_within(
        self,
        group: GroupId,
        command: &Command,
        patience: Duration,
    ) -> Result<Answer, TableError> {
        let has_line = self.router.has_format(FormatVersion::V5).await;
        let Some(now) = self.router.clock().get().filter(|_| has_line) else {
            return self.write(group, command).await;
        };
        let since_ms = now.saturating_sub(self.started_at.elapsed()).as_millis() as u64;
        let until_ms = (now + patience).as_millis() as u64;
        let in_line = Command::InLine(Waiting { since_ms, until_ms, command: command.to_bytes() });
        let dismissal = Command::Dismiss { until_ms };
        let mut answer = std::pin::pin!(self.write(group, &in_line));
        loop {
            let dismiss = async {
                sleep(patience).await;
                Box::pin(self.write(group, &dismissal)).await
            };
            tokio::select! {
                biased;
                answer = &mut answer => return answer,
                // It is repeated whatever its result. If it keeps failing, the command times out.
                _ = dismiss => {}
            }
        }
    }

    /// Before an abandoned lock is ended. Otherwise it would pass to each waiting command of a dead router.
    pub(super) async fn dismiss_line(self, group: GroupId) -> Result<(), TableError> {
        if self.router.has_format(FormatVersion::V5).await {
            self.write(group, &Command::Dismiss { until_ms: u64::MAX }).await?;
        }
        Ok(())
    }
}

const LONGEST_WAIT: Duration = Duration::from_millis(400);
