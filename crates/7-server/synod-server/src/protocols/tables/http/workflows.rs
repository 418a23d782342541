//! The HTTP handlers for workflows. They only translate: the rules are in `synod-tasks`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequest, FromRequestParts, Path, Request};
use axum::http::Uri;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use synod_client::ids::Uuids;
use synod_tables::{TableError, Transaction};
use synod_tasks::workflows::{
    Action, Call, Event, MAX_LISTED_RUNS, Outcome, Reply, Retries, RunState,
};

use super::{Nothing, ParsedRequest, TableApi, txn};
use crate::protocols::http_api::{Answer, ApiError, Payload, Seconds, parameter};

pub(super) struct RunRequest<B = Nothing>(Target, B);

struct Target {
    caller: super::Call,
    names: Names,
    uri: Uri,
}

#[derive(Deserialize)]
struct Names {
    queue: String,
    #[serde(default)]
    id: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Start {
    workflow: String,
    id: String,
    payload: Option<Payload>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Poll {
    #[serde(default)]
    wait: Seconds,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Signal {
    name: String,
    id: Option<String>,
    payload: Option<Payload>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Force {
    #[serde(default)]
    force: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Resume {
    payload: Payload,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Step {
    turn: u64,
    #[serde(default)]
    known_steps: u32,
    name: String,
    result: Option<Payload>,
    error: Option<String>,
    attempts: Option<u32>,
    backoff_seconds: Option<Seconds>,
    transaction: Option<txn::Body>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Wait {
    turn: u64,
    #[serde(default)]
    known_steps: u32,
    name: String,
    signal: Option<String>,
    child: Option<String>,
    timeout_seconds: Option<Seconds>,
    unreached: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Child {
    turn: u64,
    #[serde(default)]
    known_steps: u32,
    name: String,
    workflow: String,
    payload: Option<Payload>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct End {
    turn: u64,
    #[serde(default)]
    known_steps: u32,
    result: Option<Payload>,
    error: Option<String>,
    #[serde(default)]
    canceled: bool,
    skipped: Option<String>,
    aborted: Option<String>,
}

pub(super) async fn list(RunRequest(target, _): RunRequest) -> Answer {
    let named = |name: &str| RunState::named(name).ok_or_else(|| ApiError::invalid(STATES));
    let state = parameter(&target.uri, "state").map(|name| named(&name)).transpose()?;
    let limit = parameter(&target.uri, "limit").map_or(Ok(MAX_LISTED_RUNS), |text| text.parse());
    let limit = limit.map_err(|_| ApiError::invalid("`limit` must be a number of runs"))?;
    let cursor = parameter(&target.uri, "cursor").map(String::from);
    target.call(Call::List { state, limit, cursor }).await
}

pub(super) async fn start(RunRequest(target, body): RunRequest<Start>) -> Answer {
    let Start { workflow, id, payload } = body;
    target.call(Call::Start { id, workflow, payload: text_of(payload) }).await
}

pub(super) async fn describe(RunRequest(target, _): RunRequest) -> Answer {
    target.call(Call::Describe { id: target.id() }).await
}

pub(super) async fn result(RunRequest(target, body): RunRequest<Poll>) -> Answer {
    target.call(Call::Result { id: target.id(), wait_ms: milliseconds(body.wait) }).await
}

pub(super) async fn signal(RunRequest(target, body): RunRequest<Signal>) -> Answer {
    let no_id =
        || TableError::Unavailable("the system's random number generator has failed".into());
    let signal_id = body.id.or_else(|| Uuids::default().next()).ok_or_else(no_id)?;
    let (name, payload) = (body.name, text_of(body.payload));
    target.call(Call::Signal { id: target.id(), name, signal_id, payload }).await
}

pub(super) async fn cancel(RunRequest(target, body): RunRequest<Force>) -> Answer {
    target.call(Call::Cancel { id: target.id(), force: body.force }).await
}

pub(super) async fn retry(RunRequest(target, body): RunRequest<Force>) -> Answer {
    target.call(Call::Retry { id: target.id(), force: body.force }).await
}

pub(super) async fn resume(RunRequest(target, body): RunRequest<Resume>) -> Answer {
    target.call(Call::Resume { task: target.id(), payload: body.payload.0 }).await
}

pub(super) async fn step(RunRequest(target, body): RunRequest<Step>) -> Answer {
    let result = match (body.result, body.error) {
        (result, None) => Ok(text_of(result)),
        (None, Some(error)) => Err(error),
        _ => return Err(ApiError::invalid("give either `result` or `error`")),
    };
    let retries = Retries::default().with(body.attempts, body.backoff_seconds.map(|pause| pause.0));
    let mut transaction = body.transaction.unwrap_or_default();
    transaction.prepare_starts(&target.caller).await?;
    let effects = transaction.into_transaction(target.caller.trace.as_ref())?;
    let action = Action::Step { name: body.name, result, retries };
    let (id, turn, known_steps) = (target.id(), body.turn, body.known_steps);
    target.call_with(Call::Act { id, turn, known_steps, action }, effects).await
}

pub(super) async fn wait(RunRequest(target, body): RunRequest<Wait>) -> Answer {
    let event = match (body.signal, body.child) {
        (None, None) => Event::Time,
        (Some(name), None) => Event::Signal(name),
        (None, Some(id)) => Event::Child(id),
        _ => return Err(ApiError::invalid("give either `signal` or `child`")),
    };
    let timeout_ms = body.timeout_seconds.map(milliseconds);
    let action = Action::Wait { name: body.name, event, timeout_ms, unreached: body.unreached };
    target.act(body.turn, body.known_steps, action).await
}

pub(super) async fn child(RunRequest(target, body): RunRequest<Child>) -> Answer {
    let Child { turn, known_steps, name, workflow, payload } = body;
    target.act(turn, known_steps, Action::Child { name, workflow, payload: text_of(payload) }).await
}

pub(super) async fn end(RunRequest(target, body): RunRequest<End>) -> Answer {
    let success = |result| Action::End(Outcome::Succeeded { result: text_of(result) });
    let given = [
        body.result.map(|result| success(Some(result))),
        body.error.map(|error| Action::End(Outcome::Failed { error })),
        body.canceled.then_some(Action::End(Outcome::Canceled)),
        body.skipped.map(Action::Skip),
        body.aborted.map(Action::Abort),
    ];
    let mut given = given.into_iter().flatten();
    let action = given.next().unwrap_or_else(|| success(None));
    if given.next().is_some() {
        return Err(ApiError::invalid(
            "give only one of `result`, `error`, `canceled`, `skipped` and `aborted`",
        ));
    }
    target.act(body.turn, body.known_steps, action).await
}

impl<B: DeserializeOwned + Send> FromRequest<Arc<TableApi>> for RunRequest<B> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Arc<TableApi>) -> Result<Self, ApiError> {
        let (mut parts, body) = request.into_parts();
        let (names, uri) =
            (Path::<Names>::from_request_parts(&mut parts, &()).await, parts.uri.clone());
        let ParsedRequest(caller, body) =
            ParsedRequest::<B>::from_request(Request::from_parts(parts, body), api).await?;
        let Path(names) = names.map_err(ApiError::invalid)?;
        Ok(RunRequest(Target { caller, names, uri }, body))
    }
}

impl Target {
    fn id(&self) -> String {
        self.names.id.clone()
    }

    async fn act(&self, turn: u64, known_steps: u32, action: Action) -> Answer {
        self.call(Call::Act { id: self.id(), turn, known_steps, action }).await
    }

    async fn call(&self, call: Call) -> Answer {
        self.call_with(call, Transaction::default()).await
    }

    async fn call_with(&self, call: Call, effects: Transaction) -> Answer {
        let super::Call { api, who, format, .. } = &self.caller;
        let reply = api.call_workflows(who.as_ref(), &self.names.queue, &call, &effects).await??;
        Ok(format.respond(&to_json(&call, reply)?))
    }
}

fn to_json(call: &Call, reply: Reply) -> Result<Value, ApiError> {
    Ok(match reply {
        Reply::NotFound => {
            return Err(ApiError::not_found("run not found: it was never started, or has expired"));
        }
        Reply::Refused(why) => return Err(ApiError::conflict("conflict", why)),
        Reply::TooLate => json!({ "too_late": true }),
        Reply::Done if matches!(call, Call::Cancel { .. }) => json!({ "too_late": false }),
        Reply::Done if !matches!(call, Call::Start { .. } | Call::Signal { .. }) => json!({}),
        Reply::Done => json!({ "duplicate": false }),
        Reply::Duplicate => json!({ "duplicate": true }),
        Reply::Run(run) => json!(run),
        Reply::Page(page) => json!(page),
        Reply::Resumed(run) => json!({ "run": run }),
        Reply::Suspended if matches!(call, Call::Resume { .. }) => json!({}),
        Reply::Suspended => json!({ "state": "suspended" }),
        Reply::Conflict => json!({ "state": "conflict" }),
        Reply::Stored(outcome) => json!(outcome),
    })
}

/// The SDKs decode every value as JSON.
fn text_of(value: Option<Payload>) -> String {
    value.map_or_else(|| "null".into(), |value| value.0)
}

fn milliseconds(Seconds(duration): Seconds) -> u64 {
    (duration + Duration::from_nanos(999_999)).as_millis() as u64
}

const STATES: &str = "`state` must be running, waiting, succeeded, failed or canceled";
