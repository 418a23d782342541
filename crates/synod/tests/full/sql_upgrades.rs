//! Gitea and MLflow upgrade their split tables themselves, and end with the same rows as on one server.
//!
//! The old version fills a database, of which Synod gets a copy. The new version upgrades both and uses them.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::SystemTime;

use synod_testkit::TIMEOUT;
use synod_testkit::clients::{libraries, program, required};
use synod_testkit::process::Process;
use tempfile::TempDir;

use crate::sql_support::{Client, DATABASE, Deployment, PASSWORD, Server, USER};

#[test]
fn gitea_upgrades_and_rebuilds_its_split_tables() {
    let commands = [
        "shard issue --by id%2 --with comment.issue_id --with issue_label.issue_id \
         --with issue_user.issue_id --with reaction.issue_id --with issue_content_history.issue_id",
        "shard repository --by id%2 --with action.repo_id --with label.repo_id --with repo_unit.repo_id \
         --with milestone.repo_id --with notification.repo_id --with hook_task.id --copy user",
    ];
    compare("gitea", &commands, &["issue", "comment", "action", "repository", "repo_unit"]);
}

#[test]
fn mlflow_upgrades_its_split_tables() {
    let commands =
        ["plan runs --apply", "plan trace_info --apply", "plan registered_models --apply"];
    compare("mlflow", &commands, &["metrics", "latest_metrics", "params", "tags", "trace_info"]);
}

/// Each shard must have some of the rows of the `split` tables in the end.
fn compare(name: &str, commands: &[&str], split: &[&str]) {
    let is_installed = libraries(&format!("{name}-old")).join("bin").exists();
    let Some(server) = required(name, is_installed.then(Server::start).flatten()) else { return };
    let (deployment, folder) = (Deployment::start(1, 2, 2).unwrap(), TempDir::new().unwrap());
    let sides = [(server.address(), "plain"), (deployment.routers.addresses[0].clone(), "split")]
        .map(|(address, files)| (address, folder.path().join(files)));
    let [(plain, plain_files), (_, split_files)] = &sides;
    server.create_database(DATABASE);
    std::fs::create_dir(plain_files).unwrap();
    run(name, plain, plain_files, "fill");
    assert!(
        Command::new("cp").arg("-R").args([plain_files, split_files]).status().unwrap().success()
    );
    let mut dump = client("mariadb-dump", plain).stdout(Stdio::piped()).spawn().unwrap();
    let mut load = client("mariadb", &deployment.servers[0].address());
    assert!(load.stdin(dump.stdout.take().unwrap()).status().unwrap().success());
    assert!(dump.wait().unwrap().success());
    let (mut one, mut routed) = (server.connect(DATABASE), deployment.connect());
    for command in commands {
        deployment.sql(&Vec::from_iter(command.split(' ')));
    }

    let started = now();
    for (address, files) in &sides {
        run(name, address, files, "upgrade");
    }
    assert_eq!(routed.rows("SHOW TABLES"), one.rows("SHOW TABLES"));
    for table in one.rows("SHOW TABLES").concat() {
        for sql in [format!("SELECT * FROM `{table}`"), format!("SHOW FULL COLUMNS FROM `{table}`")]
        {
            assert_eq!(rows(&mut routed, &sql, started), rows(&mut one, &sql, started), "{sql}");
        }
    }
    for table in split {
        let count = format!("SELECT COUNT(*) FROM `{table}`");
        let parts = [0, 1].map(|shard| deployment.shard(shard).number(&count));
        assert!(
            !parts.contains(&0) && parts[0] + parts[1] == one.number(&count),
            "{table}: {parts:?}"
        );
    }
    let [expected, actual] = sides.map(|(address, files)| run(name, &address, &files, "use"));
    assert!(!expected.is_empty());
    assert_eq!(actual, expected);
}

/// Sorted, and without the times at which the upgrade has written.
fn rows(client: &mut Client, sql: &str, started: u64) -> Vec<Vec<String>> {
    let mut rows = client.rows(sql);
    for cell in rows.iter_mut().flatten() {
        if cell.parse::<u64>().is_ok_and(|time| (started..=now()).contains(&time)) {
            *cell = "now".to_owned();
        }
    }
    rows.sort();
    rows
}

fn run(name: &str, address: &str, files: &Path, step: &str) -> String {
    let mut command = Command::new(match (name, step) {
        ("mlflow", "fill") => libraries("mlflow-old/bin/python"),
        ("mlflow", _) => libraries("mlflow/bin/python"),
        _ => "python3".into(),
    });
    command.args([program(&format!("python/{name}_upgrade.py")), libraries("")]);
    command.args([port(address), USER, PASSWORD, step]).current_dir(files);
    let mut process = Process::start(step, &mut command, files);
    assert!(process.wait(30 * TIMEOUT).success(), "{command:?}");
    process.stdout()
}

fn client(program: &str, address: &str) -> Command {
    let mut command = Command::new(program);
    command.args(["--no-defaults", "-h", "127.0.0.1", "-P", port(address), "-u", USER, DATABASE]);
    command.env("MYSQL_PWD", PASSWORD);
    command
}

fn port(address: &str) -> &str {
    address.rsplit_once(':').unwrap().1
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()
}
