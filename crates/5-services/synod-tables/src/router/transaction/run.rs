//! Checks a transaction, finds the row that decides it, and repeats it while it is known not to be applied.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use futures_util::FutureExt;
use synod_base::{FormatVersion, GroupId};
use synod_request::rows::{Answer, Key, PartResult, RequestId};

use super::attempt::{Attempt, EarlierAttempts, MAX_RECEIPT_READ_BYTES, NOT_IN_QUEUES};
use super::messages::home_of_messages;
use super::parts::{MARKER_POSITION, ONCE_POSITION, Plan, Row};
use super::queues::QueuePlan;
use super::shared::{function_marker, task_marker};
use crate::error::{TableError, ensure};
use crate::router::{RetryContext, Router};
use crate::transaction::{Action, HeldTask, Identity, Transaction, TransactionResult};

/// One call to commit a transaction.
struct Run<'a> {
    router: &'a Router,
    txn: &'a Transaction,
    /// It decides, unless another row is registered for the request ID.
    own_row: Row<'a>,
    /// `None` if it only reads.
    request_id: Option<&'a str>,
    /// The task that it finishes, if the attempt still holds it.
    held: Option<HeldTask>,
    has_format_5: bool,
}

impl Router {
    pub(in crate::router) async fn run_transaction(
        &self,
        txn: &Transaction,
    ) -> Result<TransactionResult, TableError> {
        txn.check()?;
        ensure(txn.finish.is_none(), || {
            "a router cannot finish a task by itself; use `synod::tasks::commit_step`".into()
        })?;
        self.run_checked(txn, None).await
    }

    /// Runs a transaction that has passed its `check`. If it finishes a task, `held` is what the attempt was
    /// just found to hold.
    #[doc(hidden)]
    pub async fn run_checked(
        &self,
        txn: &Transaction,
        held: Option<HeldTask>,
    ) -> Result<TransactionResult, TableError> {
        let result = self.run_or_repeat(txn, held).await;
        if matches!(
            result,
            Ok(TransactionResult { succeeded: true, repeated: true, .. })
                | Err(TableError::AlreadyCommitted)
        ) && self.has_format(FormatVersion::V6).await
        {
            let waited = self.wait_for_queues(txn).boxed().await;
            waited.map_err(|error| TableError::Unknown(format!("{NOT_IN_QUEUES}: {error}")))?;
        }
        result
    }

    async fn run_or_repeat(
        &self,
        txn: &Transaction,
        held: Option<HeldTask>,
    ) -> Result<TransactionResult, TableError> {
        let own_row = txn.deciding_row().map(Row::of).or_else(|| home_of_messages(txn));
        let Some(own_row) = own_row.or_else(|| txn.once.as_deref().map(function_marker)) else {
            return Ok(TransactionResult { succeeded: true, ..TransactionResult::default() });
        };
        if txn.finish.is_some() || txn.has_task_options() {
            self.require_format(FormatVersion::V5, TASK_FEATURE).await?;
        }
        if let Some(feature) = txn.needs_format_6() {
            self.require_format(FormatVersion::V6, feature).await?;
        }
        if txn.has_expiry() {
            self.require_format(FormatVersion::V5, "rows that expire").await?;
        }
        if !self.has_format(FormatVersion::V5).await
            && let Some((table, plain)) = txn.as_plain()
        {
            let result = self.retry_context(table).transact(plain).boxed().await;
            return result.map(TransactionResult::of_plain);
        }
        self.require_format(FormatVersion::V4, FEATURE).await?;
        self.clock().wait().await?;
        let request_id = txn.request_id.as_deref().filter(|_| !txn.only_reads());
        let has_format_5 = self.has_format(FormatVersion::V5).await;
        let run = Run { router: self, txn, own_row, request_id, held, has_format_5 };
        let refusal = match run.commit().boxed().await {
            Err(error) if !matches!(error, TableError::Unavailable(_) | TableError::Unknown(_)) => {
                error
            }
            result => return result,
        };
        // A retry must get its first result even if, say, a quota has been reached since.
        if let Some(id) = request_id
            && let Some(first) = run.first_result(id).boxed().await?
        {
            return Ok(first);
        }
        if let Some(id) = txn.once.as_deref().filter(|_| refusal != TableError::AlreadyCommitted) {
            let txn = &Transaction::default().once(id);
            let check =
                Run { txn, own_row: function_marker(id), request_id: None, held: None, ..run };
            check.commit().boxed().await.map_err(TableError::into_retryable)?;
        }
        Err(refusal)
    }
}

impl Run<'_> {
    async fn commit(&self) -> Result<TransactionResult, TableError> {
        let registered_id = self.request_id.filter(|_| self.needs_registration());
        let identity = self.txn.identity(registered_id.is_some());
        let context = self.router.retry_context(self.own_row.table);
        loop {
            let plan = self.plan(&identity.positions).await?;
            if registered_id.is_some() || plan.has_shared_part() || self.own_row.is_shared() {
                self.router.ensure_shared_table().await?;
            }
            match self.repeat(context, &plan, &identity, registered_id).await {
                Err(TableError::NoSuchTable(name))
                    if self.txn.steps.iter().all(|step| step.table != name) =>
                {
                    return Err(TableError::Invalid(REUSED.into()));
                }
                Ok(None) => context.backoff("a queue of the transaction is busy").await?,
                Ok(Some(result)) => return Ok(result),
                Err(error) => return Err(error),
            }
        }
    }

    /// Identical transactions have the same deciding row anyway.
    fn needs_registration(&self) -> bool {
        self.has_format_5 && !self.txn.is_retry_id
    }

    async fn plan<'a>(&'a self, positions: &'a [u32]) -> Result<Plan<'a>, TableError> {
        let Run { router, txn, held, has_format_5, .. } = *self;
        if txn.finish.is_some() && held.is_none() {
            return Err(TableError::TaskLost);
        }
        let needs_queues =
            txn.needs_format_6().is_some() || held.is_some_and(|held| held.worker.is_some());
        let queues = match needs_queues || router.has_format(FormatVersion::V6).await {
            true => router.plan_queues(txn, held).boxed().await?,
            false => QueuePlan::default(),
        };
        let instance = held.filter(|_| !queues.is_finish_placed).map(|held| held.instance);
        let finished = txn.finished_task().zip(instance);
        let marker = finished.map(|(task, instance)| task_marker(&task.queue, &task.id, instance));
        let messages =
            router.checked_messages(txn, instance, &queues.placed_tasks, has_format_5).await?;
        let mut added: BTreeMap<&str, u64> = BTreeMap::new();
        for step in txn.writes().filter(|step| step.action != Action::Write(None)) {
            *added.entry(&step.table).or_default() += step.size_bytes() as u64;
        }
        for (table, bytes) in added {
            router.check_quota(table, bytes).await?;
        }
        for (queue, task) in &txn.tasks {
            router.check_queue_quota(queue, task.body.payload.len() as u64).await?;
        }
        for (row, _) in &messages {
            if !row.is_shared() {
                router.record_outbox(row.table).await?;
            }
        }
        let now_ms = router.clock().now_ms();
        Ok(Plan { txn, positions, messages, queues, marker, has_format_5, now_ms })
    }

    /// The first attempt assumes that `unregistered_id` is new, and registers it while it prepares. `None`
    /// asks for a new plan.
    async fn repeat(
        &self,
        context: RetryContext<'_>,
        plan: &Plan<'_>,
        identity: &Identity,
        mut unregistered_id: Option<&str>,
    ) -> Result<Option<TransactionResult>, TableError> {
        let (other_row, mut earlier) = (OnceLock::<(String, Key)>::new(), EarlierAttempts::None);
        loop {
            let deciding = match other_row.get() {
                Some((table, key)) => Row { table, key: key.clone() },
                None => self.own_row.clone(),
            };
            let context = RetryContext { name: deciding.table, ..context };
            let request = self.request_id.map(|id| request_of(id, identity, &deciding));
            // This fails for a row that cannot exist, which must not be registered.
            let (parts, primary) = plan.divide(context, &deciding).await?;
            let may_decide = async {
                let Some(id) = unregistered_id.take() else { return Ok(true) };
                let (table, key) = context.register(id, &deciding).await?;
                let is_own = table == deciding.table && key == deciding.key;
                if !is_own {
                    other_row.get_or_init(|| (table, key));
                }
                Ok(is_own)
            };
            let mut attempt = Attempt::new(context, primary, self.has_format_5);
            match attempt
                .run(parts, &plan.queues, request.as_ref(), earlier, may_decide.boxed())
                .await?
            {
                Answer::Evaluated(all) => return self.result(identity, all, false).map(Some),
                Answer::Repeated(all) => return self.result(identity, all, true).map(Some),
                _ if attempt.needs_new_plan => return Ok(None),
                Answer::Locked(_) if earlier != EarlierAttempts::MetLock => {
                    earlier = EarlierAttempts::MetLock;
                }
                refusal => {
                    earlier = earlier.max(EarlierAttempts::Refused);
                    let (context, group) = attempt.last_asked;
                    Box::pin(context.on_refusal(group, refusal, request.is_some())).await?;
                }
            }
        }
    }

    async fn first_result(&self, id: &str) -> Result<Option<TransactionResult>, TableError> {
        let context = self.router.retry_context(self.own_row.table);
        let registered = match self.needs_registration() {
            true => context.registered(id).await?,
            false => None,
        };
        let deciding = match &registered {
            Some((table, key)) => Row { table, key: key.clone() },
            None => self.own_row.clone(),
        };
        // The upgrade to format 5 may have been finished between two attempts.
        for (ignores_order, row) in [(true, deciding), (false, self.own_row.clone())] {
            let context = RetryContext { name: row.table, ..context };
            let identity = self.txn.identity(ignores_order);
            if let Some(all) = context.receipt(request_of(id, &identity, &row)).await? {
                return self.result(&identity, all, true).map(Some);
            }
        }
        Ok(None)
    }

    fn result(
        &self,
        identity: &Identity,
        all: PartResult,
        repeated: bool,
    ) -> Result<TransactionResult, TableError> {
        if all.false_conditions.contains(&ONCE_POSITION) {
            return Err(TableError::AlreadyCommitted);
        }
        if all.false_conditions.contains(&MARKER_POSITION) {
            return Err(TableError::TaskLost);
        }
        let result = TransactionResult::new(self.txn, &identity.positions, all);
        Ok(TransactionResult { repeated, ..result })
    }
}

impl RetryContext<'_> {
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
            Answer::RequestIdReused => REUSED.into(),
            Answer::TooLarge if has_request_id => format!(
                "a transaction with a request ID may read at most {MAX_RECEIPT_READ_BYTES} bytes"
            ),
            Answer::Closed { at_ms } => return self.on_closed(group, at_ms).await,
            Answer::Aborted | Answer::Locked(_) => return self.prepare_retry(Answer::Retry).await,
            other => return self.prepare_retry(other).await,
        }))
    }
}

fn request_of(id: &str, identity: &Identity, deciding: &Row<'_>) -> RequestId {
    let (name, row) = (id.to_owned().into(), deciding.key.clone());
    RequestId { name, fingerprint: identity.fingerprint, row }
}

const REUSED: &str = "this request ID was used for a different transaction within the last hour";
const FEATURE: &str = "transactions with several tables, additions, records, tasks or a request ID";
const TASK_FEATURE: &str = "transactions that finish a task, or give one an ID or a timeout";
