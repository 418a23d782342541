//! Schema changes reach every shard exactly once.

use std::thread::spawn;

use synod_mysql_wire::code;

use crate::sql_resharding::jobs::{assert_cleaned_up, hold, wait_for_blocked, wait_for_job};
use crate::sql_support::Deployment;

const CREATE: &str = "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, n INT)";
const COLUMNS: &str = "SELECT GROUP_CONCAT(COLUMN_NAME ORDER BY ORDINAL_POSITION) \
    FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE()";

#[test]
fn a_declared_table_is_created_altered_truncated_renamed_and_dropped_on_all_shards() {
    let Some(deployment) = Deployment::start(1, 1, 3) else { return };
    deployment.sql(&["shard", "t", "--by", "hash(id)"]);
    let mut client = deployment.connect();
    assert!(client.error("CREATE TABLE t (other INT)").message.contains("`id`"));
    client.execute("SET default_storage_engine = MyISAM");
    assert!(client.error(CREATE).message.contains("InnoDB"));
    client.execute("SET default_storage_engine = InnoDB");
    assert_eq!(on_shards(&deployment, "SHOW TABLES"), [""; 3]);
    client.execute(format!("{CREATE} AUTO_INCREMENT = 50"));
    assert_eq!(client.error(CREATE).code, 1050);
    assert_eq!(client.execute("INSERT INTO t (n) VALUES (1), (2), (3)").insert_id, 50);

    client.execute("SET sql_mode = 'ANSI_QUOTES'");
    client.execute(r#"ALTER TABLE app.t ADD "a" INT FIRST, AUTO_INCREMENT = 90"#);
    assert_eq!(on_shards(&deployment, COLUMNS), ["a,id,n"; 3]);
    assert_eq!(client.execute("INSERT INTO t VALUES (7, NULL, 8)").insert_id, 90);
    assert_eq!(client.text("SELECT * FROM t WHERE id = 90"), "7,90,8");

    client.execute("TRUNCATE t");
    assert_eq!(client.execute("INSERT INTO t (n) VALUES (1), (2), (3)").insert_id, 1);
    client.execute("RENAME TABLE t TO u");
    assert_eq!(client.execute("INSERT INTO u (n) VALUES (4)").insert_id, 4);
    assert_eq!(client.number("SELECT SUM(n) FROM u"), 10);
    client.execute("DROP TABLE u");
    assert_eq!(on_shards(&deployment, "SHOW TABLES"), [""; 3]);

    deployment.shard(2).execute("ALTER DATABASE COLLATE latin1_bin");
    let create = "CREATE TABLE u (id INT PRIMARY KEY, name TEXT)";
    assert!(client.error(create).message.contains("default collations"));
    client.execute(format!("{create} COLLATE utf8mb4_bin"));
    assert_eq!(on_shards(&deployment, "SHOW TABLES"), ["u"; 3]);
    assert_cleaned_up(&deployment);
}

#[test]
fn a_change_runs_once_per_shard_despite_a_rejection_a_crash_and_a_shard_that_is_down() {
    let Some(mut deployment) = Deployment::start(1, 2, 3) else { return };
    deployment.sql(&["shard", "t", "--by", "id % 3"]);
    let mut client = deployment.connect();
    client.execute(CREATE);
    client.execute("INSERT INTO t VALUES (2, 1000), (3, 1000)");

    let narrow = "ALTER TABLE t CHANGE n small TINYINT";
    assert_eq!(client.error(narrow).code, 1264);
    assert_eq!(on_shards(&deployment, COLUMNS), ["id,n"; 3]);
    client.execute("DELETE FROM t WHERE id = 3");
    assert_eq!(client.error(narrow).code, 1264);
    assert_eq!(on_shards(&deployment, COLUMNS), ["id,n"; 3]);

    // Only a write that bypasses the routers can come between the trial and the change.
    client.execute("DELETE FROM t");
    let (held, mut other) = (hold(&deployment, 0, "t"), deployment.connect());
    let altering = spawn(move || other.error(narrow));
    wait_for_blocked(&deployment, 0, "ALTER%");
    deployment.shard(2).execute("INSERT INTO t VALUES (2, 1000)");
    drop(held);
    for error in [altering.join().unwrap(), client.error(narrow)] {
        assert!(error.message.contains("on shard0, shard1 but not on shard2"), "{error}");
    }
    client.execute("DELETE FROM t WHERE id = 2");
    client.execute(narrow);
    assert_eq!(on_shards(&deployment, COLUMNS), ["id,small"; 3]);
    assert_eq!(client.error(narrow).code, 1054);

    // A second run of this statement would add a second index.
    let held = hold(&deployment, 1, "t");
    let altering = spawn(move || client.try_execute("ALTER TABLE t ADD INDEX (small)"));
    wait_for_blocked(&deployment, 1, "ALTER%");
    let node = &mut deployment.routers.cluster.nodes[0];
    node.kill();
    drop(held);
    assert!(altering.join().unwrap().is_err());
    node.start();
    node.wait_ready();
    wait_for_job(&deployment, "state", "done");
    let keys = "SELECT COUNT(*) FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = DATABASE()";
    assert_eq!(on_shards(&deployment, keys), ["2"; 3]);

    let (held, mut client) = (hold(&deployment, 0, "t"), deployment.connect());
    let altering = spawn(move || client.error("ALTER TABLE t ADD a INT FIRST"));
    wait_for_blocked(&deployment, 0, "ALTER%");
    deployment.sql(&["abort", &wait_for_job(&deployment, "state", "running")["id"].to_string()]);
    assert!(altering.join().unwrap().message.contains("aborted"));
    drop(held);

    deployment.servers[1].kill();
    assert_eq!(deployment.connect().error("ALTER TABLE t ADD b INT").code, code::SHARD_UNAVAILABLE);
    assert_eq!(deployment.shard(0).text(COLUMNS), "id,small");
}

#[test]
fn neither_a_write_nor_a_lock_timeout_nor_an_abort_leaves_a_column_dropped_on_some_shards() {
    let Some(deployment) = Deployment::start(1, 1, 3) else { return };
    deployment.sql(&["shard", "t", "--by", "id % 3"]);
    let (mut client, mut writer) = (deployment.connect(), deployment.connect());
    client.execute("CREATE TABLE t (id INT PRIMARY KEY, a INT, n INT)");
    client.execute("SET lock_wait_timeout = 1");
    let held = hold(&deployment, 1, "t");
    let altering = spawn(move || client.execute("ALTER TABLE t DROP a, MODIFY n TINYINT"));
    wait_for_blocked(&deployment, 1, "ALTER%");
    let writing = spawn(move || writer.error("INSERT INTO t (id, n) VALUES (2, 1000)"));
    let job = wait_for_job(&deployment, "error", "Lock wait")["id"].to_string();
    assert!(deployment.routers.try_sql(&["abort", &job]).unwrap_err().contains("taken effect"));
    drop(held);
    altering.join().unwrap();
    assert_eq!(writing.join().unwrap().code, 1264);
    assert_eq!(on_shards(&deployment, COLUMNS), ["id,n"; 3]);
}

#[test]
fn two_equal_tables_swap_their_names_at_once_and_despite_a_crash() {
    const SWAP: &str = "RENAME TABLE a TO tmp, b TO a, tmp TO b";
    let Some(mut deployment) = Deployment::start(1, 1, 3) else { return };
    let (mut client, mut reader) = (deployment.connect(), deployment.connect());
    for name in ["a", "b"] {
        deployment.sql(&["shard", name, "--by", "id % 3"]);
        client.execute(format!("CREATE TABLE {name} (id INT PRIMARY KEY)"));
    }
    client.execute("INSERT INTO a VALUES (1), (2), (3)");
    let held = hold(&deployment, 1, "a");
    let swapping = spawn(move || client.execute(SWAP));
    wait_for_blocked(&deployment, 1, "RENAME%");
    let reading = spawn(move || reader.number("SELECT COUNT(*) FROM b"));
    drop(held);
    assert_eq!(reading.join().unwrap(), 3);
    swapping.join().unwrap();

    let (held, mut client) = (hold(&deployment, 1, "a"), deployment.connect());
    let swapping = spawn(move || client.try_execute(SWAP));
    wait_for_blocked(&deployment, 1, "RENAME%");
    let node = &mut deployment.routers.cluster.nodes[0];
    node.kill();
    drop(held);
    assert!(swapping.join().unwrap().is_err());
    node.start();
    node.wait_ready();
    wait_for_job(&deployment, "state", "done");
    assert_eq!(on_shards(&deployment, "SELECT id FROM a"), ["3", "1", "2"]);
    assert_cleaned_up(&deployment);
}

#[test]
fn a_table_from_a_query_gets_its_name_only_with_its_rows() {
    let Some(deployment) = Deployment::start(1, 1, 3) else { return };
    deployment.sql(&["shard", "t", "--by", "id % 3", "--with", "split.id"]);
    let (mut client, mut direct) = (deployment.connect(), deployment.shard(1));
    client.execute(CREATE);
    client.execute("INSERT INTO t (n) VALUES (1), (2), (3)");
    for (name, on_primary) in [("whole", 3), ("split", 1)] {
        direct.execute("LOCK TABLES t WRITE");
        let mut other = deployment.connect();
        let creating = spawn(move || other.execute(format!("CREATE TABLE {name} SELECT * FROM t")));
        wait_for_blocked(&deployment, 1, "%SELECT%");
        let count = format!("SELECT COUNT(*) FROM {name}");
        assert_eq!(client.error(&count).code, code::NO_SUCH_TABLE);
        direct.execute("UNLOCK TABLES");
        assert_eq!(creating.join().unwrap().affected_rows, 3);
        assert_eq!((client.number(&count), deployment.shard(0).number(&count)), (3, on_primary));
    }
    assert!(!deployment.routers.status()["tables"].to_string().contains("_synod"));
}

fn on_shards(deployment: &Deployment, sql: &str) -> [String; 3] {
    [0, 1, 2].map(|shard| deployment.shard(shard).text(sql))
}
