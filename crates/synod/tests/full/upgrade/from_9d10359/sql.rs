//! SQL jobs that a node of 9d10359 could not take over wait for the end of the upgrade.

use synod_testkit::{TIMEOUT, succeed, wait_for};

use super::RELEASE;
use crate::sql_support::{Deployment, Routers, Server};

#[test]
fn a_double_in_a_primary_key_and_a_swap_of_names_need_format_5() {
    let routers = Routers::start_within(1, &RELEASE.wrapper(), &[]);
    let mut deployment = Deployment { routers, servers: vec![Server::start().unwrap()] };
    (0..2).for_each(|shard| deployment.add_shard(shard));
    let node = &mut deployment.routers.cluster.nodes[0];
    node.kill();
    node.wrapper.clear();
    node.start();
    node.wait_ready();

    let mut client = deployment.connect();
    client.execute("CREATE TABLE t (id INT, value DOUBLE, PRIMARY KEY (id, value))");
    client.execute("INSERT INTO t VALUES (1, 0.1), (2, 0.2)");
    let split = ["shard", "t", "--by", "id % 2"];
    let error = deployment.routers.try_sql(&split).unwrap_err();
    assert!(error.contains("needs format 5"), "{error}");
    deployment.sql(&["shard", "a", "--by", "id % 2"]);
    client.execute("CREATE TABLE a (id INT PRIMARY KEY)");
    let swap = "RENAME TABLE a TO b, b TO a";
    assert!(client.error(swap).message.contains("synod upgrade finish"));

    succeed(&["upgrade", "finish", "--endpoints", &deployment.routers.cluster.endpoints()]);
    wait_for("the new format", TIMEOUT, || client.try_execute(swap).ok());
    deployment.sql(&split);
    assert_eq!(deployment.shard(1).text("SELECT * FROM t"), "1,0.1");
}
