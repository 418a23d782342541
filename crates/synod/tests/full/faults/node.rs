//! A node with all its ports open, which may refuse to start or stop by itself.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use synod_testkit::cluster::wrapped;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, configuration, redis, synod, wait_for};

use super::cluster::{copy, remove};
use crate::workloads::{Address, Failure, PROTOCOLS, Result, connect_to_redis, eventually};

pub struct Node {
    pub name: String,
    pub address: Address,
    pub peer: String,
    /// It contains the data directory, and any directory of `--wal-dir`.
    pub volume: PathBuf,
    pub flags: Vec<String>,
    /// A program, with arguments, that becomes the server.
    pub wrapper: Vec<String>,
    process: Option<Process>,
    _ports: Ports,
}

impl Node {
    pub fn new(name: String, directory: &Path) -> Node {
        let count = PROTOCOLS.len() as u16;
        let ports = Ports::claim(count + 2);
        let listeners = (0..).zip(PROTOCOLS.into_iter().chain(["client", "peer"]));
        let flags = listeners.map(|(at, name)| format!("--listen-{name}={}", ports.address(at)));
        let volume = directory.join(&name);
        let wal_dir = format!("--wal-dir={}", volume.join(WAL_DIR).display());
        let flags = flags.chain(configuration::has_wal_dir().then_some(wal_dir));
        fs::create_dir(&volume).unwrap();
        // A power loss must not undo what the operator has prepared.
        configuration::create_link(&volume.join("data"));
        Node {
            name,
            address: Address::new(ports.address(count), &ports),
            peer: ports.address(count + 1),
            volume,
            flags: flags.collect(),
            wrapper: Vec::new(),
            process: None,
            _ports: ports,
        }
    }

    /// The same member on another machine: with other ports, and without data.
    pub fn elsewhere(&self, directory: &Path) -> Node {
        fs::create_dir_all(directory).unwrap();
        let mut node = Node::new(self.name.clone(), directory);
        let is_local = |flag: &str| flag.starts_with("--listen-") || flag.starts_with("--wal-dir");
        node.flags.extend(self.flags.iter().filter(|flag| !is_local(flag)).cloned());
        self.address.login.iter().for_each(|login| node.address.secure(login));
        node
    }

    pub fn set_peer(&mut self, peer: &str) {
        self.flags.retain(|flag| !flag.starts_with("--listen-peer="));
        self.flags.push(format!("--listen-peer={peer}"));
        self.peer = peer.into();
    }

    pub fn data(&self) -> PathBuf {
        self.volume.join("data")
    }

    /// Copies the stopped node's data directory. The copy contains the log, wherever the node keeps it.
    pub fn save(&self, image: &Path) {
        copy(&self.data(), image);
        let wal = image.join("wal");
        if wal.is_symlink() {
            fs::remove_file(&wal).unwrap();
            copy(&self.volume.join(WAL_DIR), &wal);
            fs::remove_file(wal.join("owner")).unwrap();
        }
    }

    /// Gives the stopped node the data that it or another node has saved.
    pub fn load(&self, image: &Path) {
        self.erase();
        copy(image, &self.data());
        if configuration::has_wal_dir() {
            let (link, wal_dir) = (self.data().join("wal"), self.volume.join(WAL_DIR));
            fs::rename(&link, &wal_dir).unwrap();
            symlink(&wal_dir, link).unwrap();
            symlink(self.data(), wal_dir.join("owner")).unwrap();
        }
    }

    /// Removes the stopped node's data and log.
    pub fn erase(&self) {
        remove(&self.data());
        remove(&self.volume.join(WAL_DIR));
        configuration::create_link(&self.data());
    }

    /// Waits for a connection to its Redis port.
    pub fn redis(&self) -> redis::Client {
        eventually("the Redis port", || connect_to_redis(&self.address))
    }

    /// A command of the binary that works on this node's data directory.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = wrapped(&self.wrapper, synod(words));
        configuration::add_data_flag(command.args(["--name", &self.name]), &self.data());
        command
    }

    /// Starts it unless it runs, as a supervisor does. It may not serve yet.
    pub fn start(&mut self) {
        if !self.is_running() {
            self.kill();
            let mut command = self.command(&["server", "--stop-with-stdin"]);
            let logs = self.volume.parent().unwrap();
            self.process = Some(Process::start(&self.name, command.args(&self.flags), logs));
        }
    }

    /// The same, but a node that has exited by itself stays down.
    pub fn start_if_killed(&mut self) {
        if self.process.is_none() {
            self.start();
        }
    }

    /// Waits until it serves or has exited, and returns whether it serves.
    pub fn wait_for_start(&mut self) -> bool {
        wait_for(&format!("{} to serve or exit", self.name), TIMEOUT, || match self.is_running() {
            true => self.is_ready().then_some(true),
            false => Some(false),
        })
    }

    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(Process::is_running)
    }

    pub fn is_ready(&mut self) -> bool {
        self.is_running() && self.process().stdout().contains(" ready")
    }

    pub fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("it was started")
    }

    pub fn stop(&mut self) {
        assert!(self.is_running(), "{} has exited: {}", self.name.clone(), self.kill());
        assert!(self.process().interrupt().success(), "{} did not stop cleanly", self.name);
        self.kill();
    }

    /// Kills it if it runs, and returns its log. No fault may make it panic.
    pub fn kill(&mut self) -> String {
        let Some(mut process) = self.process.take() else { return String::new() };
        process.kill();
        let log = process.stderr();
        let is_routine = |line: &str| line.contains(" INFO audit: ");
        log.lines()
            .filter(|line| !is_routine(line))
            .for_each(|line| println!("    {}: {line:.600}", self.name));
        assert!(!log.contains(" panicked at "), "{} has panicked", self.name);
        log
    }

    /// The problems that `synod doctor` finds through this node, with its advice.
    pub fn problems(&self) -> Result<Vec<String>> {
        let Err(failure) = self.address.try_cli("doctor --json") else { return Ok(Vec::new()) };
        let findings = failure.message.lines().filter_map(|line| line.parse::<Value>().ok());
        let problems = findings.filter(|finding| finding["is_problem"] == true);
        let problems =
            Vec::from_iter(problems.map(|one| format!("{} {}", one["what"], one["advice"])));
        if problems.is_empty() { Err(failure) } else { Ok(problems) }
    }

    /// Waits until `synod doctor` reports a problem with one of these words.
    #[track_caller]
    pub fn require_problem(&self, words: &[&str]) {
        eventually(&format!("doctor to name one of {words:?}"), || {
            let problems = self.problems()?;
            let found = problems.iter().find(|one| words.iter().any(|word| one.contains(word)));
            found.map(|one| println!("doctor: {one}")).ok_or_else(|| Failure::unknown(&problems))
        });
    }
}

/// With this name, the patterns of syncs match the log in either place.
const WAL_DIR: &str = "wal";
