//! Counters, ids, locks and tasks from the command line and over HTTP, as people use them.

use std::io::Write;
use std::process::Stdio;
use std::time::Duration;

use serde_json::{Value, json};
use synod_testkit::cluster::Cluster;
use synod_testkit::http::send;
use synod_testkit::{TIMEOUT, synod, wait_for};

/// A node, and a way to run commands on it.
struct Fixture {
    cluster: Cluster,
}

impl Fixture {
    fn open() -> Fixture {
        Fixture { cluster: Cluster::start(1) }
    }

    fn command(&self, line: &str) -> std::process::Command {
        let mut command = synod(&line.split(' ').collect::<Vec<_>>());
        command.env("SYNOD_ENDPOINTS", self.cluster.endpoints());
        command
    }

    /// Exit code, and what it printed.
    fn run(&self, line: &str) -> (i32, String) {
        let output = self.command(line).output().unwrap();
        let printed = [output.stdout, output.stderr].concat();
        (output.status.code().unwrap(), String::from_utf8(printed).unwrap())
    }

    #[track_caller]
    fn succeed(&self, line: &str) -> String {
        let (code, printed) = self.run(line);
        assert_eq!(code, 0, "{line}: {printed}");
        printed.trim_end().to_owned()
    }

    fn ask(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let address = &self.cluster.clients()[0];
        let (status, answer) =
            send(address, method, &format!("/synod/v1/{path}"), &body.to_string()).unwrap();
        (status, serde_json::from_str(&answer).unwrap())
    }
}

#[test]
fn counters_count_and_keep_their_bounds() {
    let fixture = Fixture::open();
    assert_eq!(fixture.succeed("counter add visitors"), "1");
    assert_eq!(fixture.succeed("counter add visitors 4"), "5");
    assert_eq!(fixture.succeed("counter add visitors -2 --at-least 3"), "3");
    let (code, why) = fixture.run("counter add visitors -1 --at-least 3");
    assert!(code == 1 && why.contains("the value is 3"), "{why}");
    for _ in 0..2 {
        assert_eq!(fixture.succeed("counter add visitors 10 --once a --at-most 13"), "13");
        let (status, answer) =
            fixture.ask("POST", "counters/visitors", json!({ "add": 1, "once": "b" }));
        assert_eq!((status, answer), (200, json!({ "value": 14 })));
    }
    assert_eq!(fixture.ask("POST", "counters/visitors", json!({ "add": 1, "at_most": 14 })).0, 409);
    assert_eq!(
        fixture.ask("POST", "counters/visitors", json!({ "replace": 14, "with": 1 })).0,
        200
    );
    assert_eq!(fixture.ask("POST", "counters/visitors", json!({ "plus": 1 })).0, 400);
    assert_eq!(fixture.succeed("counter get visitors"), "1");
    assert_eq!(fixture.succeed("counter wait visitors 1"), "1");
}

#[test]
fn ids_differ_wherever_they_come_from() {
    let fixture = Fixture::open();
    let mut ids: Vec<i64> = Vec::new();
    for _ in 0..3 {
        ids.extend(fixture.succeed("id next -n 500").lines().map(|id| id.parse::<i64>().unwrap()));
        let (_, answer) = fixture.ask("POST", "ids", json!({ "count": 500 }));
        let answer = answer["ids"].as_array().unwrap().clone();
        ids.extend(answer.iter().map(|id| id.as_str().unwrap().parse::<i64>().unwrap()));
    }
    let printed = fixture.succeed(&format!("id decode {}", ids[0]));
    assert!(printed.contains("machine") && printed.starts_with("20"), "{printed}");
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 3_000);
    let uuids = fixture.succeed("id next -n 2 --kind uuid");
    assert!(uuids.lines().all(|uuid| uuid.len() == 36 && uuid.as_bytes()[14] == b'7'), "{uuids}");
    assert_eq!(fixture.run("id decode -- -1").0, 2);
}

#[test]
fn a_lock_is_tried_shared_and_fences_what_is_written() {
    let fixture = Fixture::open();
    let (status, held) = fixture.ask("POST", "locks/table", json!({ "ttl": 60 }));
    assert_eq!(status, 200, "{held}");
    let (code, why) = fixture.run("lock table --try true");
    assert!(code == 1 && why.contains("held by another client"), "{why}");
    assert_eq!(fixture.ask("POST", "locks/table", json!({ "wait": 1 })).0, 409);
    assert_eq!(fixture.ask("PUT", "locks/table", json!({ "lease": held["lease"] })).0, 200);
    let stale = json!({ "lease": held["lease"], "token": 1 });
    assert_eq!(fixture.ask("DELETE", "locks/table", stale).0, 409, "it is not this one's");

    // What its owner writes is refused once it is lost.
    let put = |value: &str| {
        let mut put = fixture.command(&format!("put row {value} --fenced"));
        put.env("SYNOD_LOCK_KEY", held["key"].as_str().unwrap());
        put.env("SYNOD_LOCK_TOKEN", held["token"].to_string());
        put.output().unwrap().status.code().unwrap()
    };
    assert_eq!(put("early"), 0);
    let own = json!({ "lease": held["lease"], "token": held["token"] });
    assert_eq!(fixture.ask("DELETE", "locks/table", own).0, 200);
    assert_eq!((put("late"), fixture.succeed("get row --values-only")), (1, "early".into()));
    assert_eq!(fixture.run("put row x --fenced").0, 2);

    let (_, reader) = fixture.ask("POST", "locks/table", json!({ "shared": true }));
    assert!(reader["token"].is_i64());
    assert_eq!(fixture.succeed("lock table --shared --try echo in"), "in");
    assert_eq!(fixture.run("lock table --try true").0, 1);
}

#[test]
fn tasks_are_done_by_commands_and_over_http() {
    let fixture = Fixture::open();
    let mut submit = fixture.command("tasks submit mails -");
    let mut submit = submit.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let lines = "ann\r\n\nbob\nfails\n";
    submit.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    assert!(submit.wait().unwrap().success());
    let (status, answer) =
        fixture.ask("POST", "tasks/mails", json!({ "payload": "eve", "id": "last" }));
    assert_eq!((status, &answer), (200, &json!({ "id": "last", "duplicate": false })));
    assert!(fixture.succeed("tasks status mails").contains("ready    4"));

    // Somebody without a worker takes one and has it fail.
    let (_, taken) = fixture.ask("POST", "tasks/mails/take", json!({ "seconds": 60 }));
    assert_eq!((&taken["payload"], &taken["attempt"]), (&json!("ann"), &json!(1)));
    let path = format!("tasks/mails/{}", taken["id"].as_str().unwrap());
    assert_eq!(fixture.ask("PUT", &path, json!({ "lease": "1" })).0, 409);
    let failed = json!({ "lease": taken["lease"], "error": "no paper" });
    assert_eq!(fixture.ask("PUT", &path, failed).0, 200);

    let folder = fixture.cluster.folder().join("sent");
    std::fs::create_dir(&folder).unwrap();
    let mut work = fixture.command("work mails --slots 2 --");
    let script = r#"read who; test "$who" != fails && echo "$SYNOD_TASK_ATTEMPT" > "$1/$who""#;
    let mut work = work.args(["sh", "-c", script, "sh"]).arg(&folder).spawn().unwrap();
    wait_for("three mails to be sent", TIMEOUT, || {
        let sent = ["ann", "bob", "eve"].map(|who| std::fs::read_to_string(folder.join(who)).ok());
        (sent.iter().all(|sent| sent.as_deref().is_some_and(|sent| !sent.is_empty()))).then_some(())
    });
    assert_eq!(std::fs::read_to_string(folder.join("ann")).unwrap(), "2\n");
    wait_for("the last one to fail", TIMEOUT, || {
        std::thread::sleep(Duration::from_millis(100));
        fixture.succeed("tasks list mails --state later").contains("exit code 1").then_some(())
    });
    rustix::process::kill_process(
        rustix::process::Pid::from_child(&work),
        rustix::process::Signal::INT,
    )
    .unwrap();
    assert!(work.wait().unwrap().success(), "it ends when it is asked to");

    let mut cron = fixture.command("tasks cron mails nightly");
    let cron = cron.args(["0 3 * * *", "all"]).output().unwrap();
    assert!(String::from_utf8(cron.stdout).unwrap().contains("T03:00:00"));
    assert_eq!(fixture.run("tasks cron mails nightly nonsense all").0, 2);
    assert_eq!(fixture.run("tasks cancel mails nobody").0, 1);
}
