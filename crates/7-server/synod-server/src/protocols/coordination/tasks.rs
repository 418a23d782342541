//! Tasks for later: submitted, and done, by whoever speaks HTTP.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use serde::Deserialize;
use serde_json::json;
use synod_base::LeaseId;
use synod_client::Embedded;
use synod_protocol::objects::ObjectError;
use synod_tasks::{NewTask, Queue, TaskError};

use super::{Asked, Door, say};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct New {
    payload: String,
    id: Option<String>,
    #[serde(default)]
    delay_seconds: f64,
    priority: Option<u8>,
    attempts: Option<u32>,
    #[serde(default)]
    after: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Take {
    #[serde(default = "half_a_minute")]
    seconds: i64,
}

fn half_a_minute() -> i64 {
    30
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct End {
    lease: String,
    /// Why it has failed; left out if it has not.
    error: Option<String>,
}

#[derive(Deserialize)]
struct Nothing {}

pub(super) async fn counts(State(door): State<Door>, request: Request) -> Response {
    let counts = async {
        let asked: Asked<Nothing> = door.read(request).await?;
        Ok(json!(queue(&asked)?.counts().await?))
    };
    say(counts.await)
}

pub(super) async fn submit(State(door): State<Door>, request: Request) -> Response {
    let submitted = async {
        let asked: Asked<New> = door.read(request).await?;
        let queue = queue(&asked)?;
        let New { payload, id, delay_seconds, priority, attempts, after } = asked.body;
        let usual = NewTask::new(payload);
        let task = NewTask {
            id,
            delay: Duration::try_from_secs_f64(delay_seconds.max(0.0)).unwrap_or(Duration::MAX / 2),
            priority: priority.unwrap_or(usual.priority),
            attempts: attempts.unwrap_or(usual.attempts),
            after,
            ..usual
        };
        Ok(json!({ "id": queue.submit(task).await? }))
    };
    say(submitted.await)
}

pub(super) async fn take(State(door): State<Door>, request: Request) -> Response {
    let taken = async {
        let asked: Asked<Take> = door.read(request).await?;
        Ok(match queue(&asked)?.take(asked.body.seconds).await? {
            Some(taken) => {
                let lease = taken.lease.to_string();
                let task = taken.task;
                json!({ "id": task.id, "payload": task.payload, "attempt": task.begun, "lease": lease })
            }
            None => json!({}),
        })
    };
    say(taken.await)
}

pub(super) async fn end(State(door): State<Door>, request: Request) -> Response {
    let ended = async {
        let asked: Asked<End> = door.read(request).await?;
        let queue = queue(&asked)?;
        let lease = LeaseId(i64::from_str_radix(&asked.body.lease, 16).unwrap_or(0));
        let id = asked.names.get(1).map_or("", String::as_str);
        match queue.end(id, lease, asked.body.error.map_or(Ok(()), Err)).await? {
            true => Ok(json!({})),
            false => Err(ObjectError::conflict("the task is no longer held by this lease")),
        }
    };
    say(ended.await)
}

fn queue<B>(asked: &Asked<B>) -> Result<Queue<Embedded>, TaskError> {
    Queue::new(&asked.kv, asked.name())
}
