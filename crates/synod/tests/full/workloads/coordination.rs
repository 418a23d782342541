//! Tasks, counters, IDs and locks, over HTTP.

use std::collections::BTreeMap;
use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::target::{read_each, text};
use super::{Failure, Result, TABLE, Target, Workload, tables};

/// Submits in turn to a queue in the key-value store and to one with partitions.
#[derive(Default)]
pub struct Tasks;

fn queues(target: &Target) -> Vec<String> {
    // Other clients read all of the shared queue.
    let shared = (target.padding == 0).then(|| target.address.own("mails"));
    [target.name.clone()].into_iter().chain(shared).collect()
}

impl Workload for Tasks {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let queues = queues(to);
        let route = format!("tasks/{}", queues[number % queues.len()]);
        // An explicit ID also stores a name and a due time, with a lease.
        let id = number.is_multiple_of(7).then(|| format!("{}-{number}", to.name));
        to.address.post(&route, &json!({ "payload": to.value(number), "id": id })).map(drop)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let all: Result<Vec<_>> = queues(from).iter().map(|queue| tasks(from, queue)).collect();
        Ok(from.numbers_in(&all?.concat(), "payload"))
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        queues(from).iter().try_for_each(|queue| cancel_tasks(from, queue, numbers.end))
    }
}

pub fn tasks(from: &Target, queue: &str) -> Result<Vec<Value>> {
    from.address.try_objects(&format!("tasks list {queue} --json --limit 100000"))
}

/// Cancels this client's tasks with numbers below `end`.
pub fn cancel_tasks(from: &Target, queue: &str, end: usize) -> Result<()> {
    let cancel = |task| from.address.delete(&format!("tasks/{queue}/{}", text(&task, "id")));
    from.select(tasks(from, queue)?, "payload", &(0..end)).into_iter().try_for_each(cancel)
}

/// Adds 1 to a new counter.
#[derive(Default)]
pub struct Counters;

impl Workload for Counters {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        to.address.post(&format!("counters/{}", to.key(number)), &json!({ "add": 1 })).map(drop)
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        read_each(numbers, |number| {
            let counter = from.address.get(&format!("counters/{}", from.key(number)))?;
            Ok(counter["value"].as_u64().unwrap() as usize)
        })
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| {
            let key = BASE64_STANDARD.encode(from.key(number));
            from.address.post("/v3/kv/deleterange", &json!({ "key": key })).map(drop)
        })
    }
}

/// Generates an ID and inserts it as a row's key, which fails if any node has issued it before.
#[derive(Default)]
pub struct Ids;

impl Workload for Ids {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let reply = to.address.post("ids", &json!({})).map_err(Failure::rejected)?;
        let key = format!("id/{}", reply["ids"][0].as_str().unwrap());
        let transaction = json!({
            "when": [{ "key": key, "exists": false }],
            "write": [{ "put": key, "value": to.key(number) }],
        });
        tables::commit(to, TABLE, &transaction)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        Ok(from.numbers_in(&tables::rows(from, TABLE, "id/")?, "value"))
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        let rows = from.select(tables::rows(from, TABLE, "id/")?, "value", &numbers);
        rows.iter().try_for_each(|row| {
            tables::commit(from, TABLE, &json!({ "write": [{ "delete": row["key"] }] }))
        })
    }
}

/// Acquires a new lock for longer than the test takes. Fencing tokens must increase.
#[derive(Default)]
pub struct Locks(BTreeMap<usize, Value>);

impl Locks {
    /// Returns whether the lock was held.
    fn send(&self, to: &Target, method: &str, number: usize) -> Result<bool> {
        let Some(lock) = self.0.get(&number) else { return Ok(false) };
        let path = format!("locks/{}", to.key(number));
        Ok(to.address.request(method, &path, &lock.to_string())?.is_some())
    }
}

impl Workload for Locks {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let lock =
            to.address.post(&format!("locks/{}", to.key(number)), &json!({ "ttl": 7200 }))?;
        let previous = self.0.last_key_value().and_then(|(_, lock)| lock["token"].as_u64());
        assert!(lock["token"].as_u64() > previous, "wrong answer: {lock} follows {previous:?}");
        self.0.insert(number, lock);
        Ok(())
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        read_each(numbers, |number| self.send(from, "PUT", number).map(usize::from))
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| self.send(from, "DELETE", number).map(drop))
    }
}
