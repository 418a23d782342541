//! The HTTP handlers for the schedules of a task queue.

use axum::extract::State;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_tasks::workflows::Workflows;
use synod_tasks::{NewTask, Schedule, ScheduleOptions};

use super::CoordinationApi;
use crate::protocols::http_api::{Answer, ApiError, ApiRequest, Payload, Seconds, done};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct New {
    cron: String,
    payload: Payload,
    time_zone: Option<String>,
    priority: Option<u8>,
    attempts: Option<u32>,
    backoff_seconds: Option<Seconds>,
    timeout_seconds: Option<Seconds>,
    skip_overlapping: Option<bool>,
    /// Makes each task the start of a run, whose input is `payload`.
    workflow: Option<String>,
}

pub(super) async fn set(
    State(api): State<CoordinationApi>,
    ApiRequest(call, new): ApiRequest<New>,
) -> Answer {
    let usual = match &new.workflow {
        Some(_) if new.skip_overlapping == Some(true) || new.timeout_seconds.is_some() => {
            return Err(ApiError::invalid(
                "`skip_overlapping` and `timeout_seconds` cannot be used with `workflow`, because they \
                 would end with the run's first wait",
            ));
        }
        Some(workflow) => {
            let runs = Workflows::with_router(&call.kv, call.name(), &api.tables)
                .map_err(ApiError::invalid)?;
            Box::pin(runs.schedule_task(workflow, call.id(), &new.payload.0)).await?
        }
        None => NewTask::new(new.payload.0),
    };
    let task = NewTask {
        priority: new.priority.unwrap_or(usual.priority),
        attempts: new.attempts.unwrap_or(usual.attempts),
        backoff: new.backoff_seconds.map_or(usual.backoff, |own| own.0),
        ..usual
    };
    let options = ScheduleOptions::default()
        .time_zone(new.time_zone.as_deref().unwrap_or("UTC"))
        .timeout(new.timeout_seconds.unwrap_or_default().0)
        .skip_overlapping(new.skip_overlapping == Some(true));
    let schedule = api.queue(&call)?.set_schedule(call.id(), &new.cron, task, options).await?;
    Ok(call.respond(&describe(&schedule)))
}

pub(super) async fn list(
    State(api): State<CoordinationApi>,
    ApiRequest(call, _): ApiRequest,
) -> Answer {
    let all = api.queue(&call)?.schedules().await?;
    Ok(call.respond(&json!({ "schedules": Vec::from_iter(all.iter().map(describe)) })))
}

pub(super) async fn remove(
    State(api): State<CoordinationApi>,
    ApiRequest(call, _): ApiRequest,
) -> Answer {
    let has_existed = api.queue(&call)?.remove_cron(call.id()).await?;
    has_existed.then(done).ok_or_else(|| ApiError::not_found("schedule not found"))
}

fn describe(schedule: &Schedule) -> Value {
    let Schedule { entry, time_zone, timeout_ms, .. } = schedule;
    json!({
        "id": entry.task.id,
        "cron": entry.pattern,
        "time_zone": time_zone.as_deref().unwrap_or("UTC"),
        "next_ms": entry.next_ms,
        "payload": entry.task.payload,
        "priority": entry.task.priority,
        "attempts": entry.task.attempts,
        "backoff_seconds": entry.task.backoff_ms as f64 / 1000.0,
        "timeout_seconds": timeout_ms.unwrap_or(0) as f64 / 1000.0,
        "skip_overlapping": schedule.skips_overlapping,
        "skipped_runs": schedule.skipped_runs,
    })
}
