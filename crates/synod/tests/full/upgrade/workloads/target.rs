//! A client's name and node, with the requests that several workloads send.

use serde_json::Value;
use synod_testkit::{TIMEOUT, http, wait_for};

use super::Outcome;
use crate::upgrade::cluster::Address;

#[derive(Debug)]
pub struct Target {
    pub name: String,
    pub address: Address,
}

impl Target {
    /// Identifies one write among those of all clients.
    pub fn key(&self, number: usize) -> String {
        format!("{}-{number}", self.name)
    }

    /// The sorted numbers in those keys that are this client's.
    pub fn numbers<'a>(&self, keys: impl IntoIterator<Item = &'a str>) -> Vec<usize> {
        let prefix = format!("{}-", self.name);
        let own = keys.into_iter().filter_map(|key| key.strip_prefix(&prefix));
        let mut numbers: Vec<usize> = own.map(|number| number.parse().unwrap()).collect();
        numbers.sort_unstable();
        numbers
    }

    /// The same for keys in a field of JSON objects.
    pub fn numbers_in(&self, objects: &[Value], pointer: &str) -> Vec<usize> {
        self.numbers(objects.iter().map(|object| {
            let key = object.pointer(pointer).and_then(Value::as_str);
            key.unwrap_or_else(|| panic!("no {pointer} in {object}"))
        }))
    }

    /// Sends a write to a route below `/synod/v1`, once.
    pub fn send(&self, method: &str, route: &str, body: &str) -> Result<Value, Outcome> {
        match http::send(&self.address.client, method, &format!("/synod/v1/{route}"), body) {
            Some((200 | 201, reply)) => Ok(serde_json::from_str(&reply).unwrap()),
            Some((503, _)) => Err(Outcome::Rejected),
            Some((504, _)) | None => Err(Outcome::Unknown),
            Some(reply) => panic!("unexpected reply to {method} {route} {body}: {reply:?}"),
        }
    }

    pub fn post(&self, route: &str, body: &Value) -> Result<Value, Outcome> {
        self.send("POST", route, &body.to_string())
    }

    /// Repeats a request until the node can answer it.
    pub fn ask(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        wait_for(path, TIMEOUT, || {
            let reply = http::send(&self.address.client, method, path, body);
            reply.filter(|(status, _)| !matches!(status, 503 | 504))
        })
    }

    pub fn get(&self, path: &str) -> Value {
        let (status, body) = self.ask("GET", path, "");
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    /// The rows of a table whose keys have this prefix.
    pub fn rows(&self, table: &str, prefix: &str) -> Vec<Value> {
        let (mut rows, mut next) = (Vec::new(), Some(prefix.to_owned()));
        while let Some(from) = next {
            let page = self
                .get(&format!("/synod/v1/tables/{table}/rows?from={from}&to={prefix}z&limit=1000"));
            rows.extend_from_slice(page["rows"].as_array().unwrap());
            next = page["next"].as_str().map(str::to_owned);
        }
        rows
    }

    /// The numbers of this client's records in a topic.
    pub fn records(&self, topic: &str) -> Vec<usize> {
        self.numbers(self.address.cli(&format!("topics consume {topic}")).lines())
    }

    /// The numbers of this client's tasks in a queue.
    pub fn tasks(&self, queue: &str) -> Vec<usize> {
        let tasks = self.address.objects(&format!("tasks list {queue} --json --limit 100000"));
        self.numbers_in(&tasks, "/payload")
    }
}
