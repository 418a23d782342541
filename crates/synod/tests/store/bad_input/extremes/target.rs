//! The node under test: sending it requests, and checking after each that it is unharmed.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use fastrand::Rng;
use synod_testkit::cluster::Node;
use synod_testkit::port::Ports;
use synod_testkit::{TIMEOUT, http, succeed, wait_for};
use tempfile::TempDir;

use super::template::variants;

/// Whether a request must be answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    Required,
    /// It waits for something by design. Its connection stays open during later requests.
    Optional,
}

pub struct Target {
    pub rng: Rng,
    seed: u64,
    node: Node,
    ports: Ports,
    waiting: VecDeque<TcpStream>,
    /// How much of the running process's log was checked.
    checked_log_bytes: usize,
    failures: Vec<String>,
    /// Last, so that it is removed after the process has ended.
    pub folder: TempDir,
}

impl Target {
    /// Starts a node with every protocol, and stores a key that must survive.
    pub fn start() -> Target {
        let seed = std::env::var("SYNOD_EXTREME_SEED").map_or(1, |seed| seed.parse().unwrap());
        let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(5));
        let mut node = Node::new("n1", folder.path());
        node.arguments = vec![
            format!("--listen-redis={}", ports.address(0)),
            format!("--listen-consul={}", ports.address(1)),
            // The UDP ports of the claimed numbers are in use by the claim.
            "--listen-dns=127.0.0.1:0".to_owned(),
        ];
        let (rng, waiting, failures) = (Rng::with_seed(seed), VecDeque::new(), Vec::new());
        let mut target =
            Target { rng, seed, node, ports, waiting, checked_log_bytes: 0, failures, folder };
        target.start_node();
        target.put_kept_key();
        target
    }

    pub fn put_kept_key(&self) {
        succeed(&["put", KEPT_KEY, "kept", "--endpoints", &self.client()]);
    }

    pub fn client(&self) -> String {
        self.node.client()
    }

    pub fn redis(&self) -> String {
        self.ports.address(0)
    }

    pub fn consul(&self) -> String {
        self.ports.address(1)
    }

    pub fn dns(&mut self) -> String {
        let has_it = |output: &str| output.contains("DNS at ") && output.ends_with('\n');
        let output = self.node.process().wait_for_output(has_it);
        output.split_once("DNS at ").unwrap().1.lines().next().unwrap().to_owned()
    }

    /// One of three loopback addresses that this test has reserved and nothing listens on.
    pub fn unused_address(&self, index: u16) -> String {
        self.ports.address(2 + index)
    }

    /// Sends all variants of each line, `METHOD PATH BODY`. A line that starts with `?` may wait.
    pub fn send_http_templates(&mut self, address: &str, lines: &str) {
        for (answer, template) in templates(lines) {
            for (index, variant) in variants(&template, &mut self.rng).iter().enumerate() {
                let (status, body) = self.send_http(address, &variant.text, "", answer);
                self.check(&variant.description);
                if index == 0 && matches!(status, 400 | 405 | 500..) {
                    self.fail(format!("the ordinary {template} got {status} {body:.200}"));
                }
            }
        }
    }

    /// Sends `METHOD PATH BODY` with more header lines. The status is 0 if none came.
    pub fn send_http(
        &mut self,
        address: &str,
        request: &str,
        headers: &str,
        answer: Answer,
    ) -> (u16, String) {
        let (method, rest) = request.split_once(' ').unwrap();
        let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let head =
            format!("Host: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
        let request = format!("{method} {path} HTTP/1.1\r\n{headers}{head}\r\n\r\n{body}");
        let response = self.exchange(address, request.as_bytes(), answer);
        let status = response.get(9..12).and_then(|status| status.parse().ok());
        (status.unwrap_or(0), response.split_once("\r\n\r\n").unwrap_or_default().1.to_owned())
    }

    /// Sends bytes on a new connection, and reads until the node closes it.
    pub fn exchange(&mut self, address: &str, request: &[u8], answer: Answer) -> String {
        let mut stream = TcpStream::connect(address)
            .unwrap_or_else(|error| panic!("the node is gone: {error}\n{}", self.report()));
        stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        stream.set_read_timeout(Some(answer.timeout())).unwrap();
        let mut response = Vec::new();
        // A node that rejects a request may close the connection before it has read all of it.
        drop(stream.write_all(request));
        let result = stream.read_to_end(&mut response);
        if result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            if answer == Answer::Required {
                self.fail(format!(
                    "no answer to {}",
                    request[..request.len().min(200)].escape_ascii()
                ));
            }
            self.waiting.push_front(stream);
            self.waiting.truncate(MAX_WAITING_CONNECTIONS);
        }
        String::from_utf8_lossy(&response).into_owned()
    }

    /// Checks that the node runs and that none of its threads has panicked.
    pub fn check(&mut self, request: &str) {
        let is_running = self.node.process().is_running();
        let log = self.node.process().stderr();
        let new = log.get(self.checked_log_bytes..).unwrap_or(&log);
        if let Some(at) = new.find("panicked") {
            self.fail(format!("{:.300}\n  after {request}", &new[at..]));
        }
        self.checked_log_bytes = log.len();
        assert!(is_running, "the node ended after {request}\n{}", self.report());
    }

    /// Notes a failure. The test goes on, so that one run shows all of them.
    pub fn fail(&mut self, failure: String) {
        self.failures.push(failure);
    }

    /// Shows what was stored on the node's pages, kills the node, and checks that it starts again.
    pub fn restart(&mut self) {
        for page in PAGES.split_whitespace() {
            self.send_http(&self.client(), &format!("GET {page}"), "", Answer::Required);
            self.check(page);
        }
        self.node.kill();
        self.waiting.clear();
        self.start_node();
        succeed(&["put", "written-after-restart", "v", "--endpoints", &self.client()]);
        let kept = succeed(&["get", KEPT_KEY, "--values-only", "--endpoints", &self.client()]);
        assert_eq!(kept.trim(), "kept");
        self.check("the restart");
    }

    /// Restarts the node, and fails the test if anything has gone wrong.
    pub fn finish(mut self) {
        self.restart();
        assert!(self.failures.is_empty(), "{}", self.report());
    }

    fn start_node(&mut self) {
        self.node.start();
        self.node.wait_ready();
        self.checked_log_bytes = 0;
        wait_for("a healthy node", TIMEOUT, || http::is_healthy(&self.client()).then_some(()));
    }

    fn report(&self) -> String {
        format!("seed {}:\n{}", self.seed, self.failures.join("\n"))
    }
}

impl Answer {
    pub fn timeout(self) -> Duration {
        if self == Answer::Required { TIMEOUT } else { Duration::from_millis(20) }
    }
}

/// One template per line. A line that is indented continues the previous one.
pub fn templates(lines: &str) -> Vec<(Answer, String)> {
    let template = |line: &str| match line.strip_prefix('?') {
        Some(rest) => (Answer::Optional, rest.to_owned()),
        None => (Answer::Required, line.to_owned()),
    };
    lines.trim().replace("\n    ", " ").lines().map(template).collect()
}

const KEPT_KEY: &str = "!kept";

const MAX_WAITING_CONNECTIONS: usize = 32;

const PAGES: &str = "/ /console/nodes /console/keys /console/tables /console/services \
    /console/locks /console/tasks /console/alerts /alerts /metrics";
