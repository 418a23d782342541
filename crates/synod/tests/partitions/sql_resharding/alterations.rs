//! A large table is altered on shadow tables while it is written.

use std::thread::{sleep, spawn};
use std::time::Duration;

use synod_testkit::{TIMEOUT, wait_for};

use super::jobs::{assert_cleaned_up, fill, hold, wait_for_job};
use crate::sql_support::{Client, Deployment};

const ROWS: usize = 51_000;
const CREATE: &str = "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, n INT, \
    name VARCHAR(20) CHARSET latin1, color ENUM('red', 'blue'), size ENUM('2', '1'), \
    price DECIMAL(7, 1), day DATE, ratio FLOAT, unused INT)";
const ALTER: &str = "ALTER TABLE t MODIFY id BIGINT AUTO_INCREMENT, MODIFY n MEDIUMINT NOT NULL, \
    CHANGE name title TEXT CHARSET utf8mb4, MODIFY color ENUM('blue', 'green', 'red'), \
    MODIFY size VARCHAR(5), MODIFY price DECIMAL(12, 3), MODIFY day DATETIME(3), \
    MODIFY ratio DOUBLE, DROP unused, ADD added INT NOT NULL DEFAULT 5 FIRST, \
    ADD twice INT AS (n * 2) STORED";

#[test]
fn a_large_table_is_altered_under_writes_and_despite_a_kill_as_on_one_server() {
    let Some((mut deployment, mut reference)) = large_table() else { return };
    let (held, mut client) = (hold(&deployment, 1, "t"), deployment.connect());
    let altering = spawn(move || client.try_execute(ALTER));
    wait_for_alteration(&deployment, "phase", "copying");
    let mut client = deployment.connect();
    (1..20).for_each(|turn| write(&mut client, &mut reference, turn));
    let node = &mut deployment.routers.cluster.nodes[0];
    node.kill();
    assert!(altering.join().unwrap().is_err());
    drop(held);
    node.start();
    node.wait_ready();

    let mut client = deployment.connect();
    for turn in 20..5_000 {
        write(&mut client, &mut reference, turn);
        if !deployment.routers.poll_status().unwrap()["jobs"].to_string().contains("running") {
            break;
        }
        // Leaves the processor to other tests.
        sleep(Duration::from_millis(50));
    }
    wait_for_job(&deployment, "state", "done");
    reference.execute(ALTER);
    assert_same(&mut client, &mut reference);
    let insert = "INSERT INTO t (n, title) VALUES (1, 'new')";
    assert_eq!(client.execute(insert).insert_id, reference.execute(insert).insert_id);
    assert_cleaned_up(&deployment);
}

#[test]
fn a_late_value_that_does_not_fit_fails_an_alteration_on_all_shards() {
    let Some((deployment, mut reference)) = large_table() else { return };
    let narrow = "ALTER TABLE t MODIFY n SMALLINT";
    let (held, mut client) = (hold(&deployment, 1, "t"), deployment.connect());
    let altering = spawn(move || client.error(narrow));
    wait_for_alteration(&deployment, "error", "tried again");
    let mut client = deployment.connect();
    for side in [&mut client, &mut reference] {
        side.execute("UPDATE t SET n = 100000 WHERE id = 1");
    }
    drop(held);
    assert_eq!(altering.join().unwrap().code, reference.error(narrow).code);
    assert_same(&mut client, &mut reference);

    // Only the second shard has NULL. The first statement runs on shadow tables, and the others cannot.
    for more in ["DROP n, LOCK = NONE", "MODIFY price INT", "RENAME TO u"] {
        let sql = format!("ALTER TABLE t MODIFY unused INT NOT NULL, {more}");
        let error = client.error(&sql);
        assert!(matches!(error.code, 1048 | 1138 | 1265), "{sql}: {error}");
        assert_eq!(client.rows("SHOW COLUMNS FROM t"), reference.rows("SHOW COLUMNS FROM t"));
    }

    for side in [&mut client, &mut reference] {
        side.execute("SET sql_mode = ''");
        side.execute(narrow);
    }
    assert_same(&mut client, &mut reference);
    assert_cleaned_up(&deployment);
}

/// Also returns a connection to the same table on one server.
fn large_table() -> Option<(Deployment, Client)> {
    let deployment = Deployment::start(1, 1, 2)?;
    deployment.sql(&["shard", "t", "--by", "range(id, 100000)"]);
    let mut reference = Client::open(&deployment.servers[0].create_database("reference")).unwrap();
    for side in [&mut deployment.connect(), &mut reference] {
        side.execute(CREATE);
        side.execute("INSERT INTO t (id, n) VALUES (200000, 0)");
    }
    let values =
        "n, n % 999, CONCAT('é€ ', n), n % 2 + 1, n % 2 + 1, n / 10, '2024-02-29', n / 7, 1";
    for side in [&mut deployment.shard(0), &mut reference] {
        fill(side, "t", values, ROWS);
    }
    Some((deployment, reference))
}

fn wait_for_alteration(deployment: &Deployment, field: &str, text: &str) {
    wait_for("the job", TIMEOUT, || {
        deployment.routers.poll_status()?["jobs"].to_string().contains("ALTER").then_some(())
    });
    wait_for_job(deployment, field, text);
}

fn write(router: &mut Client, reference: &mut Client, turn: usize) {
    let id = turn * 7_919 % ROWS;
    for sql in [
        format!("UPDATE t SET n = n + 1, color = 'red' WHERE id = {id}"),
        format!("UPDATE t SET id = id + 100000 WHERE id = {}", id + 1),
        format!("DELETE FROM t WHERE id = {}", id + 2),
        format!("INSERT INTO t (n, size) VALUES ({turn}, '1')"),
    ] {
        assert_eq!(
            router.execute(&sql).affected_rows,
            reference.execute(&sql).affected_rows,
            "{sql}"
        );
    }
}

fn assert_same(router: &mut Client, reference: &mut Client) {
    for sql in ["SHOW COLUMNS FROM t", "SELECT * FROM t ORDER BY id"] {
        let (actual, expected) = (router.rows(sql), reference.rows(sql));
        assert_eq!(actual.iter().zip(&expected).find(|(a, b)| a != b), None);
        assert_eq!(actual.len(), expected.len());
    }
}
