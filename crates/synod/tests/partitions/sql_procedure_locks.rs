//! Routines that read a sharded table and another one, while other sessions change both.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use fastrand::Rng;
use synod_mysql_wire::{SqlError, code};
use synod_testkit::{TIMEOUT, wait_for};

use crate::sql_support::{Client, Deployment};

/// Writers keep `total.n` equal to the sum of the accounts. Each routine finds the difference.
const SCHEMA: &str = "CREATE TABLE accounts (id INT PRIMARY KEY, n INT)
    CREATE TABLE total (id INT PRIMARY KEY, n INT, difference INT)
    CREATE TABLE reports (id INT PRIMARY KEY, difference INT)
    INSERT INTO accounts VALUES (0, 10), (1, 10)
    INSERT INTO total VALUES (1, 20, 0)
    INSERT INTO reports VALUES (0, 0)
    CREATE PROCEDURE lock_and_read() BEGIN DECLARE t INT; \
        SELECT n INTO t FROM total WHERE id = 1 FOR UPDATE; SELECT t - SUM(n) FROM accounts; END
    CREATE PROCEDURE own_transaction() BEGIN DECLARE t INT; START TRANSACTION; \
        SELECT n INTO t FROM total WHERE id = 1 FOR UPDATE; \
        SELECT t - SUM(n) FROM accounts; COMMIT; END
    CREATE PROCEDURE update_from_sum() BEGIN \
        UPDATE total SET difference = n - (SELECT SUM(n) FROM accounts) WHERE id = 1; \
        SELECT difference FROM total WHERE id = 1 FOR UPDATE; END
    CREATE PROCEDURE only_read() SELECT n - (SELECT SUM(n) FROM accounts) FROM total
    CREATE PROCEDURE read_in_both_ways() BEGIN \
        UPDATE total SET difference = n - (SELECT SUM(n) FROM accounts); \
        SELECT SUM(n) FROM accounts; END
    CREATE FUNCTION locked_difference() RETURNS INT READS SQL DATA BEGIN DECLARE t INT; \
        SELECT n INTO t FROM total WHERE id = 1 FOR UPDATE; \
        RETURN t - (SELECT SUM(n) FROM accounts); END
    CREATE FUNCTION account_sum() RETURNS INT READS SQL DATA RETURN (SELECT SUM(n) FROM accounts)";

/// The last statement of each returns the difference.
const LOCKING_READERS: [&[&str]; 6] = [
    &["CALL lock_and_read()"],
    &["CALL own_transaction()"],
    &["CALL update_from_sum()"],
    &["SELECT locked_difference()"],
    &["UPDATE total SET difference = n - account_sum()", "SELECT difference FROM total FOR UPDATE"],
    &[
        "UPDATE reports SET difference = locked_difference() WHERE id = 0",
        "SELECT difference FROM reports WHERE id = 0 FOR UPDATE",
    ],
];
const LEVELS: [&str; 2] = ["REPEATABLE READ", "READ COMMITTED"];
const STARTS: [&str; 3] = ["DO 0", "BEGIN", "SET autocommit = 0"];

fn deploy() -> Option<Deployment> {
    let deployment = Deployment::start(1, 2, 2)?;
    for table in ["accounts", "reports"] {
        deployment.sql(&["shard", table, "--by", "id % 2"]);
    }
    let mut client = deployment.connect();
    SCHEMA.lines().for_each(|sql| _ = client.execute(sql));
    Some(deployment)
}

/// The last statement's first value, if it has one.
fn run(client: &mut Client, statements: &[&str]) -> Result<Option<String>, SqlError> {
    let mut rows = Vec::new();
    for sql in statements {
        rows = client.try_rows(sql)?;
    }
    Ok(rows.pop().and_then(|mut row| row.pop()))
}

fn in_transaction(
    client: &mut Client,
    (level, start): (&str, &str),
    statements: &[&str],
) -> Result<Option<String>, SqlError> {
    client.execute(format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}"));
    client.execute(start);
    let result = run(client, statements);
    client.execute("ROLLBACK");
    client.execute("SET autocommit = 1");
    result
}

/// Runs the reader until it waits for a lock, then lets `release` end the wait.
fn after_wait<T: Send>(
    deployment: &Deployment,
    reader: impl FnOnce() -> T + Send,
    release: impl FnOnce(),
) -> T {
    let mut shards = [deployment.shard(0), deployment.shard(1)];
    std::thread::scope(|scope| {
        let reading = scope.spawn(reader);
        wait_for("the lock wait", TIMEOUT, || {
            let sql = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";
            shards.iter_mut().any(|shard| shard.rows(sql)[0][1] != "0").then_some(())
        });
        release();
        reading.join().unwrap()
    })
}

#[test]
fn a_routine_that_has_waited_for_a_lock_sees_the_whole_commit_of_its_holder() {
    let Some(deployment) = deploy() else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    for statements in LOCKING_READERS {
        for mode in LEVELS.into_iter().flat_map(|level| STARTS.map(|start| (level, start))) {
            let change = ["BEGIN", "UPDATE total SET n = n + 2", "UPDATE accounts SET n = n + 1"];
            run(&mut writer, &change).unwrap();
            let read = || in_transaction(&mut reader, mode, statements);
            match after_wait(&deployment, read, || _ = writer.execute("COMMIT")) {
                Ok(difference) => assert_eq!(difference.unwrap(), "0", "{mode:?}: {statements:?}"),
                // A function in such a transaction is checked instead, and a write cannot be repeated.
                Err(error) => assert!(
                    error.code == code::DEADLOCK
                        && mode.0 == "READ COMMITTED"
                        && statements[0].starts_with("UPDATE"),
                    "{mode:?}: {statements:?}: {error}"
                ),
            }
        }
    }
}

#[test]
fn a_deadlock_between_a_procedure_and_a_writer_is_found_even_on_one_server() {
    let Some(deployment) = deploy() else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    for id in [0, 1] {
        run(&mut writer, &["BEGIN", "UPDATE total SET n = n + 1"]).unwrap();
        let change = format!("UPDATE accounts SET n = n + 1 WHERE id = {id}");
        let read = || run(&mut reader, &["CALL own_transaction()"]);
        let error =
            after_wait(&deployment, read, || _ = run(&mut writer, &[&change, "COMMIT"]).unwrap());
        assert_eq!(error.unwrap_err().code, code::DEADLOCK);
        assert_eq!(reader.number("CALL own_transaction()"), 0);
    }
}

#[test]
fn locks_end_with_the_procedure_and_one_that_only_reads_takes_none() {
    let Some(deployment) = deploy() else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    run(&mut writer, &["BEGIN", "UPDATE accounts SET n = n + 1"]).unwrap();
    assert_eq!(run(&mut reader, &["CALL only_read()"]).unwrap().unwrap(), "0");
    assert_eq!(run(&mut reader, &["BEGIN", "CALL only_read()"]).unwrap().unwrap(), "0");
    writer.execute("ROLLBACK");

    // The procedure takes the transaction's snapshot.
    run(&mut reader, &["BEGIN", "CALL lock_and_read()"]).unwrap();
    writer.execute("UPDATE accounts SET n = n + 1");
    assert_eq!(reader.number("SELECT SUM(n) FROM accounts"), 20);
    // As on one server, a query then reads the snapshot, and the subquery of a write the latest rows.
    assert_eq!(reader.number("CALL lock_and_read()"), 0);
    assert_eq!(reader.number("CALL update_from_sum()"), -2);
    let error = reader.error("CALL read_in_both_ways()");
    assert!(error.code == code::DEADLOCK && error.message.contains("first read"), "{error}");
    let again = ["BEGIN", "SELECT * FROM accounts", "CALL read_in_both_ways()"];
    assert_eq!(run(&mut reader, &again).unwrap().unwrap(), "22");
}

#[test]
fn a_procedure_sees_its_callers_writes_and_misses_no_row_of_another_session() {
    let Some(deployment) = deploy() else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    let own_write = ["UPDATE accounts SET n = n + 5 WHERE id = 0", "CALL update_from_sum()"];
    for level in LEVELS {
        let difference = in_transaction(&mut reader, (level, "BEGIN"), &own_write);
        assert_eq!(difference.unwrap().unwrap(), "-5", "{level}");
    }
    run(&mut writer, &["BEGIN", "UPDATE total SET n = n + 1"]).unwrap();
    let read = || in_transaction(&mut reader, ("READ COMMITTED", "BEGIN"), &own_write);
    let insert =
        || _ = run(&mut writer, &["INSERT INTO accounts VALUES (3, 1)", "COMMIT"]).unwrap();
    assert_eq!(after_wait(&deployment, read, insert).unwrap_err().code, code::DEADLOCK);
}

#[test]
fn random_routines_beside_a_writer_find_no_difference() {
    let Some(deployment) = deploy() else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    for seed in synod_features::seeds(1) {
        let (mut rng, is_done) = (Rng::with_seed(seed), AtomicBool::new(false));
        let mut writer_rng = rng.fork();
        let results = std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Relaxed) {
                    let id = writer_rng.u8(..20);
                    let add = format!(
                        "INSERT INTO accounts VALUES ({id}, 1) ON DUPLICATE KEY UPDATE n = n + 1"
                    );
                    let change = ["BEGIN", &add, "UPDATE total SET n = n + 1", "COMMIT"];
                    if let Err(error) = run(&mut writer, &change) {
                        assert_eq!(error.code, code::DEADLOCK, "seed {seed}: {error}");
                    }
                }
            });
            let results = Vec::from_iter((0..120).map(|_| {
                let mode = (LEVELS[rng.usize(..2)], STARTS[rng.usize(..3)]);
                // Without a transaction, a lock on `total` ends before the procedure reads the accounts.
                let readers = LOCKING_READERS.iter().skip(usize::from(mode.1 == "DO 0"));
                let readers = Vec::from_iter(readers.copied().chain([&["CALL only_read()"][..]]));
                let statements = readers[rng.usize(..readers.len())];
                (mode, statements, in_transaction(&mut reader, mode, statements))
            }));
            is_done.store(true, Relaxed);
            results
        });
        for (mode, statements, result) in &results {
            let case = format!("seed {seed}, {mode:?}: {statements:?}");
            match result {
                Ok(difference) => assert_eq!(difference.as_deref(), Some("0"), "{case}"),
                Err(error) => assert_eq!(error.code, code::DEADLOCK, "{case}: {error}"),
            }
        }
        assert!(
            results.iter().filter(|it| it.2.is_ok()).count() > results.len() / 2,
            "seed {seed}"
        );
    }
}
