//! [`Redis`]: a real Valkey of the test's own, with a connection for commands and one for its events.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use synod_resp::{Protocol, Reply, encode_request, number};

use crate::tests::{EVENT_CHANNELS, EVENT_CLASSES, words};

pub struct Redis {
    commands: Connection,
    subscriber: Connection,
    _server: Server,
}

impl Redis {
    /// `None`, and a word on stderr, without a Valkey 9.1: others answer otherwise.
    pub fn start() -> Option<Redis> {
        let version = Command::new(program()).arg("--version").output();
        if !version.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("v=9.1.")) {
            let missing = "there is no valkey-server 9.1 (`.ci/install gate`)";
            let is_required = std::env::var("SYNOD_TEST_REQUIRE_CLIENTS").is_ok_and(|v| v == "1");
            assert!(!is_required, "{missing}");
            // Not by the macro, whose words are hidden when a test passes.
            std::io::stderr().write_all(format!("\n*** SKIPPED: {missing}\n").as_bytes()).unwrap();
            return None;
        }
        let (server, port) = (0..5).find_map(|_| Server::start()).expect("Redis does not start");
        let (commands, mut subscriber) = (Connection::open(port), Connection::open(port));
        subscriber.request(&[&words(&format!("psubscribe {EVENT_CHANNELS}"))]);
        Some(Redis { commands, subscriber, _server: server })
    }

    /// Empties it, and gives its time in milliseconds.
    pub fn reset(&mut self, protocol: Protocol) -> u64 {
        let hello = words(if protocol == Protocol::Resp2 { "hello 2" } else { "hello 3" });
        let time = self.commands.request(&[&hello, &words("flushall"), &words("time")]);
        self.events();
        number::int(&texts(time)[0]).unwrap() as u64 * 1000
    }

    /// In a transaction, where nothing waits.
    pub fn run(&mut self, command: &[Bytes]) -> Reply {
        let queued = self.commands.request(&[&words("multi"), command]);
        match self.commands.request(&[&words("exec")]) {
            Reply::Array(mut one) => one.remove(0),
            _ => queued,
        }
    }

    /// Channels and texts, since the last call.
    pub fn events(&mut self) -> Vec<[Bytes; 2]> {
        let (mut next, mut events) = (self.subscriber.request(&[&words("ping")]), Vec::new());
        while let [_, _, channel, text] = &texts(next)[..] {
            events.push([channel.clone(), text.clone()]);
            next = self.subscriber.receive();
        }
        events
    }
}

/// The bulks in an array.
pub fn texts(reply: Reply) -> Vec<Bytes> {
    match reply {
        Reply::Array(items) => items.into_iter().flat_map(texts).collect(),
        Reply::Bulk(text) => vec![text],
        other => panic!("{other:?} is no text"),
    }
}

/// The one in the target directory, or else the one on the `PATH`.
fn program() -> PathBuf {
    let own = std::env::current_exe().unwrap();
    let mut installed = own.ancestors().map(|path| path.join("clients/valkey/bin/valkey-server"));
    installed.find(|path| path.is_file()).unwrap_or_else(|| "valkey-server".into())
}

struct Server(Child);

impl Server {
    /// `None` if somebody else has taken the port meanwhile.
    fn start() -> Option<(Server, u16)> {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let mut command = Command::new(program());
        command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", ""]);
        command.args(["--notify-keyspace-events", EVENT_CLASSES]).env("LC_ALL", "C");
        command.current_dir(std::env::temp_dir()).stdout(Stdio::piped());
        let mut server = Server(command.spawn().unwrap());
        let mut log = BufReader::new(server.0.stdout.take().unwrap()).lines();
        log.any(|line| line.unwrap().contains("Ready to accept")).then_some((server, port))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
}

impl Connection {
    fn open(port: u16) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Connection { stream, input: Vec::new() }
    }

    /// Gives the last reply.
    fn request(&mut self, commands: &[&[Bytes]]) -> Reply {
        let mut bytes = Vec::new();
        commands.iter().for_each(|command| encode_request(command, &mut bytes));
        self.stream.write_all(&bytes).unwrap();
        commands.iter().fold(Reply::Nil, |_, _| self.receive())
    }

    fn receive(&mut self) -> Reply {
        loop {
            if let Some((reply, length)) = Reply::decode(&self.input).unwrap() {
                self.input.drain(..length);
                return reply;
            }
            let mut part = [0; 64 * 1024];
            let length = self.stream.read(&mut part).unwrap();
            assert!(length > 0, "Redis has hung up");
            self.input.extend_from_slice(&part[..length]);
        }
    }
}
