//! Repeats the requests that `released/make` recorded, and compares the replies.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Seek, Write};
use std::path::Path;
use std::time::Instant;

use serde::Deserialize;
use serde_json::{Value, json};
use synod_resp::Reply;
use synod_testkit::redis::Client;
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, http, succeed, wait_for};

use super::nodes::Address;
use super::{Release, lines};

/// The requests of one version for everything beyond plain keys and jobs.
#[derive(Default)]
pub struct Recording {
    reads: Vec<Exchange>,
    writes: Vec<Exchange>,
    /// The reads whose replies are different after the writes.
    changed: Vec<Exchange>,
}

impl Recording {
    pub fn load(release: Release) -> Recording {
        // The first release stored only keys and jobs.
        if release.commit == "e6f3728" {
            return Recording::default();
        }
        let [reads, writes, changed] =
            ["reads.jsonl", "writes.jsonl", "changed.jsonl"].map(|name| load(&release.file(name)));
        Recording { reads, writes, changed }
    }

    pub fn check_reads_before_writes(&self, address: &Address) {
        for read in &self.reads {
            read.check(address);
        }
    }

    pub fn write(&self, address: &Address) {
        for write in &self.writes {
            write.check(address);
        }
    }

    pub fn check_reads_after_writes(&self, address: &Address) {
        for read in &self.reads {
            let changed = self.changed.iter().find(|changed| changed.request == read.request);
            changed.unwrap_or(read).check(address);
        }
    }
}

/// Repeats the requests in one file.
pub fn check_reads(path: &Path, address: &Address) {
    load(path).iter().for_each(|read| read.check(address));
}

fn load(path: &Path) -> Vec<Exchange> {
    lines(path).iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[derive(Deserialize)]
struct Exchange {
    request: Request,
    reply: Value,
    /// The request reads what is delivered in the background, and is repeated until the reply matches.
    #[serde(default)]
    eventually: bool,
}

impl Exchange {
    fn check(&self, address: &Address) {
        let Exchange { request, reply, eventually } = self;
        let deadline = Instant::now() + TIMEOUT / 2;
        let is_final =
            |found: &Value| !eventually || contains(found, reply) || Instant::now() > deadline;
        let found = wait_for(&format!("a reply to {request:?}"), TIMEOUT, || {
            request.send(address).filter(is_final)
        });
        assert!(
            contains(&found, reply),
            "{request:?} on {address:?}\n  now: {found}\n  was: {reply}"
        );
    }
}

#[derive(Deserialize, PartialEq, Debug)]
#[serde(untagged)]
enum Request {
    Http { method: String, path: String, body: String },
    Redis { redis: Vec<String>, db: u8 },
    Cli { synod: Vec<String>, input: Option<String> },
    Output { output: Vec<String> },
    File { file: String },
    S3 { method: String, s3: String, body: String, range: String },
}

impl Request {
    /// Returns `None` if the request had no effect and should be retried, as during an election.
    fn send(&self, address: &Address) -> Option<Value> {
        match self {
            Request::Http { method, path, body } => {
                match http::send(&address.client, method, path, body).unwrap() {
                    (200, reply) => Some(serde_json::from_str(&reply).unwrap()),
                    (503, _) => None,
                    reply => panic!("{self:?} failed: {reply:?}"),
                }
            }
            Request::Redis { redis, db } => {
                let mut client = Client::connect(address.redis_port);
                assert_eq!(client.ask(&format!("SELECT {db}")), Reply::OK);
                Some(to_json(&client.call(redis))).filter(|reply| reply["error"] != "TRYAGAIN")
            }
            Request::Cli { synod, input } => {
                let mut stdin = tempfile::tempfile().unwrap();
                stdin.write_all(input.as_deref().unwrap_or("").as_bytes()).unwrap();
                stdin.rewind().unwrap();
                let mut command = synod_testkit::synod(&[]);
                command.args(synod).args(["--endpoints", &address.client]).stdin(stdin);
                let output = command.output().unwrap();
                assert!(output.status.success(), "{self:?} failed: {output:?}");
                Some(Value::Null)
            }
            Request::Output { output } => {
                Some(parse_lines(&run(output.iter().map(String::as_str), address)))
            }
            Request::S3 { method, s3, body, range } => {
                let mut client = WebClient::at(&address.s3);
                if !range.is_empty() {
                    client = client.with("Range", range);
                }
                let page = client.send(method, s3, body);
                // The recordings have header names in lower case, and HTTP ignores their case.
                let headers: Value = (page.head.lines())
                    .filter_map(|line| line.split_once(": "))
                    .map(|(name, value)| (name.to_ascii_lowercase(), value))
                    .collect();
                match page.status {
                    200 | 206 => Some(json!({ "headers": headers, "body": page.html })),
                    503 => None,
                    _ => panic!("{self:?} failed: {}{}", page.head, page.html),
                }
            }
            Request::File { file } => {
                let text = run(["files", "get", file, "-"].into_iter(), address);
                let mut counts = BTreeMap::<&str, u64>::new();
                text.lines().for_each(|line| *counts.entry(line).or_default() += 1);
                Some(json!(Vec::from_iter(counts)))
            }
        }
    }
}

/// Converts a RESP2 reply as `released/data.sh` does.
pub fn to_json(reply: &Reply) -> Value {
    match reply {
        Reply::Nil | Reply::NilArray => Value::Null,
        Reply::Int(number) => json!(number),
        Reply::Status(text) | Reply::Bulk(text) => json!(str::from_utf8(text).unwrap()),
        Reply::Error(text) => json!({ "error": str::from_utf8(text).unwrap().split(' ').next() }),
        Reply::Array(items) => items.iter().map(to_json).collect(),
        reply => panic!("not a RESP2 reply: {reply:?}"),
    }
}

/// Runs each command in an `.answers` file, and compares its output line by line.
pub fn check_cli_answers(answers: &Path, address: &Address) {
    let text = fs::read_to_string(answers).unwrap();
    let entries: Vec<&str> = text.split("$ ").skip(1).collect();
    assert!(entries.len() > 5, "{text}");
    for entry in entries {
        let (command, recorded) = entry.split_once('\n').unwrap();
        let found = run(command.split(' '), address);
        assert!(
            contains(&parse_lines(&found), &parse_lines(recorded)),
            "`synod {command}` printed\n{found}\nbut {answers:?} has\n{recorded}"
        );
    }
}

fn run<'a>(arguments: impl Iterator<Item = &'a str>, address: &'a Address) -> String {
    succeed(&arguments.chain(["--endpoints", &address.client]).collect::<Vec<_>>())
}

/// A line that is not a JSON object becomes a string.
fn parse_lines(text: &str) -> Value {
    let parse = |line| serde_json::from_str(line).map_or_else(|_| json!(line), Value::Object);
    text.lines().map(parse).collect()
}

/// Whether the values are equal, except that objects may have gained fields since the recording.
/// `{"$includes": [..]}` stands for an array with these items in any order, and possibly others.
fn contains(found: &Value, recorded: &Value) -> bool {
    if let (Value::Array(found), Value::Array(items)) = (found, &recorded["$includes"]) {
        return items.iter().all(|item| found.iter().any(|found| contains(found, item)));
    }
    match (found, recorded) {
        (Value::Object(found), Value::Object(recorded)) => recorded
            .iter()
            .all(|(name, recorded)| found.get(name).is_some_and(|found| contains(found, recorded))),
        (Value::Array(found), Value::Array(recorded)) => {
            found.len() == recorded.len()
                && found.iter().zip(recorded).all(|(found, recorded)| contains(found, recorded))
        }
        _ => found == recorded,
    }
}
