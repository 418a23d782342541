//! Backups of a whole cluster: taken under load and faults, and restored onto other nodes.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;

use serde_json::Value;
use synod::tables::{Expect, Tables, Txn};
use synod_resp::Reply;
use synod_testkit::cluster::Node;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::load::{remote, runtime};
use synod_testkit::port::Ports;
use synod_testkit::redis::{Client, Nodes};
use synod_testkit::s3::S3;
use synod_testkit::{TIMEOUT, http, refused, succeed, wait_for};
use tempfile::TempDir;

use super::operator::{Operator, has};

/// Members of a new cluster, each restored from the backup.
struct Restored {
    nodes: Vec<Node>,
    redis: Ports,
    _folder: TempDir,
}

impl Restored {
    fn start(backup: &Path, count: u16) -> Restored {
        let (folder, redis) = (TempDir::new().unwrap(), Ports::claim(count));
        let mut nodes: Vec<Node> =
            (1..=count).map(|number| Node::new(&format!("n{number}"), folder.path())).collect();
        let members = Vec::from_iter(nodes.iter().map(|n| format!("{}={}", n.name, n.peer())));
        let mut time = String::new();
        for (node, number) in nodes.iter_mut().zip(0..) {
            let (data, members) = (node.data(), members.join(","));
            let line = format!(
                "backup restore {} --data {} --name {} --initial-cluster {members}",
                backup.display(),
                data.display(),
                node.name
            );
            if number > 0 {
                has(&refused(&words(&line), 2), "the same --restore-time");
            }
            let printed = succeed(&words(&format!("{line}{time}")));
            if let Some(start) = printed.find(" --restore-time") {
                time = printed[start..].trim_end().to_owned();
            }
            node.arguments = vec![format!("--listen-redis={}", redis.address(number))];
            node.start();
        }
        nodes.iter_mut().for_each(Node::wait_ready);
        Restored { nodes, redis, _folder: folder }
    }

    /// Repeats the command until the partitions have elected leaders.
    fn run(&self, line: &str) -> String {
        let line = format!("{line} --endpoints {}", self.nodes[0].client());
        wait_for(&line, TIMEOUT, || {
            let output = synod_testkit::synod(&words(&line)).output().unwrap();
            output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
        })
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The values of a table's rows, which are numbers.
fn balances(export: &str) -> Vec<i64> {
    let value = |line| serde_json::from_str::<Value>(line).unwrap()["value"].clone();
    export.lines().map(|line| value(line).as_str().unwrap().parse().unwrap()).collect()
}

fn integer(client: &mut Client, command: &[&str]) -> i64 {
    wait_for("a Redis reply", TIMEOUT, || match client.call(command) {
        Reply::Int(number) => Some(number),
        _ => None,
    })
}

/// Moves 1 at a time from one account to another partition's, in a table and in Redis. Account 0 only pays.
struct Transfers {
    stop: Arc<AtomicBool>,
    /// Acknowledged in the table, and in Redis.
    counts: Arc<[AtomicU64; 2]>,
    threads: Vec<JoinHandle<()>>,
}

impl Transfers {
    fn start(endpoint: String, mut redis: Client) -> Transfers {
        let (stop, counts) = <(Arc<AtomicBool>, Arc<[AtomicU64; 2]>)>::default();
        let (stopped, done) = (stop.clone(), counts.clone());
        let rows = std::thread::spawn(move || {
            runtime().block_on(async {
                let remote = remote(&[endpoint]);
                for to in (1..8).cycle().take_while(|_| !stopped.load(Relaxed)) {
                    let read = remote.transact("accounts", Txn::default().get(0).get(to)).await;
                    let Ok(read) = read else { continue };
                    let mut txn = Txn::default();
                    for ((account, amount), old) in [(0, -1), (to, 1)].into_iter().zip(read.values)
                    {
                        let number = |old: &[u8]| str::from_utf8(old).unwrap().parse().unwrap();
                        let balance: i64 = old.as_deref().map_or(0, number);
                        txn = txn.when(account, old.map_or(Expect::Absent, Expect::Value));
                        txn = txn.put(account, (balance + amount).to_string());
                    }
                    let result = remote.transact("accounts", txn).await;
                    done[0].fetch_add(result.is_ok_and(|done| done.succeeded).into(), Relaxed);
                }
            });
        });
        let (stopped, done) = (stop.clone(), counts.clone());
        let keys = std::thread::spawn(move || {
            let script = "redis.call('decr', KEYS[1]) return redis.call('incr', KEYS[2])";
            for to in (1..8).cycle().take_while(|_| !stopped.load(Relaxed)) {
                let reply = redis.call(&["eval", script, "2", "a0", &format!("a{to}")]);
                done[1].fetch_add(matches!(reply, Reply::Int(_)).into(), Relaxed);
            }
        });
        Transfers { stop, counts, threads: vec![rows, keys] }
    }

    /// Waits until each kind has had more transfers, and returns their numbers.
    fn progress(&self) -> [i64; 2] {
        let now = || self.counts.each_ref().map(|count| count.load(Relaxed) as i64);
        let before = now();
        wait_for("transfers", TIMEOUT, || {
            Some(now()).filter(|now| now[0] >= before[0] + 10 && now[1] >= before[1] + 10)
        })
    }
}

impl Drop for Transfers {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

#[test]
fn a_backup_under_load_and_a_failover_restores_every_earlier_write_onto_other_nodes() {
    let (backups, mut old) = (TempDir::new().unwrap(), Nodes::start(3));
    let endpoints = old.endpoints();
    let run = |line: &str| succeed(&words(&format!("{line} --endpoints {endpoints}")));
    old.create_table(4);
    run("table create accounts --by modulo --partitions 4 --consensus paxos");
    run("put greeting hello");
    // Enough that the backup is still running when the leader is killed.
    let victim = old.leader();
    let mut redis = old.client((victim + 1) % 3);
    let large = "x".repeat(1 << 20);
    for number in 0..30 {
        integer(&mut redis, &["append", &format!("large{number}"), &large]);
    }
    let survivor = (victim + 1) % 3;
    let transfers = Transfers::start(old.nodes[survivor].client(), old.client(survivor));
    let acknowledged = transfers.progress();

    let line = format!("backup create {}", backups.path().display());
    std::thread::scope(|scope| {
        let backup = scope.spawn(|| run(&line));
        wait_for("the backup to start", TIMEOUT, || fs::read_dir(&backups).unwrap().next()?.ok());
        old.kill(victim);
        has(&backup.join().unwrap(), "2 tables");
    });
    transfers.progress();
    drop(transfers);
    let token = |redis: &mut Client| {
        integer(redis, &["incr", "lock"]);
        integer(redis, &["synod.fence", "lock"])
    };
    let revision = |put: String| put.trim().rsplit(' ').next().unwrap().parse::<u64>().unwrap();
    let (old_token, old_revision) = (token(&mut redis), revision(run("put later lost")));
    drop(old);

    for count in [1, 4] {
        let new = Restored::start(backups.path(), count);
        let rows = balances(&new.run("table export accounts"));
        assert!(rows.iter().sum::<i64>() == 0 && -rows[0] >= acknowledged[0], "{rows:?}");
        let mut redis = Client::connect(new.redis.number(count - 1));
        let keys = [0, 1, 2, 3, 4, 5, 6, 7]
            .map(|n| integer(&mut redis, &["incrby", &format!("a{n}"), "0"]));
        assert!(keys.iter().sum::<i64>() == 0 && -keys[0] >= acknowledged[1], "{keys:?}");
        assert_eq!(integer(&mut redis, &["append", "large7", "y"]), (1 << 20) + 1);
        assert!(token(&mut redis) > old_token);
        assert_eq!(new.run("get greeting") + &new.run("get later"), "greeting\nhello\n");
        assert!(revision(new.run("put later again")) > old_revision);
        has(&new.run("consensus show"), "table accounts paxos");
        has(&new.run("rebalance --patience 60s"), "nothing has to move");
    }

    let live = Nodes::start(1);
    let (mut redis, backup) = (live.client(0), backups.path().display());
    succeed(&words(&format!("backup restore {backup} --redis {} --prefix a", live.address(0))));
    let keys = (0..8).map(|n| integer(&mut redis, &["incrby", &format!("a{n}"), "0"]));
    assert_eq!(keys.sum::<i64>(), 0);
}

#[test]
fn one_table_is_restored_under_another_name_and_a_damaged_backup_changes_nothing() {
    let op = Operator::of(1);
    op.create("t --by range --no-cross-partition");
    let rows: String =
        (0..3000).map(|n| format!("{{\"key\":\"{n}\",\"value\":\"{n}\"}}\n")).collect();
    assert_eq!(op.feed("table import t -", &rows).code, 0);
    op.run("table split t 1000");
    op.run("backup create saved");
    op.run("table del t 7");
    has(&op.run("backup verify saved"), "is intact");
    assert_eq!(
        op.run("backup restore saved --table t --as old"),
        "restored 3,000 rows to table old\n"
    );
    assert_eq!(op.run("table export old"), rows);
    op.feed("backup restore saved --table t", "").is_refusal(1, "already exists");
    op.feed("backup restore saved --table u", "").is_refusal(1, "does not exist");

    let folder = op.cluster.folder();
    let file =
        fs::read(folder.join(op.json("backup list saved")[0]["path"].as_str().unwrap())).unwrap();
    let mut flipped = file.clone();
    flipped[file.len() - 100] ^= 1;
    for (bytes, reason) in [
        (&flipped[..], "the backup is damaged"),
        (&file[..file.len() - 12], "the backup is incomplete"),
        (b"something else", "it is not a Synod backup"),
    ] {
        fs::write(folder.join("bad.backup"), bytes).unwrap();
        for command in [
            "verify bad.backup",
            "restore bad.backup --data new",
            "restore bad.backup --table t --as new",
        ] {
            op.feed(&format!("backup {command}"), "").is_refusal(1, reason);
        }
        assert_eq!(fs::read_dir(folder.join("new")).unwrap().count(), 0);
        assert_eq!(op.json("table list").len(), 2);
    }
}

#[test]
fn the_only_survivor_gives_what_it_has_even_after_a_restart() {
    let mut op = Operator::of(3);
    op.cluster.nodes.iter().for_each(|node| drop(op.id_of(&node.name)));
    op.create("everywhere --partitions 2");
    op.create("single --by modulo --partitions 3 --replicas 1");
    for id in 0..3 {
        op.run(&format!("table put everywhere {id} 1"));
        op.run(&format!("table put single {id} 1"));
    }
    op.endpoints = op.cluster.nodes[0].client();
    wait_for("n1 to apply all rows", TIMEOUT, || {
        (balances(&op.feed("table export everywhere --stale", "").out) == [1; 3]).then_some(())
    });
    // A killed node may not have recorded yet that its last entries are committed.
    assert!(op.cluster.nodes[0].process().interrupt().success());
    op.cluster.nodes.iter_mut().for_each(Node::kill);
    op.cluster.nodes[0].start();
    wait_for("n1 to listen", TIMEOUT, || http::get(&op.endpoints, "/version"));

    let export = op.feed("table export single --stale", "");
    assert_eq!((export.code, balances(&export.out)), (1, vec![1]), "{export:?}");
    has(&export.err, "no replica of 2 partitions of table single");
    let backup = op.feed("backup create saved --stale", "");
    assert_eq!(backup.code, 1, "{backup:?}");
    has(&backup.err, "recent writes may be missing");

    let new = Restored::start(&op.cluster.folder().join("saved"), 1);
    assert_eq!(balances(&new.run("table export everywhere")), [1; 3]);
    assert_eq!(balances(&new.run("table export single")), [1]);
    (0..3).for_each(|id| drop(new.run(&format!("table put single {id} 2"))));
    assert_eq!(balances(&new.run("table export single")), [2; 3]);
}

#[test]
fn a_schedule_runs_once_per_cluster_keeps_the_newest_and_reports_when_it_fails() {
    let folder = TempDir::new().unwrap();
    let location = folder.path().join("backups");
    let flags = format!("--backup-to {} --backup-every 2s --backup-keep 2", location.display());
    let op = Operator::with(3, &words(&flags));
    let mut seconds = std::collections::BTreeMap::new();
    wait_for("four backups", TIMEOUT, || {
        for entry in fs::read_dir(&location).ok()? {
            let name = entry.unwrap().file_name().into_string().unwrap().replace(".part", "");
            if name.ends_with(".attempt") {
                continue;
            }
            let other = seconds.insert(name[.."20260101T000000".len()].to_owned(), name.clone());
            assert!(other.is_none_or(|other| other == name), "two nodes took a backup");
        }
        (seconds.len() >= 4).then_some(())
    });
    wait_for("old backups to be deleted", TIMEOUT, || {
        (op.json(&format!("backup list {}", location.display())).len() == 2).then_some(())
    });

    // A file in place of the directory fails every backup.
    wait_for("the directory to be replaced", TIMEOUT, || {
        fs::remove_dir_all(&location).ok()?;
        fs::write(&location, "").ok()
    });
    let rule = ["alerts", "rules", "add", "backup older than 5s", "--endpoints", &op.endpoints];
    succeed(&rule);
    wait_for("the finding and the alert", TIMEOUT, || {
        let found = op.feed("doctor", "").out;
        (found.contains("The last good backup is") && found.contains("backup-older-than-5s"))
            .then_some(())
    });
}

#[test]
fn a_restart_continues_a_series_and_a_copy_of_the_directory_keeps_the_backups_of_its_original() {
    let folder = TempDir::new().unwrap();
    let location = folder.path().join("backups");
    fs::create_dir(&location).unwrap();
    let flags = format!("--backup-to {} --backup-every 1s --backup-keep 1", location.display());
    let mut op = Operator::with(1, &words(&flags));
    let list = || {
        let paths = fs::read_dir(&location).unwrap().map(|entry| entry.unwrap().path());
        Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|own| own == "backup")))
    };
    wait_for("a backup", TIMEOUT, || list().pop());
    let node = &mut op.cluster.nodes[0];
    for (is_copy, is_moved) in [(false, false), (true, false), (false, true)] {
        node.kill();
        let earlier = list();
        if is_copy {
            let original = node.data().with_extension("original");
            fs::rename(node.data(), &original).unwrap();
            let mut copy = std::process::Command::new("cp");
            assert!(copy.arg("-a").arg(original).arg(node.data()).status().unwrap().success());
        }
        if is_moved {
            // As in a clone of the volume, the directories keep their times and inodes.
            let elsewhere = node.data().with_extension("elsewhere");
            fs::rename(node.data(), &elsewhere).unwrap();
            std::os::unix::fs::symlink(elsewhere, node.data()).unwrap();
        }
        node.start();
        let new = wait_for("a new backup", 2 * TIMEOUT, || {
            list().into_iter().find(|path| !earlier.contains(path))
        });
        wait_for("retention", TIMEOUT, || (!new.exists()).then_some(()));
        // Every start keeps the earlier backups for two intervals.
        for _ in 0..2 {
            let newest = wait_for("a backup", TIMEOUT, || list().into_iter().max());
            wait_for("retention", TIMEOUT, || (!newest.exists()).then_some(()));
        }
        assert!(earlier.iter().all(|path| path.exists() == (is_copy || is_moved)), "{earlier:?}");
    }
}

#[test]
fn a_majority_on_empty_directories_waits_if_it_finds_backups_of_its_cluster() {
    let folder = TempDir::new().unwrap();
    let flags = format!("--backup-to {} --backup-every 2s", folder.path().display());
    let mut op = Operator::with(3, &words(&flags));
    op.run("put key value");
    wait_for("two backups", TIMEOUT, || {
        let paths = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|own| own == "backup")).nth(1)
    });
    for node in &mut op.cluster.nodes {
        node.kill();
    }
    for node in &mut op.cluster.nodes[1..] {
        fs::remove_dir_all(node.data()).unwrap();
        node.start();
        wait_for("a warning", TIMEOUT, || {
            node.process().stderr().find("waiting for all initial members")
        });
    }
    op.cluster.nodes[0].start();
    for node in &mut op.cluster.nodes[1..] {
        wait_for("the refusal", TIMEOUT, || node.process().stderr().find("has run before"));
    }
}

#[test]
fn a_backup_goes_to_s3_needs_the_root_role_and_restores_the_users() {
    let op = Operator::of(1);
    let Some(s3) = S3::start(op.cluster.folder()).filter(|_| cfg!(feature = "s3")) else { return };
    let Some(etcdctl) = Etcdctl::find(&op.endpoints) else { return };
    op.create("t");
    op.run("put key value");
    // Random, so that the upload has several parts.
    for id in 0..10 {
        let value = Vec::from_iter(std::iter::repeat_with(|| fastrand::u8(..)).take(1 << 20));
        assert_eq!(op.feed(&format!("table put t {id} -"), value).code, 0);
    }
    for line in ["user add root:r", "user grant-role root root", "user add ann:a", "auth enable"] {
        etcdctl.run(&words(line));
    }
    let run = |line: &str| {
        let mut command = S3::command(&s3.address(), &words(line));
        command.env("SYNOD_ENDPOINTS", &op.endpoints).current_dir(op.cluster.folder());
        let output = command.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    has(&run("backup create s3://jobs/b --user ann:a"), "permission denied");
    has(&run("table export t --stale --user ann:a"), "permission denied");
    has(&run("backup create s3://nowhere/b --user root:r"), "the bucket does not exist");
    has(&run("backup create s3://jobs/b --user root:r"), "saved 10.0 MiB to s3://jobs/b/");
    has(&run("backup list s3://jobs/b"), "1 table");
    has(&run("backup restore s3://jobs/b --table t --as u --user root:r"), "restored 10 rows");
    assert_eq!((s3.keys("b/").len(), s3.uploads().len()), (1, 0));

    has(&run("backup create s3://jobs/i --incremental --user ann:a"), "permission denied");
    has(&run("backup create s3://jobs/i --incremental --user root:r"), "MiB to s3://jobs/i/");
    has(&run("backup create s3://jobs/i --incremental --user root:r"), "KiB to s3://jobs/i/");
    has(&run("backup prune s3://jobs/i --keep 1"), ".backup deleted 0 unused pieces");
    has(&run("backup verify s3://jobs/i"), "is intact");
    has(&run("backup restore s3://jobs/i --etcd --replace --user root:r"), "restored 1 key");

    let mut node = Node::new("new", op.cluster.folder());
    let peer = format!("--initial-advertise-peer-urls={}", node.peer());
    has(&run(&format!("backup restore s3://jobs/b --data new --name new {peer}")), "1 partition");
    node.start();
    node.wait_ready();
    let export = format!("table export t --endpoints {}", node.client());
    has(&run(&format!("{export} --user ann:a")), "permission denied");
    assert!(run(&format!("{export} --user root:r")) == run("table export t --user root:r"));
}

#[test]
fn a_cluster_restored_from_a_snapshot_names_its_empty_tables_and_serves_them() {
    let op = Operator::of(1);
    op.create("t --by range");
    op.create("redis --slots 2");
    op.run("table put t 1 1");
    op.run("table split t 5");
    op.feed("table export redis --stale", "").is_refusal(1, "use `synod backups create --stale`");
    op.run("snapshot save old.db");
    let (mut node, port) = (Node::new("new", op.cluster.folder()), Ports::claim(1));
    let line = format!(
        "restore old.db --data new --name new --initial-advertise-peer-urls {}",
        node.peer()
    );
    has(&op.feed(&line, "").err, "these tables are restored empty: redis, t");
    node.arguments = vec![format!("--listen-redis={}", port.address(0))];
    node.start();
    node.wait_ready();
    assert_eq!(integer(&mut Client::connect(port.number(0)), &["incr", "n"]), 1);
    op.run(&format!("table put t 9 9 --endpoints {}", node.client()));
    assert_eq!(balances(&op.run(&format!("table export t --endpoints {}", node.client()))), [9]);
}

#[test]
fn a_restored_table_keeps_the_deadlines_of_its_rows() {
    let op = Operator::of(1);
    op.create("holds");
    for row in ["a/1 stays", "a/2 later --ttl 1h", "a/3 soon --ttl 4s", "b other"] {
        op.run(&format!("tables put holds {row}"));
    }
    op.run("backup create saved");
    op.run("backup restore saved --table holds --as old");
    wait_for("the restored row to expire", TIMEOUT, || {
        let values = op.run("tables scan old --prefix a/ --reverse --values-only");
        (values == "later\nstays\n").then_some(())
    });
}
