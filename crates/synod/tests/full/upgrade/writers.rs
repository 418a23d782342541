//! Clients that write continuously to a table or to Redis keys, each through one node.
//!
//! A client numbers its writes and never repeats one. Each workload stores the number so that a
//! read afterwards shows how many times that write was applied.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_json::{Value, json};
use synod_resp::Reply;
use synod_testkit::http;
use synod_testkit::redis::Client;

use super::cluster::Address;

pub const TABLE: &str = "orders";

/// A running client. It stops when it is dropped.
pub struct Writer {
    name: String,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<History>>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    acknowledged: AtomicUsize,
}

impl Writer {
    pub fn start(workload: Workload, node: usize, address: Address) -> Writer {
        let name = format!("{workload:?}-{node}");
        let mut history = History { workload, name: name.clone(), outcomes: Vec::new() };
        let shared = Arc::new(Shared::default());
        let state = Arc::clone(&shared);
        let thread = thread::spawn(move || {
            let mut connection = Connection { address, redis: None };
            while !state.stop.load(Ordering::SeqCst) {
                let outcome =
                    workload.write(&mut connection, &history.name, history.outcomes.len());
                history.outcomes.push(outcome);
                if outcome == Outcome::Acknowledged {
                    state.acknowledged.fetch_add(1, Ordering::SeqCst);
                } else {
                    thread::sleep(RETRY_DELAY);
                }
            }
            history
        });
        Writer { name, shared, thread: Some(thread) }
    }

    pub fn acknowledged(&self) -> usize {
        assert!(!self.thread.as_ref().unwrap().is_finished(), "{self} panicked");
        self.shared.acknowledged.load(Ordering::SeqCst)
    }

    pub fn stop(mut self) -> History {
        self.shared.stop.store(true, Ordering::SeqCst);
        self.thread.take().unwrap().join().unwrap()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::SeqCst);
    }
}

impl fmt::Display for Writer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)
    }
}

/// The replies that one client received.
pub struct History {
    workload: Workload,
    name: String,
    /// Indexed by the number of the write.
    outcomes: Vec<Outcome>,
}

impl History {
    /// Reads the data through one node, and checks that it agrees with every reply.
    pub fn verify(&self, address: &Address) {
        let mut applied = vec![0; self.outcomes.len()];
        for number in self.workload.read(address, &self.name, self.outcomes.len()) {
            applied[number] += 1;
        }
        for (number, (outcome, times)) in self.outcomes.iter().zip(applied).enumerate() {
            let allowed = match outcome {
                Outcome::Acknowledged => 1..=1,
                Outcome::Rejected => 0..=0,
                Outcome::Unknown => 0..=1,
            };
            assert!(
                allowed.contains(&times),
                "write {number} of {} was {outcome:?}, but applied {times} times on {address:?}",
                self.name
            );
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Acknowledged,
    /// The server reported that it did not apply the write, or the write was never sent.
    Rejected,
    Unknown,
}

#[derive(Clone, Copy, Debug)]
pub enum Workload {
    /// A transaction inserts two rows, which are usually in different partitions.
    TableRows,
    /// `INCR` of a new key.
    RedisCounters,
    /// A script appends to a list and increments a counter, usually in different partitions.
    RedisScripts,
}

impl Workload {
    pub const ALL: [Workload; 3] = [Self::TableRows, Self::RedisCounters, Self::RedisScripts];

    fn write(self, connection: &mut Connection, name: &str, number: usize) -> Outcome {
        match self {
            Self::TableRows => connection.insert_rows(name, number),
            Self::RedisCounters => connection.call_redis(&["INCR", &format!("{name}:{number}")]),
            Self::RedisScripts => {
                let script =
                    "redis.call('RPUSH', KEYS[1], ARGV[1]) return redis.call('INCR', KEYS[2])";
                let (list, counter) = list_and_counter(name, number % LISTS);
                connection.call_redis(&["EVAL", script, "2", &list, &counter, &number.to_string()])
            }
        }
    }

    /// Returns the number of each write once for every time that it was applied.
    fn read(self, address: &Address, name: &str, writes: usize) -> Vec<usize> {
        match self {
            Self::TableRows => read_rows(address, name),
            Self::RedisCounters => read_counters(address, name, writes),
            Self::RedisScripts => read_lists(address, name),
        }
    }
}

struct Connection {
    address: Address,
    redis: Option<Client>,
}

impl Connection {
    fn insert_rows(&self, name: &str, number: usize) -> Outcome {
        let [first, second] = ["a", "b"].map(|row| format!("{name}/{number}/{row}"));
        let value = number.to_string();
        let transaction = json!({
            "when": [{ "key": first, "exists": false }],
            "write": [{ "put": first, "value": value }, { "put": second, "value": value }],
        });
        let path = format!("/synod/v1/tables/{TABLE}/txn");
        match http::send(&self.address.client, "POST", &path, &transaction.to_string()) {
            Some((200, reply)) => {
                let reply: Value = serde_json::from_str(&reply).unwrap();
                assert_eq!(reply["succeeded"], true, "the transaction for {first} ran twice");
                Outcome::Acknowledged
            }
            Some((503, _)) => Outcome::Rejected,
            Some((504, _)) | None => Outcome::Unknown,
            Some(reply) => panic!("unexpected reply to the transaction for {first}: {reply:?}"),
        }
    }

    fn call_redis(&mut self, command: &[&str]) -> Outcome {
        let connect = || Client::try_connect(self.address.redis_port).ok();
        let Some(mut client) = self.redis.take().or_else(connect) else { return Outcome::Rejected };
        let Ok(reply) = client.try_call(command) else { return Outcome::Unknown };
        self.redis = Some(client);
        match reply {
            Reply::Int(_) => Outcome::Acknowledged,
            Reply::Error(error) if error.starts_with(b"TRYAGAIN") => Outcome::Rejected,
            Reply::Error(error) if error.starts_with(b"UNKNOWN") => Outcome::Unknown,
            reply => panic!("unexpected reply to {command:?}: {reply:?}"),
        }
    }
}

fn read_rows(address: &Address, name: &str) -> Vec<usize> {
    let mut rows_per_write = BTreeMap::<usize, usize>::new();
    let mut next = Some(format!("{name}/"));
    while let Some(from) = next {
        let path = format!("/synod/v1/tables/{TABLE}/rows?from={from}&to={name}/z&limit=1000");
        let (status, page) = http::get(&address.client, &path).unwrap();
        assert_eq!(status, 200, "{page}");
        let page: Value = serde_json::from_str(&page).unwrap();
        for row in page["rows"].as_array().unwrap() {
            let number = row["value"].as_str().unwrap().parse().unwrap();
            *rows_per_write.entry(number).or_default() += 1;
        }
        next = page["next"].as_str().map(str::to_owned);
    }
    for (number, rows) in &rows_per_write {
        assert_eq!(*rows, 2, "transaction {number} of {name} was not atomic");
    }
    rows_per_write.into_keys().collect()
}

fn read_counters(address: &Address, name: &str, writes: usize) -> Vec<usize> {
    let mut client = Client::connect(address.redis_port);
    let mut applied = Vec::new();
    for number in 0..writes {
        let times = integer(&client.call(&["GET", &format!("{name}:{number}")]));
        applied.extend(std::iter::repeat_n(number, times));
    }
    applied
}

fn read_lists(address: &Address, name: &str) -> Vec<usize> {
    let mut client = Client::connect(address.redis_port);
    let mut applied = Vec::new();
    for index in 0..LISTS {
        let (list, counter) = list_and_counter(name, index);
        let reply = client.call(&["LRANGE", &list, "0", "-1"]);
        let Reply::Array(numbers) = reply else { panic!("cannot read {list}: {reply:?}") };
        assert_eq!(integer(&client.call(&["GET", &counter])), numbers.len(), "{counter}");
        applied.extend(numbers.iter().map(integer));
    }
    applied
}

fn list_and_counter(name: &str, index: usize) -> (String, String) {
    (format!("{name}:list:{index}"), format!("{name}:counter:{index}"))
}

/// Parses a stored number. A missing counter is zero.
fn integer(reply: &Reply) -> usize {
    match reply {
        Reply::Nil => 0,
        Reply::Bulk(digits) => str::from_utf8(digits).unwrap().parse().unwrap(),
        reply => panic!("expected a number: {reply:?}"),
    }
}

/// The lists of one client; enough to reach every partition.
const LISTS: usize = 8;
const RETRY_DELAY: Duration = Duration::from_millis(20);
