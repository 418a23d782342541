//! Routines that read a sharded table and another one, while other sessions change both.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use fastrand::Rng;
use synod_mysql_wire::{SqlError, code};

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
    CREATE PROCEDURE assign() BEGIN DECLARE t INT DEFAULT (SELECT n FROM total); \
        SET t = t - COALESCE((SELECT SUM(n) FROM accounts), 0); SELECT t; END
    CREATE PROCEDURE only_read() SELECT n - (SELECT SUM(n) FROM accounts) FROM total
    CREATE PROCEDURE read_in_both_ways() BEGIN \
        UPDATE total SET difference = n - (SELECT SUM(n) FROM accounts); \
        SELECT SUM(n) FROM accounts; END
    CREATE PROCEDURE report() SELECT n - account_sum() FROM total
    CREATE FUNCTION locked_difference() RETURNS INT READS SQL DATA BEGIN DECLARE t INT; \
        SELECT n INTO t FROM total WHERE id = 1 FOR UPDATE; \
        RETURN t - (SELECT SUM(n) FROM accounts); END
    CREATE FUNCTION account_sum() RETURNS INT READS SQL DATA RETURN (SELECT SUM(n) FROM accounts)";

/// The last statement of each returns the difference.
const LOCKING_READERS: [&[&str]; 8] = [
    &["SET @n = (SELECT COUNT(*) FROM reports WHERE id = 0)", "CALL lock_and_read()"],
    &["CALL lock_and_read()"],
    &["CALL assign()"],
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

#[test]
fn a_routine_that_has_waited_for_a_lock_sees_the_whole_commit_of_its_holder() {
    let Some(deployment) = deploy() else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    for statements in LOCKING_READERS {
        let dirty = (statements == ["CALL lock_and_read()"]).then_some("READ UNCOMMITTED");
        let levels = LEVELS.into_iter().chain(dirty);
        for mode in levels.flat_map(|level| STARTS.map(|start| (level, start))) {
            let change = ["BEGIN", "UPDATE total SET n = n + 2", "UPDATE accounts SET n = n + 1"];
            run(&mut writer, &change).unwrap();
            let read = || in_transaction(&mut reader, mode, statements);
            match deployment.after_wait(read, || _ = writer.execute("COMMIT")) {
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
    for (id, level) in [(0, "REPEATABLE READ"), (1, "REPEATABLE READ"), (1, "READ UNCOMMITTED")] {
        reader.execute(format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}"));
        run(&mut writer, &["BEGIN", "UPDATE total SET n = n + 1"]).unwrap();
        let change = format!("UPDATE accounts SET n = n + 1 WHERE id = {id}");
        let difference = deployment.after_wait(
            || reader.number("CALL own_transaction()"),
            || assert_eq!(writer.error(&change).code, code::DEADLOCK),
        );
        assert_eq!(difference, 0);
    }
}

#[test]
fn a_handler_cannot_commit_half_a_transaction_after_a_deadlock_across_shards() {
    let Some(deployment) = deploy() else { return };
    let (mut caller, mut writer) = (deployment.connect(), deployment.connect());
    let steps = "INSERT INTO log VALUES (1); UPDATE total SET difference = difference + 1; \
                 INSERT INTO log SELECT COUNT(*) FROM accounts";
    writer.execute("CREATE TABLE log (id INT PRIMARY KEY)");
    let (ignore, whole) = (
        "CONTINUE HANDLER FOR SQLEXCEPTION DO 0",
        &format!("START TRANSACTION; {steps}; COMMIT")[..],
    );
    for (start, handler, body) in [
        ("DO 0", ignore, whole),
        ("DO 0", ignore, steps),
        ("BEGIN", ignore, whole),
        ("BEGIN", ignore, steps),
        ("DO 0", "CONTINUE HANDLER FOR 1213, 1317 DO 0", whole),
        ("DO 0", "EXIT HANDLER FOR SQLEXCEPTION COMMIT", whole),
    ] {
        let case = format!("{start}; {handler}; {body}");
        let reset =
            ["DROP PROCEDURE IF EXISTS step", "DELETE FROM log", "UPDATE total SET difference = 0"];
        run(&mut writer, &reset).unwrap();
        writer.execute(format!("CREATE PROCEDURE step() BEGIN DECLARE {handler}; {body}; END"));
        run(&mut writer, &["BEGIN", "UPDATE total SET n = n + 1"]).unwrap();
        let change = "UPDATE accounts SET n = n + 1 WHERE id = 1";
        let called = deployment.after_wait(
            || run(&mut caller, &[start, "CALL step()", "COMMIT"]),
            || assert_eq!(writer.error(change).code, code::DEADLOCK, "{case}"),
        );
        assert_eq!(called, Ok(None), "{case}");
        let result = writer.rows("SELECT n, difference, (SELECT COUNT(*) FROM log) FROM total");
        assert_eq!(result, [["20", "1", "2"]], "{case}");
    }
}

#[test]
fn locks_end_with_the_procedure_and_one_that_only_reads_takes_none() {
    let Some(deployment) = deploy() else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    run(&mut writer, &["BEGIN", "UPDATE accounts SET n = n + 1"]).unwrap();
    assert_eq!(run(&mut reader, &["CALL only_read()"]).unwrap().unwrap(), "0");
    assert_eq!(reader.number("CALL report()"), 0);
    assert_eq!(run(&mut reader, &["BEGIN", "CALL only_read()"]).unwrap().unwrap(), "0");
    writer.execute("ROLLBACK");

    run(&mut reader, &["BEGIN", "CALL lock_and_read()"]).unwrap();
    assert_eq!(reader.number("SELECT SUM(n) FROM accounts"), 20);
    writer.execute("UPDATE accounts SET n = n + 1");
    assert_eq!(reader.number("CALL report()"), 0);
    // As on one server, a query then reads the snapshot, and the subquery of a write the latest rows.
    assert_eq!(reader.number("CALL lock_and_read()"), 0);
    assert_eq!(reader.number("CALL update_from_sum()"), -2);
    assert_eq!(reader.number("CALL assign()"), -2);
    writer.execute("CREATE VIEW sums AS SELECT account_sum() AS n FROM total");
    writer.execute("CREATE PROCEDURE through_view() SET @n = (SELECT n FROM sums)");
    for sql in ["CALL through_view()", "DO @n := (SELECT SUM(n) FROM accounts)"] {
        assert_eq!(
            run(&mut reader, &["SET @n = 0", sql, "SELECT @n"]).unwrap().unwrap(),
            "22",
            "{sql}"
        );
    }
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
    assert_eq!(deployment.after_wait(read, insert).unwrap_err().code, code::DEADLOCK);
}

#[test]
fn a_call_locks_only_the_rows_of_its_key_and_gets_all_that_it_reads() {
    let Some(deployment) = deploy() else { return };
    deployment.sql(&["shard", "orders", "--by", "customer % 2"]);
    let reference = Client::open(&deployment.servers[0].create_database("reference")).unwrap();
    let (mut sides, mut writer) = ([deployment.connect(), reference], deployment.connect());
    for side in &mut sides {
        side.execute(
            "CREATE TABLE orders (customer INT, id INT, code VARCHAR(9), n INT, \
             PRIMARY KEY (customer, id)) CHARSET utf8mb4",
        );
        side.execute(
            "INSERT INTO orders VALUES (1, 1, 'a', 1), (1, 2, 'B', 2), (2, 1, 'b', 4), (3, 1, 'c', 8)",
        );
        side.execute("CREATE TABLE log (n INT)");
        side.execute("SET @one = 1, @b = 'b'");
    }
    for seed in synod_features::seeds(30) {
        let mut rng = Rng::with_seed(seed);
        let mut pick = |choices: &[&'static str]| choices[rng.usize(..choices.len())];
        let terms = [
            "customer = c",
            "c = o.customer",
            "code = t",
            "n > 1",
            "NOT customer = c",
            "id = c + 1",
            "n BETWEEN 0 AND customer = c",
        ];
        let joints = ["AND", "AND", "OR", "XOR"];
        let mut query = || {
            let condition = [pick(&terms), pick(&joints), pick(&terms)].join(" ");
            format!("(SELECT SUM(n) FROM orders o WHERE {condition})")
        };
        let (first, second) = (query(), query());
        let between = pick(&["DO 0", "DO 0", "SET c = c + 1", "SELECT 'a' INTO t"]);
        let arguments =
            pick(&["1, 'b'", "@one, @b", "'2', 'A'", "1.6, 'b'", "NULL, 'c'", "3, @none"]);
        let procedure = format!(
            "CREATE PROCEDURE p{seed}(c INT, t VARCHAR(9)) BEGIN DECLARE x INT DEFAULT {first}; \
             {between}; INSERT INTO log VALUES (x); SELECT x, {second}; END"
        );
        let [actual, expected] = sides.each_mut().map(|side| {
            side.execute(&procedure);
            side.rows(format!("CALL p{seed}({arguments})"))
        });
        assert_eq!(actual, expected, "seed {seed}: {procedure}, with {arguments}");
    }

    let [client, _] = &mut sides;
    let body = "BEGIN DELETE FROM log; SELECT SUM(n) FROM orders WHERE";
    client.execute(format!("CREATE PROCEDURE one(c INT) {body} customer = c; END"));
    client.execute(format!("CREATE PROCEDURE old() COMMENT 'synod:snapshot' {body} TRUE; END"));
    run(&mut writer, &["BEGIN", "INSERT INTO orders VALUES (5, 1, 'd', 16), (6, 1, 'd', 32)"])
        .unwrap();
    client.execute("SET innodb_lock_wait_timeout = 1");
    for (sql, sum) in [("CALL one(1)", 3), ("CALL one(@one)", 3), ("CALL old()", 15)] {
        assert_eq!(client.number(sql), sum, "{sql}");
    }
    assert_eq!(client.error("CALL one(5)").code, code::LOCK_WAIT_TIMEOUT);
    writer.execute("ROLLBACK");

    client.execute("DROP PROCEDURE one");
    client.execute(format!("CREATE PROCEDURE one(other INT, c INT) {body} customer = c; END"));
    assert_eq!(client.number("CALL one(2, 1)"), 3);
    client.execute(
        "CREATE FUNCTION spent(c INT) RETURNS INT READS SQL DATA \
         RETURN (SELECT SUM(n) FROM orders WHERE customer = c)",
    );
    client.execute("INSERT INTO log VALUE (spent(1)), (1 + spent(2))");
    assert_eq!(client.number("SELECT SUM(n) FROM log"), 8);
    let hidden = "CREATE PROCEDURE hidden() \
        UPDATE log a JOIN log b ON a.n < @limit JOIN orders o SET o.n = 0";
    assert!(client.error(hidden).message.contains("on one shard only"));

    // The first orders of two customers go into the same gap of the index.
    client.execute("DELETE FROM log");
    run(&mut writer, &["BEGIN", "CALL one(0, 11)"]).unwrap();
    run(client, &["BEGIN", "CALL one(0, 13)", "INSERT INTO orders VALUES (13, 1, 'e', 1)"])
        .unwrap();
    writer.execute("INSERT INTO orders VALUES (11, 1, 'e', 1)");
}

#[test]
fn the_subquery_of_an_assignment_locks_the_latest_row_on_any_shard() {
    let Some(deployment) = deploy() else { return };
    let (mut reader, mut writer) = (deployment.connect(), deployment.connect());
    writer.execute("SET innodb_lock_wait_timeout = 1");
    for id in [0, 1] {
        let change = format!("UPDATE accounts SET n = n + 1 WHERE id = {id}");
        run(&mut reader, &["BEGIN", "SELECT * FROM accounts"]).unwrap();
        writer.execute(&change);
        reader.execute(format!("SET @n = (SELECT n FROM accounts WHERE id = {id})"));
        assert_eq!(reader.number("SELECT @n"), 11, "{id}");
        assert_eq!(writer.error(&change).code, code::LOCK_WAIT_TIMEOUT, "{id}");
        reader.execute("ROLLBACK");
    }
}

#[test]
fn a_procedure_does_not_wait_for_the_locks_of_its_callers_cascade() {
    let Some(deployment) = deploy() else { return };
    for table in ["invoices", "items"] {
        deployment.sql(&["shard", table, "--by", "id % 2"]);
    }
    let steps = [
        "CREATE TABLE invoices (id INT PRIMARY KEY)",
        "CREATE TABLE items (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES invoices (id) \
         ON DELETE CASCADE)",
        "INSERT INTO invoices VALUES (0), (1)",
        "INSERT INTO items VALUES (0), (1)",
        "CREATE PROCEDURE p() BEGIN UPDATE total SET n = 0; SELECT COUNT(*) FROM items; END",
        "BEGIN",
        "DELETE FROM invoices WHERE id = 1",
        "CALL p()",
    ];
    assert_eq!(run(&mut deployment.connect(), &steps).unwrap().unwrap(), "1");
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
                let readers = LOCKING_READERS.iter();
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
