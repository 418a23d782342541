//! The rules for what the function of a run does: steps, waits, children and its end.

use xxhash_rust::xxh3::xxh3_64;

use super::Result;
use super::turns::{full_history, shortened};
use crate::workflows::call::{Action, Event, Reply, Retries, invalid};
use crate::workflows::records::{
    Outcome, RunRecord, RunState, Step, StepKind, child_key, signal_key, step_key,
};
use crate::workflows::rows::Rows;

pub fn act(
    rows: &mut Rows,
    id: &str,
    turn: u64,
    known_steps: u32,
    action: &Action,
) -> Result<Reply> {
    let run = rows.run(id)?.filter(|run| run.turn == turn && run.task.is_some());
    let Some(mut run) = run.filter(|run| run.ended_steps >= known_steps) else {
        return Ok(Reply::Suspended);
    };
    let (name, kind) = match action {
        Action::Step { name, .. } => (name, StepKind::Step),
        Action::Child { name, .. } => (name, StepKind::Child),
        Action::Wait { name, event: Event::Time, .. } => (name, StepKind::Sleep),
        Action::Wait { name, event: Event::Signal(_), .. } => (name, StepKind::Receive),
        Action::Wait { name, event: Event::Child(_), .. } => (name, StepKind::Join),
        Action::End(outcome) => {
            run.end(rows, outcome.clone())?;
            return rows.save(&run).map(|()| Reply::Suspended);
        }
        Action::Abort(error) => return abort(rows, run, error.clone()),
        Action::Skip(name) => {
            let error = format!(
                "the function has skipped the finished step {name:?}, so it may go on from undone steps; \
                 start a new run, or go on anyway with `synod workflows retry --force`"
            );
            return abort(rows, run, error);
        }
    };
    // The limit must not be the outcome of a join, where it would look like the child's failure.
    let has_room = !run.is_full() || run.uses_reserve || kind == StepKind::Join;
    let key = step_key(id, name);
    let (mut step, is_new) = match rows.get::<Step>(&key)? {
        Some(step) if step.outcome != Outcome::Pending => return Ok(Reply::Stored(step.outcome)),
        Some(step) if step.kind == kind => (step, false),
        _ => (run.new_entry(name, kind, run.active_ms.min(rows.now_ms))?, true),
    };
    let mut awaited = None;
    step.outcome = match action {
        // The refusal discards the step's transaction. The worker then reports it as the step's error.
        Action::Step { result: Ok(_), .. } if is_new && !has_room => {
            return Err(invalid(full_history()).into());
        }
        _ if is_new && !has_room => Outcome::Failed { error: full_history() },
        Action::Step { result: Ok(result), .. } => Outcome::Succeeded { result: result.clone() },
        Action::Step { result: Err(error), retries, .. } => {
            fail_attempt(&mut step, error, *retries, rows.now_ms)
        }
        Action::Wait { event, timeout_ms, unreached, .. } => {
            if is_new {
                step.until_ms = timeout_ms.map(|timeout_ms| rows.now_ms.saturating_add(timeout_ms));
            }
            awaited = Some(event.clone());
            if unreached.is_none() {
                run.cancelable_wait = Some(name.clone());
            }
            let outcome = wait(rows, &mut run, event, &step)?;
            // The step may still come, or changed code may have removed it. Only an operator knows which.
            if let (Some(unreached), Outcome::Pending) = (unreached, &outcome)
                && run.info.canceling
            {
                run.cancelable_wait = Some(name.clone());
                return abort(rows, run, early_cancellation(name, unreached));
            }
            outcome
        }
        Action::Child { workflow, payload, .. } => {
            start_child(rows, &run, name, workflow, payload)?
        }
        Action::End(_) | Action::Abort(_) | Action::Skip(_) => {
            unreachable!("it has returned above")
        }
    };
    run.go_on();
    let reply = if step.outcome == Outcome::Pending {
        run.suspend(rows, &step, awaited);
        rows.put(key, &step);
        Reply::Suspended
    } else {
        let outcome = step.outcome.clone();
        run.end_step(rows, step);
        Reply::Stored(outcome)
    };
    run.must_reach_steps = false;
    run.end_stall();
    rows.save(&run).map(|()| reply)
}

fn abort(rows: &mut Rows, mut run: RunRecord, error: String) -> Result<Reply> {
    run.go_on();
    run.end(rows, Outcome::Failed { error })?;
    rows.save(&run).map(|()| Reply::Suspended)
}

fn early_cancellation(wait: &str, unreached: &str) -> String {
    format!(
        "the function waits in {wait:?} without having reached the finished step {unreached:?}, \
         so the cancellation might not undo that step; retry the run with the earlier code, \
         or cancel that wait anyway with `synod workflows retry --force`"
    )
}

fn fail_attempt(step: &mut Step, error: &str, retries: Retries, now_ms: u64) -> Outcome {
    step.failures = step.failures.saturating_add(1);
    step.until_ms = retries.pause_ms(step.failures).map(|pause_ms| now_ms.saturating_add(pause_ms));
    if step.until_ms.is_none() {
        return Outcome::Failed { error: shortened(error) };
    }
    step.retried_error = Some(shortened(error));
    Outcome::Pending
}

/// An event that has come wins over the timeout, however late the worker is.
fn wait(rows: &mut Rows, run: &mut RunRecord, event: &Event, step: &Step) -> Result<Outcome> {
    if run.info.canceling && run.cancelable_wait.as_ref() == Some(&step.name) {
        (run.info.canceling, run.was_canceled) = (false, true);
        return Ok(Outcome::Canceled);
    }
    let is_due = step.until_ms.is_some_and(|until_ms| until_ms <= rows.now_ms);
    let outcome = match event {
        Event::Time if is_due => Outcome::Succeeded { result: "null".into() },
        Event::Time => Outcome::Pending,
        Event::Signal(name) => receive(rows, run, name)?,
        Event::Child(child) => match rows.get(&child_key(&run.info.id, child))? {
            // A canceled outcome would look like the cancellation of the parent.
            Some(Outcome::Canceled) => {
                Outcome::Failed { error: format!("run {child} was canceled") }
            }
            Some(failure @ Outcome::Failed { .. }) => {
                if let Some(child) =
                    rows.run(child)?.filter(|run| run.info.state == RunState::Failed)
                {
                    rows.save(&RunRecord { is_joined: true, ..child })?;
                }
                failure
            }
            Some(outcome) => outcome,
            None => return Err(invalid(format!("run {child} is not a child of this run")).into()),
        },
    };
    Ok(if outcome == Outcome::Pending && is_due { Outcome::TimedOut } else { outcome })
}

fn receive(rows: &Rows, run: &mut RunRecord, name: &str) -> Result<Outcome> {
    let Some(index) = run.inbox.iter().position(|(sent, _)| sent == name) else {
        return Ok(Outcome::Pending);
    };
    let (_, signal_id) = run.inbox.remove(index);
    let key = signal_key(&run.info.id, &signal_id);
    let signal: Step =
        rows.get(&key)?.ok_or_else(|| invalid(format!("the row {key:?} is missing")))?;
    Ok(signal.outcome)
}

/// The child's ID has a fixed length at any depth. It differs among parents that have had the same ID.
fn start_child(
    rows: &mut Rows,
    parent: &RunRecord,
    name: &str,
    workflow: &str,
    payload: &str,
) -> Result<Outcome> {
    let origin = format!("{}/{}/{name}", parent.info.id, parent.info.started_ms);
    let id = format!("{workflow:.100}-{:016x}", xxh3_64(origin.as_bytes()));
    if rows.run(&id)?.is_some() {
        return Err(invalid(format!("another run has the child's ID {id}")).into());
    }
    let mut child = RunRecord::create(rows, &id, workflow, payload);
    child.info.parent = Some(parent.info.id.clone());
    child.wake(rows);
    rows.save(&child)?;
    rows.put(child_key(&parent.info.id, &id), &Outcome::Pending);
    Ok(Outcome::Succeeded { result: format!("\"{id}\"") })
}
