//! Tables that an operator alters, dumps or loads.

use std::thread::spawn;

use synod_mysql_wire::code;
use synod_testkit::{TIMEOUT, wait_for};

use super::{assert_contains, doctor};
use crate::sql_resharding::jobs::{hold, start, wait_for_blocked, wait_for_job};
use crate::sql_support::{Client, Deployment};

const DUPLICATE: &str =
    "`t` was altered directly in a way that Synod cannot follow (Duplicate entry";
const MOVE: &str = "UPDATE t SET team = 2 WHERE id = 1";

#[test]
fn shards_that_differ_are_reported_and_move_no_row_until_they_agree() {
    let Some((deployment, mut client)) = split_table() else { return };
    let add = "ALTER TABLE t ADD credit INT";
    deployment.shard(1).execute(add);
    deployment.shard(1).execute("UPDATE t SET credit = 55");
    let difference = "`t` differs between shard0 and shard1 in the column `credit`";
    assert_contains(&client.error(MOVE).message, difference);
    assert_eq!(client.execute("UPDATE t SET n = 2").affected_rows, 2);
    wait_for_problem(&deployment, difference);

    deployment.shard(0).execute(add);
    client.execute(MOVE);
    assert_eq!(deployment.shard(0).number("SELECT credit FROM t WHERE id = 1"), 55);
    deployment.shard(0).execute("CREATE INDEX n ON t (n)");
    wait_for_problem(&deployment, "`t` differs between shard0 and shard1 in KEY `n`");

    on_shards(&deployment, "ALTER TABLE t ADD UNIQUE credit (credit)");
    assert_eq!(client.error("INSERT INTO t VALUES (9, 1, 1, 55)").code, code::DUPLICATE_ENTRY);
    on_shards(&deployment, "ALTER TABLE t MODIFY team VARCHAR(9)");
    assert_contains(&client.error("INSERT INTO t VALUES (9, 1, 1, 1)").message, "cannot follow");
    wait_for_problem(&deployment, "`t` was altered directly");
}

#[test]
fn ddl_that_overtakes_the_move_of_a_row_or_a_table_loses_no_value() {
    let Some((deployment, mut client)) = split_table() else { return };
    let mut direct = deployment.shard(1);
    direct.execute("LOCK TABLES t WRITE");
    let moving = spawn(move || client.try_execute("UPDATE t SET team = team + 1 WHERE team = 1"));
    wait_for_blocked(&deployment, 1, "%");
    direct.execute("ALTER TABLE t ADD credit INT DEFAULT 55");
    direct.execute("UNLOCK TABLES");
    assert!(moving.join().unwrap().is_err());
    assert_eq!(direct.number("SELECT credit FROM t"), 55);
    direct.execute("ALTER TABLE t DROP credit");

    let held = hold(&deployment, 0, "t");
    start(&deployment, "t", "id % 2");
    wait_for_job(&deployment, "error", "tried again");
    direct.execute("SET sql_log_bin = 0");
    wait_for("the table", TIMEOUT, || {
        direct.try_execute("ALTER TABLE t ADD credit INT DEFAULT 55").ok()
    });
    drop(held);
    wait_for_job(&deployment, "state", "failed");
    assert_eq!(direct.number("SELECT credit FROM t"), 55);
}

#[test]
fn ddl_that_overtakes_a_schema_change_neither_replaces_it_nor_escapes_the_checks() {
    let Some((deployment, mut client)) = split_table() else { return };
    let (held, unique) = (hold(&deployment, 0, "t"), "ALTER TABLE t ADD UNIQUE n (n)");
    let altering = spawn(move || client.execute("ALTER TABLE t ADD credit INT"));
    wait_for_blocked(&deployment, 0, "ALTER%");
    deployment.shard(1).execute(unique);
    let second = hold(&deployment, 1, "t");
    drop(held);
    wait_for_blocked(&deployment, 1, "ALTER%");
    deployment.shard(0).execute(unique);
    drop(second);
    altering.join().unwrap();
    deployment.connect().execute("CREATE TABLE IF NOT EXISTS t (team INT)");
    wait_for_problem(&deployment, DUPLICATE);
}

#[test]
fn a_duplicate_that_is_written_before_a_direct_unique_key_is_recorded_is_reported() {
    let Some((deployment, mut client)) = split_table() else { return };
    client.execute("UPDATE t SET n = id");
    deployment.shard(0).execute("ALTER TABLE t ADD UNIQUE n (n)");
    client.execute("UPDATE t SET n = 1 WHERE team = 2");
    deployment.shard(1).execute("ALTER TABLE t ADD UNIQUE n (n)");
    wait_for_problem(&deployment, DUPLICATE);
    client.execute("UPDATE t SET n = 2 WHERE team = 2");
    client.execute("ALTER TABLE t");
    assert_eq!(client.error("UPDATE t SET n = 1 WHERE team = 2").code, code::DUPLICATE_ENTRY);
}

#[test]
fn a_foreign_key_that_is_not_recorded_does_not_delete_the_children_of_a_moved_row() {
    let Some((deployment, mut client)) = split_table() else { return };
    let mut direct = deployment.shard(1);
    direct.execute(
        "CREATE TABLE child (id INT, FOREIGN KEY (id) REFERENCES t (id) ON DELETE CASCADE)",
    );
    direct.execute("INSERT INTO child VALUES (1)");
    assert_contains(&client.error(MOVE).message, "not recorded");
    assert_eq!(direct.number("SELECT COUNT(*) FROM child"), 1);
}

#[test]
fn no_id_is_reused_after_a_dump_a_move_a_rename_or_a_direct_load() {
    let Some((deployment, mut client)) = split_table() else { return };
    let take_id = |client: &mut Client, table: &str| {
        let id = client.execute(format!("INSERT INTO {table} (team) VALUES (1)")).insert_id;
        client.execute(format!("DELETE FROM {table} WHERE id = {id}"));
        id
    };
    assert_eq!(take_id(&mut client, "t"), 3);
    assert_eq!(client.rows("SHOW TABLE STATUS FROM app LIKE 't'")[0][10], "4");
    let create = client.rows("SHOW CREATE TABLE app.t").remove(0).remove(1);
    client.execute("DROP TABLE t");
    client.execute(create);
    assert_eq!(take_id(&mut client, "t"), 4);

    deployment.shard(1).execute("INSERT INTO t VALUES (50, 1, 1)");
    wait_for("a scan", TIMEOUT, || {
        client.text("SHOW CREATE TABLE t").contains("=51 ").then_some(())
    });
    assert_eq!(take_id(&mut client, "t"), 51);
    deployment.sql(&["shard", "t", "--by", "id % 2"]);
    client.execute("RENAME TABLE t TO u");
    deployment.sql(&["unshard", "u"]);
    assert_eq!(take_id(&mut client, "u"), 52);
}

fn split_table() -> Option<(Deployment, Client)> {
    let deployment = Deployment::start(1, 1, 2)?;
    deployment.sql(&["shard", "t", "--by", "team % 2"]);
    let mut client = deployment.connect();
    client.execute("CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, team INT, n INT)");
    client.execute("INSERT INTO t VALUES (1, 1, 1), (2, 2, 1)");
    Some((deployment, client))
}

fn on_shards(deployment: &Deployment, sql: &str) {
    (0..2).for_each(|shard| drop(deployment.shard(shard).execute(sql)));
}

fn wait_for_problem(deployment: &Deployment, text: &str) {
    wait_for(text, TIMEOUT, || {
        deployment.routers.poll_status()?["warnings"].to_string().contains(text).then_some(())
    });
    assert_contains(&doctor(&deployment.routers), &format!("PROBLEM On the MySQL shards, {text}"));
}
