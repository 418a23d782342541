//! Sends the lines of a script to both servers and compares the results.
//!
//! | line | meaning |
//! |---|---|
//! | `METHOD PATH [BODY]` | Compares the status and, unless that is an error, the body. |
//! | `DIG ARGUMENTS` | Compares the response code, the truncation flag and the records. |
//! | `COUNT ARGUMENTS` | The same with the number of records, for a random choice of them. |
//! | `~ WORDS` | Both bodies must contain these words, which clients look for. |
//! | `! STATUS TEXT` | The results must differ, ours must have this status, and `docs/reference/consul.md` |
//! | | must contain this text among its differences. |
//!
//! `~` and `!` apply up to the next empty line. `$SESSION` is the session that was created last,
//! `$INDEX` the index of the last read, and `$FILL(N)` stands for N letters.

use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::pair::{Pair, Server};

const MANUAL: &str = include_str!("../../../../../../docs/reference/consul.md");

/// Fails with all lines whose results are not as the script says.
pub fn run(pair: &Pair, script: &str) {
    let mut clients = pair.both().map(Client::new);
    let (mut words, mut difference, mut failures) = (None, None, Vec::new());
    for line in script.lines().filter(|line| !line.starts_with('#')) {
        match line.split_once(' ') {
            None => (words, difference) = (None, None),
            Some(("~", text)) => words = Some(text),
            Some(("!", text)) => {
                let (status, text) = text.split_once(' ').unwrap();
                let (_, listed) = MANUAL.split_once("## Differences from Consul").unwrap();
                assert!(listed.contains(text), "docs/reference/consul.md does not list {text:?}");
                difference = Some(status);
            }
            Some((method, rest)) => {
                let is_read = matches!(method, "GET" | "DIG" | "COUNT");
                let started = Instant::now();
                loop {
                    let [consul, synod] = clients.each_mut().map(|one| one.ask(method, rest));
                    let is_same = consul.status == synod.status && consul.value == synod.value;
                    let has_words = |one: &Outcome| words.is_none_or(|w| one.text.contains(w));
                    if difference.map_or(is_same, |status| !is_same && synod.status == status)
                        && has_words(&consul)
                        && has_words(&synod)
                        && (synod.has_index || !consul.has_index || difference.is_some())
                    {
                        break;
                    }
                    if !is_read || started.elapsed() > SYNC_TIMEOUT {
                        failures.push(format!("{line}\n  Consul: {consul}\n  Synod:  {synod}"));
                        break;
                    }
                    std::thread::sleep(RETRY_INTERVAL);
                }
            }
        }
    }
    assert!(failures.is_empty(), "{} lines:\n{}", failures.len(), failures.join("\n"));
}

/// A server, with the values that it has chosen itself.
struct Client<'a> {
    server: &'a Server,
    node_id: String,
    session: String,
    index: String,
}

#[derive(Default)]
struct Outcome {
    status: String,
    /// What is compared.
    value: Value,
    /// The body, if there is no value or it is an error.
    text: String,
    has_index: bool,
}

impl<'a> Client<'a> {
    fn new(server: &'a Server) -> Self {
        let node_id = server.read("agent/self")["Config"]["NodeID"].as_str().unwrap().to_owned();
        Client { server, node_id, session: "$SESSION".into(), index: String::new() }
    }

    fn ask(&mut self, method: &str, rest: &str) -> Outcome {
        if matches!(method, "DIG" | "COUNT") {
            return self.dig(rest, method == "COUNT");
        }
        let rest = filled(&rest.replace("$SESSION", &self.session).replace("$INDEX", &self.index));
        let (path, body) = rest.split_once(' ').unwrap_or((&rest, ""));
        let response = self.server.send(method, path, body);
        let index = response.header("x-consul-index");
        if let Some(index) = index.filter(|_| method == "GET") {
            index.clone_into(&mut self.index);
        }
        if path == "session/create" && response.status == 200 {
            let created: Value = response.body.parse().unwrap();
            created["ID"].as_str().unwrap().clone_into(&mut self.session);
        }
        let text = response.body.replace(&self.session, "$SESSION").replace(&self.node_id, "$NODE");
        let value = match (response.status, text.parse()) {
            (200 | 409 | 429 | 503, Ok(value)) => normalized(value, path),
            (200 | 429 | 503, Err(_)) => json!(text),
            _ => Value::Null,
        };
        let has_index = index.is_some() && response.status != 500;
        Outcome { status: response.status.to_string(), value, text, has_index }
    }

    fn dig(&self, arguments: &str, only_count: bool) -> Outcome {
        let (host, port) = self.server.dns.split_once(':').unwrap();
        let mut dig = Command::new("dig");
        dig.args(["-r", &format!("@{host}"), "-p", port, "+time=20", "+ignore", "+nocookie"]);
        let output = dig.args(arguments.split(' ')).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let (mut section, mut records) = ("", Vec::new());
        for line in text.lines() {
            let words: Vec<_> = line.split_whitespace().collect();
            match words[..] {
                [";;", name, "SECTION:"] => section = name,
                // Consul adds a node's metadata to whatever names the node.
                [_, _, "IN", "TXT", ..] if section == "ADDITIONAL" => {}
                [_, _, "IN", kind, ..] if section == "AUTHORITY" || only_count => {
                    records.push(format!("{section} {kind}"));
                }
                [_, _, "IN", ..] => records.push(format!("{section} {}", words.join(" "))),
                _ => {}
            }
        }
        records.sort();
        if !only_count {
            // Consul repeats the address of a target that several SRV records have.
            records.dedup();
        }
        let status = text.split_once("status: ").and_then(|(_, rest)| rest.split(',').next());
        let value = json!({"truncated": text.contains(" tc "), "records": records});
        Outcome { status: status.unwrap_or(&text).to_owned(), value, ..Outcome::default() }
    }
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let shown = if self.value.is_null() { self.text.clone() } else { self.value.to_string() };
        write!(out, "{} {shown:.1500}", self.status)
    }
}

fn filled(text: &str) -> String {
    let Some((before, rest)) = text.split_once("$FILL(") else { return text.to_owned() };
    let (count, after) = rest.split_once(')').unwrap();
    format!("{before}{}{after}", "A".repeat(count.parse().unwrap()))
}

/// Without the differences that `docs/reference/consul.md` lists under "Fields".
fn normalized(value: Value, path: &str) -> Value {
    match value {
        Value::Array(list) => {
            let mut list: Vec<_> = list.into_iter().map(|one| normalized(one, path)).collect();
            let has_no_order = path.contains("catalog") || path.contains("health");
            if has_no_order {
                list.sort_by_cached_key(Value::to_string);
            }
            Value::Array(list)
        }
        Value::Object(map) => {
            let is_service = map.contains_key("Weights");
            let is_compared = |name: &str, value: &Value| match name {
                "CreateIndex" | "ModifyIndex" | "ContentHash" | "consul-network-segment" => false,
                "Index" | "LastContact" | "KnownLeader" | "ConsistencyLevel" => path != "txn",
                "Datacenter" | "Kind" => !is_service,
                "Type" => !path.starts_with("agent/health"),
                "Definition" | "What" => false,
                // Fields start with a capital letter; these are names of services.
                _ if name.starts_with(char::is_lowercase) => true,
                _ => !value.is_null() && *value != json!([]) && *value != json!({}),
            };
            let fields = map.into_iter().map(|(name, value)| (name, normalized(value, path)));
            Value::Object(fields.filter(|(name, value)| is_compared(name, value)).collect())
        }
        plain => plain,
    }
}

/// Consul's agent copies a change to its catalog after it has answered, so a read is repeated.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
