//! The steps that frameworks send to change a schema.

use std::thread::{scope, spawn};

use synod_mysql_wire::code;

use super::script::Pair;
use crate::sql_resharding::jobs::{assert_cleaned_up, hold, wait_for_blocked, wait_for_job};
use crate::sql_support::{Deployment, is_mysql};

#[test]
fn migrations_have_the_effect_that_they_have_on_one_server() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = Pair::new(&deployment);
    pair.run(&deployment, include_str!("migrations.txt"));
    pair.compare_tables();

    // Between the check of the rows and the end of the job, the routers keep duplicates out.
    let (held, mut other) = (hold(&deployment, 1, "people"), deployment.connect());
    scope(|threads| {
        threads.spawn(|| other.execute("CREATE UNIQUE INDEX late ON people (late)"));
        wait_for_blocked(&deployment, 1, "CREATE%");
        let insert =
            threads.spawn(|| pair.split.error("INSERT INTO people (number, late) VALUES (90, 1)"));
        wait_for_blocked(&deployment, 1, "%SELECT%");
        drop(held);
        assert_eq!(insert.join().unwrap().code, code::DUPLICATE_ENTRY);
    });
    assert_cleaned_up(&deployment);
}

#[test]
fn tables_move_to_where_a_migration_needs_them() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = Pair::new(&deployment);
    pair.run(&deployment, include_str!("unattended.txt"));
    // This is what a node leaves if it dies during a move.
    pair.split.execute(
        "ALTER TABLE roles_users ADD _synod_move BIGINT AUTO_INCREMENT PRIMARY KEY INVISIBLE",
    );
    pair.run(&deployment, "ALTER TABLE roles_users ADD PRIMARY KEY (user, role)");
    pair.compare_tables();
    assert_cleaned_up(&deployment);
}

#[test]
fn a_statement_that_one_shard_rejects_changes_none() {
    let Some(deployment) = Deployment::start(1, 1, 3) else { return };
    let mut pair = Pair::new(&deployment);
    pair.run(&deployment, include_str!("rejections.txt"));
    // The two kinds of server have different errors for these.
    for sql in [
        "ALTER TABLE t DROP a, ADD CHECK (n < 100)",
        "ALTER TABLE t DROP a, ADD INDEX ((n * 10000000000000000))",
    ] {
        assert!(pair.compare(sql).is_some(), "{sql}");
    }
    pair.compare_tables();
    let is_mariadb = pair.plain.text("SELECT VERSION()").contains("MariaDB");
    for sql in [
        "RENAME TABLE IF EXISTS missing TO gone",
        "RENAME TABLE IF EXISTS missing TO t, gone TO whole",
        "ALTER TABLE IF EXISTS gone RENAME TO whole",
        "RENAME TABLE IF EXISTS missing TO other, t TO u",
    ] {
        for side in [&mut pair.split, &mut pair.plain] {
            assert_eq!(side.try_execute(sql).is_ok(), is_mariadb, "{sql}");
        }
        pair.compare_tables();
    }
    assert_cleaned_up(&deployment);
}

#[test]
fn a_migration_can_be_repeated_after_a_kill_during_its_move() {
    const ALTER: &str = "ALTER TABLE b ADD FOREIGN KEY (id) REFERENCES a (id)";
    let Some(mut deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = Pair::new(&deployment);
    for name in ["a", "b"] {
        pair.run(&deployment, &format!("CREATE TABLE {name} (id INT PRIMARY KEY)"));
        pair.run(&deployment, &format!("INSERT INTO {name} VALUES (1), (2), (3)"));
    }
    deployment.sql(&["shard", "a", "--by", "id % 2"]);
    let (held, mut client) = (hold(&deployment, 0, "b"), deployment.connect());
    let altering = spawn(move || client.try_execute(ALTER));
    wait_for_blocked(&deployment, 0, "%");
    let node = &mut deployment.routers.cluster.nodes[0];
    node.kill();
    drop(held);
    assert!(altering.join().unwrap().is_err());
    node.start();
    node.wait_ready();
    wait_for_job(&deployment, "state", "done");
    pair.split = deployment.connect();
    pair.run(&deployment, &format!("? b: id % 2\n{ALTER}\nINSERT INTO b VALUES (5) => 1452"));
    pair.compare_tables();
    assert_cleaned_up(&deployment);
}

#[test]
fn a_large_table_stays_split_until_an_operator_decides() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    deployment.sql(&["shard", "t", "--by", "range(id, 2000000)"]);
    let mut client = deployment.connect();
    client.execute("CREATE TABLE t (id INT PRIMARY KEY)");
    deployment.shard(0).execute(
        "INSERT INTO t WITH RECURSIVE d (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM d WHERE n < 100) \
         SELECT (a.n * 101 + b.n) * 101 + c.n FROM d a, d b, d c ORDER BY 1",
    );
    let error = client.error("ALTER TABLE t ADD up INT, ADD FOREIGN KEY (up) REFERENCES t (id)");
    assert!(error.message.contains("`synod sql copy t`"), "{error}");
    assert_eq!(client.rows("SHOW COLUMNS FROM t").len(), 1);
}

const CARTS: &str = "
CREATE TABLE carts (id INT PRIMARY KEY, user INT, code INT UNIQUE, UNIQUE (id))
$ shard carts --by user%2
CREATE TABLE entries (id INT PRIMARY KEY, cart INT, FOREIGN KEY (cart) REFERENCES carts (id))
INSERT INTO carts VALUES (1, 1, 1), (2, 100, 2)
INSERT INTO entries VALUES (1, 1), (2, 2)";

#[test]
fn a_change_that_needs_copies_is_refused_if_they_could_not_be_split_again() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = Pair::new(&deployment);
    pair.run(&deployment, CARTS);
    pair.run(&deployment, "SET NAMES utf8mb4");
    let mut clauses =
        vec!["DROP PRIMARY KEY, ADD PRIMARY KEY (id, user DESC) => mixes ASC and DESC"];
    if !is_mysql() {
        clauses.push("ADD note TEXT COMPRESSED => is not supported");
        clauses.push("ADD mood VARCHAR(4) CHARACTER SET utf8mb4 DEFAULT '👍' => above U+FFFF");
    }
    for clause in clauses {
        pair.run(&deployment, &format!("ALTER TABLE carts MODIFY user VARCHAR(36), {clause}"));
        pair.run(&deployment, "? carts: user % 2, entries: cart follows carts");
    }
    pair.run(&deployment, "ALTER TABLE carts MODIFY user VARCHAR(36), ADD note TEXT");
    pair.run(&deployment, "? carts: hash(user) % 2, entries: cart follows carts");
    pair.compare_tables();
    assert_cleaned_up(&deployment);
}

#[test]
fn the_rule_of_a_dropped_follower_does_not_hold_up_its_parent() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = Pair::new(&deployment);
    pair.run(&deployment, CARTS);
    pair.run(&deployment, DROPPED_FOLLOWER);
    pair.compare_tables();
}

const DROPPED_FOLLOWER: &str = "
CREATE TABLE coupons (id INT PRIMARY KEY, code INT, FOREIGN KEY (code) REFERENCES carts (code))
DROP TABLE coupons
ALTER TABLE carts DROP INDEX code, ADD INDEX not_unique (code)
ALTER TABLE carts MODIFY user VARCHAR(2) => 1406
? carts: user % 2, entries: cart follows carts
ALTER TABLE carts MODIFY user VARCHAR(36)
? carts: hash(user) % 2, entries: cart follows carts
$ shard carts --by id%2
CREATE TABLE coupons (id INT PRIMARY KEY, code INT,
  FOREIGN KEY (code) REFERENCES carts (code)) => `code` is no unique key there
CREATE TABLE coupons (id INT PRIMARY KEY, code INT)
? carts: id % 2, entries: cart % 2, coupons: hash(code) % 2";

#[test]
fn a_database_is_dropped_and_created_again_and_keeps_its_rules() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    for round in 0..3 {
        let mut client = deployment.connect();
        for sql in [
            "CREATE TABLE a (id INT AUTO_INCREMENT PRIMARY KEY)",
            "CREATE TABLE b (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES a (id))",
            "CREATE VIEW v AS SELECT * FROM a",
            "CREATE PROCEDURE p () SELECT 1",
            "INSERT INTO a VALUES (NULL), (NULL)",
        ] {
            client.execute(sql);
        }
        if round == 1 {
            deployment.sql(&["shard", "a", "--by", "id % 2", "--with", "b.id"]);
        }
        assert_eq!(deployment.shard(0).number("SELECT SUM(id) FROM a"), [3, 2, 2][round]);
        assert_eq!(client.error("CREATE DATABASE app").code, 1007);
        client.execute("/*!40000 DROP DATABASE IF EXISTS `app`*/");
        assert_eq!(client.number("SELECT @@foreign_key_checks"), 1);
        deployment.connect().execute("CREATE DATABASE app /*!40100 COLLATE utf8mb4_bin */");
        for mut client in [client, deployment.shard(0), deployment.shard(1)] {
            assert_eq!(client.text("SHOW TABLES"), "");
            assert!(client.text("SHOW CREATE DATABASE app1").contains("utf8mb4_bin"));
        }
    }
}
