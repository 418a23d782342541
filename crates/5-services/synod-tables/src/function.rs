//! Runs a function as one transaction, with optimistic concurrency control in the client.
//!
//! Its reads take no locks, and its writes are buffered. The commit has a condition for each value that was
//! read and for each scan, so it succeeds only if the function would do the same at that moment. Otherwise
//! it runs again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use synod_base::{Backoff, lock};
use synod_client::ids::Uuids;
use synod_request::rows::{Expect, Key, Txn};
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_64;

use crate::ask::{Ask, Reply};
use crate::client::DynTables;
use crate::error::{TableError, ensure};
use crate::{FailedStep, Scan, Transaction, TransactionResult, TxnFinish, TxnRecord, TxnTask};

/// One run of the function given to [`Tables::transact_with`](crate::Tables::transact_with). What it gets
/// after that run has returned is not committed.
#[derive(Clone)]
pub struct TxnScope {
    tables: Arc<dyn DynTables>,
    buffer: Arc<Mutex<Buffer>>,
}

#[derive(Default)]
struct Buffer {
    read: Values,
    written: Values,
    /// The rows whose last write is an addition.
    added: BTreeSet<(String, Key)>,
    /// A condition for each scan.
    scans: Transaction,
    effects: Transaction,
}

/// By table and key.
type Values = BTreeMap<(String, Key), Option<Bytes>>;

impl TxnScope {
    /// A scope whose caller commits what [`take_transaction`](Self::take_transaction) returns.
    #[doc(hidden)]
    #[must_use]
    pub fn new(tables: impl crate::Tables) -> Self {
        TxnScope { tables: Arc::new(tables), buffer: Arc::default() }
    }

    /// A condition for each read, followed by the effects if `commits` is set. It empties the scope.
    #[doc(hidden)]
    #[must_use]
    pub fn take_transaction(&self, commits: bool) -> Transaction {
        let Buffer { read, scans: mut conditions, effects, .. } =
            std::mem::take(&mut *lock(&self.buffer));
        let mut txn = if commits { effects } else { Transaction::default() };
        for ((table, key), value) in read {
            conditions = conditions.when(&table, key, value.map_or(Expect::Absent, Expect::Value));
        }
        // The result names the first step that fails, and a stale read may have caused a wrong addition.
        txn.steps.splice(0..0, conditions.steps);
        txn
    }

    /// Reads a row. It sees this run's own writes, and otherwise the same value each time.
    pub async fn get(&self, table: &str, key: impl Into<Key>) -> Result<Option<Bytes>, TableError> {
        let row: (String, Key) = (table.into(), key.into());
        {
            let buffer = lock(&self.buffer);
            ensure(!buffer.added.contains(&row), || {
                "a function cannot read a row after it has added to it".into()
            })?;
            if let Some(known) = buffer.written.get(&row).or(buffer.read.get(&row)) {
                return Ok(known.clone());
            }
        }
        let ask = Ask::Txn { table: table.into(), txn: Txn::default().get(row.1.clone()) };
        let Reply::Txn(mut found) = self.tables.ask_boxed(ask).await? else {
            return Err(TableError::unexpected().into_retryable());
        };
        Ok(lock(&self.buffer).read.entry(row).or_insert(found.values.pop().flatten()).clone())
    }

    /// Reads the rows that a scan selects, up to its limit. The function commits only if the scan would
    /// still find the same. It must come before the function's writes to this table.
    pub async fn scan(&self, table: &str, scan: &Scan) -> Result<Vec<(Key, Bytes)>, TableError> {
        let has_written =
            lock(&self.buffer).effects.written_tables().any(|written| written == table);
        ensure(!has_written, || {
            format!("a function must scan table {table} before it writes to it")
        })?;
        let mut rows = scan.read_all(&*self.tables, table).await?;
        let mut buffer = lock(&self.buffer);
        for (key, value) in &mut rows {
            let first =
                buffer.read.entry((table.into(), key.clone())).or_insert(Some(value.clone()));
            // If the row was absent at first, the commit fails anyway.
            first.iter().for_each(|first| value.clone_from(first));
        }
        let keys = rows.iter().map(|(key, _)| key.clone());
        buffer.scans = std::mem::take(&mut buffer.scans).when_scan_finds(table, scan, keys);
        Ok(rows)
    }

    /// See [`Transaction::add`]. It does not read the row, so other additions cause no conflict. If the sum
    /// is out of bounds, the function fails with [`TableError::OutOfBounds`].
    pub fn add(&self, table: &str, key: impl Into<Key>, delta: i64, bounds: impl RangeBounds<i64>) {
        let (key, mut buffer): (Key, _) = (key.into(), lock(&self.buffer));
        buffer.added.insert((table.into(), key.clone()));
        buffer.add(|txn| txn.add(table, key, delta, bounds));
    }

    /// See [`Transaction::put`].
    pub fn put(&self, table: &str, key: impl Into<Key>, value: impl Into<Bytes>) {
        self.write(table, key.into(), Some(value.into()));
    }

    /// See [`Transaction::put_keep_ttl`].
    pub fn put_keep_ttl(&self, table: &str, key: impl Into<Key>, value: impl Into<Bytes>) {
        let (key, value): (Key, Bytes) = (key.into(), value.into());
        let mut buffer = lock(&self.buffer);
        buffer.remember((table.into(), key.clone()), Some(value.clone()));
        buffer.add(|txn| txn.put_keep_ttl(table, key, value));
    }

    /// See [`Transaction::delete`].
    pub fn delete(&self, table: &str, key: impl Into<Key>) {
        self.write(table, key.into(), None);
    }

    /// See [`Transaction::expire`].
    pub fn expire(&self, table: &str, key: impl Into<Key>, ttl: Duration) {
        lock(&self.buffer).add(|txn| txn.expire(table, key, ttl));
    }

    /// See [`Transaction::publish`].
    pub fn publish(&self, topic: &str, record: TxnRecord) {
        lock(&self.buffer).add(|txn| txn.publish(topic, record));
    }

    /// See [`Transaction::enqueue`]. If a task [must be new](TxnTask::require_new) and is not, the function
    /// fails with [`TableError::DuplicateTask`].
    pub fn enqueue(&self, queue: &str, task: TxnTask) {
        lock(&self.buffer).add(|txn| txn.enqueue(queue, task));
    }

    /// See [`Transaction::cancel`].
    pub fn cancel(&self, queue: &str, id: &str) {
        lock(&self.buffer).add(|txn| txn.cancel(queue, id));
    }

    /// See [`Transaction::finish`].
    pub fn finish(&self, task: TxnFinish) {
        lock(&self.buffer).add(|txn| txn.finish(task));
    }

    fn write(&self, table: &str, key: Key, value: Option<Bytes>) {
        let mut buffer = lock(&self.buffer);
        buffer.remember((table.into(), key.clone()), value.clone());
        buffer.add(|txn| match value {
            Some(value) => txn.put(table, key, value),
            None => txn.delete(table, key),
        });
    }

    /// Returns false after a conflict. The reads of a failed run are checked too, because it may have failed
    /// on values that never existed together.
    async fn end(&self, commits: bool, id: &str, once: Option<&str>) -> Result<bool, TableError> {
        let is_one_read = {
            let Buffer { read, scans, effects, .. } = &*lock(&self.buffer);
            let has_effects = commits && *effects != Transaction::default();
            read.len() <= 1 && scans.steps.is_empty() && !has_effects
        };
        let mut txn = self.take_transaction(commits);
        txn.once = once.map(String::from);
        if is_one_read && once.is_none() {
            return Ok(true);
        }
        let (txn, started_at) = (txn.retry_id(id), Instant::now());
        let (mut backoff, mut unknown) = (BACKOFF, None);
        loop {
            let error = match self.tables.commit_boxed(txn.clone()).await {
                Ok(result) if matches!(result.failed, Some(FailedStep::Addition(_))) => {
                    return Err(TableError::OutOfBounds);
                }
                Ok(TransactionResult { failed: Some(FailedStep::Task(index)), .. }) => {
                    let id =
                        txn.tasks.get(index as usize).and_then(|(_, task)| task.options.id.clone());
                    return Err(TableError::DuplicateTask(id.unwrap_or_default()));
                }
                Ok(result) => return Ok(result.succeeded),
                Err(error) => error,
            };
            if matches!(error, TableError::Unknown(_)) {
                unknown = Some(error.clone());
            }
            let may_pass = matches!(error, TableError::Unknown(_) | TableError::Unavailable(_));
            if !may_pass || started_at.elapsed() >= RETRY_TIMEOUT {
                return Err(unknown.unwrap_or(error));
            }
            sleep(backoff.next_delay()).await;
        }
    }
}

impl Buffer {
    fn remember(&mut self, row: (String, Key), value: Option<Bytes>) {
        self.added.remove(&row);
        self.written.insert(row, value);
    }

    fn add(&mut self, step: impl FnOnce(Transaction) -> Transaction) {
        self.effects = step(std::mem::take(&mut self.effects));
    }
}

pub(crate) async fn run<T, E: From<TableError>, F: Future<Output = Result<T, E>>>(
    tables: Arc<dyn DynTables>,
    request_id: Option<&str>,
    mut function: impl FnMut(TxnScope) -> F,
) -> Result<T, E> {
    let no_id =
        || TableError::Unavailable("the system's random number generator has failed".into());
    let (id, started_at) = (Uuids::default().next().ok_or_else(no_id)?, Instant::now());
    let (mut backoff, mut runs) = (BACKOFF.with_jitter(xxh3_64(id.as_bytes())), 0_u32);
    while started_at.elapsed() < RETRY_TIMEOUT {
        runs += 1;
        let scope = TxnScope { tables: tables.clone(), buffer: Arc::default() };
        let result = function(scope.clone()).await;
        let (commits, id) = (result.is_ok(), format!("{id}/{runs}"));
        if scope.end(commits, &id, request_id).await? {
            return result;
        }
        sleep(backoff.next_delay()).await;
    }
    let why =
        format!("the rows that the function reads have changed during each of its {runs} runs");
    Err(TableError::Unavailable(why).into())
}

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
