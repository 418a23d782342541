//! Procedures that read a sharded table through a temporary copy, and control their transactions.

use crate::sql_support::{Client, Deployment};

const BODIES: [&str; 11] = [
    "DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END; SELECT COUNT(*) FROM names",
    "ROLLBACK; SELECT COUNT(*) FROM names",
    "ROLLBACK TO outer_one; INSERT INTO log SELECT COUNT(*) FROM accounts; SELECT n FROM log",
    "INSERT INTO log VALUES (1); ROLLBACK; SELECT SUM(n) FROM accounts",
    "DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; INSERT INTO log SELECT COUNT(*) FROM accounts; \
     COMMIT; END; SIGNAL SQLSTATE '45000'",
    "INSERT INTO log SELECT SUM(n) FROM accounts; SIGNAL SQLSTATE '45000'",
    "START TRANSACTION; INSERT INTO log SELECT SUM(n) FROM accounts; COMMIT",
    "START TRANSACTION; INSERT INTO log VALUES (1); ROLLBACK; SELECT SUM(n) FROM accounts",
    "START TRANSACTION; INSERT INTO log SELECT SUM(n) FROM accounts",
    "DECLARE x INT; DECLARE c CURSOR FOR SELECT SUM(n) FROM accounts; OPEN c; FETCH c INTO x; CLOSE c; \
     SELECT x",
    "DECLARE x INT; DECLARE c CURSOR FOR SELECT 7; OPEN c; FETCH c INTO x; SELECT x",
];

fn deploy() -> Option<(Deployment, [Client; 2])> {
    let deployment = Deployment::start(1, 1, 2)?;
    deployment.sql(&["shard", "accounts", "--by", "id % 2"]);
    deployment.sql(&["shard", "names", "--by", "id % 2"]);
    let reference = Client::open(&deployment.servers[0].create_database("reference")).unwrap();
    let mut sides = [deployment.connect(), reference];
    for side in &mut sides {
        side.execute("CREATE TABLE accounts (id INT PRIMARY KEY, n INT)");
        side.execute("CREATE TABLE log (n INT)");
        side.execute(
            "CREATE TABLE names (name VARCHAR(700) PRIMARY KEY, id INT, label VARCHAR(255), KEY (label)) \
             CHARSET utf8mb4",
        );
        side.execute("INSERT INTO names VALUES ('a', 0, 'a'), ('b', 1, 'b')");
        side.execute("INSERT INTO accounts VALUES (0, 10), (1, 10)");
    }
    Some((deployment, sides))
}

#[test]
fn a_procedure_returns_and_commits_what_it_would_on_one_server() {
    let Some((_deployment, mut sides)) = deploy() else { return };
    for (number, body) in BODIES.iter().enumerate() {
        for side in &mut sides {
            side.execute(format!("CREATE PROCEDURE p{number}() BEGIN {body}; END"));
        }
        for level in ["REPEATABLE READ", "READ COMMITTED"] {
            for start in ["DO 0", "BEGIN", "SET autocommit = 0"] {
                let [actual, expected] = sides.each_mut().map(|side| {
                    side.execute("DELETE FROM log");
                    side.execute(format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}"));
                    side.execute(start);
                    side.execute("SAVEPOINT outer_one");
                    let rows = side.try_rows(format!("CALL p{number}()")).map_err(|it| it.code);
                    side.execute("ROLLBACK");
                    side.execute("SET autocommit = 1");
                    (rows, side.rows("SELECT n FROM log"))
                });
                assert_eq!(actual, expected, "{level}, after {start}: {body}");
            }
        }
    }
}

#[test]
fn a_procedure_that_fails_before_its_first_commit_leaves_the_transaction_open() {
    let Some((_deployment, [mut client, _])) = deploy() else { return };
    client.execute(
        "CREATE PROCEDURE p() BEGIN SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; START TRANSACTION; END",
    );
    client.execute("BEGIN");
    client.execute("INSERT INTO accounts VALUES (3, 0)");
    assert_eq!(client.error("CALL p()").code, 1568);
    client.execute("ROLLBACK");
    assert_eq!(client.number("SELECT COUNT(*) FROM accounts"), 2);
}

#[test]
fn the_transaction_after_a_procedure_that_commits_can_write_to_all_shards() {
    let Some((_deployment, [mut client, _])) = deploy() else { return };
    client.execute(
        "CREATE PROCEDURE p() BEGIN START TRANSACTION; SELECT SUM(n) FROM accounts; COMMIT; END",
    );
    client.execute("SET autocommit = 0");
    for total in [20, 22] {
        assert_eq!(client.number("CALL p()"), total);
        client.execute("UPDATE accounts SET n = n + 1");
        client.execute("COMMIT");
    }
}
