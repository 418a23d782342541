//! Programs that use MySQL's real clients, in `clients/`, each on two shards of its own.
//!
//! A program is called with `PORT USER PASSWORD`, with authentication enabled. It creates and uses `users`,
//! which is sharded by `id % 2`, and `orders`, which follows it by `user_id`. `countries` is copied.
//! The programs keep their foreign keys, and have no setting or statement that is there for the router.
//!
//! A test whose client is missing is reported as skipped, unless SYNOD_TEST_REQUIRE_CLIENTS=1.

use std::process::Command;

use synod_testkit::clients::{build_go, libraries, node, program, python, script, works};
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, leave_out};

use crate::sql_support::{DATABASE, Deployment};

#[test]
fn the_mariadb_client_works_and_a_dump_reloads() {
    let is_installed = works("mysqldump", &["--version"]);
    check("mysqldump", is_installed.then(|| script("bash", "mariadb.sh")));
}

#[test]
fn sqlalchemy_works() {
    check("SQLAlchemy", python("sqlalchemy", "python/sqlalchemy_client.py"));
}

#[test]
fn django_migrates_and_serves_auth_and_admin() {
    let rules = [
        "copy auth_group auth_permission django_content_type",
        "shard auth_user --by id%2 --with auth_user_groups.user_id \
         --with auth_user_user_permissions.user_id --with django_admin_log.user_id",
        "shard django_session --by hash(session_key)",
    ];
    let django = python("django", "python/django_client.py");
    let Some(deployment) = check_with("Django", django, &rules) else { return };
    assert_eq!(count_placed_rows(&deployment, "auth_user", "id"), [1, 2]);
    assert_eq!(count_placed_rows(&deployment, "django_admin_log", "user_id"), [1, 9]);
}

#[test]
fn gorm_works() {
    check("GORM", build_go("gorm.io/gorm", "sql-go").map(Command::new));
}

#[test]
fn both_node_drivers_work() {
    check("mysql2", node("mysql2", "node/sql_client.js"));
}

#[test]
fn both_jdbc_drivers_work() {
    let (jars, mut java) = (libraries("sql-java"), Command::new("java"));
    // The optimizing compiler costs more CPU than it saves in so short a run.
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dfile.encoding=UTF-8"]);
    java.arg("-cp").arg(jars.join("*")).arg(program("sql-java/Client.java"));
    check("JDBC", jars.join("filled-by").exists().then_some(java));
}

#[test]
fn sysbench_prepares_its_table_and_runs_transactions() {
    if !works("sysbench", &["--version"]) {
        return skip("sysbench");
    }
    let Some(deployment) = deploy(&["shard sbtest1 --by id%2"]) else { return };
    let options = format!(
        "oltp_read_write --mysql-host=127.0.0.1 --mysql-port={} --mysql-db={DATABASE} \
         --mysql-user={USER} --mysql-password={PASSWORD} --table-size=5000 --rand-type=uniform \
         --threads=2 --events=50 --time=0",
        port(&deployment)
    );
    for step in ["prepare", "--db-ps-mode=auto run", "--db-ps-mode=disable run"] {
        run(&deployment, Command::new("sysbench").args(options.split(' ')).args(step.split(' ')));
        assert_eq!(count_placed_rows(&deployment, "sbtest1", "id"), [2500, 2500]);
    }
}

fn check(name: &str, command: Option<Command>) {
    check_with(name, command, &[]);
}

/// `None` if the test is skipped.
fn check_with(name: &str, command: Option<Command>, more_rules: &[&str]) -> Option<Deployment> {
    let Some(mut command) = command else {
        skip(name);
        return None;
    };
    let rules = ["shard users --by id%2 --with orders.user_id", "copy countries"];
    let deployment = deploy(&[&rules, more_rules].concat())?;
    command.args([port(&deployment), USER, PASSWORD]).env("PYTHONDONTWRITEBYTECODE", "1");
    run(&deployment, &mut command);
    for (table, key) in [("users", "id"), ("orders", "user_id")] {
        assert!(!count_placed_rows(&deployment, table, key).contains(&0), "{table}");
    }
    for shard in 0..2 {
        let definition = deployment.shard(shard).text("SHOW CREATE TABLE orders");
        assert!(definition.contains("REFERENCES `users`"), "{definition}");
    }
    Some(deployment)
}

fn skip(name: &str) {
    leave_out(&format!("{name} (`.ci/install sql`)"), "SYNOD_TEST_REQUIRE_CLIENTS");
}

/// Runs these `synod sql` commands and enables authentication.
fn deploy(commands: &[&str]) -> Option<Deployment> {
    let deployment = Deployment::start(1, 2, 2)?;
    for command in commands {
        deployment.sql(&Vec::from_iter(command.split(' ')));
    }
    let etcdctl = Etcdctl::find(&deployment.routers.cluster.endpoints())?;
    for line in [
        "user add root:r",
        "user grant-role root root",
        "role add sql",
        "role grant-permission sql readwrite synod/sql-access",
        &format!("user add {USER}:{PASSWORD}"),
        &format!("user grant-role {USER} sql"),
        "auth enable",
    ] {
        etcdctl.run(&Vec::from_iter(line.split(' ')));
    }
    Some(deployment)
}

fn port(deployment: &Deployment) -> &str {
    deployment.routers.addresses[0].rsplit_once(':').unwrap().1
}

fn run(deployment: &Deployment, command: &mut Command) {
    let folder = deployment.routers.cluster.folder();
    let mut client = Process::start("client", command.current_dir(folder), folder);
    assert!(client.wait(5 * TIMEOUT).success());
}

/// The number of rows on each shard. Checks that they belong there, and that the definitions are equal.
fn count_placed_rows(deployment: &Deployment, table: &str, key: &str) -> [i64; 2] {
    let mut shards = [0, 1].map(|shard| deployment.shard(shard));
    let describe = format!("DESCRIBE {table}");
    assert_eq!(shards[0].rows(&describe), shards[1].rows(&describe));
    [0, 1].map(|shard| {
        let misplaced = format!("SELECT {key} FROM {table} WHERE {key} % 2 <> {shard}");
        assert_eq!(shards[shard].text(misplaced), "", "{table} on shard {shard}");
        shards[shard].number(format!("SELECT COUNT(*) FROM {table}"))
    })
}

const USER: &str = "ann";
/// Longer than the 20 bytes of salt that it is mixed with.
const PASSWORD: &str = "correct-horse-battery-staple";
