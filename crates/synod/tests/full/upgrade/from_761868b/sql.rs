//! A node of 761868b comes back after the others have started to use newer SQL features.

use rustix::process::{Pid, Signal, kill_process};
use synod_testkit::{TIMEOUT, wait_for};

use super::RELEASE;
use crate::sql_support::{Client, Deployment, Routers, Server};

#[test]
fn an_excluded_node_runs_no_statement_and_holds_up_no_job() {
    let routers = Routers::start_within(3, &RELEASE.wrapper(), &[]);
    let mut deployment = Deployment { routers, servers: vec![Server::start().unwrap()] };
    (0..2).for_each(|shard| deployment.add_shard(shard));
    deployment.sql(&["shard", "t", "--by", "hash(name)"]);
    deployment.connect().execute("CREATE TABLE t (name VARCHAR(9) PRIMARY KEY)");
    for node in &mut deployment.routers.cluster.nodes[..2] {
        node.kill();
        node.wrapper.clear();
        node.start();
        node.wait_ready();
    }
    let (mut new, mut old) = (deployment.connect(), deployment.routers.connect(2));
    assert_eq!(old.number(COUNT), 0);

    // Frozen, it keeps its session and its catalog.
    let old_node =
        Pid::from_raw(deployment.routers.cluster.nodes[2].process().id() as i32).unwrap();
    kill_process(old_node, Signal::STOP).unwrap();
    wait_for("a key beyond ASCII", TIMEOUT, || new.try_execute("REPLACE t VALUES ('é')").ok());
    kill_process(old_node, Signal::CONT).unwrap();
    wait_for("the refusal", TIMEOUT, || {
        old.error(COUNT).message.contains("format 2").then_some(())
    });
    deployment.sql(&["copy", "t"]);

    let node = &mut deployment.routers.cluster.nodes[2];
    node.kill();
    node.start();
    wait_for("the refusal after a restart", TIMEOUT, || {
        let read = Client::open(&deployment.routers.url(2)).and_then(|mut old| old.try_rows(COUNT));
        read.unwrap_err().message.contains("format 2").then_some(())
    });
    new.execute("CREATE VIEW v AS SELECT name FROM t");
    assert_eq!(new.text("SELECT name FROM v"), "é");
}

const COUNT: &str = "SELECT COUNT(*) FROM t";
