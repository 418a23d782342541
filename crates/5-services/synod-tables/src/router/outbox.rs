//! The calls that keep splits, merges and removals from losing or reordering the messages in outboxes.

use std::time::Duration;

use futures_util::future::join_all;
use synod_base::{FormatVersion, GroupId};
use synod_client::{Consistency, Kv};
use synod_request::groups::{LEDGER_KEY, PartitionKind};
use synod_request::kv::{Change, KeyRange, RangeRequest};
use synod_request::rows::{Answer, Backlog, Command, OutboxCommand, Query, Step, TOPIC_CACHE_MS};
use tokio::time::{Instant, sleep_until, timeout};

use super::{RetryContext, Router};
use crate::error::TableError;
use crate::table::{Handover, TOPIC_PREFIX};

impl Router {
    /// The backlogs of a table, and whether all its partitions have responded. An older node only refuses.
    #[doc(hidden)]
    pub async fn backlogs(&self, name: &str) -> Result<(Vec<Backlog>, bool), TableError> {
        let (table, context) = (self.read_table(name).await?.1, self.retry_context(name));
        let (mut all, mut is_complete) = (Vec::new(), true);
        if table.is_founded && table.kind() == PartitionKind::ROWS {
            for some in Vec::from_iter(table.all_partitions()).chunks(MAX_CONCURRENT_READS) {
                let reads =
                    some.iter().map(|own| timeout(READ_TIMEOUT, context.backlogs(own.group)));
                for result in join_all(Vec::from_iter(reads)).await {
                    match result {
                        Ok(Ok(backlogs)) => all.extend(backlogs),
                        _ => is_complete = false,
                    }
                }
            }
        }
        Ok((all, is_complete))
    }

    /// Records that a table may have messages, before its first one is committed. The record stays when the
    /// table is removed, so nodes can cache it.
    pub(super) async fn record_outbox(&self, name: &str) -> Result<(), TableError> {
        if self.cache().outboxes.contains(name) {
            return Ok(());
        }
        let record = async {
            let context = self.retry_context(name);
            context.table().await?;
            while !self.has_outbox(name, Consistency::Serializable).await?
                && !self.put_marker(outbox_key(name)).await?
            {
                context.backoff("the catalog's ledger is missing").await?;
            }
            Ok(())
        };
        Box::pin(record).await.map_err(TableError::into_retryable)?;
        self.cache_mut().outboxes.insert(name.to_owned());
        Ok(())
    }

    /// Records for good that transactions cache the list of topics, which must be read afterwards. Returns
    /// false if there is no catalog.
    pub(super) async fn record_topic_cache(&self) -> Result<bool, TableError> {
        Ok(self.has_outbox(TOPIC_PREFIX, Consistency::Serializable).await?
            || self.put_marker(outbox_key(TOPIC_PREFIX)).await?)
    }

    /// Waits until no node accepts a transaction that publishes to a topic which is deleted by now.
    #[doc(hidden)]
    pub async fn wait_for_topic_caches(&self) {
        let expiry = Instant::now() + Duration::from_millis(TOPIC_CACHE_MS);
        // Older nodes cache the list without a record.
        let is_uncached = self.has_format(FormatVersion::V5).await
            && self.has_outbox(TOPIC_PREFIX, Consistency::Linearizable).await == Ok(false);
        if !is_uncached {
            sleep_until(expiry).await;
        }
    }

    /// Stores an empty key in the catalog. Returns false if there is no catalog.
    async fn put_marker(&self, key: String) -> Result<bool, TableError> {
        // Only a transaction that compares the ledger may write to the catalog. A comparison of its last
        // change would fail whenever the catalog changes meanwhile, as it does when a table has started.
        let (_, Some(ledger)) = self.kv.get(LEDGER_KEY).await? else { return Ok(false) };
        let change = Change::new().if_created_at(LEDGER_KEY, ledger.create_revision);
        Ok(self.kv.txn(change.put(key, "").into_txn()).await?.1.succeeded)
    }

    async fn has_outbox(&self, name: &str, consistency: Consistency) -> Result<bool, TableError> {
        let range = KeyRange::one(outbox_key(name));
        let request = RangeRequest { range, ..RangeRequest::default() };
        Ok(!self.kv.range(request, consistency).await?.1.kvs.is_empty())
    }

    /// Fails if a table may still have messages after some seconds. `is_closed` says whether all its
    /// partitions refuse new ones.
    pub(super) async fn wait_for_empty_outboxes(
        &self,
        name: &str,
        is_closed: bool,
    ) -> Result<(), TableError> {
        let context = self.retry_context(name);
        let is_complete = loop {
            let (mut backlogs, is_complete) = self.backlogs(name).await?;
            let Some(Backlog { destination, .. }) = backlogs.pop() else { break is_complete };
            context.backoff(&format!("it has undelivered messages for {destination}")).await?;
        };
        if is_closed && is_complete || !self.has_outbox(name, Consistency::Linearizable).await? {
            return Ok(());
        }
        Err(TableError::Unavailable(format!(
            "an unavailable partition of table {name} may have undelivered records or tasks; start its \
             nodes, or use `synod give-up`"
        )))
    }
}

fn outbox_key(table: &str) -> String {
    format!("synod/tables/.outbox/{table}")
}

impl RetryContext<'_> {
    /// After a transfer: lets the target deliver to each destination once the source has done so.
    pub(super) async fn release_outbox(self, handover: &Handover) -> Result<(), TableError> {
        let (number, target) = (handover.number, handover.taker.group);
        let expect = Command::Handover { number, step: Step::Expect(handover.span.clone()) };
        if self.write(target, &expect).await? != Answer::OutboxHeld {
            return Ok(());
        }
        let mut held_count = usize::MAX;
        loop {
            let older =
                self.backlogs(handover.giver).await?.into_iter().filter(|b| b.precedes_seal);
            let undelivered = Vec::from_iter(older.map(|backlog| backlog.destination));
            if std::mem::replace(&mut held_count, undelivered.len()) > undelivered.len() {
                let release = OutboxCommand::Release { number, undelivered };
                self.write(target, &Command::Outbox(release)).await?;
            }
            if held_count == 0 {
                return Ok(());
            }
            self.backoff("it has undelivered messages").await?;
        }
    }

    async fn backlogs(self, group: GroupId) -> Result<Vec<Backlog>, TableError> {
        match self.read(group, &Query::Backlogs).await? {
            Answer::Backlogs(backlogs) => Ok(backlogs),
            // It was merged away, which waits for its outbox.
            Answer::Moved => Ok(Vec::new()),
            _ => Err(TableError::unexpected()),
        }
    }
}

const MAX_CONCURRENT_READS: usize = 1024;
/// It covers an election.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use synod_base::Revision;
    use synod_client::{Inbound, NodeHandle};
    use synod_request::kv::{
        Command, CommandResult, CompareTarget, KeyValue, RangeResult, TxnResult,
    };
    use synod_request::{Header, Request, Response};

    use super::*;

    /// A node whose ledger changes before every request.
    fn node_with_a_busy_catalog() -> NodeHandle {
        let (node, mut inbox) = NodeHandle::new(1);
        let mut ledger = KeyValue { create_revision: Revision(1), ..KeyValue::default() };
        tokio::spawn(async move {
            while let Some(Inbound::Request(request, reply)) = inbox.recv().await {
                ledger.mod_revision.0 += 1;
                let response = if let Request::Write(Command::Txn(txn)) = request {
                    let current = [
                        CompareTarget::Create(ledger.create_revision),
                        CompareTarget::Mod(ledger.mod_revision),
                    ];
                    let succeeded = txn.compare.iter().all(|own| current.contains(&own.target));
                    Response::Write(CommandResult::Txn(TxnResult { succeeded, responses: vec![] }))
                } else {
                    Response::Range(RangeResult {
                        kvs: vec![ledger.clone()],
                        more: false,
                        count: 1,
                    })
                };
                drop(reply.send(Ok((Header::default(), response))));
            }
        });
        node
    }

    #[tokio::test]
    async fn a_marker_is_stored_while_the_catalog_changes() {
        let router = Router::new(node_with_a_busy_catalog());
        assert_eq!(router.put_marker(outbox_key("t")).await, Ok(true));
    }
}
