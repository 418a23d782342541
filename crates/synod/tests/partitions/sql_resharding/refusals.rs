//! A table that cannot be moved correctly stays where it is.

use super::jobs::{assert_cleaned_up, fill, hold, start, wait_for_blocked, wait_for_job};
use crate::sql_support::Deployment;

#[test]
fn a_table_that_cannot_move_is_refused_with_the_reason() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut direct = deployment.shard(0);
    let cases = [
        ("ALTER TABLE $ DROP PRIMARY KEY", "no primary key"),
        ("ALTER TABLE $ ADD f TEXT, DROP PRIMARY KEY, ADD PRIMARY KEY (f(9), id)", "a prefix"),
        ("ALTER TABLE $ ADD e ENUM('a', '😀', 'b')", "U+FFFF"),
        ("ALTER TABLE $ ENGINE = MyISAM", "InnoDB"),
        ("ALTER TABLE $ CHANGE id other INT", "no column `id`"),
        ("CREATE TRIGGER g BEFORE INSERT ON $ FOR EACH ROW SET @a = 1", "trigger `app`.`g`"),
        ("CREATE EVENT e ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM $", "event `app`.`e`"),
        ("CREATE PROCEDURE p() DELETE FROM $", "procedure `app`.`p`"),
        ("CREATE TABLE c (p INT, CONSTRAINT f FOREIGN KEY (p) REFERENCES $ (id))", "key `f`"),
        ("CREATE TABLE app1.$ (id INT)", "shard1 already has another table"),
        ("SET GLOBAL binlog_format = MIXED", "binlog_format=ROW"),
        ("SET GLOBAL binlog_row_image = MINIMAL", "not MIXED, and binlog_row_image=FULL"),
    ];
    for (number, (sql, reason)) in cases.into_iter().enumerate() {
        let table = format!("t{number}");
        direct.execute(format!("CREATE TABLE {table} (id INT PRIMARY KEY)"));
        direct.execute(sql.replace('$', &table));
        let error = deployment.routers.try_sql(&["shard", &table, "--by", "id % 2"]).unwrap_err();
        assert!(error.contains(reason), "{sql}: {error}");
    }
    assert_eq!(deployment.routers.status()["jobs"].to_string(), "[]");
}

#[test]
fn an_abort_or_a_change_that_cannot_be_followed_leaves_the_table_as_it_was() {
    let Some(mut deployment) = Deployment::start(1, 2, 2) else { return };
    let mut client = deployment.connect();
    client.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT)");
    fill(&mut deployment.shard(0), "t", "n, 0", 100);
    let _held = hold(&deployment, 0, "t");
    let increment = |deployment: &Deployment, setting: &str| {
        wait_for_job(deployment, "error", "tried again");
        let mut direct = deployment.shard(0);
        direct.execute(setting);
        direct.execute("UPDATE t SET n = n + 1 WHERE id = 1");
    };

    start(&deployment, "t", "id % 2");
    increment(&deployment, "SET binlog_format = STATEMENT");
    assert!(wait_for_job(&deployment, "state", "failed").to_string().contains("logged as rows"));

    // The job verifies again after it has lost a connection.
    start(&deployment, "t", "id % 2");
    increment(&deployment, "SET sql_log_bin = 0");
    deployment.servers[1].kill();
    deployment.servers[1].restart();
    assert!(wait_for_job(&deployment, "state", "failed").to_string().contains("checksums"));
    assert_cleaned_up(&deployment);

    // Aborted within the pause, and with a target that does not come back.
    let job = start(&deployment, "t", "id % 2");
    wait_for_job(&deployment, "error", "tried again");
    assert!(client.error("ALTER TABLE t ADD c INT").message.contains("is using the table"));
    wait_for_blocked(&deployment, 0, "%RENAME%");
    deployment.servers[1].kill();
    deployment.sql(&["abort", &job]);
    wait_for_job(&deployment, "state", "aborted");
    assert!(deployment.routers.try_sql(&["abort", &job]).unwrap_err().contains("has ended"));
    assert_eq!(client.text("SELECT COUNT(*), SUM(n) FROM t"), "100,2");
    assert_eq!(deployment.routers.status()["tables"].to_string(), "[]");
}

#[test]
fn a_value_that_has_not_arrived_fails_the_job_and_is_kept() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut direct = deployment.shard(0);
    direct.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT, j JSON)");
    direct.execute("INSERT INTO t VALUES (1, 0, JSON_OBJECT('a', JSON_ARRAY(1.5))), (2, 0, NULL)");
    let held = hold(&deployment, 0, "t");
    start(&deployment, "t", "id % 2");
    wait_for_job(&deployment, "error", "tried again");
    direct.execute("SET sql_log_bin = 0");
    direct.execute("UPDATE t SET n = 7 WHERE id = 1");
    drop(held);
    let job = wait_for_job(&deployment, "state", "failed").to_string();
    assert!(job.contains("checksums"), "{job}");
    // A runner that has lost its lease verifies again, and fails before the switch.
    let kept = if job.contains("have moved") { "%0_old" } else { "app" };
    let database = direct.text(format!("SHOW DATABASES LIKE '{kept}'"));
    assert_eq!(direct.number(format!("SELECT SUM(n) FROM {database}.t")), 7);

    // The switch would drop this table, so the job must fail before it.
    direct.execute("CREATE TABLE parent (id INT PRIMARY KEY, n INT)");
    direct.execute("CREATE TABLE child (id INT, FOREIGN KEY (id) REFERENCES parent (id))");
    direct.execute("INSERT INTO parent VALUES (1, 0)");
    let held = hold(&deployment, 0, "parent");
    deployment.sql(&["copy", "parent", "--no-wait"]);
    wait_for_job(&deployment, "error", "tried again");
    direct.execute("UPDATE parent SET n = 7");
    drop(held);
    let job = wait_for_job(&deployment, "state", "failed").to_string();
    assert!(job.contains("checksums") && !job.contains("have moved"), "{job}");
    assert_eq!(deployment.connect().number("SELECT n FROM parent"), 7);
}
