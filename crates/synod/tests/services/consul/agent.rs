//! A node as Consul's users see it: plain HTTP, and `dig`.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use serde_json::{Value, json};

use synod_testkit::cluster::Cluster;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, leave_out, wait_for};

#[derive(Clone)]
pub struct Agent {
    pub http: String,
    pub dns: String,
    headers: String,
}

/// A request that was sent.
pub struct Asked(TcpStream);

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub body: String,
    head: String,
}

pub fn start<const N: usize>() -> (Cluster, [Agent; N]) {
    start_with(&[])
}

pub fn start_with<const N: usize>(more: &[&str]) -> (Cluster, [Agent; N]) {
    let own = ["--listen-consul=127.0.0.1:0", "--listen-dns=127.0.0.1:0", "--jobs=false"];
    let mut cluster = Cluster::start_with(N, &[&own, more].concat());
    let agents = std::array::from_fn(|number| Agent::of(cluster.nodes[number].process()));
    (cluster, agents)
}

/// Whether this program is installed; a test is left out otherwise.
pub fn has(program: &str) -> bool {
    let has = Command::new(program).arg("-h").output().is_ok();
    if !has {
        leave_out(&format!("what takes {program}"), "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    has
}

/// One field of each row.
pub fn column(rows: &Value, pointer: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row.pointer(pointer).cloned()).collect()
}

pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, TIMEOUT, || holds().then_some(()));
}

impl Agent {
    /// At the ports that it names.
    pub fn of(process: &mut Process) -> Agent {
        let printed = process
            .wait_for_output(|printed| printed.contains("DNS at") && printed.ends_with('\n'));
        let behind =
            |words| printed.split_once(words).unwrap().1.lines().next().unwrap().to_owned();
        Agent { http: behind("Consul's API at "), dns: behind("DNS at "), headers: String::new() }
    }

    pub fn with(&self, header: &str) -> Agent {
        Agent { headers: format!("{header}\r\n"), ..self.clone() }
    }

    /// A path without a first slash is below `/v1/`.
    pub fn ask(&self, method: &str, path: &str, body: impl ToString) -> Asked {
        let (Agent { http, headers, .. }, body) = (self, body.to_string());
        let root = if path.starts_with('/') { "" } else { "/v1/" };
        let host =
            if headers.contains("Host:") { String::new() } else { format!("Host: {http}\r\n") };
        let head = format!("{host}Connection: close\r\nContent-Length: {}", body.len());
        let request = format!("{method} {root}{path} HTTP/1.1\r\n{headers}{head}\r\n\r\n{body}");
        let mut stream = TcpStream::connect(http).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        Asked(stream)
    }

    pub fn get(&self, path: &str) -> Answer {
        self.ask("GET", path, "").answer()
    }

    /// Waits for what comes after the present state.
    pub fn watch(&self, path: &str) -> Asked {
        let joint = if path.contains('?') { '&' } else { '?' };
        self.ask("GET", &format!("{path}{joint}index={}", self.get(path).index()), "")
    }

    #[track_caller]
    pub fn read(&self, path: &str) -> Value {
        self.get(path).json()
    }

    #[track_caller]
    pub fn put(&self, path: &str, body: impl ToString) -> Value {
        self.ask("PUT", path, body).answer().json()
    }

    /// An instance without checks, with these fields besides.
    #[track_caller]
    pub fn register(&self, name: &str, id: &str, mut more: Value) {
        (more["Name"], more["ID"]) = (json!(name), json!(id));
        self.put("agent/service/register", more);
    }

    #[track_caller]
    pub fn session(&self, body: Value) -> String {
        self.put("session/create", body)["ID"].as_str().unwrap().to_owned()
    }

    /// What it prints, with single blanks.
    pub fn dig(&self, arguments: &str) -> String {
        let (host, port) = self.dns.split_once(':').unwrap();
        let mut dig = Command::new("dig");
        dig.args(["-r", &format!("@{host}"), "-p", port, "+time=20"]).args(arguments.split(' '));
        let printed = String::from_utf8(dig.output().unwrap().stdout).unwrap();
        printed.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[track_caller]
    pub fn digs(&self, arguments: &str, parts: &[&str]) {
        let printed = self.dig(arguments);
        assert!(parts.iter().all(|part| printed.contains(part)), "{parts:?} in {printed}");
    }
}

impl Asked {
    pub fn answer(mut self) -> Answer {
        let mut answer = String::new();
        self.0.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        Answer { status: head[9..12].parse().unwrap(), body: body.into(), head: head.into() }
    }
}

impl Answer {
    pub fn header(&self, name: &str) -> &str {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap()
    }

    pub fn index(&self) -> u64 {
        self.header("x-consul-index").parse().unwrap()
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.body);
        if self.body.is_empty() { Value::Null } else { self.body.parse().unwrap() }
    }

    #[track_caller]
    pub fn is(&self, status: u16, part: &str) {
        assert!(self.status == status && self.body.contains(part), "{status} {part}: {self:?}");
    }
}
