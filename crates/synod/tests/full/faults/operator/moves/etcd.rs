//! `synod move` from a real etcd, and the way back through a snapshot, under a writing client and one fault.
//!
//! The side that clients end on has every acknowledged write. A side that was emptied does not destroy the
//! other's copy.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use synod_testkit::etcd::Etcd;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, synod, wait_for};

use super::sides::succeeds;
use super::{FINISH, Fault, MAX_DELAY_MS, Moment, Role};
use crate::faults::cluster::{Cluster, remove};
use crate::faults::trial::Trial;
use crate::workloads::{Address, Client, Kind, PROTOCOLS, Writers};

const FAULTS: [Fault; 9] = [
    Fault::Empty(Role::Source),
    Fault::Kill,
    Fault::LoseLeader,
    Fault::Restart(Role::Source),
    Fault::Empty(Role::Target),
    Fault::Restart(Role::Target),
    Fault::Repeat,
    Fault::Full(Role::Target),
    Fault::None,
];

#[test]
fn follow() {
    let mut trial = Trial::new();
    let (fault, compacts) = (trial.choose(&FAULTS), trial.choose(&[false, true]));
    let moment = trial.choose(&[Moment::InSync, Moment::Finishing, Moment::Copying]);
    let node_count = if fault == Fault::LoseLeader { 3 } else { trial.choose(&[1, 3]) };
    let mut moving = Move::start(node_count);
    let mut client = Client::new(Kind::named("etcd"), 0, address_of(&moving.etcd, &moving.cluster));
    client.require_writes(20);
    let writers = Writers::start(vec![client], 1, 5);
    let mut follower = moving.spawn("follow");
    let what = format!("{fault:?} in a move from etcd, compacted: {compacts}, nodes: {node_count}");
    if fault == Fault::Empty(Role::Source) {
        writers.require_progress("before etcd is emptied");
        moving.cluster.clients = writers.stop();
        wait_for("the copy", TIMEOUT, || succeeds(&mut moving.spawn("verify")).then_some(()));
        if moment != Moment::InSync {
            follower.kill();
        }
        trial.announce(&format!("{what}, follower runs: {}", follower.is_running()));
        moving.replace_etcd(compacts);
        moving.keep_copy(follower);
    } else {
        if moment != Moment::Copying {
            wait_for_copy(&mut follower);
        }
        let mut finish = (moment == Moment::Finishing).then(|| moving.spawn(FINISH));
        sleep(Duration::from_millis(trial.random.u64(..MAX_DELAY_MS)));
        trial.announce(&format!("{what}, {moment:?}"));
        if matches!(fault, Fault::Kill | Fault::Empty(_)) {
            finish.take().iter_mut().for_each(Process::kill);
        }
        moving.inject(fault, &mut follower, &mut trial);
        if compacts {
            moving.compact();
        }
        if !finish.is_some_and(|mut finish| succeeds(&mut finish)) {
            moving.complete(&mut follower);
        }
        moving.etcdctl.fail(&["put", "late", "1"]);
        moving.cluster.clients = writers.stop();
    }
    moving.cluster.verify(node_count - 1);
    moving.cluster.nodes[0].address.cli("put late 1");
    moving.cluster.kill();
}

/// The file must always have what was acknowledged before the last successful command began.
#[test]
fn back() {
    let mut trial = Trial::new();
    let mut cluster = Cluster::new(trial.choose(&[1, 3]), &[]);
    cluster.start();
    cluster.add_clients(&[Kind::named("etcd")]);
    cluster.bulk_client("etcd", 1_000_000).require_writes(4);
    let mut faults = [Fault::None, Fault::Kill, Fault::Repeat, Fault::Restart(Role::Source)];
    // The first round measures how long the command takes.
    trial.random.shuffle(&mut faults[1..]);
    let (file, mut time, mut saved) = (cluster.path("back.db"), Duration::ZERO, 0);
    cluster.under_load(|cluster, writers| {
        for fault in faults {
            writers.require_progress("before a snapshot");
            let (position, began) = (writers.positions()[0], Instant::now());
            let node = trial.random.usize(..cluster.nodes.len());
            let mut create = synod(&cluster.nodes[node].address.arguments("snapshots create"));
            create.arg(&file);
            let logs = cluster.path("");
            let mut spawn = || Process::start("snapshot", &mut create, &logs);
            let mut first = spawn();
            sleep(time.mul_f64(trial.random.f64()));
            trial.announce(&format!("{fault:?} in a snapshot for etcd"));
            let mut second = (fault == Fault::Repeat).then(&mut spawn);
            if fault == Fault::Kill {
                first.kill();
            } else if fault == Fault::Restart(Role::Source) {
                cluster.nodes[node].kill();
                cluster.start();
            }
            if succeeds(&mut first) {
                saved = position;
            }
            second.iter_mut().for_each(Process::kill);
            if fault == Fault::None {
                assert_eq!(saved, position, "the command has failed");
                time = began.elapsed();
            }
            assert!(restore(&file, &cluster.path("check")), "the file is damaged");
            remove(&cluster.path("check"));
        }
    });
    assert!(restore(&file, &cluster.path("etcd")));
    let etcd = Etcd::start(&cluster.path("")).expect(INSTALL);
    assert!(!restore(&file, &cluster.path("etcd")), "a restore has replaced etcd's data");
    if let Some(login) = &cluster.nodes[0].address.login {
        let etcdctl = Etcdctl::find(&etcd.endpoint()).expect(INSTALL);
        etcdctl.run(&["auth", "disable", "--user", &login.user()]);
    }
    let address = address_of(&etcd, &cluster);
    cluster.clients[0].forget_from(saved);
    cluster.clients[0].require_data(&address);
    cluster.kill();
}

struct Move {
    etcd: Etcd,
    etcdctl: Etcdctl,
    /// Declared last, because its directory has the files of etcd too.
    cluster: Cluster,
}

impl Move {
    fn start(node_count: usize) -> Move {
        let mut cluster = Cluster::new(node_count, &[]);
        // Another protocol would store something, and a move needs an unused cluster.
        let is_protocol =
            |flag: &str| PROTOCOLS.iter().any(|name| flag.contains(&format!("-{name}=")));
        cluster.nodes.iter_mut().for_each(|node| node.flags.retain(|flag| !is_protocol(flag)));
        cluster.start();
        let etcd = Etcd::start(&cluster.path("")).expect(INSTALL);
        Move { etcdctl: Etcdctl::find(&etcd.endpoint()).expect(INSTALL), etcd, cluster }
    }

    fn inject(&mut self, fault: Fault, follower: &mut Process, trial: &mut Trial) {
        let cluster = &mut self.cluster;
        match fault {
            Fault::Kill => follower.kill(),
            Fault::Repeat => {
                let _first = std::mem::replace(follower, self.spawn("follow"));
                wait_for_copy(follower);
            }
            Fault::Restart(Role::Source) => self.etcd.restart(),
            Fault::Restart(Role::Target) => cluster.kill(),
            Fault::Empty(_) => {
                cluster.kill();
                cluster.nodes.iter().for_each(|node| node.erase());
            }
            Fault::Full(_) => {
                cluster.kill();
                cluster.add_flags(&["--quota-bytes=1"]);
                cluster.start();
                succeeds(&mut self.spawn(&format!("{FINISH} --timeout 2s")));
                self.cluster.kill();
                self.cluster.nodes.iter_mut().for_each(|node| drop(node.flags.pop()));
            }
            // One in three is the leader.
            Fault::LoseLeader => drop(cluster.nodes[trial.random.usize(..3)].kill()),
            _ => {}
        }
        self.cluster.start();
    }

    /// Repeats the commands until the move is finished.
    fn complete(&self, follower: &mut Process) {
        wait_for("the end of the move", 3 * TIMEOUT, || {
            if !follower.is_running() {
                succeeds(follower);
                *follower = self.spawn("follow");
            }
            succeeds(&mut self.spawn(&format!("{FINISH} --timeout 5s"))).then_some(())
        });
    }

    /// etcd returns empty, and its clients soon take it past its old revision, with some of the same keys.
    fn replace_etcd(&mut self, compacts: bool) {
        let revision = self.revision();
        // The running etcd keeps its open files.
        fs::rename(self.cluster.path("etcd"), self.cluster.path("lost")).unwrap();
        self.etcd.restart();
        let client = &self.cluster.clients[0];
        let mut other = Client::new(client.kind, 1, client.target.address.clone());
        other.require_writes(revision);
        self.etcdctl.run(&["del", "--prefix", &client.target.name]);
        self.etcdctl.run(&["put", &client.target.key(0), "lost"]);
        if compacts {
            self.compact();
        }
    }

    /// Synod has the only copy, which neither the running follower nor a new one may destroy.
    fn keep_copy(&mut self, running: Process) {
        for follower in [Some(running), None] {
            let mut follower = follower.unwrap_or_else(|| self.spawn("follow"));
            wait_for("the follower to stop", TIMEOUT, || {
                let has_stopped = !follower.is_running();
                self.cluster.verify(0);
                has_stopped.then_some(())
            });
            assert!(!succeeds(&mut follower));
        }
        assert!(!succeeds(&mut self.spawn(&format!("{FINISH} --timeout 1s"))));
        assert!(succeeds(&mut self.spawn("finish --force")));
    }

    fn revision(&self) -> usize {
        self.etcdctl.json(&["get", "none"])["header"]["revision"].as_u64().unwrap() as usize
    }

    /// An etcd that `finish` has stopped refuses this.
    fn compact(&self) {
        let words = ["compact", "--physical", &self.revision().to_string()];
        self.etcdctl.start(&words, &self.cluster.path("")).wait(TIMEOUT);
    }

    fn spawn(&self, words: &str) -> Process {
        let line = format!("move {words} etcd://{}", self.etcd.endpoint());
        let mut command = synod(&self.cluster.nodes[0].address.arguments(&line));
        println!("synod move {words}");
        Process::start("move", &mut command, &self.cluster.path(""))
    }
}

fn wait_for_copy(follower: &mut Process) {
    wait_for("the first copy", TIMEOUT, || {
        (!follower.is_running() || follower.stderr().contains("following")).then_some(())
    });
}

/// Leads the etcd workload to a real etcd.
fn address_of(etcd: &Etcd, cluster: &Cluster) -> Address {
    let mut address = cluster.nodes[0].address.clone();
    (address.client, address.login) = (etcd.endpoint(), None);
    address
}

fn restore(file: &Path, directory: &Path) -> bool {
    let mut command = Command::new(std::env::var("SYNOD_ETCDUTL").unwrap_or("etcdctl".into()));
    command.args(["snapshot", "restore"]).arg(file).arg("--data-dir").arg(directory);
    command.output().unwrap().status.success()
}

const INSTALL: &str = "`.ci/install faults` installs etcd and etcdctl";
