//! Tasks, counters, IDs and locks, over HTTP.

use serde_json::{Value, json};

use super::{Outcome, TABLE, Target, Workload, tables};

/// Submits in turn to a queue in the key-value store and to one with partitions.
pub struct Tasks;

const QUEUES: [&str; 2] = ["plain", "mails"];

impl Workload for Tasks {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let route = format!("tasks/{}", QUEUES[number % QUEUES.len()]);
        Outcome::of(to.post(&route, &json!({ "payload": to.key(number) })))
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        QUEUES.map(|queue| from.tasks(queue)).concat()
    }
}

/// Each write adds 1 to its own decimal digit of a counter.
pub struct Counters;

const DIGITS: usize = 16;

impl Workload for Counters {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let route = format!("counters/{}", to.key(number / DIGITS));
        Outcome::of(to.post(&route, &json!({ "add": 10_u64.pow((number % DIGITS) as u32) })))
    }

    fn read(&self, from: &Target, writes: usize) -> Vec<usize> {
        let mut applied = Vec::new();
        for counter in 0..writes.div_ceil(DIGITS) {
            let reply = from.get(&format!("/synod/v1/counters/{}", from.key(counter)));
            for (place, digit) in reply["value"].to_string().chars().rev().enumerate() {
                let times = digit.to_digit(10).unwrap() as usize;
                applied.extend(vec![counter * DIGITS + place; times]);
            }
        }
        applied
    }
}

/// Generates an ID and inserts it as a row's key, which fails if any node has issued it before.
pub struct Ids;

impl Workload for Ids {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let Ok(reply) = to.post("ids", &json!({})) else { return Outcome::Rejected };
        let key = format!("id/{}", reply["ids"][0].as_str().unwrap());
        let transaction = json!({
            "when": [{ "key": key, "exists": false }],
            "write": [{ "put": key, "value": to.key(number) }],
        });
        tables::commit(to, TABLE, &transaction)
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        from.numbers_in(&from.rows(TABLE, "id/"), "/value")
    }
}

/// Acquires a new lock for longer than the test takes. Fencing tokens must increase.
#[derive(Default)]
pub struct Locks(Vec<(usize, Value)>);

impl Workload for Locks {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let reply = to.post(&format!("locks/{}", to.key(number)), &json!({ "ttl": 7200 }));
        Outcome::of(reply.map(|lock| {
            let previous = self.0.last().and_then(|(_, lock)| lock["token"].as_u64());
            assert!(lock["token"].as_u64() > previous, "{lock} follows {previous:?}");
            self.0.push((number, lock));
        }))
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        let renew = |(number, lock): &(usize, Value)| {
            let path = format!("/synod/v1/locks/{}", from.key(*number));
            (from.ask("PUT", &path, &lock.to_string()).0 == 200).then_some(*number)
        };
        self.0.iter().filter_map(renew).collect()
    }
}
