//! The HTTP handler for transactions. A table in the path or in the body is the default for all steps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use synod_tables::{
    Ask, Expect, FailedStep, Key, Scan, Tables, Transaction, Txn, TxnFinish, TxnRecord, TxnTask,
};
use synod_tasks::workflows::{self, TASK_ATTEMPTS};

use super::encoding::JsonKey;
use super::{Answer, ApiError, ParsedRequest};
use crate::protocols::http_api::{JsonValue, Payload, Seconds, Traceparent, encode_value};

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Body {
    table: Option<String>,
    request_id: Option<String>,
    retry_id: Option<String>,
    once: Option<String>,
    when: Vec<Condition>,
    /// Each is a key or a `Read`.
    get: Vec<Value>,
    write: Vec<Write>,
    publish: Vec<Publish>,
    enqueue: Vec<Enqueue>,
    cancel: Vec<Cancel>,
    finish: Option<Finish>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Condition {
    table: Option<String>,
    key: Option<JsonKey>,
    exists: Option<bool>,
    value: Option<JsonValue>,
    scan: Option<Selection>,
    keys: Option<Vec<JsonKey>>,
}

/// The parameters of a scan.
#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct Selection {
    prefix: String,
    from: String,
    to: String,
    bounds: String,
    reverse: bool,
    limit: Option<u32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Read {
    table: Option<String>,
    key: JsonKey,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Write {
    table: Option<String>,
    put: Option<JsonKey>,
    value: Option<JsonValue>,
    delete: Option<JsonKey>,
    add: Option<JsonKey>,
    amount: Option<i64>,
    at_least: Option<i64>,
    at_most: Option<i64>,
    ttl_seconds: Option<Seconds>,
    keep_ttl: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Publish {
    topic: String,
    key: Option<JsonValue>,
    /// Required, so that only an explicit `null` makes a tombstone.
    #[serde(deserialize_with = "Option::deserialize")]
    value: Option<JsonValue>,
    #[serde(default)]
    headers: BTreeMap<String, JsonValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Enqueue {
    queue: String,
    payload: Payload,
    #[serde(default)]
    delay_seconds: f64,
    priority: Option<u8>,
    attempts: Option<u32>,
    backoff_seconds: Option<Seconds>,
    traceparent: Option<Traceparent>,
    id: Option<String>,
    timeout_seconds: Option<Seconds>,
    #[serde(default)]
    require_new: bool,
    /// Makes the task the start of a run, whose input is `payload`.
    workflow: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cancel {
    queue: String,
    id: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Finish {
    queue: String,
    id: String,
    attempt: u32,
    due_ms: u64,
    result: Option<Payload>,
}

pub(super) async fn transact(ParsedRequest(call, mut body): ParsedRequest<Body>) -> Answer {
    if !call.table.is_empty() && body.table.replace(call.table.clone()).is_some() {
        return Err(ApiError::invalid("`table` cannot be given in both the path and the body"));
    }
    let additions =
        Vec::from_iter((0..body.write.len()).filter(|at| body.write[*at].add.is_some()));
    let has_request_id = body.request_id.is_some() || body.retry_id.is_some();
    let (table, has_cancellations) = (body.table.clone(), !body.cancel.is_empty());
    body.prepare_starts(&call).await?;
    let mut txn = body.into_transaction(call.trace.as_ref())?;
    let has_rows = txn.read_tables().chain(txn.written_tables()).next().is_some();
    if let Some(table) = table.filter(|_| !has_rows) {
        // Even without steps, the table must exist and be readable.
        call.ask(Ask::Txn { table, txn: Txn::default() }).await?;
    }
    call.api.authorize_transaction(call.who.as_ref(), &txn).await??;
    call.api.scope_request_ids(call.who.as_ref(), &mut txn).await?;
    let has_named_tasks = txn.has_named_tasks();
    let result = call.api.router.commit_transaction(txn).await?;
    let values = result.values.iter().map(|value| value.as_deref().map(encode_value));
    let mut answer = json!({ "succeeded": result.succeeded, "values": Vec::from_iter(values) });
    match result.failed {
        Some(FailedStep::Condition(index)) => answer["failed"] = json!({ "when": index }),
        Some(FailedStep::Addition(index)) => {
            answer["failed"] = json!({ "write": additions[index as usize] });
        }
        Some(FailedStep::Task(index)) => answer["failed"] = json!({ "enqueue": index }),
        _ => {}
    }
    for (name, is_wanted, tasks) in [
        ("duplicates", has_named_tasks, result.duplicates),
        ("canceled", has_cancellations, result.canceled),
    ] {
        if is_wanted && result.succeeded {
            answer[name] =
                tasks.iter().map(|(queue, id)| json!({ "queue": queue, "id": id })).collect();
        }
    }
    if !additions.is_empty() {
        answer["sums"] = result.sums.into();
    }
    if has_request_id {
        answer["repeated"] = result.repeated.into();
    }
    Ok(call.format.respond(&answer))
}

impl Body {
    /// Checks the starts of runs, turns them into plain tasks, and creates their tables of runs.
    pub(super) async fn prepare_starts(&mut self, call: &super::Call) -> Result<(), ApiError> {
        let mut queues = BTreeSet::new();
        for task in &mut self.enqueue {
            let Some(workflow) = task.workflow.take() else { continue };
            if task.require_new || task.timeout_seconds.is_some() {
                return Err(ApiError::invalid(
                    "`require_new` and `timeout_seconds` cannot be used with `workflow`, because they \
                     concern only the run's first task; put a condition on a row of the transaction",
                ));
            }
            let id = task.id.as_deref().unwrap_or_default();
            task.payload.0 = workflows::start_payload(id, &workflow, &task.payload.0)?;
            task.attempts.get_or_insert(TASK_ATTEMPTS);
            queues.insert(task.queue.clone());
        }
        let (prepare, no_effects) = (workflows::Call::Prepare, Transaction::default());
        for queue in queues {
            call.api.call_workflows(call.who.as_ref(), &queue, &prepare, &no_effects).await??;
        }
        Ok(())
    }

    pub(super) fn into_transaction(
        self,
        trace: Option<&Traceparent>,
    ) -> Result<Transaction, ApiError> {
        let table_of = |own: Option<String>| {
            let why = "each row needs a `table`, unless the transaction has one";
            own.or_else(|| self.table.clone()).ok_or_else(|| ApiError::invalid(why))
        };
        let mut txn = match (self.request_id, self.retry_id) {
            (None, None) => Transaction::default(),
            (Some(id), None) => Transaction::default().request_id(id),
            (None, Some(id)) => Transaction::default().retry_id(id),
            _ => return Err(ApiError::invalid("give either `request_id` or `retry_id`")),
        };
        txn = self.once.into_iter().fold(txn, Transaction::once);
        if let Some(Finish { queue, id, attempt, due_ms, result }) = self.finish {
            let result = result.map(|own| own.0).unwrap_or_default();
            txn = txn.finish(TxnFinish::new(&queue, &id, attempt, due_ms).result(result));
        }
        for Condition { table, key, exists, value, scan, keys } in self.when {
            let table = table_of(table)?;
            txn = match ((key, exists, value), (scan, keys)) {
                ((Some(key), Some(exists), None), (None, None)) => {
                    txn.when(&table, key.0, if exists { Expect::Present } else { Expect::Absent })
                }
                ((Some(key), None, Some(value)), (None, None)) => {
                    txn.when(&table, key.0, Expect::Value(value.0))
                }
                ((None, None, None), (Some(scan), Some(keys))) => {
                    txn.when_scan_finds(&table, &scan.parse()?, keys.into_iter().map(|key| key.0))
                }
                _ => return Err(ApiError::invalid(CONDITION_FORMS)),
            };
        }
        for read in self.get {
            let Read { table, key } = match read.is_object() {
                true => serde_json::from_value(read).map_err(ApiError::invalid)?,
                false => Read { table: None, key: read.try_into().map_err(ApiError::invalid)? },
            };
            txn = txn.get(&table_of(table)?, key.0);
        }
        for Write {
            table,
            put,
            value,
            delete,
            add,
            amount,
            at_least,
            at_most,
            ttl_seconds,
            keep_ttl,
        } in self.write
        {
            let keeps_ttl = keeps_ttl(keep_ttl, put.is_some() && ttl_seconds.is_none())?;
            let row = put.as_ref().or(add.as_ref()).or(delete.as_ref()).map(|key| key.0.clone());
            let table = table_of(table)?;
            let bounds = at_least.unwrap_or(i64::MIN)..=at_most.unwrap_or(i64::MAX);
            txn = match ((put, value), delete, (add, amount, at_least.or(at_most))) {
                ((Some(key), Some(new)), None, (None, None, None)) => match keeps_ttl {
                    true => txn.put_keep_ttl(&table, key.0, new.0),
                    false => txn.put(&table, key.0, new.0),
                },
                ((None, None), Some(key), (None, None, None)) => txn.delete(&table, key.0),
                ((None, None), None, (Some(key), Some(delta), _)) => {
                    txn.add(&table, key.0, delta, bounds)
                }
                _ => return Err(ApiError::invalid(WRITE_FORMS)),
            };
            if let Some((row, Seconds(ttl))) = row.zip(ttl_seconds) {
                txn = txn.expire(&table, row, ttl);
            }
        }
        for Publish { topic, key, value, mut headers } in self.publish {
            if let Some(Traceparent(trace)) = trace {
                headers
                    .entry(Traceparent::HEADER.into())
                    .or_insert(JsonValue(trace.clone().into()));
            }
            let mut record = TxnRecord::default();
            (record.key, record.value) = (key.map(|key| key.0), value.map(|value| value.0));
            record.headers.extend(headers.into_iter().map(|(name, value)| (name, Some(value.0))));
            txn = txn.publish(&topic, record);
        }
        for Enqueue {
            queue,
            payload,
            delay_seconds,
            priority,
            attempts,
            backoff_seconds,
            traceparent,
            id,
            timeout_seconds,
            require_new,
            workflow: _,
        } in self.enqueue
        {
            let delay =
                Duration::try_from_secs_f64(delay_seconds.max(0.0)).unwrap_or(Duration::MAX);
            let task = priority.into_iter().fold(TxnTask::new(payload.0), TxnTask::priority);
            let task = attempts.into_iter().fold(task, TxnTask::attempts);
            let task = backoff_seconds.into_iter().fold(task, |task, own| task.backoff(own.0));
            let task = id.into_iter().fold(task, TxnTask::id);
            let task = timeout_seconds.into_iter().fold(task, |task, own| task.timeout(own.0));
            let task = traceparent
                .as_ref()
                .or(trace)
                .into_iter()
                .fold(task, |task, own| task.traceparent(&own.0));
            let task = if require_new { task.require_new() } else { task };
            txn = txn.enqueue(&queue, task.delay(delay));
        }
        Ok(self.cancel.iter().fold(txn, |txn, task| txn.cancel(&task.queue, &task.id)))
    }
}

impl Selection {
    fn parse(self) -> Result<Scan, ApiError> {
        // A plain scan decides by the stored rows whether such a bound is ambiguous, and those may change.
        let has_digits =
            [&self.from, &self.to].iter().any(|bound| Key::from(bound.as_str()).id().is_some());
        if has_digits && self.bounds.is_empty() {
            return Err(ApiError::invalid(
                "in a transaction, a scan with a bound of digits needs the option `bounds`: `id` or `text`",
            ));
        }
        let scan = Scan::with_bounds(&self.bounds, &self.from, &self.to)?.prefix(&self.prefix);
        let scan = self.limit.into_iter().fold(scan, Scan::limit);
        Ok(if self.reverse { scan.reverse() } else { scan })
    }
}

pub(super) fn keeps_ttl(field: Option<bool>, is_allowed: bool) -> Result<bool, ApiError> {
    match field.unwrap_or(false) {
        true if !is_allowed => {
            Err(ApiError::invalid("`keep_ttl` needs a put without `ttl_seconds`"))
        }
        keeps_ttl => Ok(keeps_ttl),
    }
}

const CONDITION_FORMS: &str =
    "a condition must have either `exists` or `value` beside its `key`, or `scan` and `keys`";
const WRITE_FORMS: &str = "a write must have either `put` and `value`, or `delete`, or `add` and \
    `amount` with optional `at_least` and `at_most`";
