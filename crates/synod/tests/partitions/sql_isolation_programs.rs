//! Transactions whose first plain read is inside a trigger, a routine or a locking read.

use synod_mysql_wire::code;
use synod_testkit::{TIMEOUT, wait_for};

use crate::sql_support::{Client, Deployment};

#[test]
fn a_view_that_a_program_opens_gives_no_torn_read() {
    let Some(deployment) = Deployment::start(1, 2, 2) else { return };
    for table in ["counters", "others"] {
        deployment.sql(&["shard", table, "--by", "id % 2"]);
    }
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    for sql in SCHEMA.lines() {
        writer.execute(sql);
    }
    for start in [
        &["BEGIN", "INSERT INTO reading VALUES (1)"][..],
        &["BEGIN", "CALL read_and_write()"],
        &["CALL start_and_read()"],
        &["BEGIN", "CALL start_and_read()"],
        &["CALL start_and_read()", SPREAD, "CALL start_and_read()"],
        &["SET autocommit = 0", "INSERT INTO reading VALUES (1)"],
    ] {
        for writes in [TOGETHER, IN_TURN] {
            run(&mut reader, start);
            run(&mut writer, writes);
            assert_rolled_back(&mut reader);
        }
        // Neither other tables nor commits after the opening matter.
        run(&mut reader, start);
        writer.execute("UPDATE others SET n = n + 1");
        assert_eq!(reader.number(SPREAD), 0, "{start:?}");
        run(&mut writer, TOGETHER);
        assert_eq!(reader.number(SPREAD), 0, "{start:?}");
        reader.execute("ROLLBACK");

        run(&mut reader, start);
        let before = writer.number(FIRST);
        run(&mut writer, TOGETHER);
        assert_eq!(reader.number(FIRST), before, "{start:?}");
        reader.execute("ROLLBACK");
    }
    for start in [
        ["BEGIN", "INSERT INTO locking VALUES (1)"],
        ["START TRANSACTION WITH CONSISTENT SNAPSHOT", "INSERT INTO reading VALUES (1)"],
    ] {
        run(&mut reader, &start);
        run(&mut writer, TOGETHER);
        assert_eq!(reader.number(SPREAD), 0, "{start:?}");
        reader.execute("ROLLBACK");
    }
    // The second call would commit only the primary shard's part.
    run(&mut reader, &["CALL start_and_read()", IN_TURN[0], IN_TURN[1]]);
    assert_eq!(reader.error("CALL start_and_read()").code, code::DEADLOCK);
    assert_eq!(writer.number(SPREAD), 0);
    a_commit_during_a_locking_read_is_noticed(&deployment, &mut reader, &mut writer);
}

#[test]
fn a_procedure_sees_a_commit_on_all_shards_or_on_none() {
    let Some(deployment) = Deployment::start(1, 2, 2) else { return };
    deployment.sql(&["shard", "accounts", "--by", "id % 2"]);
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    writer.execute("CREATE TABLE accounts (id INT PRIMARY KEY, n INT)");
    writer.execute("INSERT INTO accounts VALUES (0, 10), (1, 10)");
    writer.execute("CREATE PROCEDURE total() SELECT SUM(n) FROM accounts");
    std::thread::scope(|scope| {
        let reading = scope.spawn(move || {
            for level in ["REPEATABLE READ", "READ COMMITTED"] {
                reader.execute(format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}"));
                for start in ["DO 0", "BEGIN"].repeat(CALL_COUNT) {
                    reader.execute(start);
                    assert_eq!(reader.text("CALL total()"), "20", "{level}, after {start}");
                    reader.execute("COMMIT");
                }
            }
        });
        while !reading.is_finished() {
            match writer.try_execute("UPDATE accounts SET n = n + IF(id = 0, 1, -1)") {
                Err(error) => assert_eq!(error.code, code::DEADLOCK, "{error}"),
                Ok(ok) => assert_eq!(ok.affected_rows, 2),
            }
        }
    });
}

/// About 3 % of the calls overlap a commit.
const CALL_COUNT: usize = 100;

fn a_commit_during_a_locking_read_is_noticed(
    deployment: &Deployment,
    reader: &mut Client,
    writer: &mut Client,
) {
    run(writer, &["BEGIN", "UPDATE settings SET n = 1 WHERE id = 2"]);
    std::thread::scope(|scope| {
        let read = "SELECT (SELECT COUNT(*) FROM reading) FROM settings FOR UPDATE";
        scope.spawn(move || {
            run(reader, &["BEGIN", read]);
            assert_rolled_back(reader);
        });
        wait_for("the lock wait", TIMEOUT, || {
            let sql = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";
            (deployment.shard(0).rows(sql)[0][1] != "0").then_some(())
        });
        run(&mut deployment.connect(), TOGETHER);
        writer.execute("ROLLBACK");
    });
}

fn assert_rolled_back(reader: &mut Client) {
    let error = reader.error(SPREAD);
    assert_eq!(error.code, code::DEADLOCK, "{error}");
    assert!(error.message.contains("WITH CONSISTENT SNAPSHOT"), "{error}");
}

fn run(client: &mut Client, statements: &[&str]) {
    for sql in statements {
        client.execute(sql);
    }
}

const SCHEMA: &str = "CREATE TABLE counters (id INT PRIMARY KEY, n INT)
    CREATE TABLE others (id INT PRIMARY KEY, n INT)
    CREATE TABLE settings (id INT PRIMARY KEY, n INT)
    CREATE TABLE reading (n INT)
    CREATE TABLE locking (n INT)
    INSERT INTO counters VALUES (0, 0), (1, 0)
    INSERT INTO others VALUES (0, 0), (1, 0)
    INSERT INTO settings VALUES (1, 0), (2, 0)
    CREATE TRIGGER plain_read BEFORE INSERT ON reading FOR EACH ROW \
        SELECT SUM(n) INTO @n FROM settings
    CREATE TRIGGER locking_read BEFORE INSERT ON locking FOR EACH ROW \
        SET NEW.n = (SELECT SUM(n) FROM settings)
    CREATE PROCEDURE read_and_write() \
        BEGIN SELECT SUM(n) INTO @n FROM settings; UPDATE settings SET n = 1; END
    CREATE PROCEDURE start_and_read() \
        BEGIN START TRANSACTION; SELECT SUM(n) INTO @n FROM settings; END";
const TOGETHER: &[&str] = &["UPDATE counters SET n = n + 1"];
const IN_TURN: &[&str] =
    &["UPDATE counters SET n = n + 1 WHERE id = 0", "UPDATE counters SET n = n + 1 WHERE id = 1"];
const FIRST: &str = "SELECT n FROM counters WHERE id = 0";
const SPREAD: &str = "SELECT SUM(n * (1 - 2 * id)) FROM counters";
