//! The steps that frameworks send to change a schema.

use std::thread::scope;

use synod_mysql_wire::code;

use super::script::Pair;
use crate::sql_resharding::jobs::{assert_cleaned_up, hold, wait_for_blocked};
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
