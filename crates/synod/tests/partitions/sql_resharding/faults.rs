//! Runners and routers are killed and frozen, and XA branches stay prepared.

use std::thread::{scope, sleep};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use synod_testkit::{TIMEOUT, wait_for};

use super::jobs::{assert_cleaned_up, fill, hold, start, wait_for_blocked, wait_for_job};
use crate::sql_support::{Client, Deployment};

#[test]
fn a_job_resumes_after_its_runner_is_killed_in_the_copy_and_in_the_switch() {
    let Some(mut deployment) = Deployment::start(3, 1, 3) else { return };
    let mut direct = deployment.shard(0);
    direct.execute("CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, n INT)");
    fill(&mut direct, "t", "n, 0", 100_000);
    let held = hold(&deployment, 0, "t");
    start(&deployment, "t", "id % 2");
    let shadow =
        "SELECT TABLE_SCHEMA FROM information_schema.TABLES WHERE TABLE_SCHEMA LIKE '%1_new'";
    wait_for("the first copied row", TIMEOUT, || {
        let database = direct.text(shadow);
        direct.try_rows(format!("SELECT 1 FROM `{database}`.t LIMIT 1")).ok()?.pop()
    });
    crash(&mut deployment, || {
        direct.execute("UPDATE t SET n = 1 WHERE id % 4 = 1");
        direct.execute("DELETE FROM t WHERE id IN (2, 100000)");
        drop(held);
    });
    wait_for_job(&deployment, "state", "done");

    // The first shard's table is renamed away, and the second one's is not.
    let held = hold(&deployment, 1, "t");
    start(&deployment, "t", "id % 3");
    wait_for_blocked(&deployment, 1, "%RENAME%");
    crash(&mut deployment, || drop(held));
    wait_for_job(&deployment, "state", "done");
    let mut client = deployment.connect();
    assert_eq!(client.text("SELECT COUNT(*), SUM(n) FROM t"), "99998,25000");
    assert_eq!(client.execute("INSERT INTO t (n) VALUES (0)").insert_id, 100_001);
    assert_cleaned_up(&deployment);
}

#[test]
fn a_node_that_is_frozen_over_a_switch_can_use_the_old_map_neither_as_router_nor_as_runner() {
    let Some(mut deployment) = Deployment::start(3, 1, 2) else { return };
    let mut direct = deployment.shard(0);
    direct.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT)");
    fill(&mut direct, "t", "n, 0", 10);
    // This keeps the job from pausing, so the frozen node knows nothing of the switch.
    let mut branch = prepare(&deployment, "early", 2);
    start(&deployment, "t", "id % 2");
    wait_for_job(&deployment, "error", "'early'");
    let [mut reader, mut writer, mut open] = [(); 3].map(|()| deployment.connect());
    open.execute("BEGIN");
    open.execute("UPDATE t SET n = 100 WHERE id = 3");
    assert_eq!(reader.number("SELECT COUNT(*) FROM t"), 10);
    signal(&mut deployment, &[0], Signal::STOP);
    branch.execute("XA COMMIT 'early'");
    wait_for("the end of the job", 3 * TIMEOUT, || {
        let has_moved = direct.text("SHOW TABLES FROM app1") == "t";
        (has_moved && direct.text(r"SHOW DATABASES LIKE '\_synod\_%'").is_empty()).then_some(())
    });

    // Without its peers, only the shard can tell the node that its map is old.
    signal(&mut deployment, &[1, 2], Signal::STOP);
    signal(&mut deployment, &[0], Signal::CONT);
    let (read, written) = scope(|threads| {
        let read = threads.spawn(|| reader.try_rows("SELECT COUNT(*) FROM t WHERE id <= 10"));
        let written = writer.try_execute("INSERT INTO t VALUES (11, 0)");
        (read.join().unwrap(), written)
    });
    signal(&mut deployment, &[1, 2], Signal::CONT);
    eprintln!("the stale router answered {read:?} and {written:?}");
    assert!(read.is_err() || read.unwrap() == [["10"]]);
    assert!(open.try_execute("COMMIT").is_err());
    assert_eq!(direct.text("SELECT id FROM t ORDER BY id"), "2;4;6;8;10");

    wait_for_job(&deployment, "state", "done");
    let totals = wait_for("the router to recover", TIMEOUT, || {
        deployment.connect().try_rows("SELECT COUNT(*), SUM(n) FROM t").ok()
    });
    assert_eq!(totals, [[if written.is_ok() { "11" } else { "10" }, "1"]]);
    assert_cleaned_up(&deployment);
}

#[test]
fn prepared_branches_delay_the_start_and_the_switch_and_count_only_if_they_commit() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut direct = deployment.shard(0);
    direct.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT)");
    fill(&mut direct, "t", "n, 0", 5);
    let (mut early, held) = (prepare(&deployment, "early", 1), hold(&deployment, 0, "t"));
    start(&deployment, "t", "id % 2");
    wait_for_job(&deployment, "error", "'early'");
    early.execute("XA COMMIT 'early'");
    wait_for_job(&deployment, "error", "tried again");

    // These lose their connections, as when a router dies.
    drop((prepare(&deployment, "kept", 3), prepare(&deployment, "undone", 5), held));
    wait_for_job(&deployment, "phase", "switching");
    wait_for_job(&deployment, "phase", "verifying");
    direct.execute("XA COMMIT 'kept'");
    direct.execute("XA ROLLBACK 'undone'");
    wait_for_job(&deployment, "state", "done");
    assert_eq!(deployment.shard(1).text("SELECT * FROM t ORDER BY id"), "1,1;3,1;5,0");
}

#[test]
fn the_cleanup_keeps_a_table_whose_rename_the_server_has_lost() {
    let Some(mut deployment) = Deployment::start(1, 1, 2) else { return };
    let mut direct = deployment.shard(0);
    direct.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT)");
    fill(&mut direct, "t", "n, 0", 5);
    let held = hold(&deployment, 0, "t");
    start(&deployment, "t", "id % 2");
    wait_for_job(&deployment, "error", "tried again");
    let areas = [0, 1].map(|shard| direct.text(format!("SHOW DATABASES LIKE '%{shard}_new'")));
    let held_shadow = hold(&deployment, 0, &format!("{}.t", areas[0]));
    drop(held);
    wait_for_job(&deployment, "phase", "cleaning up");
    // The next runner makes no audit, which would notice the missing table. A rename waits for 1 s.
    crash(&mut deployment, || sleep(Duration::from_secs(2)));

    // While it waits for the first shard, it has found the second one's table in place.
    wait_for_blocked(&deployment, 0, "%RENAME%");
    sleep(Duration::from_millis(200));
    direct.execute(format!("RENAME TABLE app1.t TO {}.t", areas[1]));
    drop(held_shadow);
    wait_for_job(&deployment, "state", "done");
    assert_eq!(direct.text("SELECT id FROM app1.t ORDER BY id"), "1;3;5");
    assert_cleaned_up(&deployment);
}

fn prepare(deployment: &Deployment, name: &str, id: u32) -> Client {
    let mut client = deployment.shard(0);
    client.execute(format!("XA START '{name}'"));
    client.execute(format!("UPDATE t SET n = 1 WHERE id = {id}"));
    client.execute(format!("XA END '{name}'"));
    client.execute(format!("XA PREPARE '{name}'"));
    client
}

/// Kills the job's runner, and starts that node again after `meanwhile`.
fn crash(deployment: &mut Deployment, meanwhile: impl FnOnce()) {
    let node = &mut deployment.routers.cluster.nodes[0];
    node.kill();
    meanwhile();
    node.start();
    node.wait_ready();
}

fn signal(deployment: &mut Deployment, nodes: &[usize], signal: Signal) {
    for node in nodes {
        let id = deployment.routers.cluster.nodes[*node].process().id();
        kill_process(Pid::from_raw(id as i32).unwrap(), signal).unwrap();
    }
}
