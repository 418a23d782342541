//! Workflows over HTTP. The client is also their worker.

use std::ops::Range;

use serde_json::{Value, json};

use super::tables::{commit, rows};
use super::target::text;
use super::{Failure, Result, TABLE, Target, Workload};

/// Starts a run whose only step adds 1 to its row. It needs format 6.
#[derive(Default)]
pub struct Runs;

impl Workload for Runs {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let id = to.key(number);
        let start = json!({ "workflow": "count", "id": id, "payload": null });
        to.address.post(&format!("workflows/{}", to.name), &start)?;
        // The run outlives a failure, and a later write then continues it.
        let unknown = |failure| Failure { is_rejected: false, ..failure };
        while work_on_task(to).map_err(unknown)?.as_ref() != Some(&id) {}
        Ok(())
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let all = rows(from, TABLE, &from.name)?;
        assert!(all.iter().all(|row| row["value"] == "1"), "wrong answer: {all:?}");
        Ok(from.numbers_in(&all, "key"))
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| {
            commit(from, TABLE, &json!({ "write": [{ "delete": from.key(number) }] }))
        })
    }
}

/// Takes a task, and sends its run's step twice. Returns the run's ID if the step is stored.
fn work_on_task(to: &Target) -> Result<Option<String>> {
    let (queue, address) = (&to.name, &to.address);
    let take = json!({ "seconds": 10, "wait": 1 }).to_string();
    let taken = address.request("POST", &format!("tasks/{queue}/take"), &take)?;
    let task =
        taken.map(|body| body.parse::<Value>().unwrap()).filter(|task| task["id"].is_string());
    let task = task.ok_or_else(|| Failure::unknown("no task is ready"))?;
    let resume = format!("workflows/{queue}/{}/resume", text(&task, "id"));
    let run = address.post(&resume, &json!({ "payload": task["payload"] }))?["run"].take();
    let mut stored = None;
    if let Some(id) = run["id"].as_str() {
        let write = json!({ "table": address.own(TABLE), "add": id, "amount": 1 });
        let step = json!({
            "turn": run["turn"],
            "name": "add",
            "result": 1,
            "transaction": { "write": [write] },
        });
        for _ in 0..2 {
            let outcome = address.post(&format!("workflows/{queue}/{id}/step"), &step)?;
            stored = (outcome["state"] == "succeeded").then(|| id.to_owned()).or(stored);
        }
        let end = json!({ "turn": run["turn"], "result": 1 });
        address.post(&format!("workflows/{queue}/{id}/end"), &end)?;
    }
    let finish = json!({ "lease": task["lease"] }).to_string();
    address.request("PUT", &format!("tasks/{queue}/{}", text(&task, "id")), &finish)?;
    Ok(stored)
}
