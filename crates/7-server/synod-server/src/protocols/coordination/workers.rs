//! The HTTP handlers for workers: one task with a lease of its own, or batches under the worker's lease.

use std::collections::BTreeSet;

use axum::extract::State;
use serde::Deserialize;
use serde_json::json;
use synod_tasks::{Attempt, MAX_BATCH_TASKS, TaskError, TaskFailure};

use super::CoordinationApi;
use super::leases::{default_ttl_seconds, parse_or_none};
use super::tasks::describe;
use crate::protocols::http_api::{
    Answer, ApiError, ApiRequest, Lease, Payload, Seconds, check_count, done,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Take {
    #[serde(default = "default_ttl_seconds")]
    seconds: i64,
    #[serde(default)]
    wait: Seconds,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Heartbeat {
    lease: Lease,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct End {
    lease: String,
    /// Why it has failed; left out if it has not.
    error: Option<String>,
    retry: Option<bool>,
    #[serde(default)]
    result: Option<Payload>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Claim {
    lease: Lease,
    count: Option<usize>,
    #[serde(default)]
    wait: Seconds,
    known: Option<BTreeSet<Attempt>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Finish {
    lease: Lease,
    tasks: Vec<Outcome>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Outcome {
    id: String,
    attempt: u32,
    error: Option<String>,
    retry: Option<bool>,
    #[serde(default)]
    result: Option<Payload>,
    #[serde(default)]
    due_ms: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Check {
    tasks: Vec<RunningTask>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RunningTask {
    id: String,
    due_ms: u64,
}

pub(super) async fn take(
    State(api): State<CoordinationApi>,
    ApiRequest(call, body): ApiRequest<Take>,
) -> Answer {
    let taken = api.queue(&call)?.take_until(body.seconds, body.wait.deadline()).await?;
    let Some((task, lease)) = taken else { return Ok(done()) };
    let mut answer = describe(task);
    answer["lease"] = lease.to_string().into();
    Ok(call.respond(&answer))
}

pub(super) async fn heartbeat(
    State(api): State<CoordinationApi>,
    ApiRequest(call, body): ApiRequest<Heartbeat>,
) -> Answer {
    let ttl = api.queue(&call)?.heartbeat(call.id(), body.lease.0).await?.ok_or_else(not_held)?;
    Ok(call.respond(&json!({ "ttl": ttl })))
}

pub(super) async fn end(
    State(api): State<CoordinationApi>,
    ApiRequest(call, body): ApiRequest<End>,
) -> Answer {
    let (lease, outcome) =
        (parse_or_none(&body.lease), outcome_of(body.error, body.retry, body.result));
    let was_held = api.queue(&call)?.end_with_failure(call.id(), lease, outcome).await?;
    was_held.then(done).ok_or_else(not_held)
}

pub(super) async fn claim(
    State(api): State<CoordinationApi>,
    ApiRequest(call, body): ApiRequest<Claim>,
) -> Answer {
    let (queue, count) = (api.queue(&call)?, body.count.unwrap_or(1));
    check_count("count", count, MAX_BATCH_TASKS)?;
    let tasks = match queue
        .claim_batch(body.lease.0, count, body.known.as_ref(), body.wait.deadline())
        .await
    {
        Err(TaskError::Client(error)) => return Err(ApiError::of_lease_holder(error)),
        claimed => Vec::from_iter(claimed?.into_iter().map(describe)),
    };
    Ok(call.respond(&json!({ "tasks": tasks })))
}

pub(super) async fn finish(
    State(api): State<CoordinationApi>,
    ApiRequest(call, body): ApiRequest<Finish>,
) -> Answer {
    check_count("tasks", body.tasks.len(), MAX_BATCH_TASKS)?;
    let entry = |Outcome { id, attempt, error, retry, result, due_ms }| {
        (Attempt { id, attempt, due_ms }, outcome_of(error, retry, result))
    };
    let outcomes = body.tasks.into_iter().map(entry).collect();
    let others = api.queue(&call)?.finish_batch(body.lease.0, outcomes).await?;
    let ids = Vec::from_iter(others.into_iter().map(|attempt| attempt.id));
    Ok(call.respond(&json!({ "not_held": ids })))
}

pub(super) async fn check(
    State(api): State<CoordinationApi>,
    ApiRequest(call, body): ApiRequest<Check>,
) -> Answer {
    check_count("tasks", body.tasks.len(), MAX_BATCH_TASKS)?;
    let attempts = body.tasks.into_iter().map(|task| (task.id, task.due_ms)).collect();
    let canceled = api.queue(&call)?.canceled_among(attempts).await?;
    let canceled = canceled.iter().map(|(id, due_ms)| json!({ "id": id, "due_ms": due_ms }));
    Ok(call.respond(&json!({ "canceled": Vec::from_iter(canceled) })))
}

fn outcome_of(
    error: Option<String>,
    retry: Option<bool>,
    result: Option<Payload>,
) -> Result<String, TaskFailure> {
    match error {
        Some(error) if retry == Some(false) => Err(TaskFailure::permanent(error)),
        Some(error) => Err(error.into()),
        None => Ok(result.map(|own| own.0).unwrap_or_default()),
    }
}

fn not_held() -> ApiError {
    ApiError::lease_lost("the task is no longer held by this lease")
}
