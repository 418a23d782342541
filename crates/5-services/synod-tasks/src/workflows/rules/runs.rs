//! The rules for what happens to a run from outside its function.

use super::Result;
use crate::workflows::call::{Event, Reply, Resumed, check_id, check_start};
use crate::workflows::records::{
    Outcome, RunRecord, RunState, StepKind, TaskPurpose, payload_key, run_key, signal_key, step_key,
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
    let payload = match TaskPurpose::of(task, payload) {
        TaskPurpose::Start { payload, .. } => payload.into(),
        TaskPurpose::Continue { .. } => rows.get(&payload_key(&id))?.unwrap_or_default(),
    };
    if run.info.state == RunState::Waiting {
        run.set_state(RunState::Running, rows.now_ms);
    }
    if rows.run(&id)?.as_ref() != Some(&run) {
        rows.save(&run)?;
    }
    let (workflow, turn) = (run.info.workflow, run.turn);
    Ok(Reply::Resumed(Resumed { id, workflow, payload, turn, steps: Vec::new() }))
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
    if run.inbox.len() >= MAX_INBOX {
        return Ok(refusal(&run, &format!("it has {MAX_INBOX} signals that it has not received")));
    }
    let mut entry = run.new_entry(name, StepKind::Signal, rows.now_ms)?;
    (entry.ended_ms, entry.outcome) =
        (Some(rows.now_ms), Outcome::Succeeded { result: payload.into() });
    run.history_bytes += rows.put(key, &entry);
    run.inbox.push((name.into(), signal_id.into()));
    if run.awaited == Some(Event::Signal(name.into())) {
        run.wake(rows);
    }
    rows.save(&run).map(|()| Reply::Done)
}

pub fn cancel(rows: &mut Rows, id: &str, force: bool) -> Result<Reply> {
    let Some(mut run) = live_run(rows, id)? else { return Ok(Reply::NotFound) };
    match run.info.state {
        RunState::Canceled => return Ok(Reply::Done),
        _ if run.was_canceled && !force => return Ok(Reply::Done),
        RunState::Succeeded => return Ok(refusal(&run, "it cannot be canceled")),
        _ if force => {
            run.cancel_task(rows);
            run.end(rows, Outcome::Canceled)?;
        }
        RunState::Failed => return Ok(refusal(&run, "retry it, or cancel it by force")),
        RunState::Running | RunState::Waiting => {
            (run.was_canceled, run.info.canceling) = (true, true);
            if run.awaited.is_some() {
                run.wake(rows);
            }
        }
    }
    rows.save(&run).map(|()| Reply::Done)
}

/// A step that the function has reacted to stays failed, or the function would take another path through its
/// stored steps.
pub fn retry(rows: &mut Rows, id: &str) -> Result<Reply> {
    let Some(mut run) = live_run(rows, id)? else { return Ok(Reply::NotFound) };
    match run.info.state {
        RunState::Failed => {
            if let Some(name) = run.failed_step.take() {
                rows.delete(step_key(id, &name));
            }
            run.info.error = None;
            run.tell_parent(rows, &Outcome::Pending)?;
        }
        RunState::Waiting => {}
        _ => return Ok(refusal(&run, "only a failed or waiting run can be retried")),
    }
    run.wake(rows);
    rows.save(&run).map(|()| Reply::Done)
}

/// The run fails in place of its task, so that its parent goes on and one command retries it.
pub fn on_dead_task(rows: &mut Rows, task: &str, payload: &str, error: &str) -> Result<Reply> {
    if let Some(mut run) = run_of_task(rows, task, payload)? {
        let error = format!("no worker could continue the run: {error}");
        // The function has not seen the error of its last step, or has not let it end the run.
        run.failed_step = None;
        run.end(rows, Outcome::Failed { error })?;
        rows.save(&run)?;
    }
    rows.cancel(task.into());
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
    check_id(id)?;
    Ok(match (rows.run(id)?, purpose) {
        (None, TaskPurpose::Start { workflow, payload }) => {
            check_start(id, workflow, payload)?;
            let run = RunRecord::create(rows, id, workflow, payload);
            Some(RunRecord { task: Some(task.into()), ..run })
        }
        (run, _) => run.filter(|run| run.task.as_deref() == Some(task)),
    })
}

fn live_run(rows: &Rows, id: &str) -> Result<Option<RunRecord>> {
    Ok(rows.run(id)?.filter(|run| !run.is_expired))
}

fn refusal(run: &RunRecord, why: &str) -> Reply {
    Reply::Refused(format!("the state of run {} is {}: {why}", run.info.id, run.info.state.name()))
}

/// Every step rewrites the inbox.
const MAX_INBOX: usize = 100;
