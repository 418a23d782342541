//! The primary shard moves between two servers with real replication, while two nodes use it.

use std::thread::{scope, sleep};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use synod_mysql_wire::code;
use synod_testkit::{TIMEOUT, succeed, wait_for};

use super::{assert_contains, assert_fails, doctor, web};
use crate::sql_support::{Client, Deployment, PASSWORD, Routers, Server, USER, is_mysql};

/// Servers 0 and 2 hold the primary shard, and server 1 the other.
#[test]
fn routers_follow_the_writable_server_unless_it_lacks_commits() {
    let Some(mut deployment) = Deployment::start(2, 3, 0) else { return };
    replicate(&deployment.servers[0], &deployment.servers[2]);
    deployment.add_shard(0);
    record_the_commit_of_a_function(&deployment);
    add_a_server_with_other_settings(&deployment);
    switch_over_by_hand(&deployment);
    switch_over_to_a_listed_replica(&deployment);
    lose_the_last_commit(&mut deployment);
    freeze_a_server_with_prepared_branches(&deployment);
    continue_on_a_dump(&deployment);
    replace_a_single_server(&deployment);
}

#[test]
fn a_replica_that_stops_is_reported_and_so_are_the_tables_that_can_stop_it() {
    let Some(deployment) = Deployment::start(1, 3, 0) else { return };
    let Deployment { routers, servers } = &deployment;
    replicate(&servers[0], &servers[2]);
    (0..2).for_each(|shard| deployment.add_shard(shard));
    let mut client = deployment.connect();
    client.execute("CREATE TABLE keyless (n INT)");
    client.execute("CREATE TABLE tags (id INT PRIMARY KEY, name CHAR(9) UNIQUE)");
    wait_until_replicated(&servers[0], &servers[2]);
    let output = routers.command(&["set-url", "shard0", &url_of_both(servers)]).output().unwrap();
    let warnings = String::from_utf8_lossy(&output.stderr);
    assert_contains(&warnings, "no primary key is on `keyless`");
    assert_eq!(warnings.contains("a second unique key is on `tags`"), !is_mysql());

    let mut replica = servers[2].connect("app");
    replica.execute("BEGIN");
    replica.execute("SELECT * FROM tags LOCK IN SHARE MODE");
    poll("a commit", || client.try_execute("REPLACE INTO tags VALUES (1, 'a')").ok());
    wait_for_status(routers, "has applied none");
    web(routers).wait_for("/metrics", "synod_sql_replicas_unready 1");
    assert_contains(
        &succeed(&["alerts", "rules", "list", "--endpoints", &routers.cluster.endpoints()]),
        "sql-replica",
    );
    replica.execute("ROLLBACK");
    web(routers).wait_for("/metrics", "synod_sql_replicas_unready 0");
    replica.execute("STOP REPLICA");
    let finding = format!(
        "{} of MySQL shard shard0 is not ready for a failover: its replication has stopped",
        servers[2].address()
    );
    assert_contains(&doctor(routers), &finding);
    replica.execute(match is_mysql() {
        true => "CHANGE REPLICATION FILTER REPLICATE_WILD_IGNORE_TABLE = ('app.t%')",
        false => "SET GLOBAL replicate_wild_ignore_table = 'app.t%'",
    });
    replica.execute("START REPLICA");
    wait_for_status(routers, "it may leave out commits");
}

/// No table is distributed yet. Only acknowledged writes change this key.
fn record_the_commit_of_a_function(Deployment { routers, servers }: &Deployment) {
    wait_until_replicated(&servers[0], &servers[2]);
    routers.sql(&["set-url", "shard0", &url_of_both(servers)]);
    let (mut client, mut direct) = (routers.connect(0), servers[0].connect("app"));
    direct.execute("CREATE TABLE calls (n INT)");
    direct.execute(
        "CREATE FUNCTION counted() RETURNS INT DETERMINISTIC
        BEGIN INSERT INTO calls VALUES (1); RETURN 1; END",
    );
    let endpoints = routers.cluster.endpoints();
    let known = || succeed(&["get", "synod/sql/commits/", "--prefix", "--endpoints", &endpoints]);
    let before = known();
    poll("the record of a commit", || {
        client.try_execute("SELECT counted()").ok()?;
        (known() != before).then_some(())
    });
    routers.sql(&["set-url", "shard0", &servers[0].url("app")]);
}

/// For Synod, this is as if the second shard's address led to a replica.
fn replace_a_single_server(Deployment { routers, servers }: &Deployment) {
    let change =
        if is_mysql() { "RESET BINARY LOGS AND GTIDS" } else { "SET GLOBAL server_id = 7" };
    servers[1].connect("app").execute(change);
    wait_for_status(routers, "shard1 may have lost commits");
    assert_contains(&doctor(routers), "synod sql accept-loss shard1");
    poll("the end of the warning", || {
        routers.sql(&["accept-loss", "shard1"]);
        (!routers.sql(&["status"]).contains("may have lost")).then_some(())
    });
}

/// The second shard's database is replaced by an older copy, which has no identity.
fn continue_on_a_dump(Deployment { routers, servers }: &Deployment) {
    let (mut server, url) = (servers[1].connect("app"), servers[1].url("app"));
    server.execute("DELETE FROM t WHERE id = 5");
    server.execute("DROP DATABASE _synod");
    assert_fails(routers, &format!("set-url shard1 {url}"), "accept-loss shard1 URL");
    routers.sql(&["accept-loss", "shard1", &url]);
    wait_for_ids(routers, "1;2;4;6;10");
}

fn add_a_server_with_other_settings(Deployment { routers, servers }: &Deployment) {
    let load_time_zone = |server: usize, id: u32, name: &str| {
        let mut root = servers[server].connect("mysql");
        root.execute(format!("INSERT INTO time_zone VALUES ({id}, 'N')"));
        root.execute(format!("INSERT INTO time_zone_name VALUES ('{name}', {id})"));
        root.execute(format!(
            "INSERT INTO time_zone_transition_type VALUES ({id}, 0, 28800, 0, 'X')"
        ));
    };
    load_time_zone(0, 1, "Asia/Shanghai");
    servers[0]
        .connect("app")
        .execute("SET GLOBAL default_week_format = 3, GLOBAL lc_time_names = 'de_DE'");
    assert_fails(routers, &format!("add-shard {}", servers[1].url("app")), "Asia/Shanghai");
    wait_until_replicated(&servers[0], &servers[2]);
    assert_fails(routers, &format!("add-shard {}", servers[2].url("app")), "the data of shard0");
    load_time_zone(1, 1, "Asia/Shanghai");
    routers.sql(&["add-shard", &servers[1].url("app")]);
    routers.sql(&["shard", "t", "--by", "id % 2"]);
    // A node keeps the global values for a second.
    let mut client = poll("a session with the new values", || {
        let mut client = routers.connect(0);
        (client.number("SELECT @@default_week_format") == 3).then_some(client)
    });
    client.execute("CREATE TABLE t (id INT PRIMARY KEY, made DATETIME DEFAULT '2024-01-08 20:00')");
    client.execute("INSERT INTO t (id) VALUES (1), (2)");
    let by_week = "SELECT COUNT(*) FROM t WHERE WEEK(made) = 2 AND MONTHNAME(made) = 'Januar'";
    let by_day =
        "SELECT COUNT(*) FROM t WHERE DAY(CONVERT_TZ(made, '+00:00', 'Asia/Shanghai')) = 9";
    assert_eq!([by_week, by_day].map(|sql| client.number(sql)), [2, 2]);

    load_time_zone(0, 2, "Asia/Taipei");
    assert_fails(routers, "copy other", "Asia/Taipei");
    wait_for_error(&mut client, by_day, "Asia/Taipei");
    assert_eq!(client.number(by_week), 2);
    assert_contains(&doctor(routers), "settings differ on MySQL shard shard1");
}

/// The former server stays writable, and a session has a connection to it.
fn switch_over_by_hand(Deployment { routers, servers }: &Deployment) {
    let set_url = |server: usize| format!("set-url shard0 {}", servers[server].url("app"));
    let (mut pinned, mut replica) = (routers.connect(1), servers[2].connect("app"));
    pinned.execute("SET @actor = 7");
    routers.sql(&["set-url", "shard0", &servers[0].url("app")]);
    assert_fails(routers, &set_url(1), "holds shard number 1, not 0");
    replica.execute("STOP REPLICA");
    pinned.execute("INSERT INTO t (id) VALUES (4)");
    assert_fails(routers, &set_url(2), "lacks commits");
    replica.execute("START REPLICA");
    wait_until_replicated(&servers[0], &servers[2]);
    promote(&servers[2]);
    assert_fails(routers, &format!("set-url shard0 {}", url_of_both(servers)), "read_only");
    routers.sql(&["set-url", "shard0", &servers[2].url("app")]);
    assert_eq!(pinned.error("INSERT INTO t (id) VALUES (6)").code, code::SHARD_UNAVAILABLE);
    wait_for_ids(routers, "1;2;4");
}

fn switch_over_to_a_listed_replica(Deployment { routers, servers }: &Deployment) {
    replicate(&servers[2], &servers[0]);
    routers.sql(&["set-url", "shard0", &url_of_both(servers)]);
    assert_contains(
        &routers.sql(&["status"]),
        &format!("{} shard0 read-only", servers[0].address()),
    );
    routers.connect(1).execute("INSERT INTO t (id) VALUES (5), (6)");
    // The open transaction keeps the job from switching.
    routers.connect(0).execute("CREATE TABLE moving (id INT PRIMARY KEY)");
    let mut open = routers.connect(0);
    open.execute("BEGIN");
    open.execute("SELECT * FROM moving");
    routers.sql(&["shard", "moving", "--by", "hash(id)", "--on", "shard0", "--no-wait"]);
    wait_for_status(routers, "the switch will be tried again");
    servers[2].connect("app").execute("SET GLOBAL read_only = 1");
    // The account may write despite `read_only`, so the replica catches up after its promotion.
    servers[0].connect("app").execute("SET GLOBAL read_only = 0");
    wait_for_status(routers, "shard0 has moved to another server");
    wait_for_status(routers, "\"failed\"");
    promote(&servers[0]);
    wait_for_ids(routers, "1;2;4;5;6");
    assert_eq!(routers.status()["shards"][0]["address"], servers[0].address());
    assert_contains(&web(routers).get("/metrics").html, "server_changes_total{shard=\"shard0\"} 2");
    replicate(&servers[0], &servers[2]);
}

/// Only the second node has seen the commit, and it dies with the server.
fn lose_the_last_commit(Deployment { routers, servers }: &mut Deployment) {
    wait_until_replicated(&servers[0], &servers[2]);
    servers[2].connect("app").execute("STOP REPLICA");
    assert_fails(routers, "accept-loss shard0", "lacks no commit");
    routers.connect(1).execute("INSERT INTO t (id) VALUES (8)");
    routers.cluster.nodes[1].kill();
    servers[0].kill();
    routers.cluster.nodes[1].start();
    promote(&servers[2]);
    for mut client in [0, 1].map(|node| routers.connect(node)) {
        poll("the report", || {
            client.error("SELECT id FROM t").message.contains("lacks commits").then_some(())
        });
        assert_eq!(client.number("SELECT id FROM t WHERE id = 1"), 1);
    }
    for report in [routers.sql(&["status"]), doctor(routers)] {
        assert_contains(&report, &format!("{} lacks commits", servers[2].address()));
    }
    assert_contains(&web(routers).get("/metrics").html, "lacks_commits{shard=\"shard0\"} 1");
    routers.sql(&["accept-loss", "shard0"]);
    wait_for_ids(routers, "1;2;4;5;6");

    servers[0].restart();
    assert_contains(&doctor(routers), "writable, but not in use");
    let mut former = servers[0].connect("app");
    former.execute("SET sql_log_bin = 0");
    former.execute("DELETE FROM t WHERE id = 8");
    replicate(&servers[2], &servers[0]);
}

/// The branches are those of a router that died after deciding one of two transactions.
fn freeze_a_server_with_prepared_branches(Deployment { routers, servers }: &Deployment) {
    let tag = servers[2].connect("app").text("SELECT shard FROM _synod.fence");
    let name = |id| format!("synod-0000000000000001-{id}");
    // Recovery cannot finish them while their connections are open.
    let _connections = [10, 12].map(|id| {
        let (mut client, xid) = (servers[2].connect("app"), format!("'{}','{tag}'", name(id)));
        client.execute("/*!80030 SET xa_detach_on_prepare = 0 */");
        client.execute(format!("XA START {xid}"));
        client.execute(format!("INSERT INTO t (id) VALUES ({id})"));
        client.execute(format!("XA END {xid}"));
        if id == 10 {
            // It names a shard that routers do not know yet, so they do not delete it before the prepare.
            let decision = r#"{"shards":[0,9],"catalog_version":9999}"#;
            let key = format!("synod/sql/decisions/{}", name(id));
            succeed(&["put", &key, decision, "--endpoints", &routers.cluster.endpoints()]);
        }
        client.execute(format!("XA PREPARE {xid}"));
        client
    });
    wait_until_replicated(&servers[2], &servers[0]);
    let mut replica = servers[0].connect("app");
    replica.execute("STOP REPLICA");
    assert_eq!(replica.rows("XA RECOVER").len(), 2);
    let [mut frozen, mut slow] = [0, 1].map(|node| routers.connect(node));
    // A read across shards would wait for the decided branch.
    for id in [1, 2] {
        frozen.execute(format!("SELECT id FROM t WHERE id = {id}"));
    }
    signal(&servers[2], Signal::STOP);
    scope(|threads| {
        // The other server stalls until it has missed one health check.
        signal(&servers[1], Signal::STOP);
        threads.spawn(|| assert_eq!(slow.number("SELECT id FROM t WHERE id = 1"), 1));
        threads.spawn(|| {
            assert_eq!(frozen.error("SELECT id FROM t WHERE id = 2").code, code::SHARD_UNAVAILABLE)
        });
        wait_for_status(routers, &format!("{}) is unavailable: it does not", servers[1].address()));
        signal(&servers[1], Signal::CONT);
    });
    promote(&servers[0]);
    poll("recovery", || replica.rows("XA RECOVER").is_empty().then_some(()));
    wait_for_ids(routers, "1;2;4;5;6;10");
}

fn url_of_both(servers: &[Server]) -> String {
    servers[0].url("app").replace("/app", &format!(",{}/app", servers[2].address()))
}

fn replicate(source: &Server, replica: &Server) {
    let mut client = replica.connect("mysql");
    let options = format!(
        "MASTER_HOST = '127.0.0.1', MASTER_PORT = {}, MASTER_USER = '{USER}', MASTER_PASSWORD = '{PASSWORD}'",
        source.address().rsplit_once(':').unwrap().1
    );
    client.execute("SET GLOBAL read_only = 1");
    if is_mysql() {
        let options = options.replace("MASTER", "SOURCE") + ", SOURCE_AUTO_POSITION = 1";
        client
            .execute(format!("CHANGE REPLICATION SOURCE TO {options}, GET_SOURCE_PUBLIC_KEY = 1"));
    } else {
        // It starts where the source was promoted.
        let position = source.connect("mysql").text("SELECT @@gtid_slave_pos");
        client.execute(format!("SET GLOBAL gtid_slave_pos = '{position}'"));
        client.execute(format!("CHANGE MASTER TO {options}, MASTER_USE_GTID = slave_pos"));
    }
    client.execute("START REPLICA");
}

fn wait_until_replicated(source: &Server, replica: &Server) {
    let (variable, wait) = match is_mysql() {
        true => ("gtid_executed", "WAIT_FOR_EXECUTED_GTID_SET"),
        false => ("gtid_binlog_pos", "MASTER_GTID_WAIT"),
    };
    let position = source.connect("mysql").text(format!("SELECT @@GLOBAL.{variable}"));
    let mut replica = replica.connect("mysql");
    let result = replica.number(format!("SELECT {wait}('{position}', {})", TIMEOUT.as_secs()));
    assert_eq!(result, 0, "{}", replica.text("SHOW REPLICA STATUS"));
}

fn promote(replica: &Server) {
    let mut client = replica.connect("mysql");
    for sql in ["STOP REPLICA", "RESET REPLICA ALL", "SET GLOBAL read_only = 0"] {
        client.execute(sql);
    }
}

fn wait_for_ids(routers: &Routers, expected: &str) {
    for mut client in [0, 1].map(|node| routers.connect(node)) {
        let rows = poll("the shard", || client.try_rows("SELECT id FROM t ORDER BY id").ok());
        assert_eq!(rows.concat().join(";"), expected);
    }
}

fn wait_for_error(client: &mut Client, sql: &str, part: &str) {
    poll(part, || client.try_rows(sql).err()?.message.contains(part).then_some(()));
}

fn wait_for_status(routers: &Routers, part: &str) {
    poll(part, || routers.poll_status()?.to_string().contains(part).then_some(()));
}

/// These waits last seconds, and each attempt opens connections, so it polls slowly.
fn poll<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    wait_for(what, 2 * TIMEOUT, || {
        attempt().or_else(|| {
            sleep(Duration::from_millis(200));
            None
        })
    })
}

fn signal(server: &Server, signal: Signal) {
    kill_process(Pid::from_raw(server.process_id() as i32).unwrap(), signal).unwrap();
}
