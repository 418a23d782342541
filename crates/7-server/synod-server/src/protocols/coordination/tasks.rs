//! The HTTP handlers that submit, inspect, retry and cancel tasks. `workers.rs` has those that run them.

use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_client::Embedded;
use synod_tasks::{NewTask, Queue, TaskError, TaskOptions, TaskRecord, TaskStatus};

use super::CoordinationApi;
use crate::protocols::http_api::{
    Answer, ApiError, ApiRequest, Call, Payload, Seconds, Traceparent, check_count, done,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct New {
    payload: Payload,
    id: Option<String>,
    #[serde(default)]
    delay_seconds: f64,
    priority: Option<u8>,
    attempts: Option<u32>,
    #[serde(default)]
    after: Vec<String>,
    #[serde(default)]
    backoff_seconds: Option<Seconds>,
    #[serde(default)]
    traceparent: Option<Traceparent>,
    #[serde(default)]
    timeout_seconds: Option<Seconds>,
    #[serde(default)]
    keep_result: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Batch {
    tasks: Vec<New>,
}

pub(super) async fn submit(
    State(api): State<CoordinationApi>,
    ApiRequest(call, new): ApiRequest<New>,
) -> Answer {
    let (task, options) = new.into_task(&call);
    let submission = api.queue(&call)?.submit_with(task, options).await?;
    Ok(call.respond(&json!({ "id": submission.id, "duplicate": submission.is_duplicate })))
}

pub(super) async fn submit_batch(
    State(api): State<CoordinationApi>,
    ApiRequest(call, Batch { tasks }): ApiRequest<Batch>,
) -> Answer {
    check_count("tasks", tasks.len(), MAX_TASKS)?;
    if tasks.iter().any(|task| task.id.is_some() || task.keep_result || !task.after.is_empty()) {
        return Err(ApiError::invalid(
            "a task with `id`, `after` or `keep_result` must be submitted alone",
        ));
    }
    let tasks = tasks.into_iter().map(|new| new.into_task(&call)).collect();
    let ids = api.queue(&call)?.submit_batch(tasks).await?;
    Ok(call.respond(&json!({ "ids": ids })))
}

pub(super) async fn status(
    State(api): State<CoordinationApi>,
    ApiRequest(call, _): ApiRequest,
) -> Answer {
    let limit = call.parameter("limit").map_or(Ok(DEFAULT_LISTED), |text| text.parse());
    let limit = limit.map_err(|_| ApiError::invalid("`limit` must be a number of tasks"))?;
    check_count("limit", limit, MAX_TASKS)?;
    let state = match call.parameter("state").as_deref() {
        None => None,
        Some("ready") => Some(TaskStatus::Ready),
        Some("later") => Some(TaskStatus::Later),
        Some("waiting") => Some(TaskStatus::Waiting),
        Some("running") => Some(TaskStatus::Running),
        Some("dead") => Some(TaskStatus::Dead),
        Some(_) => {
            return Err(ApiError::invalid(
                "`state` must be ready, later, waiting, running or dead",
            ));
        }
    };
    let queue = api.queue(&call)?;
    let mut answer = json!(queue.counts().await?);
    if let Some(state) = state {
        answer["tasks"] =
            queue.list_records(state, limit).await?.into_iter().map(describe).collect();
    }
    Ok(call.respond(&answer))
}

pub(super) async fn find(
    State(api): State<CoordinationApi>,
    ApiRequest(call, _): ApiRequest,
) -> Answer {
    let (queue, id) = (api.queue(&call)?, call.id());
    let (state, mut answer) = match queue.find(id).await? {
        Some((status, task)) => (json!(status), describe(task)),
        None => {
            let result = queue.result(id).await?.ok_or_else(|| ApiError::not_found(NOT_FOUND))?;
            let mut answer = json!({ "id": id });
            if !result.is_empty() {
                answer["result"] = result.into();
            }
            (json!("succeeded"), answer)
        }
    };
    answer["state"] = state;
    Ok(call.respond(&answer))
}

pub(super) async fn cancel(
    State(api): State<CoordinationApi>,
    ApiRequest(call, _): ApiRequest,
) -> Answer {
    let (queue, id) = (api.queue(&call)?, call.id());
    let is_forced = call.parameter("force").map_or(Ok(false), |text| text.parse::<bool>());
    let is_canceled = match is_forced {
        Ok(false) => queue.cancel(id).await?,
        Ok(true) => queue.force_cancel(id).await?,
        Err(_) => return Err(ApiError::invalid("`force` must be true or false")),
    };
    if is_canceled {
        return Ok(done());
    }
    Err(match queue.find(id).await? {
        Some((TaskStatus::Running, _)) => {
            ApiError::conflict("conflict", "the task is running; add force=true to stop it")
        }
        Some(_) => ApiError::with_status(
            StatusCode::SERVICE_UNAVAILABLE,
            "the task has just changed; try again",
        ),
        None if queue.result(id).await?.is_some() => {
            ApiError::conflict("conflict", "the task has succeeded")
        }
        None => ApiError::not_found(NOT_FOUND),
    })
}

pub(super) async fn retry(
    State(api): State<CoordinationApi>,
    ApiRequest(call, _): ApiRequest,
) -> Answer {
    let was_dead = api.queue(&call)?.retry(call.id()).await?;
    was_dead.then(done).ok_or_else(|| ApiError::not_found("there is no dead task with this ID"))
}

impl New {
    fn into_task(self, call: &Call) -> (NewTask, TaskOptions) {
        let usual = NewTask::new(self.payload.0);
        let task = NewTask {
            id: self.id,
            delay: Duration::try_from_secs_f64(self.delay_seconds.max(0.0))
                .unwrap_or(Duration::MAX / 2),
            priority: self.priority.unwrap_or(usual.priority),
            attempts: self.attempts.unwrap_or(usual.attempts),
            backoff: self.backoff_seconds.map_or(usual.backoff, |own| own.0),
            after: self.after,
            ..usual
        };
        let trace = self.traceparent.or_else(|| call.trace.clone());
        let options = TaskOptions::default()
            .timeout(self.timeout_seconds.unwrap_or_default().0)
            .keep_result(self.keep_result)
            .traceparent(trace.map(|own| own.0).unwrap_or_default());
        (task, options)
    }
}

impl CoordinationApi {
    pub(super) fn queue(&self, call: &Call) -> Result<Queue<Embedded>, TaskError> {
        if let Some(queue) = self.queues.get(call) {
            return Ok(queue);
        }
        Ok(self.queues.insert(call, Queue::new(&call.kv, call.name())?.with_router(&self.tables)))
    }
}

pub(super) fn describe(task: TaskRecord) -> Value {
    let mut description = json!({
        "id": task.id,
        "attempt": task.begun,
        "attempts": task.attempts,
        "priority": task.priority,
        "due_ms": task.due_ms,
        "backoff_seconds": task.backoff_ms as f64 / 1000.0,
    });
    description["payload"] = task.payload.into();
    for (name, text) in [("error", task.error), ("traceparent", task.traceparent)] {
        if !text.is_empty() {
            description[name] = text.into();
        }
    }
    if task.timeout_ms > 0 {
        description["timeout_seconds"] = (task.timeout_ms as f64 / 1000.0).into();
    }
    if task.started_ms > 0 {
        description["started_ms"] = task.started_ms.into();
    }
    if !task.after.is_empty() {
        description["after"] = task.after.into();
    }
    description
}

const NOT_FOUND: &str = "task not found: it has succeeded, was canceled, or never existed";
/// In one submission or listing.
const MAX_TASKS: usize = 1_000;
const DEFAULT_LISTED: usize = 100;
