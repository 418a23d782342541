//! What scripts see of tasks: exit codes, permanent failures, and the machine's time zones.

use std::fs;

use serde_json::Value;
use synod_testkit::cluster::Cluster;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, binary, synod, wait_for};
use tempfile::TempDir;

/// Runs a script in which `synod` reaches the cluster, and returns its exit code and output.
fn shell(cluster: &Cluster, script: &str) -> (i32, String) {
    let mut command = std::process::Command::new("sh");
    command.env("SYNOD", binary()).env("SYNOD_ENDPOINTS", cluster.endpoints());
    let output = command.args(["-c", &format!("synod() {{ \"$SYNOD\" \"$@\"; }}; {script}")]);
    let output = output.output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

fn describe_when_dead(cluster: &Cluster, id: &str) -> Value {
    wait_for("a dead task", TIMEOUT, || {
        let (_, output) = shell(cluster, &format!("synod tasks describe q {id} --json"));
        let task: Value = output.parse().unwrap();
        assert_ne!(task["state"], "succeeded");
        (task["state"] == "dead").then_some(task)
    })
}

#[test]
fn a_false_condition_fails_its_step_and_an_exit_code_can_end_the_retries() {
    let cluster = Cluster::start(1);
    let setup = "synod tables create stock && synod tasks submit q 2 --id order --backoff 0s";
    assert_eq!(shell(&cluster, setup).0, 0);
    for (command, input) in
        [("tables txn stock", "add lamp -2 at-least 0"), ("txn", "mod(\"k\") > \"0\"")]
    {
        for (flag, code) in [("", 0), ("--exit-code", 3)] {
            let script = format!("echo '{input}' | synod {command} {flag}");
            assert_eq!(shell(&cluster, &script), (code, "FAILURE\n".into()), "{script}");
        }
    }
    assert_eq!(shell(&cluster, "echo 'get lamp' | synod tables txn stock --exit-code").0, 0);
    let step = "\"$SYNOD\" tables txn stock <<END
        add lamp -2 at-least 0
        finish $SYNOD_TASK_QUEUE $SYNOD_TASK_ID $SYNOD_TASK_ATTEMPT $SYNOD_TASK_DUE_MS\nEND";
    let mut worker = synod(&["work", "q", "--no-retry-on", "65,3", "--", "sh", "-c", step]);
    let folder = TempDir::new().unwrap();
    worker.env("SYNOD", binary()).env("SYNOD_ENDPOINTS", cluster.endpoints());
    let _worker = Process::start("worker", &mut worker, folder.path());
    let task = describe_when_dead(&cluster, "order");
    assert_eq!((&task["begun"], &task["attempts"]), (&1.into(), &5.into()));
    assert!(task["error"].as_str().unwrap().starts_with("exit code 3: the condition"), "{task}");
}

#[test]
fn a_restored_task_can_finish_in_a_step_although_its_original_has() {
    let (cluster, folder) = (Cluster::start(1), TempDir::new().unwrap());
    let backup = folder.path().join("backup").display().to_string();
    let setup =
        format!("synod tables create t && synod tasks submit q x && synod backups create {backup}");
    assert_eq!(shell(&cluster, &setup).0, 0);
    let step = "\"$SYNOD\" tables txn t <<END
        add runs 1
        finish $SYNOD_TASK_QUEUE $SYNOD_TASK_ID $SYNOD_TASK_ATTEMPT $SYNOD_TASK_DUE_MS\nEND";
    let mut worker = synod(&["work", "q", "--", "sh", "-c", step]);
    worker.env("SYNOD", binary()).env("SYNOD_ENDPOINTS", cluster.endpoints());
    let _worker = Process::start("worker", &mut worker, folder.path());
    for runs in 1..=3 {
        if runs > 1 {
            assert_eq!(shell(&cluster, &format!("synod backups restore {backup} --queue q")).0, 0);
        }
        wait_for("the step, and the end of its task", TIMEOUT, || {
            let has_run = shell(&cluster, "synod tables get t runs").1 == format!("runs\n{runs}\n");
            let counts = shell(&cluster, "synod tasks status q --json").1.parse::<Value>().unwrap();
            (has_run && counts["running"] == 0).then_some(())
        });
    }
}

#[test]
fn a_schedule_uses_the_rules_of_the_machine() {
    let (cluster, zones) = (Cluster::start(1), TempDir::new().unwrap());
    // A TZif file with one local time, five hours ahead of UTC.
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let block = [b"TZif2", &[0; 15][..], &counts, &18_000_i32.to_be_bytes(), b"\0\0NEW\0"].concat();
    fs::create_dir(zones.path().join("Asia")).unwrap();
    fs::write(zones.path().join("Asia/Tokyo"), [&block[..], &block, b"\nNEW-5\n"].concat())
        .unwrap();
    for (zone, expected) in [("Asia/Tokyo", "T04:00:00"), ("Asia/Seoul", "T00:00:00")] {
        let directory = zones.path().display();
        let script = format!(
            "export TZDIR='{directory}'; synod tasks cron q c '0 9 * * *' x --time-zone {zone}"
        );
        let (_, output) = shell(&cluster, &script);
        assert!(output.contains(expected), "{zone}: {output}");
    }
}

#[test]
fn a_row_keeps_its_deadline_in_an_update_an_export_and_an_import() {
    let cluster = Cluster::start(1);
    let run = |script: &str| {
        let (code, output) = shell(&cluster, &format!("set -e; {script}"));
        assert_eq!(code, 0, "{script}");
        output
    };
    run("synod tables create old --partitions 2; synod tables create new --partitions 3");
    run("synod tables put old permanent 1; synod tables put old session 1 --ttl 1h");
    let deadline = |table: &str, key: &str| {
        let row = run(&format!("synod tables get {table} {key} --deadline --json"));
        row.parse::<Value>().unwrap()["deadline_ms"].as_u64()
    };
    let expected = deadline("old", "session").unwrap();
    run("printf 'put session 2 keep-ttl\\nput permanent 2 keep-ttl' | synod tables txn old");
    for flag in ["", "--stale"] {
        run("synod tables put new session 0; synod tables put new permanent 0 --ttl 1h");
        assert_eq!(
            run(&format!("synod tables export old {flag} | synod tables import new")),
            "2 rows imported\n"
        );
        assert_eq!(
            [deadline("new", "session"), deadline("new", "permanent")],
            [Some(expected), None]
        );
    }
    assert_eq!(run("synod tables get new permanent --deadline"), "permanent\n2\nnever\n");
    let past =
        r#"echo '{"key":"session","value":"3","deadline_ms":1}' | synod tables import new 2>&1"#;
    assert!(run(past).contains("1 row expired at once"));
    assert_eq!(run("synod tables get new session"), "");
    let (code, output) = shell(&cluster, &past.replace(":1}", ":253402300799000}"));
    assert!(code == 1 && output.contains("more than 100 years away"), "{output}");
}
