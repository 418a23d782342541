//! Gives requests the time by which rows expire, and deletes the expired rows that no request names.
//! `synod-state/src/rows/expiry.rs` has the rules.

use std::time::Duration;

use futures_util::future::join_all;
use synod_base::{FormatVersion, GroupId, NodeId};
use synod_client::background::LoopStatus;
use synod_request::groups::{Call, CallError, LeaderCall};
use synod_request::rows::{Answer, Command, Key, MAX_PAGE_ROWS, Query, Timed};
use tokio::time::sleep;

use super::retry::decode_answer;
use super::{RetryContext, Router};
use crate::error::TableError;

impl Router {
    /// Runs forever. `due` names the partitions that `node` leads, and that may have expired rows at a time.
    #[doc(hidden)]
    pub async fn expire_rows(self, node: NodeId, due: impl Fn(u64) -> Vec<GroupId> + Send) {
        let status = LoopStatus::new("row-expiry");
        loop {
            let now_ms = self.clock().get().unwrap_or_default().as_millis() as u64;
            let (groups, mut results) = (due(now_ms), Vec::new());
            for some in groups.chunks(MAX_CONCURRENT_SWEEPS) {
                let _attempt = status.attempt();
                let sweeps =
                    Vec::from_iter(some.iter().map(|group| self.sweep(node, *group, now_ms)));
                results.extend(join_all(sweeps).await);
            }
            let has_more = results.contains(&Ok(true));
            status.record(results.into_iter().try_for_each(|result| result.map(drop)));
            if !has_more {
                sleep(SWEEP_INTERVAL).await;
            }
        }
    }

    /// Deletes one batch, and returns whether more rows are waiting.
    async fn sweep(&self, node: NodeId, group: GroupId, now_ms: u64) -> Result<bool, TableError> {
        let find = LeaderCall::Read(Timed::encode(now_ms, &Query::Expired));
        let rows = match self.call_if_leader(node, group, find).await? {
            Answer::Expired(rows) if !rows.is_empty() => rows,
            _ => return Ok(false),
        };
        let is_full = rows.len() == MAX_PAGE_ROWS;
        let delete = LeaderCall::Write(Timed::encode(now_ms, &Command::Expire(rows)));
        let answer = self.call_if_leader(node, group, delete).await?;
        Ok(answer == Answer::Retry || (answer == Answer::Done && is_full))
    }

    async fn call_if_leader(
        &self,
        node: NodeId,
        group: GroupId,
        call: LeaderCall,
    ) -> Result<Answer, TableError> {
        match self.call(node, Call::Leader { group, call }).await {
            Ok(outcome) => decode_answer(Some(outcome)),
            Err(CallError::NotLeader(_)) => Ok(Answer::Moved),
            Err(error) => Err(TableError::Unavailable(format!(
                "cannot delete the expired rows of group {group}: {error}"
            ))),
        }
    }

    /// 0 if it is not needed, or if partitions might not understand it.
    pub(super) async fn request_time_ms(&self, is_needed: bool) -> Result<u64, TableError> {
        let is_sent = match self.kv.node().summary() {
            _ if !is_needed => false,
            Some(summary) => summary.format >= FormatVersion::V5,
            None => self.has_format(FormatVersion::V5).await,
        };
        Ok(if is_sent { self.clock().wait().await?.as_millis() as u64 } else { 0 })
    }
}

impl RetryContext<'_> {
    /// Deletes the rows of an `Answer::Expired`, so that the request can be sent again.
    pub(super) async fn delete_expired(
        self,
        group: GroupId,
        rows: Vec<Key>,
    ) -> Result<(), TableError> {
        let time_ms = self.router.clock().wait().await?.as_millis() as u64;
        let delete = LeaderCall::Write(Timed::encode(time_ms, &Command::Expire(rows)));
        self.call_leader(group, delete, false).await.map_err(TableError::into_retryable)?;
        self.backoff("its expired rows are still being deleted").await
    }
}

const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
const MAX_CONCURRENT_SWEEPS: usize = 32;
