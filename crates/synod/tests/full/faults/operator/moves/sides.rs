//! [`Sides`]: a Synod cluster and a Redis that can each be restarted, emptied or filled up.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use synod_resp::Reply;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::redis::{Client, text};
use synod_testkit::{TIMEOUT, synod};

use crate::faults::cluster::{Cluster, remove};
use crate::workloads::{Failure, Result, connect_to_redis, eventually};

pub const FILLED_KEYS: usize = 2000;

pub type Connector = Box<dyn Fn() -> Result<Client> + Send>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Side {
    Redis,
    Synod,
}

impl Side {
    pub fn other(self) -> Side {
        if self == Side::Redis { Side::Synod } else { Side::Redis }
    }

    /// The command that copies from this side.
    pub fn copier(self) -> &'static str {
        if self == Side::Redis { "follow" } else { "back" }
    }
}

pub struct Sides {
    redis: Option<Process>,
    ports: Ports,
    /// Declared last, because its directory has the files of Redis too.
    pub cluster: Cluster,
}

impl Sides {
    pub fn start(node_count: usize) -> Sides {
        let cluster = Cluster::new(node_count, &[]);
        let mut sides = Sides { redis: None, ports: Ports::claim(1), cluster };
        sides.empty(Side::Redis);
        sides.cluster.start();
        sides
    }

    /// Kills the side, and starts it on its data.
    pub fn restart(&mut self, side: Side) {
        if side == Side::Synod {
            self.cluster.kill();
            return self.cluster.start();
        }
        self.redis = None;
        let (directory, mut command) = (self.cluster.path("redis"), Command::new("redis-server"));
        command.arg("./redis.conf").current_dir(&directory);
        let redis = self.redis.insert(Process::start("redis", &mut command, &directory));
        redis.wait_for_output(|output| output.contains("Ready to accept connections"));
    }

    /// Kills the side, and starts it on a new volume.
    pub fn empty(&mut self, side: Side) {
        if side == Side::Synod {
            self.cluster.kill();
            self.cluster.nodes.iter().for_each(|node| node.erase());
        } else {
            self.redis = None;
            let (directory, port) = (self.cluster.path("redis"), self.ports.number(0));
            remove(&directory);
            fs::create_dir(&directory).unwrap();
            fs::write(directory.join("redis.conf"), format!("port {port}\n{SETTINGS}")).unwrap();
        }
        self.restart(side);
    }

    /// Kills the leader of the Redis keys, and starts it again when another node has taken over.
    pub fn restart_leader(&mut self) {
        let address = text(&self.ask(Side::Synod, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"));
        let mut nodes = self.cluster.nodes.iter_mut();
        nodes
            .find(|node| address.ends_with(&format!(" {}", node.address.redis_port)))
            .unwrap()
            .kill();
        self.ask(Side::Synod, "DBSIZE");
        self.cluster.start();
    }

    pub fn set_limit(&self, side: Side, maxmemory: &str) {
        self.ask(side, &format!("CONFIG SET maxmemory {maxmemory}"));
    }

    /// Leaves Redis as a finished move to Synod does.
    pub fn redis_stops_writes(&self) {
        self.ask(Side::Redis, "CONFIG SET min-replicas-to-write 1000000");
        self.ask(Side::Redis, "CONFIG REWRITE");
    }

    pub fn fill(&self, side: Side, prefix: &str) {
        let pairs = (0..FILLED_KEYS).map(|number| format!(" {prefix}:{number} {number:0100}"));
        self.ask(side, &format!("MSET{}", String::from_iter(pairs)));
    }

    pub fn count(&self, side: Side, prefix: &str) -> usize {
        text(&self.ask(side, &format!("KEYS {prefix}:*"))).split_whitespace().count()
    }

    pub fn accepts_writes(&self, side: Side) -> bool {
        eventually("an answer to a write", || match self.try_ask(side, "DEL absent") {
            Err(failure) if REFUSALS.iter().any(|code| failure.message.contains(code)) => Ok(false),
            reply => reply.map(|_| true),
        })
    }

    /// Repeats a command until its reply is not an error.
    #[track_caller]
    pub fn ask(&self, side: Side, command: &str) -> Reply {
        eventually(&format!("{command:.40} in {side:?}"), || self.try_ask(side, command))
    }

    /// The same for a script.
    pub fn eval(&self, side: Side, script: &str) -> String {
        text(&eventually(script, || self.try_call(side, &["EVAL", script, "0"])))
    }

    fn try_ask(&self, side: Side, command: &str) -> Result<Reply> {
        self.try_call(side, &Vec::from_iter(command.split(' ')))
    }

    fn try_call(&self, side: Side, words: &[&str]) -> Result<Reply> {
        match self.connector(side)()?.try_call(words).map_err(Failure::unknown)? {
            Reply::Error(why) => Err(Failure::unknown(why)),
            reply => Ok(reply),
        }
    }

    /// For Synod, it connects to the first node that runs.
    pub fn connector(&self, side: Side) -> Connector {
        let redis = self.ports.address(0);
        let nodes = Vec::from_iter(self.cluster.nodes.iter().map(|node| node.address.clone()));
        Box::new(move || match side {
            Side::Redis => {
                TcpStream::connect(&redis).and_then(Client::over).map_err(Failure::rejected)
            }
            Side::Synod => {
                let connected = nodes.iter().find_map(|node| connect_to_redis(node).ok());
                connected.ok_or_else(|| Failure::rejected("no node is reachable"))
            }
        })
    }

    /// Starts a subcommand of `synod move`.
    pub fn spawn(&self, words: &str) -> Process {
        let nodes = self.cluster.nodes.iter();
        let to = Vec::from_iter(nodes.map(|node| format!("127.0.0.1:{}", node.address.redis_port)));
        let line = format!("move {words} redis://{} --to {}", self.ports.address(0), to.join(","));
        let mut command = synod(&self.cluster.nodes[0].address.arguments(&line));
        println!("synod move {words}");
        Process::start("move", &mut command, &self.cluster.path(""))
    }

    /// Starts `synod import redis` from a file, or else from the running Redis.
    pub fn spawn_import(&self, file: Option<&Path>, flags: &[&str]) -> Process {
        let (node, url) = (&self.cluster.nodes[0].address, self.ports.address(0));
        let mut command =
            synod(&["import", "redis", &format!("--to=127.0.0.1:{}", node.redis_port)]);
        command.arg(file.map_or(format!("redis://{url}").into(), Path::to_owned)).args(flags);
        if let Some(login) = &node.login {
            command.arg("--cacert").arg(&login.ca_file).args(["--user", &login.user()]);
        }
        println!("synod import redis {}", flags.join(" "));
        Process::start("import", &mut command, &self.cluster.path(""))
    }

    pub fn run(&self, words: &str) -> bool {
        succeeds(&mut self.spawn(words))
    }
}

/// Waits for a command to exit, and prints its output. It may fail or be killed, but not panic.
pub fn succeeds(command: &mut Process) -> bool {
    let status = command.wait(2 * TIMEOUT);
    (command.stdout() + &command.stderr()).lines().for_each(|line| println!("    {line:.600}"));
    assert!(matches!(status.code(), None | Some(0 | 1)), "the command ended with {status}");
    status.success()
}

const REFUSALS: [&str; 2] = ["READONLY", "NOREPLICAS"];

/// A killed Redis keeps every acknowledged write, because it appends to its file before it replies.
const SETTINGS: &str =
    "bind 127.0.0.1\nsave \"\"\nappendonly yes\nappendfsync no\nrepl-diskless-sync-delay 0\n";
