//! [`Transaction`]: rows of several tables, records and tasks in one commit.

mod encoding;
mod finish;
mod result;
mod tasks;

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use synod_base::wire;
use synod_request::rows::{
    Expect, Key, MAX_KEY_BYTES, MAX_TXN_BYTES, MAX_TXN_STEPS, MAX_VALUE_BYTES, Span, Txn,
};

use crate::catalog::check_name;
use crate::error::{TableError, ensure};
use crate::scan::{MAX_SPANS, Scan};
pub(crate) use encoding::Identity;
pub use finish::{HeldTask, TxnFinish};
pub use result::{FailedStep, TransactionResult};
pub use tasks::TxnTask;
pub(crate) use tasks::check_task_name;

/// Reads rows and then, if all conditions and bounds hold, writes rows, publishes records and enqueues tasks.
/// Run it with [`Tables::commit_transaction`](crate::Tables::commit_transaction).
///
/// ```
/// use synod_tables::{Expect, Transaction, TxnRecord, TxnTask};
///
/// let order = Transaction::default()
///     .request_id("order-17")
///     .when("orders", 17, Expect::Absent)
///     .put("orders", 17, "2 lamps")
///     .add("stock", "lamp", -2, 0..)
///     .publish("order-events", TxnRecord::new("placed").key("17"))
///     .enqueue("payments", TxnTask::new("17"));
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transaction {
    pub(crate) steps: Vec<RowStep>,
    /// Each with its topic.
    pub(crate) records: Vec<(String, TxnRecord)>,
    /// Each with its queue.
    pub(crate) tasks: Vec<(String, TxnTask)>,
    pub(crate) request_id: Option<String>,
    pub(crate) is_retry_id: bool,
    /// Released clients cannot decode a result that has one.
    pub(crate) wants_failed_step: bool,
    pub(crate) finish: Option<Box<TxnFinish>>,
    /// The request ID of a function, whose runs may have different steps.
    pub(crate) once: Option<String>,
    /// Each is a queue and a task's ID.
    pub(crate) cancellations: Vec<(String, String)>,
    /// Released clients cannot decode a result that names tasks.
    pub(crate) wants_task_ids: bool,
}

/// A record that a [`Transaction`] publishes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct TxnRecord {
    /// It selects the partition, as in Kafka's Java client.
    pub key: Option<Bytes>,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RowStep {
    pub table: String,
    pub key: Key,
    pub action: Action,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    Expect(Expect),
    Get,
    Write(Option<Bytes>),
    Add {
        delta: i64,
        at_least: i64,
        at_most: i64,
    },
    Expire {
        ttl_ms: u64,
    },
    /// It comes right after the put that it belongs to.
    KeepDeadline,
    /// These spans have exactly these rows. The step's own key only names a partition that can decide.
    Finds {
        spans: Vec<Span>,
        keys: Vec<Key>,
    },
}

impl Transaction {
    /// Makes retries safe. For an hour, the cluster applies at most one transaction with this ID. A retry
    /// with the same steps gets the first result, and any other is refused. One that only reads is run again.
    #[must_use]
    pub fn request_id(self, id: impl Into<String>) -> Self {
        Transaction { request_id: Some(id.into()), is_retry_id: false, ..self }
    }

    /// A cheaper [`request_id`](Self::request_id) for a loop that resends this very value under a random ID.
    /// Another transaction with the same ID may be applied too.
    #[must_use]
    pub fn retry_id(self, id: impl Into<String>) -> Self {
        Transaction { request_id: Some(id.into()), is_retry_id: true, ..self }
    }

    /// Fails with [`TableError::AlreadyCommitted`] if a transaction with this ID has written within the last
    /// hour, whatever its steps were.
    #[must_use]
    #[doc(hidden)]
    pub fn once(self, id: impl Into<String>) -> Self {
        Transaction { once: Some(id.into()), ..self }
    }

    /// Adds the condition that a scan finds exactly the rows with these keys. If they reach its limit, the
    /// rows behind them do not matter. It needs a finished upgrade to 0.5.0.
    #[must_use]
    pub fn when_scan_finds(
        self,
        table: &str,
        scan: &Scan,
        keys: impl IntoIterator<Item = Key>,
    ) -> Self {
        let keys = Vec::from_iter(BTreeSet::from_iter(keys));
        self.step(table, 0.into(), Action::Finds { spans: scan.passed_spans(&keys), keys })
    }

    /// Adds a condition on a row as it was before the writes.
    #[must_use]
    pub fn when(self, table: &str, key: impl Into<Key>, expect: Expect) -> Self {
        self.step(table, key.into(), Action::Expect(expect))
    }

    /// Reads a row as it was before the writes.
    #[must_use]
    pub fn get(self, table: &str, key: impl Into<Key>) -> Self {
        self.step(table, key.into(), Action::Get)
    }

    /// Writes a row. Writes, deletions and additions are applied in order.
    #[must_use]
    pub fn put(self, table: &str, key: impl Into<Key>, value: impl Into<Bytes>) -> Self {
        self.step(table, key.into(), Action::Write(Some(value.into())))
    }

    /// Like [`put`](Self::put), but a row that has a deadline keeps it, as with Redis's `KEEPTTL`.
    #[must_use]
    pub fn put_keep_ttl(self, table: &str, key: impl Into<Key>, value: impl Into<Bytes>) -> Self {
        let key: Key = key.into();
        self.put(table, key.clone(), value).step(table, key, Action::KeepDeadline)
    }

    /// Lets a row expire after this time. It must follow a put of the row, or an addition to it. A later put
    /// removes the deadline, and a later addition keeps it.
    #[must_use]
    pub fn expire(self, table: &str, key: impl Into<Key>, ttl: Duration) -> Self {
        let ttl_ms = ttl.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX);
        self.step(table, key.into(), Action::Expire { ttl_ms })
    }

    /// Deletes a row.
    #[must_use]
    pub fn delete(self, table: &str, key: impl Into<Key>) -> Self {
        self.step(table, key.into(), Action::Write(None))
    }

    /// Adds to the decimal number in a row, where an absent row counts as 0. The transaction does not succeed
    /// if the sum is outside `bounds`, such as `0..`, or overflows.
    #[must_use]
    pub fn add(
        self,
        table: &str,
        key: impl Into<Key>,
        delta: i64,
        bounds: impl RangeBounds<i64>,
    ) -> Self {
        let at_least = inclusive(bounds.start_bound(), 1, i64::MIN);
        let at_most = inclusive(bounds.end_bound(), -1, i64::MAX);
        let (at_least, at_most) = at_least.zip(at_most).unwrap_or((i64::MAX, i64::MIN));
        self.step(table, key.into(), Action::Add { delta, at_least, at_most })
    }

    /// Publishes a record to an existing topic, exactly once and shortly after the commit. Records with the
    /// same topic and key arrive in the order of their commits.
    #[must_use]
    pub fn publish(mut self, topic: &str, record: TxnRecord) -> Self {
        self.records.push((topic.into(), record));
        self
    }

    /// The tables whose rows its result depends on, perhaps more than once.
    #[doc(hidden)]
    pub fn read_tables(&self) -> impl Iterator<Item = &str> {
        let reading = self.steps.iter().filter(|step| {
            !matches!(step.action, Action::Write(_) | Action::Expire { .. } | Action::KeepDeadline)
        });
        reading.map(|step| step.table.as_str())
    }

    /// The tables in which it stores anything, perhaps more than once.
    #[doc(hidden)]
    pub fn written_tables(&self) -> impl Iterator<Item = &str> {
        self.writes().map(|step| step.table.as_str())
    }

    /// The topic of each record.
    #[doc(hidden)]
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.records.iter().map(|(topic, _)| topic.as_str())
    }

    /// The keys that it reads, in the order of the result's values.
    #[doc(hidden)]
    pub fn read_keys(&self) -> impl Iterator<Item = &Key> {
        self.steps.iter().filter(|step| step.action == Action::Get).map(|step| &step.key)
    }

    pub(crate) fn writes(&self) -> impl Iterator<Item = &RowStep> {
        self.steps
            .iter()
            .filter(|step| matches!(step.action, Action::Write(_) | Action::Add { .. }))
    }

    pub(crate) fn only_reads(&self) -> bool {
        self.writes().next().is_none() && !self.uses_queues()
    }

    /// The row whose partition decides. It needs no lock, so it should be the hottest: one that is added
    /// to. Taking the greatest of those keeps two orders for the same items from waiting for each other.
    pub(crate) fn deciding_row(&self) -> Option<&RowStep> {
        let additions = self.steps.iter().filter(|step| matches!(step.action, Action::Add { .. }));
        let greatest = additions.max_by_key(|step| (&step.table, &step.key));
        greatest.or(self.writes().next()).or(self.steps.first())
    }

    /// The same as a transaction of one table, which released nodes understand.
    pub(crate) fn as_plain(&self) -> Option<(&str, Txn)> {
        let needs_receipt = self.request_id.is_some() && !self.only_reads();
        if needs_receipt
            || self.finish.is_some()
            || self.needs_format_6().is_some()
            || !self.records.is_empty()
            || !self.tasks.is_empty()
        {
            return None;
        }
        let (table, mut txn) = (&self.steps.first()?.table, Txn::default());
        for step in &self.steps {
            if step.table != *table
                || matches!(step.action, Action::Add { .. } | Action::Expire { .. })
            {
                return None;
            }
            step.add_to(&mut txn);
        }
        Some((table, txn))
    }

    /// Whether it has a request ID of any kind.
    #[doc(hidden)]
    #[must_use]
    pub fn has_request_id(&self) -> bool {
        self.request_id.is_some() || self.once.is_some()
    }

    /// Replaces its request IDs with ones that only the team with this ID uses. It has passed `check`.
    #[doc(hidden)]
    pub fn scope_request_ids(&mut self, team_id: u32) {
        for id in self.request_id.iter_mut().chain(&mut self.once) {
            // A prefix would take the longest IDs over the limit.
            let digest =
                String::from_iter(Sha256::digest(&*id).iter().map(|byte| format!("{byte:02x}")));
            *id = format!("\0{team_id}/{digest}");
        }
    }

    /// Checks all that does not depend on the catalog.
    #[doc(hidden)]
    pub fn check(&self) -> Result<(), TableError> {
        let message_count = self.records.len()
            + self.tasks.len()
            + self.cancellations.len()
            + usize::from(self.finish.is_some());
        ensure(self.steps.len() + message_count <= MAX_TXN_STEPS, || {
            format!(
                "the transaction exceeds the limit of {MAX_TXN_STEPS} conditions, reads, writes, \
                 records and tasks"
            )
        })?;
        ensure(message_count == 0 || !self.only_reads(), || {
            "a transaction with records must also write a row or have a task".into()
        })?;
        let mut ids = self.request_id.iter().chain(&self.once);
        ensure(ids.all(|id| (1..=MAX_REQUEST_ID_BYTES).contains(&id.len())), || {
            format!("a request ID must have 1 to {MAX_REQUEST_ID_BYTES} bytes")
        })?;
        self.steps.iter().try_for_each(RowStep::check)?;
        self.check_expiry()?;
        self.check_tasks()?;
        let rows = self.steps.iter().map(RowStep::size_bytes);
        let records = self.records.iter().map(|(topic, record)| topic.len() + record.size_bytes());
        let tasks = self.tasks.iter().map(|(queue, task)| queue.len() + task.body.payload.len());
        ensure(rows.chain(records).chain(tasks).sum::<usize>() <= MAX_TXN_BYTES, || {
            format!("the transaction exceeds the limit of {MAX_TXN_BYTES} bytes")
        })
    }

    pub(crate) fn has_expiry(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.action, Action::Expire { .. }))
    }

    /// The name of a feature that it uses.
    pub(crate) fn needs_format_6(&self) -> Option<&'static str> {
        let of_step = self.steps.iter().find_map(|step| match step.action {
            // The SDKs look for this word.
            Action::KeepDeadline => Some("keep_ttl"),
            Action::Finds { .. } => Some("scans in transactions"),
            _ => None,
        });
        let of_function = self.once.as_ref().map(|_| "request IDs of functions");
        of_step.or(of_function).or_else(|| self.task_feature_of_format_6())
    }

    fn check_expiry(&self) -> Result<(), TableError> {
        for (index, step) in self.steps.iter().enumerate() {
            let is_its_put = |earlier: &RowStep| {
                (&earlier.table, &earlier.key) == (&step.table, &step.key)
                    && matches!(earlier.action, Action::Write(Some(_)))
            };
            let follows_put = self.steps[..index].last().is_some_and(is_its_put);
            ensure(step.action != Action::KeepDeadline || follows_put, || {
                "only a put can keep a row's deadline".into()
            })?;
            let Action::Expire { ttl_ms } = step.action else { continue };
            ensure((1..=MAX_DELAY_MS).contains(&ttl_ms), || {
                "a row's time to live must be more than 0 and at most 100 years".into()
            })?;
            let write = self.steps[..index].iter().rfind(|own| {
                (&own.table, &own.key) == (&step.table, &step.key)
                    && matches!(own.action, Action::Write(_) | Action::Add { .. })
            });
            ensure(write.is_some_and(|own| own.action != Action::Write(None)), || {
                "a row's expiry must follow a put of the row or an addition to it".into()
            })?;
        }
        Ok(())
    }

    fn step(mut self, table: &str, key: Key, action: Action) -> Self {
        self.steps.push(RowStep { table: table.into(), key, action });
        self
    }
}

impl RowStep {
    /// An addition becomes a write whose value the partition fills in.
    pub fn add_to(&self, txn: &mut Txn) {
        let key = self.key.clone();
        match &self.action {
            Action::Expect(expect) => txn.conditions.push((key, expect.clone())),
            Action::Get => txn.reads.push(key),
            // The router adds these, because they need the time or the table's partitions.
            Action::Expire { .. } | Action::Finds { .. } => {}
            Action::KeepDeadline => txn.writes.push((key.deadline_key(), Some(Bytes::new()))),
            Action::Write(value) => txn.writes.push((key, value.clone())),
            Action::Add { .. } => txn.writes.push((key, Some(Bytes::new()))),
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.key.stored().len() + self.value_bytes()
    }

    fn value_bytes(&self) -> usize {
        match &self.action {
            Action::Expect(Expect::Value(value)) | Action::Write(Some(value)) => value.len(),
            Action::Finds { keys, .. } => keys.iter().map(|key| key.stored().len()).sum(),
            _ => 0,
        }
    }

    fn check(&self) -> Result<(), TableError> {
        check_name("table", crate::final_name(&self.table))?;
        if let Action::Add { at_least, at_most, .. } = self.action {
            ensure(at_least <= at_most, || "no number is within the bounds of an addition".into())?;
        }
        if let Action::Finds { spans, keys } = &self.action {
            check_scan(spans, keys)?;
        }
        ensure(self.value_bytes() <= MAX_VALUE_BYTES, || {
            format!("the value exceeds the limit of {MAX_VALUE_BYTES} bytes")
        })
    }
}

impl TxnRecord {
    /// A record without a key.
    #[must_use]
    pub fn new(value: impl Into<Bytes>) -> Self {
        TxnRecord { value: Some(value.into()), ..TxnRecord::default() }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(self, key: impl Into<Bytes>) -> Self {
        TxnRecord { key: Some(key.into()), ..self }
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: &str, value: impl Into<Bytes>) -> Self {
        self.headers.push((name.into(), Some(value.into())));
        self
    }

    /// At least its size in a batch.
    pub(crate) fn size_bytes(&self) -> usize {
        let field = |bytes: &Option<Bytes>| LENGTH_BYTES + bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|(name, own)| LENGTH_BYTES + name.len() + field(own));
        3 * LENGTH_BYTES + field(&self.key) + field(&self.value) + headers.sum::<usize>()
    }
}

fn check_scan(spans: &[Span], keys: &[Key]) -> Result<(), TableError> {
    let mut bounds = spans.iter().flat_map(|span| span.to.iter().chain([&span.from]));
    // A span may end right behind the longest key.
    ensure(
        spans.len() <= MAX_SPANS && bounds.all(|key| key.stored().len() <= 2 + MAX_KEY_BYTES),
        || format!("a bound of the scan exceeds the limit of {MAX_KEY_BYTES} bytes"),
    )?;
    ensure(keys.len() < MAX_TXN_STEPS, || {
        format!("a scan in a transaction must find fewer than {MAX_TXN_STEPS} rows")
    })?;
    ensure(keys.iter().all(|key| spans.iter().any(|span| span.contains(key))), || {
        "a condition on a scan has a key that the scan does not select".into()
    })
}

/// `None` if the bound excludes all numbers.
fn inclusive(bound: Bound<&i64>, inward: i64, unbounded: i64) -> Option<i64> {
    match bound {
        Bound::Included(number) => Some(*number),
        Bound::Excluded(number) => number.checked_add(inward),
        Bound::Unbounded => Some(unbounded),
    }
}

// Receipts store a hash of this encoding, so it must not change.
wire!(struct RowStep { table, key, action });
wire!(enum Action {
    0 => Expect(expect), 1 => Get, 2 => Write(value), 3 => Add { delta, at_least, at_most },
    60 => Expire { ttl_ms }, 61 => KeepDeadline, 62 => Finds { spans, keys },
});
wire!(struct TxnRecord { key, value, headers });

const MAX_REQUEST_ID_BYTES: usize = 128;
const MAX_DELAY_MS: u64 = 100 * 366 * 24 * 3_600_000;
/// The longest varint for a length within a transaction.
const LENGTH_BYTES: usize = 4;
