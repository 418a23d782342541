//! The table that all transactions share, for what must not depend on the rows that they name.
//!
//! - A request ID's first attempt registers its deciding row. That row's partition then decides every
//!   transaction with this ID, so they all meet the same receipt.
//! - A topic and key stand for a row here. A transaction locks it, and uses its partition's outbox.
//! - A transaction that finishes a task inserts a marker row, which only one can do. So does a function
//!   with a request ID.
//!
//! It is a table of ranges, so it is split under load like any other.

use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use synod_base::Wire;
use synod_request::groups::PartitionKind;
use synod_request::rows::{Answer, Command, Key, PartResult, Query, RequestId};
use tokio::time::timeout;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::parts::Row;
use crate::error::TableError;
use crate::router::{RetryContext, Router};
use crate::table::{Scheme, Settings, Splitting, TRANSACTIONS_TABLE};
use crate::transaction::Transaction;

impl Router {
    /// Lets the markers of these tasks expire. Their queue must know that they have succeeded.
    #[doc(hidden)]
    pub async fn expire_task_markers(
        &self,
        queue: &str,
        instances: &[(&str, u64)],
    ) -> Result<(), TableError> {
        let mut txn = Transaction::default();
        for (id, instance) in instances {
            let Row { table, key } = task_marker(queue, id, *instance);
            txn = txn.put(table, key.clone(), "").expire(table, key, MARKER_TTL);
        }
        Box::pin(self.run_checked(&txn, None)).await.map(drop)
    }

    pub(super) async fn ensure_shared_table(&self) -> Result<(), TableError> {
        match self.retry_context(TRANSACTIONS_TABLE).table().await {
            Err(TableError::NoSuchTable(_)) => Box::pin(self.create_shared_table()).await,
            result => result.map(drop),
        }
    }

    async fn create_shared_table(&self) -> Result<(), TableError> {
        let busy = |_| TableError::Unavailable(format!("{TRANSACTIONS_TABLE} is being created"));
        let _creating =
            timeout(CREATION_TIMEOUT, self.transactions.creating.lock()).await.map_err(busy)?;
        if self.retry_context(TRANSACTIONS_TABLE).table().await.is_ok() {
            return Ok(());
        }
        let splitting = Splitting { rate: SPLIT_RATE, ..Splitting::default() };
        let mut settings = Settings::from(Scheme::Range(splitting));
        // It must survive what the tables that depend on it survive.
        for table in self.read_catalog().await?.catalog.tables {
            if table.kind() == PartitionKind::ROWS {
                settings.replicas = settings.replicas.max(table.settings.replicas);
            }
        }
        match self.create(TRANSACTIONS_TABLE, settings, None).await {
            Ok(()) | Err(TableError::Exists(_)) => Ok(()),
            Err(error) => Err(error.into_retryable()),
        }
    }
}

impl RetryContext<'_> {
    /// The table and key of the row that decides for a request ID: `own`, unless it has another already.
    pub(super) async fn register(
        self,
        id: &str,
        own: &Row<'_>,
    ) -> Result<(String, Key), TableError> {
        let (context, request) =
            (RetryContext { name: TRANSACTIONS_TABLE, ..self }, registration(id));
        let (key, value) =
            (request.row.clone(), (own.table.to_owned(), own.key.clone()).to_bytes());
        let command = Command::Remember { request, value, time_ms: self.router.clock().now_ms() };
        loop {
            let table = context.table().await?;
            match context.write(table.partitions[table.locate(&key)?].group, &command).await? {
                Answer::Repeated(result) => return registered_row(result),
                refusal => Box::pin(context.prepare_retry(refusal)).await?,
            }
        }
    }

    /// Like `register`, but it only reads.
    pub(super) async fn registered(self, id: &str) -> Result<Option<(String, Key)>, TableError> {
        let context = RetryContext { name: TRANSACTIONS_TABLE, ..self };
        context.receipt(registration(id)).await?.map(registered_row).transpose()
    }

    /// The result that this table has stored for a request.
    pub(super) async fn receipt(
        self,
        request: RequestId,
    ) -> Result<Option<PartResult>, TableError> {
        let row = request.row.clone();
        let query = Query::Receipt { request, time_ms: self.router.clock().now_ms() };
        loop {
            let table = match self.table().await {
                Err(TableError::NoSuchTable(_)) => return Ok(None),
                table => table?,
            };
            match self.read(table.partitions[table.locate(&row)?].group, &query).await? {
                Answer::Repeated(result) => return Ok(Some(result)),
                Answer::Nothing | Answer::RequestIdReused => return Ok(None),
                refusal => self.prepare_retry(refusal).await?,
            }
        }
    }
}

/// A row that is never written. Two names that get the same one only wait for each other.
pub(super) fn shared_row(scope: &str, name: &[u8]) -> Row<'static> {
    let key = xxh3_64_with_seed(name, xxh3_64(scope.as_bytes())).into();
    Row { table: TRANSACTIONS_TABLE, key }
}

pub(super) fn task_marker(queue: &str, id: &str, instance: u64) -> Row<'static> {
    marker("task", &format!("{queue}/{id}/{instance}"))
}

pub(super) fn function_marker(request_id: &str) -> Row<'static> {
    marker("function", request_id)
}

/// The name may be longer than a key.
fn marker(kind: &str, name: &str) -> Row<'static> {
    let digest = Sha256::digest(name);
    let hash = digest.iter().take(16).fold(0u128, |all, byte| (all << 8) | u128::from(*byte));
    Row { table: TRANSACTIONS_TABLE, key: format!("{kind}/{hash:032x}").into() }
}

/// Its name is not UTF-8, and so is not that of a transaction's receipt.
fn registration(id: &str) -> RequestId {
    let name = Bytes::from([&[0xff][..], id.as_bytes()].concat());
    RequestId { name, fingerprint: 0, row: shared_row("", id.as_bytes()).key }
}

fn registered_row(mut result: PartResult) -> Result<(String, Key), TableError> {
    let row = result.values.pop().and_then(|(_, value)| Wire::from_bytes(value?).ok());
    row.ok_or_else(TableError::unexpected)
}

/// Much longer than a router tries to commit after it has found that an attempt holds its task. A function's
/// request ID also lasts for this time.
pub(super) const MARKER_TTL: Duration = Duration::from_secs(3600);
/// Calls per second. A transaction makes up to three, and they are cheaper than those on rows.
const SPLIT_RATE: u64 = 20_000;
const CREATION_TIMEOUT: Duration = Duration::from_secs(3);
