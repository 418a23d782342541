//! Optuna and Keycloak, whose tables have grandchildren, give the results of one server after a split.
//!
//! Each runs its step `before`, has its main table split by `synod sql plan`, and runs its step `after`.

use std::path::Path;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use synod_testkit::clients::{libraries, program, required};
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, wait_for};
use tempfile::TempDir;

use crate::sql_support::{DATABASE, Deployment, PASSWORD, Server, USER};

#[test]
fn optuna_runs_after_its_studies_are_split() {
    let python = libraries("optuna/bin/python");
    let Some(python) = required("optuna", python.exists().then_some(python)) else { return };
    compare("studies", &["trials", "trial_params", "trial_values"], &|address, split| {
        let url = format!("mysql+pymysql://{USER}:{PASSWORD}@{address}/{DATABASE}");
        run_steps(&python, "optuna_client.py", &url, split)
    });
}

#[test]
fn keycloak_keeps_running_while_its_users_are_split() {
    let script = libraries("keycloak/bin/kc.sh");
    let Some(script) = required("keycloak", script.exists().then_some(script)) else { return };
    compare("USER_ENTITY", &["CREDENTIAL", "USER_CONSENT_CLIENT_SCOPE"], &|address, split| {
        let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(1));
        let mut command = Command::new(&script);
        command.args(KEYCLOAK_OPTIONS.split(' ')).args([
            format!("--db-url=jdbc:mariadb://{address}/{DATABASE}"),
            format!("--db-username={USER}"),
            format!("--db-password={PASSWORD}"),
            format!("--http-port={}", ports.number(0)),
        ]);
        let mut server = Process::start("keycloak", &mut command, folder.path());
        wait_for("Keycloak", 20 * TIMEOUT, || {
            assert!(server.is_running(), "Keycloak has exited");
            server.stdout().contains("Listening on").then_some(())
        });
        let url = format!("http://{}", ports.address(0));
        let output = run_steps(Path::new("python3"), "keycloak_client.py", &url, split);
        // The script passes this signal on to Java, which would outlive a kill.
        kill_process(Pid::from_raw(server.id() as i32).unwrap(), Signal::TERM).unwrap();
        server.wait(3 * TIMEOUT);
        output
    });
}

/// It takes an address, and what to do between its steps. It returns what it has printed.
type Application<'a> = dyn Fn(&str, &dyn Fn()) -> String + 'a;

/// The `children` must have rows on both shards in the end.
fn compare(table: &str, children: &[&str], application: &Application<'_>) {
    let server = Server::start().expect("a database server is installed");
    server.create_database(DATABASE);
    let expected = application(&server.address(), &|| {});
    let deployment = Deployment::start(1, 2, 2).unwrap();
    let (mut one, mut routed) = (server.connect(DATABASE), deployment.connect());
    let split = || eprintln!("{}", deployment.sql(&["plan", table, "--apply"]));
    assert_eq!(application(&deployment.routers.addresses[0], &split), expected);
    // Keycloak's administrator logs in again each minute, so the number of its sessions depends on the speed.
    let tables = one.rows("SHOW TABLES").concat();
    for table in tables.iter().filter(|name| !name.ends_with("_SESSION")) {
        let count = format!("SELECT COUNT(*) FROM `{table}`");
        assert_eq!(routed.number(&count), one.number(&count), "{table}");
    }
    for table in children.iter().chain([&table]) {
        let count = format!("SELECT COUNT(*) FROM `{table}`");
        let parts = [0, 1].map(|shard| deployment.shard(shard).number(&count));
        assert!(
            !parts.contains(&0) && parts[0] + parts[1] == one.number(&count),
            "{table}: {parts:?}"
        );
    }
}

fn run_steps(python: &Path, file: &str, url: &str, between: &dyn Fn()) -> String {
    let folder = TempDir::new().unwrap();
    let run = |step: &str| {
        let mut command = Command::new(python);
        command.arg(program(&format!("python/{file}"))).args([url, step]);
        let mut process = Process::start(step, &mut command, folder.path());
        assert!(process.wait(20 * TIMEOUT).success(), "{command:?}");
        process.stdout()
    };
    let before = run("before");
    between();
    before + &run("after")
}

/// These keep it on loopback. Its use of the database has the defaults.
const KEYCLOAK_OPTIONS: &str = "start --optimized --http-enabled=true --http-host=127.0.0.1 \
    --hostname-strict=false --cache=local --bootstrap-admin-username=admin --bootstrap-admin-password=admin";
