//! The steps that frameworks send to change a schema.

use std::thread::{scope, spawn};

use synod_mysql_wire::code;

use super::script::Pair;
use crate::sql_resharding::jobs::{assert_cleaned_up, hold, wait_for_blocked, wait_for_job};
use crate::sql_support::Deployment;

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
