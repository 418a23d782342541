//! Checks a transaction, divides it among partitions, and repeats it while it is known not to be applied.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_base::{FormatVersion, GroupId, Wire};
use synod_request::rows::{Addition, Answer, Message, Part, PartResult, Query, RequestId};
use xxhash_rust::xxh3::xxh3_64;

use super::attempt::{Attempt, MAX_RECEIPT_READ_BYTES};
use crate::error::{TableError, ensure};
use crate::router::rows::MAX_PARTS;
use crate::router::{RetryContext, Router};
use crate::table::Table;
use crate::transaction::{Action, RowStep, Transaction, TransactionResult};

/// Each with the name of its table.
pub(super) type Parts<'a> = BTreeMap<GroupId, (&'a str, Part)>;

impl Router {
    pub(in crate::router) async fn run_transaction(
        &self,
        txn: &Transaction,
    ) -> Result<TransactionResult, TableError> {
        txn.check()?;
        let Some(row) = txn.deciding_row() else {
            return Ok(TransactionResult::new(PartResult::default(), false));
        };
        let context = self.retry_context(&row.table);
        self.require_format(FormatVersion::V4, FEATURE).await?;
        if txn.has_expiry() {
            self.require_format(FormatVersion::V5, "rows that expire").await?;
        }
        self.clock().wait().await?;
        let request = txn.request_id.as_ref().filter(|_| !txn.only_reads()).map(|id| RequestId {
            name: id.clone().into(),
            fingerprint: xxh3_64(&txn.without_traces().to_bytes()),
            row: row.key.clone(),
        });
        match (context.run(txn, row, request.as_ref()).await, request) {
            (Err(error @ (TableError::Unavailable(_) | TableError::Unknown(_))), _) => Err(error),
            // A retry must get its first result even if, say, a quota has been reached since.
            (Err(error), Some(request)) => Box::pin(context.receipt(request)).await?.ok_or(error),
            (result, _) => result,
        }
    }
}

impl RetryContext<'_> {
    async fn run(
        self,
        txn: &Transaction,
        deciding_row: &RowStep,
        request: Option<&RequestId>,
    ) -> Result<TransactionResult, TableError> {
        let messages = self.router.checked_messages(txn).await?;
        let mut added: BTreeMap<&str, u64> = BTreeMap::new();
        for step in txn.writes().filter(|step| step.action != Action::Write(None)) {
            *added.entry(&step.table).or_default() += step.size_bytes() as u64;
        }
        for (table, bytes) in added {
            self.router.check_quota(table, bytes).await?;
        }
        for (row, _) in &messages {
            self.router.record_outbox(&row.table).await?;
        }
        let mut is_fresh = false;
        loop {
            let mut tables = BTreeMap::new();
            for RowStep { table: name, .. } in &txn.steps {
                if !tables.contains_key(name.as_str()) {
                    tables.insert(name.as_str(), RetryContext { name, ..self }.table().await?);
                }
            }
            let parts = match split(txn, &tables, &messages, self.router.clock().now_ms()) {
                Ok(parts) => parts,
                Err(error) if is_fresh => return Err(error),
                // Do not reject a request because of a stale cache.
                Err(_) => {
                    for name in tables.into_keys() {
                        Box::pin(self.router.refresh(name)).await?;
                    }
                    is_fresh = true;
                    continue;
                }
            };
            let mut attempt = Attempt::new(self, group_of(&tables, deciding_row)?);
            match attempt.run(parts, request).await? {
                Answer::Evaluated(result) => return Ok(TransactionResult::new(result, false)),
                Answer::Repeated(result) => return Ok(TransactionResult::new(result, true)),
                refusal => {
                    let (context, group) = attempt.last_asked;
                    Box::pin(context.on_refusal(group, refusal, request.is_some())).await?;
                }
            }
        }
    }

    /// Returns when another attempt may succeed.
    async fn on_refusal(
        self,
        group: GroupId,
        refusal: Answer,
        has_request_id: bool,
    ) -> Result<(), TableError> {
        Err(TableError::Invalid(match refusal {
            Answer::NotANumber(key) => format!(
                "cannot add to row {:?} of table {}: its value is not a 64-bit decimal integer",
                key.to_string(),
                self.name
            ),
            Answer::RequestIdReused => {
                "this request ID was used for a different transaction within the last hour".into()
            }
            Answer::TooLarge if has_request_id => format!(
                "a transaction with a request ID may read at most {MAX_RECEIPT_READ_BYTES} bytes"
            ),
            Answer::Closed { at_ms } => return self.on_closed(group, at_ms).await,
            Answer::Aborted => return self.prepare_retry(Answer::Retry).await,
            other => return self.prepare_retry(other).await,
        }))
    }

    async fn receipt(self, request: RequestId) -> Result<Option<TransactionResult>, TableError> {
        let row = request.row.clone();
        let query = Query::Receipt { request, time_ms: self.router.clock().now_ms() };
        loop {
            let table = self.table().await?;
            match self.read(table.partitions[table.locate(&row)?].group, &query).await? {
                Answer::Repeated(result) => return Ok(Some(TransactionResult::new(result, true))),
                Answer::Nothing | Answer::RequestIdReused => return Ok(None),
                refusal => self.prepare_retry(refusal).await?,
            }
        }
    }
}

fn split<'a>(
    txn: &'a Transaction,
    tables: &BTreeMap<&str, Arc<Table>>,
    messages: &[(&RowStep, Message)],
    now_ms: u64,
) -> Result<Parts<'a>, TableError> {
    let mut parts = Parts::new();
    for (position, step) in (0..).zip(&txn.steps) {
        let entry = parts.entry(group_of(tables, step)?);
        let (_, part) = entry.or_insert_with(|| (&step.table, Part::default()));
        match step.action {
            Action::Get => part.read_positions.push(position),
            Action::Add { delta, at_least, at_most } => {
                let write = part.txn.writes.len() as u32;
                part.additions.push(Addition { write, position, delta, at_least, at_most });
            }
            Action::Expire { ttl_ms } => {
                part.txn.writes.push(step.key.deadline_write(now_ms + ttl_ms))
            }
            Action::Expect(_) | Action::Write(_) => {}
        }
        step.add_to(&mut part.txn);
    }
    for (row, message) in messages {
        let (_, part) = parts.get_mut(&group_of(tables, row)?).expect("its row is written");
        part.messages.push(message.clone());
    }
    if parts.len() > 1
        && let Some(strict) = tables.values().find(|table| !table.settings.cross_partition)
    {
        return Err(TableError::CrossPartition(strict.name.clone()));
    }
    ensure(parts.len() <= MAX_PARTS, || {
        format!("the transaction exceeds the limit of {MAX_PARTS} partitions")
    })?;
    Ok(parts)
}

fn group_of(tables: &BTreeMap<&str, Arc<Table>>, step: &RowStep) -> Result<GroupId, TableError> {
    let table = &tables[step.table.as_str()];
    Ok(table.partitions[table.locate(&step.key)?].group)
}

const FEATURE: &str = "transactions with several tables, additions, records, tasks or a request ID";
