//! What the tests of Redis's protocol share: nodes with that port open, a real `redis-server`, and a
//! small blocking client.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;

use synod_resp::{Reply, encode_request};
use tempfile::TempDir;

use crate::cluster::Node;
use crate::port::Ports;
use crate::process::Process;
use crate::{TIMEOUT, leave_out, succeed, wait_for};

/// Nodes of Synod that speak Redis's protocol, numbered from 0.
#[derive(Debug)]
pub struct Nodes {
    pub nodes: Vec<Node>,
    ports: Ports,
    /// Last, so that it goes after the processes that write to it.
    folder: TempDir,
}

impl Nodes {
    /// Founds a cluster of this many nodes, and waits until all serve. No command is sent.
    pub fn start(count: usize) -> Nodes {
        Nodes::start_with(count, &[])
    }

    /// The same with more arguments.
    pub fn start_with(count: usize, arguments: &[&str]) -> Nodes {
        Nodes::start_within(count, &[], arguments)
    }

    /// The same, with each node started by another program, such as `env`.
    pub fn start_within(count: usize, wrapper: &[String], arguments: &[&str]) -> Nodes {
        let folder = TempDir::new().expect("a folder can be made");
        let ports = Ports::claim(u16::try_from(count).expect("nodes are few"));
        let mut nodes: Vec<Node> =
            (1..=count).map(|number| Node::new(&format!("n{number}"), folder.path())).collect();
        let members: Vec<String> =
            nodes.iter().map(|node| format!("{}={}", node.name, node.peer())).collect();
        for (node, number) in nodes.iter_mut().zip(0..) {
            let (members, address) = (members.join(","), ports.address(number));
            let own = ["--initial-cluster", &members, "--listen-redis", &address];
            node.arguments = own.iter().chain(arguments).map(|&word| word.to_owned()).collect();
            node.wrapper = wrapper.to_vec();
            node.start();
        }
        nodes.iter_mut().for_each(Node::wait_ready);
        Nodes { nodes, ports, folder }
    }

    /// Makes the table with this many partitions. Before the first command, which makes it with one.
    pub fn create_table(&self, partitions: usize) {
        let (slots, endpoints) = (partitions.to_string(), self.endpoints());
        succeed(&["table", "create", "redis", "--slots", &slots, "--endpoints", &endpoints]);
    }

    /// A node's port for Redis's clients.
    pub fn port(&self, node: usize) -> u16 {
        self.ports.number(u16::try_from(node).expect("nodes are few"))
    }

    /// The same as `host:port`.
    pub fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.port(node))
    }

    /// What `--endpoints` of Synod's own commands takes.
    pub fn endpoints(&self) -> String {
        self.nodes.iter().map(Node::client).collect::<Vec<_>>().join(",")
    }

    /// A folder for files of the test.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// A new connection to a node.
    pub fn client(&self, node: usize) -> Client {
        Client::connect(self.port(node))
    }

    /// `kill -9`.
    pub fn kill(&mut self, node: usize) {
        self.nodes[node].kill();
    }

    /// Starts a killed node on its data, and waits until it serves.
    pub fn restart(&mut self, node: usize) {
        self.nodes[node].start();
        self.nodes[node].wait_ready();
    }

    /// The node that leads the partition of slot 0.
    pub fn leader(&self) -> usize {
        self.leader_of(0)
    }

    /// The node that leads the partition of this slot, once all that run name the same one of them.
    pub fn leader_of(&self, slot: u16) -> usize {
        wait_for("a leader in CLUSTER SLOTS", TIMEOUT, || {
            let ask = |node| Some((node, Client::try_connect(self.port(node)).ok()?.leader(slot)));
            let views: Vec<_> = (0..self.nodes.len()).filter_map(ask).collect();
            let is_named = |node: &usize| views.iter().all(|view| view.1 == Some(self.port(*node)));
            views.iter().map(|view| view.0).find(is_named)
        })
    }
}

/// A real `redis-server` that saves only when told to.
#[derive(Debug)]
pub struct RealRedis {
    pub process: Process,
    ports: Ports,
    folder: TempDir,
}

impl RealRedis {
    /// Starts one with these further arguments. Where there is none, the test is left out.
    pub fn start(arguments: &[&str]) -> Option<RealRedis> {
        if Command::new("redis-server").arg("--version").output().is_err() {
            leave_out("redis-server (`.ci/install redis`)", "SYNOD_TEST_REQUIRE_CLIENTS");
            return None;
        }
        let (ports, folder) = (Ports::claim(1), TempDir::new().expect("a folder can be made"));
        let mut command = Command::new("redis-server");
        command.args(["--bind", "127.0.0.1", "--port", &ports.number(0).to_string()]);
        command.args(["--save", "", "--dir"]).arg(folder.path()).args(arguments);
        let mut process = Process::start("redis-server", &mut command, folder.path());
        process.wait_for_output(|output| output.contains("Ready to accept connections"));
        Some(RealRedis { process, ports, folder })
    }

    /// Where it listens.
    pub fn port(&self) -> u16 {
        self.ports.number(0)
    }

    /// The same as `host:port`.
    pub fn address(&self) -> String {
        self.ports.address(0)
    }

    /// Where `SAVE` puts `dump.rdb`.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// A new connection.
    pub fn client(&self) -> Client {
        Client::connect(self.port())
    }
}

/// A connection. What is not called `try_` fails the test if the connection does.
#[derive(Debug)]
pub struct Client {
    pub stream: TcpStream,
    unread: Vec<u8>,
}

impl Client {
    /// To this port of 127.0.0.1.
    pub fn connect(port: u16) -> Client {
        Client::try_connect(port).expect("the server listens")
    }

    /// The same, where nobody may listen.
    pub fn try_connect(port: u16) -> io::Result<Client> {
        Client::over(TcpStream::connect((Ipv4Addr::LOCALHOST, port))?)
    }

    /// Uses a connection that is already open.
    pub fn over(stream: TcpStream) -> io::Result<Client> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Client { stream, unread: Vec::new() })
    }

    /// The reply to a command whose words have spaces between them and none within.
    pub fn ask(&mut self, line: &str) -> Reply {
        self.call(&line.split(' ').collect::<Vec<_>>())
    }

    /// The reply to a command.
    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Reply {
        self.try_call(words).expect("the server answers")
    }

    /// The same, where the server may be gone.
    pub fn try_call(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        self.try_send(words)?;
        self.try_receive()
    }

    /// Like `call`, but repeats the command while it fails with `TRYAGAIN`.
    pub fn call_until_executed(&mut self, words: &[impl AsRef<[u8]>]) -> Reply {
        wait_for("a leader", TIMEOUT, || match self.call(words) {
            Reply::Error(why) if why.starts_with(b"TRYAGAIN") => None,
            reply => Some(reply),
        })
    }

    /// A numeric field of `INFO`. The connection must use RESP2.
    pub fn info(&mut self, field: &str) -> f64 {
        let all = text(&self.call_until_executed(&["INFO"]));
        let value = all.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no {field} in {all}"))
    }

    /// Sends a command and does not wait.
    pub fn send(&mut self, words: &[impl AsRef<[u8]>]) {
        self.try_send(words).expect("the server reads");
    }

    /// The same, where the server may be gone.
    pub fn try_send(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut request = Vec::new();
        encode_request(words, &mut request);
        self.stream.write_all(&request)
    }

    /// The next reply or message.
    pub fn receive(&mut self) -> Reply {
        self.try_receive().expect("the server answers")
    }

    /// The same; `UnexpectedEof` if the server has closed the connection.
    pub fn try_receive(&mut self) -> io::Result<Reply> {
        loop {
            if let Some((reply, length)) = Reply::decode(&self.unread).expect("replies are RESP") {
                self.unread.drain(..length);
                return Ok(reply);
            }
            let mut more = vec![0; 1 << 16];
            match self.stream.read(&mut more) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(length) => self.unread.extend_from_slice(&more[..length]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// The port of the node that leads this slot, as far as this server knows.
    fn leader(&mut self, slot: u16) -> Option<u16> {
        let Reply::Array(ranges) = self.try_call(&["CLUSTER", "SLOTS"]).ok()? else { return None };
        ranges.iter().find_map(|range| {
            let Reply::Array(range) = range else { return None };
            let [Reply::Int(first), Reply::Int(last), Reply::Array(node), ..] = &range[..] else {
                return None;
            };
            let Reply::Int(port) = node.get(1)? else { return None };
            u16::try_from(*port).ok().filter(|_| (*first..=*last).contains(&i64::from(slot)))
        })
    }
}

/// A reply as text, with spaces between its parts.
pub fn text(reply: &Reply) -> String {
    match reply {
        Reply::Int(number) => number.to_string(),
        Reply::Bulk(text) | Reply::Error(text) | Reply::Status(text) => {
            String::from_utf8_lossy(text).into_owned()
        }
        Reply::Array(items) | Reply::Push(items) => {
            Vec::from_iter(items.iter().map(text)).join(" ")
        }
        other => format!("{other:?}"),
    }
}

/// Each line is a command, an arrow, and its whole reply. For an error, its first words suffice, such as the
/// code. In a reply that is not predictable, `<...>` stands for any text.
#[track_caller]
pub fn talk(client: &mut Client, lines: &str) {
    for line in lines.lines() {
        let (command, wanted) = line.trim().split_once(" -> ").expect("it has an arrow");
        let reply = client.call_until_executed(&Vec::from_iter(command.split(' ')));
        let printed = text(&reply);
        let is_error = matches!(reply, Reply::Error(_));
        let is_expected =
            fits(wanted, &printed) || is_error && fits(&format!("{wanted} {ANY_TEXT}"), &printed);
        assert!(is_expected, "{command:.300}: expected {wanted:.300}, but got {printed:.600}");
    }
}

fn fits(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once(ANY_TEXT) else { return pattern == text };
    let Some(text) = text.strip_prefix(prefix) else { return false };
    (0..=text.len()).any(|start| text.get(start..).is_some_and(|end| fits(rest, end)))
}

const ANY_TEXT: &str = "<...>";

/// A value whose parts cannot be reordered unnoticed.
pub fn large_value(mebibytes: usize) -> Vec<u8> {
    let mut value = Vec::from_iter(0..251).repeat((mebibytes << 20) / 251 + 1);
    value.truncate(mebibytes << 20);
    value
}
