//! The rules for what happens to a run from outside its function.

use xxhash_rust::xxh3::xxh3_64;

use super::Result;
use super::turns::shortened;
use crate::completion::WORKER_LOST;
use crate::record::TaskRecord;
use crate::workflows::call::{Event, OUTAGE, Reply, Resumed};
use crate::workflows::records::{
    Outcome, RunRecord, RunState, Stall, StepKind, TaskPurpose, payload_key, run_key, signal_key,
    step_key,
};
use crate::workflows::rows::Rows;

pub fn start(rows: &mut Rows, id: &str, workflow: &str, payload: &str) -> Result<Reply> {
    if rows.run(id)?.is_some() {
        return Ok(Reply::Duplicate);
    }
    let mut run = RunRecord::create(rows, id, workflow, payload);
    run.wake(rows);
    rows.save(&run).map(|()| Reply::Done)
}

/// The caller adds the steps to the reply.
pub fn resume(rows: &mut Rows, task: &str, payload: &str) -> Result<Reply> {
    let Some(mut run) = run_of_task(rows, task, payload)? else { return Ok(Reply::Suspended) };
    let id = run.info.id.clone();
    // A transaction can replace the first task of a run that has begun, so the stored input wins.
    let payload = match (rows.get(&payload_key(&id))?, TaskPurpose::of(task, payload)) {
        (None, TaskPurpose::Start { payload, .. }) => payload.into(),
        (stored, _) => stored.unwrap_or_default(),
    };
    if run.info.state == RunState::Waiting {
        run.set_state(RunState::Running, rows.now_ms);
    }
    if rows.run(&id)?.as_ref() != Some(&run) {
        rows.save(&run)?;
    }
    Ok(Reply::Resumed(Resumed {
        id,
        workflow: run.info.workflow,
        payload,
        turn: run.turn,
        steps: Vec::new(),
        required_steps: Vec::from_iter(run.failed_step.or(run.setback)),
        requires_all_steps: run.must_reach_steps,
    }))
}

/// A failed run keeps the signal for its retry.
pub fn signal(
    rows: &mut Rows,
    id: &str,
    name: &str,
    signal_id: &str,
    payload: &str,
) -> Result<Reply> {
    let Some(mut run) = live_run(rows, id)? else { return Ok(Reply::NotFound) };
    let key = signal_key(id, signal_id);
    if rows.get::<serde::de::IgnoredAny>(&key)?.is_some() {
        return Ok(Reply::Duplicate);
    }
    if matches!(run.info.state, RunState::Succeeded | RunState::Canceled) {
        return Ok(refusal(&run, "it takes no more signals"));
    }
    let is_awaited = run.awaited == Some(Event::Signal(name.into()));
    if run.inbox.len() >= MAX_INBOX && !is_awaited {
        return Ok(refusal(&run, &format!("it has {MAX_INBOX} signals that it has not received")));
    }
    if run.is_full() {
        return Ok(refusal(&run, "its history is full"));
    }
    if run.signals >= MAX_SIGNALS || run.signal_bytes >= MAX_SIGNAL_BYTES {
        let why =
            format!("it takes at most {MAX_SIGNALS} signals, with {MAX_SIGNAL_BYTES} bytes in all");
        return Ok(refusal(&run, &why));
    }
    let mut entry = run.new_entry(name, StepKind::Signal, rows.now_ms)?;
    (entry.ended_ms, entry.outcome) =
        (Some(rows.now_ms), Outcome::Succeeded { result: payload.into() });
    let size = rows.put(key, &entry);
    (run.signals, run.signal_bytes) = (run.signals + 1, run.signal_bytes + size);
    run.history_bytes += size;
    run.inbox.push((name.into(), signal_id.into()));
    if is_awaited {
        run.wake(rows);
    }
    rows.save(&run).map(|()| Reply::Done)
}

pub fn cancel(rows: &mut Rows, id: &str, force: bool) -> Result<Reply> {
    let Some(mut run) = live_run(rows, id)? else { return Ok(Reply::NotFound) };
    match run.info.state {
        RunState::Canceled => return Ok(Reply::Done),
        RunState::Succeeded => return Ok(Reply::TooLate),
        _ if force => {
            run.cancel_task(rows);
            run.end(rows, Outcome::Canceled)?;
        }
        RunState::Failed => return Ok(Reply::TooLate),
        _ if run.was_canceled => return Ok(Reply::Done),
        RunState::Running | RunState::Waiting => {
            run.info.canceling = true;
            if run.awaited.is_some() {
                run.wake(rows);
            }
        }
    }
    rows.save(&run).map(|()| Reply::Done)
}

/// A step that the function has reacted to stays failed, or the function would take another path through its
/// stored steps. Changed code can do that too, which only `force` allows.
pub fn retry(rows: &mut Rows, id: &str, force: bool) -> Result<Reply> {
    let Some(mut run) = live_run(rows, id)? else { return Ok(Reply::NotFound) };
    match run.info.state {
        RunState::Failed if run.info.workflow == NO_WORKFLOW => {
            return Ok(refusal(&run, "it stands for an invalid task; cancel it by force"));
        }
        RunState::Failed if !force && has_ancestor_gone_on(rows, &run)? => {
            let why = "a run above it has gone on after a failure, and may have undone earlier steps; \
                       start a new run, or go on anyway with `synod workflows retry --force`";
            return Ok(refusal(&run, why));
        }
        RunState::Failed => {
            if let Some(name) = run.failed_step.take() {
                rows.delete(step_key(id, &name));
                run.ended_steps -= 1;
            }
            (run.info.error, run.is_joined, run.must_reach_steps) = (None, false, !force);
            run.setback.take_if(|_| force);
            // The function may now skip the wait that was canceled, so a new request must count.
            run.was_canceled &= !force;
            run.tell_parent(rows, &Outcome::Pending)?;
        }
        RunState::Waiting => {}
        _ => return Ok(refusal(&run, "only a failed or waiting run can be retried")),
    }
    run.wake(rows);
    rows.save(&run).map(|()| Reply::Done)
}

/// Replaces the task, unless the run seems unable to get further. The run then fails in place of its task, so
/// that its parent goes on and one command retries it.
pub fn on_dead_task(rows: &mut Rows, task: &TaskRecord) -> Result<Reply> {
    let Some(mut run) = run_of_task(rows, &task.id, &task.payload)? else {
        rows.cancel(task.id.clone());
        return Ok(Reply::Done);
    };
    run.cancel_task(rows);
    let mut stall = run.stall.unwrap_or(Stall { since_ms: rows.now_ms, attempts: 0 });
    let is_outage = task.error.contains(OUTAGE);
    stall.attempts = stall.attempts.saturating_add(if is_outage { 0 } else { task.begun });
    // A run that crashes its workers harms other runs, so it gets no time.
    let is_overdue = task.error == WORKER_LOST || rows.now_ms >= stall.since_ms + MAX_STALL_MS;
    if !is_outage && stall.attempts >= MAX_STALLED_ATTEMPTS && is_overdue {
        let error = format!("no worker could continue the run: {}", task.error);
        // The function has not seen the error of its last step, or has not let it end the run.
        run.go_on();
        run.end(rows, Outcome::Failed { error })?;
    } else {
        (run.stall, run.info.error) = (Some(stall), Some(shortened(&task.error)));
        run.wake(rows);
    }
    rows.save(&run).map(|()| Reply::Done)
}

/// Replaces a dead task that is no valid start with a failed run, which keeps its payload.
pub fn on_invalid_task(rows: &mut Rows, task: &TaskRecord, why: &str) -> Result<Reply> {
    let origin = format!("{}/{}", task.id, task.due_ms);
    let id = format!("invalid-{:016x}", xxh3_64(origin.as_bytes()));
    if rows.run(&id)?.is_none() {
        // The SDKs decode a run's payload as JSON.
        let payload = serde_json::Value::from(task.payload.as_str()).to_string();
        let mut run = RunRecord::create(rows, &id, NO_WORKFLOW, &payload);
        let error = format!("task {} is no valid start: {why}", task.id);
        run.end(rows, Outcome::Failed { error })?;
        rows.save(&run)?;
    }
    rows.cancel(task.id.clone());
    Ok(Reply::Done)
}

/// If the task does exist, this only costs a replay.
pub fn on_missing_task(rows: &mut Rows, seen: &RunRecord) -> Result<Reply> {
    if let Some(mut run) = rows.run(&seen.info.id)?.filter(|run| run == seen) {
        run.wake(rows);
        rows.save(&run)?;
    }
    Ok(Reply::Done)
}

/// Deletes rows of an ended run that were listed after `seen` was read. The run's ID is free only when all
/// are gone, so a new run never finds the steps of an old one.
pub fn expire(rows: &mut Rows, seen: &RunRecord, keys: &[String], is_last: bool) -> Result<Reply> {
    let Some(run) = rows.run(&seen.info.id)?.filter(|run| run == seen) else {
        return Ok(Reply::Done);
    };
    keys.iter().for_each(|key| rows.delete(key.clone()));
    if is_last {
        rows.delete(run.info.list_key());
        rows.delete(run_key(&run.info.id));
    } else {
        rows.save(&RunRecord { is_expired: true, ..run })?;
    }
    Ok(Reply::Done)
}

/// `None` if the task is not that of the run's turn. A task that starts a run creates its record.
fn run_of_task(rows: &mut Rows, task: &str, payload: &str) -> Result<Option<RunRecord>> {
    let purpose = TaskPurpose::of(task, payload);
    let id = purpose.run_id(task);
    purpose.check(task)?;
    Ok(match (rows.run(id)?, purpose) {
        (None, TaskPurpose::Start { workflow, payload }) => {
            let run = RunRecord::create(rows, id, workflow, payload);
            Some(RunRecord { task: Some(task.into()), ..run })
        }
        (run, _) => run.filter(|run| run.task.as_deref() == Some(task)),
    })
}

/// Whether a run above this one may have undone steps on which this one builds.
fn has_ancestor_gone_on(rows: &Rows, run: &RunRecord) -> Result<bool> {
    let mut next = run.info.parent.clone();
    while let Some(id) = next {
        let Some(ancestor) = rows.run(&id)? else { return Ok(true) };
        // A run that has failed with its last step has not reacted to it.
        let is_failed = ancestor.info.state == RunState::Failed;
        if ancestor.may_have_compensated
            || ancestor.info.state == RunState::Canceled
            || is_failed != ancestor.failed_step.is_some()
        {
            return Ok(true);
        }
        next = ancestor.info.parent;
    }
    Ok(false)
}

fn live_run(rows: &Rows, id: &str) -> Result<Option<RunRecord>> {
    Ok(rows.run(id)?.filter(|run| !run.is_expired))
}

fn refusal(run: &RunRecord, why: &str) -> Reply {
    Reply::Refused(format!("the state of run {} is {}: {why}", run.info.id, run.info.state.name()))
}

/// Every step rewrites the inbox.
const MAX_INBOX: usize = 100;
/// A wait stores its signal again, so signals can fill about two thirds of the history.
const MAX_SIGNALS: u32 = 3_000;
const MAX_SIGNAL_BYTES: u64 = 1024 * 1024;
const MAX_STALLED_ATTEMPTS: u32 = 12;
/// It outlasts a deployment in which only some workers know a workflow.
const MAX_STALL_MS: u64 = 10 * 60_000;
/// No workflow has this name.
const NO_WORKFLOW: &str = "(invalid)";
