//! The two snapshot modes, and which shards a transaction depends on in each.

use std::time::{Duration, Instant};

use serde_json::Value;
use synod_mysql_wire::code;

use crate::sql_support::{Client, Deployment};

fn deploy(nodes: u16, options: &[&str]) -> Option<Deployment> {
    let deployment = Deployment::start_with(nodes, 2, 2, options)?;
    deployment.sql(&["shard", "steps", "--by", "id % 2"]);
    let mut client = deployment.connect();
    client.execute("CREATE TABLE steps (id INT PRIMARY KEY, n INT)");
    client.execute("INSERT INTO steps VALUES (0, 0), (1, 0)");
    Some(deployment)
}

fn step(id: u32) -> String {
    format!("SELECT n FROM steps WHERE id = {id}")
}

/// Whether a transaction sees a commit from after its first read on the shard that it reads next.
fn sees_later_commit(reader: &mut Client, writer: &mut Client) -> bool {
    reader.execute("BEGIN");
    open_one_sees_later_commit(reader, writer)
}

/// Whether the reader's open transaction sees a commit from after its first read on its next shard.
fn open_one_sees_later_commit(reader: &mut Client, writer: &mut Client) -> bool {
    let first = reader.number(step(0));
    writer.execute("UPDATE steps SET n = n + 1");
    let second = reader.number(step(1));
    writer.execute("UPDATE steps SET n = n + 1");
    assert_eq!([reader.number(step(0)), reader.number(step(1))], [first, second]);
    reader.execute("COMMIT");
    second != first
}

#[test]
fn a_session_overrides_its_user_and_a_user_the_database() {
    let Some(deployment) = deploy(1, &[]) else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    for (change, is_per_shard) in [
        ("DO 0", false),
        ("snapshots per-shard", true),
        ("snapshots global --for other", true),
        ("snapshots global --for root", false),
        ("SET sql_mode = '', SESSION synod_snapshot = 'per-shard', time_zone = '+01:00'", true),
        ("SET @@synod_snapshot = DEFAULT", false),
        ("snapshots default --for root", true),
        ("SET synod_snapshot = global", false),
    ] {
        match change.starts_with("snapshots") {
            true => drop(deployment.sql(&Vec::from_iter(change.split(' ')))),
            false => drop(reader.execute(change)),
        }
        assert_eq!(sees_later_commit(&mut reader, &mut writer), is_per_shard, "{change}");
        let shown = if is_per_shard { "per-shard" } else { "global" };
        assert_eq!(reader.text("SELECT @@synod_snapshot"), shown);
    }
    let unknown = deployment.routers.command(&["snapshots", "global", "--for", "other"]).output();
    assert!(String::from_utf8_lossy(&unknown.unwrap().stderr).contains("there is no user other"));
    assert_eq!(deployment.sql(&["snapshots"]), "database: per-shard\nuser other: global\n");
    assert_eq!(reader.error("SET synod_snapshot = 'fast'").code, code::WRONG_VALUE);
    assert_eq!(reader.error("SET GLOBAL synod_snapshot = 'global'").code, code::PARSE);
}

#[test]
fn a_transaction_gets_the_current_mode_however_the_previous_one_ends() {
    let Some(deployment) = deploy(1, &[]) else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    writer.execute("CREATE PROCEDURE begin_anew() START TRANSACTION");
    for restart in ["BEGIN", "COMMIT AND CHAIN", "ROLLBACK AND CHAIN", "CALL begin_anew()"] {
        for sql in [
            "SET synod_snapshot = 'per-shard'",
            "BEGIN",
            &step(0),
            "SET synod_snapshot = 'global'",
            restart,
        ] {
            reader.execute(sql);
        }
        assert!(!open_one_sees_later_commit(&mut reader, &mut writer), "{restart}");
    }
}

#[test]
fn the_copies_of_a_table_agree_in_the_second_mode() {
    let Some(deployment) = deploy(1, &[]) else { return };
    deployment.sql(&["copy", "prices"]);
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    writer.execute("CREATE TABLE prices (id INT PRIMARY KEY, price INT)");
    writer.execute("INSERT INTO prices VALUES (1, 100)");
    reader.execute("SET synod_snapshot = 'per-shard'");
    let alone = "SELECT price FROM prices";
    let joined = "SELECT price FROM prices JOIN steps WHERE steps.id = 1";
    for sql in ["BEGIN", alone, joined, "COMMIT"] {
        reader.execute(sql);
    }
    let plan = deployment.sql(&["plan", "steps", "--by", "id % 2"]);
    assert!(plan.contains("1 of 1 sampled transactions read several shards"), "{plan}");

    let scattered = "SELECT MAX(price) FROM prices JOIN steps";
    for (first, second, is_repeated) in
        [(alone, joined, false), (alone, scattered, false), (joined, alone, true)]
    {
        reader.execute("BEGIN");
        let price = reader.rows(first);
        writer.execute("UPDATE prices SET price = price + 1");
        reader.execute(step(0));
        let expected = if is_repeated { Ok(price) } else { Err(code::DEADLOCK) };
        assert_eq!(reader.try_rows(second).map_err(|error| error.code), expected, "{second}");
        reader.execute("COMMIT");
    }
    // An earlier commit is in both snapshots.
    for sql in ["BEGIN", alone, joined, scattered, "COMMIT"] {
        reader.execute(sql);
    }
}

#[test]
fn a_trigger_reads_the_same_copy_as_its_transaction_in_the_second_mode() {
    let Some(deployment) = deploy(1, &[]) else { return };
    deployment.sql(&["copy", "prices", "offers"]);
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    writer.execute("CREATE TABLE prices (id INT PRIMARY KEY, price INT)");
    writer.execute("INSERT INTO prices VALUES (1, 100)");
    writer.execute("CREATE TABLE quoted (price INT)");
    reader.execute("SET synod_snapshot = 'per-shard'");
    for table in ["offers", "unsharded_offers"] {
        writer.execute(format!("CREATE TABLE {table} (id INT PRIMARY KEY)"));
        writer.execute(format!(
            "CREATE TRIGGER quote_{table} AFTER INSERT ON {table} FOR EACH ROW BEGIN DECLARE p INT; \
             SELECT price INTO p FROM prices; INSERT INTO quoted VALUES (p); END"
        ));
        for is_changed in [false, true] {
            reader.execute("BEGIN");
            reader.rows("SELECT price FROM prices JOIN steps WHERE steps.id = 1");
            if is_changed {
                writer.execute("UPDATE prices SET price = price + 1");
            }
            let error = reader.try_execute(format!("INSERT INTO {table} VALUES (1)")).err();
            let expected = is_changed.then_some(code::DEADLOCK);
            assert_eq!(error.map(|error| error.code), expected, "{table}");
            reader.execute("ROLLBACK");
        }
    }
}

#[test]
fn a_transaction_never_reads_a_row_that_its_write_on_another_shard_has_replaced() {
    let Some(deployment) = deploy(1, &[]) else { return };
    let (mut client, mut other) = (deployment.connect(), deployment.connect());
    for (table, kind, key, fresh) in [
        ("numbers", "BIGINT", "1", "2"),
        ("texts", "VARCHAR(9) CHARSET latin1", "'é'", "'b'"),
        ("bytes", "BINARY(2)", "x'ff00'", "x'ff01'"),
    ] {
        deployment.sql(&["shard", table, "--by", "user % 2"]);
        other.execute(format!("CREATE TABLE {table} (id {kind} PRIMARY KEY, user INT, n INT)"));
        let fill = |sql: &str, id: &str| sql.replace('$', table).replace('@', id);
        let (delete, insert) = ("DELETE FROM $ WHERE n = 0", "INSERT INTO $ VALUES (@, 1, 1)");
        for (commits, write, count) in [
            (&[delete, insert][..], "UPDATE $ SET n = 2 WHERE id = @", 2),
            (&[delete, insert], "UPDATE $ AS t SET n = 2 WHERE t.user = 1 ORDER BY id LIMIT 1", 2),
            (&[delete, insert], "DELETE FROM $ WHERE user IN (SELECT id FROM steps) AND n = 1", 1),
            (&[delete], insert, 2),
        ] {
            // With the fresh key, the transaction also writes a row that its snapshot lacks.
            for (id, expected) in [(key, Err(code::DEADLOCK)), (fresh, Ok(count))] {
                other.execute(fill("DELETE FROM $", key));
                other.execute(fill("INSERT INTO $ VALUES (@, 0, 0)", key));
                client.execute("BEGIN");
                client.rows(step(1));
                for sql in commits {
                    other.execute(fill(sql, id));
                }
                assert_eq!(client.execute(fill(write, id)).affected_rows, 1, "{write}");
                let found = client.try_rows(fill("SELECT n FROM $", id));
                let found = found.map(|rows| rows.len()).map_err(|error| error.code);
                assert_eq!(found, expected, "{}", fill(write, id));
                client.execute("ROLLBACK");
            }
        }
    }
}

#[test]
fn a_transaction_on_one_shard_touches_no_other_in_the_second_mode() {
    let Some(deployment) = deploy(2, &[]) else { return };
    let (mut client, mut other_shard) = (deployment.connect(), deployment.shard(0));
    let mut branches = || other_shard.text("SHOW GLOBAL STATUS LIKE 'Com_xa_start'");
    for (mode, is_touched) in [("per-shard", false), ("global", true)] {
        let before = branches();
        client.execute(format!("SET synod_snapshot = '{mode}'"));
        for sql in ["BEGIN", &step(1), "UPDATE steps SET n = n + 1 WHERE id = 1", "COMMIT"] {
            client.execute(sql);
        }
        assert_eq!(branches() != before, is_touched);
    }
    let across = || {
        let plan = deployment.sql(&["plan", "steps", "--by", "id % 2", "--json"]);
        let traffic = &serde_json::from_str::<Value>(&plan).unwrap()["traffic"];
        ["transactions", "transactions_across_shards"].map(|name| traffic[name].as_u64().unwrap())
    };
    assert_eq!(across(), [2, 0]);
    sees_later_commit(&mut client, &mut deployment.connect());
    assert_eq!(across(), [3, 1]);
}

#[test]
fn a_full_shard_affects_only_the_transactions_that_use_it() {
    let Some(deployment) = deploy(1, &["--max-connections=20"]) else { return };
    let (mut client, mut holders) = (deployment.connect(), Vec::new());
    while let Ok(holder) = Client::open(&deployment.servers[1].url("app1")) {
        holders.push(holder);
    }
    // These take the connections that the pool still has.
    let sessions = [(); 8].map(|()| {
        let (mut session, started) = (deployment.connect(), Instant::now());
        for sql in ["BEGIN", &step(0)] {
            session.execute(sql);
        }
        assert!(started.elapsed() < Duration::from_secs(10), "it has waited for the full shard");
        session
    });
    for sql in ["BEGIN", &step(0), "UPDATE steps SET n = 1 WHERE id = 0"] {
        client.execute(sql);
    }
    drop((holders, sessions));
    let error = client.error(step(1));
    assert!(
        error.code == code::DEADLOCK && error.message.contains("no snapshot of shard1"),
        "{error}"
    );
}

#[test]
fn a_filtered_binlog_proves_nothing() {
    let Some(deployment) = deploy(1, &["--binlog-do-db=other"]) else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    for sql in [
        "CREATE TABLE visits (n INT)",
        "CREATE TABLE settings AS SELECT 1 AS n",
        "CREATE TRIGGER counted BEFORE INSERT ON visits FOR EACH ROW SELECT SUM(n) INTO @n FROM settings",
        "BEGIN",
        "INSERT INTO visits VALUES (1)",
    ] {
        reader.execute(sql);
    }
    for id in [0, 1] {
        writer.execute(format!("UPDATE steps SET n = 1 WHERE id = {id}"));
    }
    assert_eq!(reader.error("SELECT n FROM steps").code, code::DEADLOCK);
}
