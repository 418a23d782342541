//! A cluster that is restored from an old backup compares itself with its shards.

use std::fs;

use synod_testkit::{TIMEOUT, succeed, wait_for};

use super::{assert_contains, assert_fails, doctor, web};
use crate::sql_support::{Client, Deployment, Routers};

#[test]
fn a_restored_cluster_raises_its_counters_and_takes_a_newer_map_from_its_shards() {
    let Some(mut deployment) = Deployment::start(1, 1, 2) else { return };
    deployment.sql(&["shard", "t", "--by", "id % 2"]);
    deployment.connect().execute("CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY)");
    adopt_shards_of_an_older_version(&deployment);
    let cluster = &deployment.routers.cluster;
    let file = cluster.folder().join("backup").display().to_string();
    succeed(&["backup", "create", &file, "--endpoints", &cluster.endpoints()]);
    let mut client = deployment.connect();
    client.execute("INSERT INTO t VALUES (NULL), (NULL), (NULL)");
    client.execute("DELETE FROM t WHERE id = 3");

    let mut twin = Routers::start(1, &[]);
    restore(&mut twin, &file);
    assert_refused(&twin, "this cluster is a restored copy");
    succeed(&["promote", "--force", "--endpoints", &twin.cluster.endpoints()]);
    assert_refused(&twin, "another copy of this Synod cluster");
    drop(twin);

    restore_within_a_commit_and_a_switch(&mut deployment, &file);
    assert_eq!(deployment.connect().execute("INSERT INTO t VALUES (NULL)").insert_id, 4);
    assert_fails(
        &deployment.routers,
        "restore-map",
        "no shard that can be reached has a newer map",
    );
    keep_the_map_of_the_backup(&mut deployment, &file);
    deployment.add_shard(2);
    deployment.sql(&["shard", "t", "--by", "id % 3"]);
    deployment.connect().execute("ALTER TABLE t ADD note CHAR(9) DEFAULT 'é''s\\\\' FIRST");
    deployment.connect().execute("INSERT INTO t (id) VALUES (NULL)");
    assert_eq!(deployment.routers.catalog_format(), 1);
    deployment.connect().execute("CREATE VIEW ids AS SELECT id FROM t");
    assert_eq!(deployment.routers.catalog_format(), 2);
    wait_for_copies(&deployment, 3);

    restore(&mut deployment.routers, &file);
    let routers = &deployment.routers;
    assert_refused(routers, "synod sql restore-map");
    assert_contains(&doctor(routers), "synod sql restore-map");
    assert_contains(&web(routers).get("/metrics").html, "shard_has_newer_map{shard=\"shard0\"} 1");
    assert_fails(routers, "unshard t", "synod sql restore-map");
    routers.sql(&["restore-map"]);
    // The highest ID is on the shard that the backup has no URL for.
    assert_refused(routers, "synod sql set-url");
    routers.sql(&["set-url", "shard2", &deployment.servers[0].url("app2")]);
    let mut client = deployment.connect();
    client.execute("INSERT INTO t VALUES ('new', NULL)");
    assert_eq!(client.text("SELECT id FROM t ORDER BY id"), "1;2;4;5;6");
    let count = wait_for("the view", TIMEOUT, || client.try_rows("SELECT COUNT(*) FROM ids").ok());
    assert_eq!(count.concat(), ["5"]);
    assert_eq!(deployment.shard(0).text("SELECT * FROM t"), "new,6");

    let (other, url) = (Routers::start(1, &[]), deployment.servers[0].url("app2"));
    assert_fails(&other, &format!("add-shard {url}"), "a shard of another Synod cluster");
    client.execute("DROP VIEW ids");
    client.execute("DROP TABLE t");
    routers.sql(&["unshard", "t"]);
    routers.sql(&["remove-shard", "shard2"]);
    other.sql(&["add-shard", &url]);
}

/// The highest ID is in the table that the switch has hidden.
fn restore_within_a_commit_and_a_switch(deployment: &mut Deployment, file: &str) {
    let mut direct = deployment.shard(0);
    direct.execute("CREATE TABLE log (n INT)");
    direct.execute("CREATE DATABASE _synod_a_1_old");
    direct.execute("RENAME TABLE app1.t TO _synod_a_1_old.t");
    let tag = direct.text("SELECT shard FROM _synod.shard_identity WHERE number = 0");
    let xid = format!("'synod-0000000000000001-1','{tag}'");
    // Recovery cannot finish the branch while its connection is open.
    direct.execute("/*!80030 SET xa_detach_on_prepare = 0 */");
    for sql in ["XA START $", "INSERT INTO log VALUES (1)", "XA END $", "XA PREPARE $"] {
        direct.execute(sql.replace('$', &xid));
    }
    restore(&mut deployment.routers, file);
    assert_refused(&deployment.routers, "lacks the outcome of the transaction");
    direct.execute(format!("XA COMMIT {xid}"));
    assert_eq!(deployment.connect().number("SELECT n FROM log"), 1);
    direct.execute("RENAME TABLE _synod_a_1_old.t TO app1.t");
}

/// The only newer rule is for a table that does not exist. The newer column is recorded again.
fn keep_the_map_of_the_backup(deployment: &mut Deployment, file: &str) {
    deployment.sql(&["shard", "unused", "--by", "id % 2"]);
    deployment.connect().execute("ALTER TABLE t ADD extra INT");
    restore(&mut deployment.routers, file);
    assert_refused(&deployment.routers, "synod sql restore-map");
    deployment.sql(&["restore-map", "--keep"]);
    assert_eq!(deployment.connect().text("SELECT id FROM t ORDER BY id"), "1;2;4");
    assert!(!deployment.sql(&["status"]).contains("unused"));
    assert_eq!(deployment.connect().execute("UPDATE t SET extra = 1").affected_rows, 3);
    deployment.connect().execute("ALTER TABLE t DROP extra");
}

/// Such shards have a fence, but neither an identity nor a record.
fn adopt_shards_of_an_older_version(deployment: &Deployment) {
    wait_for_copies(deployment, 2);
    let endpoints = deployment.routers.cluster.endpoints();
    deployment.shard(0).execute("DROP TABLE _synod.shard_identity");
    succeed(&["del", "synod/sql/shards/", "--prefix", "--endpoints", &endpoints]);
    wait_for_copies(deployment, 2);
}

/// A statement returns just before the shards learn that its job has ended.
fn wait_for_copies(deployment: &Deployment, count: usize) {
    let mut server = deployment.shard(0);
    wait_for("the shards' copies of the map", TIMEOUT, || {
        let sql = "SELECT number FROM _synod.shard_identity WHERE map LIKE '%\"jobs\":{}%' \
            AND map NOT LIKE '%\"is_pending\":true%'";
        (server.try_rows(sql).ok()?.len() == count).then_some(())
    });
}

fn restore(routers: &mut Routers, file: &str) {
    let node = &mut routers.cluster.nodes[0];
    node.kill();
    let data = node.data().display().to_string();
    fs::remove_dir_all(&data).unwrap();
    succeed(&["backup", "restore", file, "--data", &data, "--name", &node.name]);
    node.start();
    node.wait_ready();
}

/// No statement succeeds in the meantime either.
fn assert_refused(routers: &Routers, reason: &str) {
    wait_for(reason, TIMEOUT, || {
        let read = Client::open(&routers.url(0))
            .and_then(|mut client| client.try_rows("SELECT * FROM t WHERE id = 4"));
        read.unwrap_err().message.contains(reason).then_some(())
    });
}
