//! Nodes whose wall clocks are weeks wrong, through libfaketime.

use std::fs;
use std::time::UNIX_EPOCH;

use synod::backup::Location;
use synod_resp::Reply;
use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::port::Ports;
use synod_testkit::redis::{Client, text};
use synod_testkit::{TIMEOUT, http, leave_out, synod, wait_for};
use tempfile::TempDir;

const DAY_SECONDS: i64 = 86_400;

/// The wall clock of the processes that run in `wrapper`.
struct FakeClock {
    wrapper: Vec<String>,
    folder: TempDir,
}

impl FakeClock {
    fn new(days: i64) -> Option<Self> {
        let directories = fs::read_dir("/usr/lib").into_iter().flatten().flatten();
        let mut paths = directories.map(|one| one.path().join("faketime/libfaketimeMT.so.1"));
        let Some(library) = paths.find(|path| path.exists()) else {
            leave_out("libfaketime is not installed", "SYNOD_TEST_REQUIRE_CLIENTS");
            return None;
        };
        let folder = TempDir::new().unwrap();
        let line = format!(
            "env LD_PRELOAD={} FAKETIME_TIMESTAMP_FILE={}/offset FAKETIME_CACHE_DURATION=1 \
             FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_FORCE_MONOTONIC_FIX=0",
            library.display(),
            folder.path().display()
        );
        let clock = FakeClock { wrapper: line.split(' ').map(String::from).collect(), folder };
        clock.set(days);
        Some(clock)
    }

    fn set(&self, days: i64) {
        let [new, path] = ["new", "offset"].map(|name| self.folder.path().join(name));
        fs::write(&new, format!("{days:+}d\n")).unwrap();
        fs::rename(new, path).unwrap();
    }
}

/// Whether the command succeeded, its standard output and its standard error.
fn attempt(node: &Node, line: &str) -> (bool, String, String) {
    let mut command = synod(&Vec::from_iter(line.split_whitespace()));
    let output = command.env("SYNOD_ENDPOINTS", node.client()).output().unwrap();
    let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    (output.status.success(), out, err)
}

fn run(node: &Node, line: &str) -> String {
    let (is_success, out, err) = attempt(node, line);
    assert!(is_success, "{line}: {err}");
    out
}

fn produce(node: &Node, topic: &str, partitions: usize) {
    for index in 0..partitions {
        run(node, &format!("topics produce {topic} value --partition {index}"));
    }
}

fn wait_until_empty(node: &Node, topic: &str) {
    wait_for("retention", TIMEOUT, || {
        let (is_success, out, _) = attempt(node, &format!("topics consume {topic}"));
        (is_success && out.is_empty()).then_some(())
    });
}

fn offset_days(node: &Node) -> Option<i64> {
    let (_, page) = http::get(&node.client(), "/metrics")?;
    let value = page.lines().find_map(|line| line.strip_prefix("synod_clock_offset_seconds "))?;
    Some((value.parse::<f64>().unwrap() / DAY_SECONDS as f64).round() as i64)
}

#[track_caller]
fn assert_is_now(time_ms: u64) {
    let now_ms = UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    assert!(now_ms.abs_diff(time_ms) < 600_000, "{time_ms} at {now_ms}");
}

#[test]
fn a_member_with_a_wrong_clock_is_reported_and_neither_expires_nor_stamps_by_it() {
    let Some(clock) = FakeClock::new(30) else { return };
    let ports = Ports::claim(3);
    let mut cluster = Cluster::start_adjusted(3, &[], |number, node| {
        node.arguments.push(format!("--listen-redis={}", ports.address(number as u16)));
        if number == 2 {
            node.wrapper = clock.wrapper.clone();
        }
    });
    let (node, backups) = (&cluster.nodes[2], cluster.folder().join("backups"));
    run(node, "topics create orders --partitions 3");
    run(node, "topics create short --partitions 3 --config retention.ms=1");
    run(node, "table create redis --slots 3");
    produce(node, "orders", 3);
    let mut redis = Client::connect(ports.number(2));
    let keys = Vec::from_iter((0..20).map(|number| format!("key{number}")));
    for key in &keys {
        assert_eq!(redis.call_until_executed(&["SET", key, "v", "EX", "3600"]), Reply::OK);
    }

    for (days, side) in [(30, "ahead of"), (-20, "behind")] {
        clock.set(days);
        wait_for("the metric", TIMEOUT, || (offset_days(node)? == days).then_some(()));
        // Retention still runs, on every node.
        produce(node, "short", 3);
        wait_until_empty(node, "short");
        assert_eq!(run(node, "topics consume orders").lines().count(), 3);
        for key in &keys {
            let left = redis.call_until_executed(&["TTL", key]);
            assert!(matches!(left, Reply::Int(3000..=3601)), "{left:?}");
            let id = redis.call_until_executed(&["XADD", &format!("{key}/{days}"), "*", "f", "v"]);
            assert_is_now(text(&id).split_once('-').unwrap().0.parse().unwrap());
        }
        let uuid = text(&redis.ask("SYNOD.ID UUID")).replace('-', "");
        assert_is_now(u64::from_str_radix(&uuid[..12], 16).unwrap());
        run(node, &format!("backup create {}", backups.display()));
        assert_is_now(Location::open_backup(backups.to_str().unwrap()).unwrap().0.manifest.time_ms);
        let found = wait_for("the alert", TIMEOUT, || {
            Some(attempt(node, "doctor").1).filter(|found| found.contains("member-clock"))
        });
        assert!(found.contains("The clock of n3 is") && found.contains(side), "{found}");
        assert_eq!(found.matches("The clock of").count(), 1, "{found}");
    }

    clock.set(0);
    wait_for("the end of the alert", TIMEOUT, || {
        (!attempt(node, "doctor").1.contains("clock")).then_some(())
    });
    let log = cluster.nodes[2].process().stderr();
    assert!(log.contains("ahead of the cluster time"), "{log}");
}

#[test]
fn restoring_an_old_backup_warns_about_retention_and_can_keep_the_records() {
    let Some(clock) = FakeClock::new(30) else { return };
    let cluster = Cluster::start(1);
    let (old, backups) = (&cluster.nodes[0], cluster.folder().join("backups"));
    run(old, "topics create orders");
    run(old, "topics create ledger --retention forever");
    produce(old, "orders", 1);
    run(old, &format!("backup create {}", backups.display()));
    let restore = |name: &str, days: i64, flag: &str| {
        let node = Node::new(name, cluster.folder());
        let time = UNIX_EPOCH.elapsed().unwrap().as_secs() as i64 + days * DAY_SECONDS;
        let line = format!(
            "backup restore {} --data {} --name {name} --initial-cluster {name}={} --restore-time {time} {flag}",
            backups.display(),
            node.data().display(),
            node.peer()
        );
        let (is_success, _, warnings) = attempt(&node, &line);
        assert!(is_success && !warnings.contains("ledger"), "{warnings}");
        (node, warnings)
    };
    assert!(!restore("fresh", 0, "").1.contains("retention"));
    let (mut emptied, warnings) = restore("emptied", 30, "");
    assert!(warnings.contains("will delete all records of topic orders"), "{warnings}");
    assert!(warnings.contains("--keep-records"), "{warnings}");
    let (mut kept, _) = restore("kept", 30, "--keep-records");
    for node in [&mut emptied, &mut kept] {
        node.wrapper = clock.wrapper.clone();
        node.start();
        node.wait_ready();
    }
    run(&kept, "topics create short");
    produce(&kept, "short", 1);
    wait_until_empty(&emptied, "orders");
    wait_until_empty(&kept, "short");
    assert_eq!(run(&kept, "topics consume orders"), "value\n");
}

#[test]
fn a_jump_of_a_single_nodes_clock_expires_no_object_early() {
    let Some(clock) = FakeClock::new(0) else { return };
    let ports = Ports::claim(1);
    let mut cluster = Cluster::start_adjusted(1, &[], |_, node| {
        node.arguments.push(format!("--listen-s3={}", ports.address(0)));
        node.wrapper = clock.wrapper.clone();
    });
    let send = |method: &str, path: &str, body: &str, status: u16| {
        wait_for(path, TIMEOUT, || {
            http::send(&ports.address(0), method, path, body).filter(|answer| answer.0 == status)
        });
    };
    let restart = |node: &mut Node, days: i64| {
        node.kill();
        clock.set(days);
        node.start();
        node.wait_ready();
    };
    let in_20_days = UNIX_EPOCH.elapsed().unwrap().as_secs() as i64 + 20 * DAY_SECONDS;
    let date = chrono::DateTime::from_timestamp(in_20_days, 0).unwrap().date_naive();
    let rules = &format!(
        "<LifecycleConfiguration>\
         <Rule><Status>Enabled</Status><Expiration><Days>7</Days></Expiration></Rule>\
         <Rule><Status>Enabled</Status><Prefix>y</Prefix>\
         <Expiration><Date>{date}T00:00:00Z</Date></Expiration></Rule>\
         <Rule><Status>Enabled</Status><Prefix>z</Prefix>\
         <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>"
    );
    let (node, paths) = (&mut cluster.nodes[0], ["/logs/first", "/logs/written-while-behind"]);
    for path in ["/logs", paths[0], "/logs/y"] {
        send("PUT", path, "", 200);
    }
    send("PUT", "/logs?lifecycle", rules, 200);
    restart(node, -30);
    send("PUT", paths[1], "", 200);
    restart(node, 30);
    send("PUT", "/logs/z", "", 200);
    send("PUT", "/logs?lifecycle", rules, 200);
    // A scan has passed the other objects when it deletes `z`.
    send("GET", "/logs/z", "", 404);
    send("GET", "/logs/y", "", 200);
    paths.iter().for_each(|path| send("GET", path, "", 200));
    let (_, findings, _) = attempt(node, "doctor");
    assert!(findings.contains("Objects in bucket logs may expire"), "{findings}");

    // The remedy that `doctor` names makes the jump count toward a date, but never toward an age.
    send("DELETE", "/logs?lifecycle", "", 204);
    send("PUT", "/logs?lifecycle", rules, 200);
    send("GET", "/logs/y", "", 404);
    paths.iter().for_each(|path| send("GET", path, "", 200));
}
