//! What takes several sessions, or has no counterpart on one server. It uses the tables of `script.txt`.

use std::thread;

use synod_mysql_wire::code;
use synod_testkit::{TIMEOUT, wait_for};

use crate::sql_support::Deployment;

pub fn check(deployment: &Deployment) {
    each_worker_locks_only_its_job(deployment);
    a_locking_join_locks_the_original_rows(deployment);
    a_read_only_transaction_keeps_its_snapshot(deployment);
    a_refusal_gives_the_reason_and_keeps_the_transaction(deployment);
    a_killed_statement_leaves_no_table(deployment);
    pages_without_an_order_fit_together(deployment);
}

fn each_worker_locks_only_its_job(deployment: &Deployment) {
    let mut workers = [(); 5].map(|()| deployment.connect());
    for condition in ["", "WHERE EXISTS (SELECT 1 FROM posts WHERE posts.user_id = jobs.id)"] {
        let taken = workers.each_mut().map(|worker| {
            worker.execute("BEGIN");
            worker.text(format!(
                "SELECT id FROM jobs {condition} ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"
            ))
        });
        assert_eq!(taken, ["1", "2", "3", "4", ""]);
        workers.iter_mut().for_each(|worker| drop(worker.execute("COMMIT")));
    }
    let [worker, other, ..] = &mut workers;
    worker.execute("BEGIN");
    assert_eq!(worker.number("SELECT COUNT(*) FROM jobs"), 4);
    other.execute("INSERT INTO jobs VALUES (5)");
    worker.execute("INSERT INTO jobs VALUES (6)");
    assert_eq!(
        worker.text("SELECT id FROM jobs ORDER BY id DESC LIMIT 2 FOR UPDATE SKIP LOCKED"),
        "6;5"
    );
    let derived = "SELECT * FROM (SELECT id FROM jobs) j LIMIT 1 FOR UPDATE SKIP LOCKED";
    assert_eq!(worker.error(derived).code, code::NOT_SUPPORTED);
    worker.execute("ROLLBACK");
}

fn a_locking_join_locks_the_original_rows(deployment: &Deployment) {
    let [mut holder, mut other] = [(); 2].map(|()| deployment.connect());
    holder.execute("BEGIN");
    assert_eq!(holder.number(format!("SELECT u.id {JOIN} FOR UPDATE")), 8);
    for (table, free) in [("posts", "8;9"), ("users", "7;9")] {
        assert_eq!(
            other.text(format!(
                "SELECT id FROM {table} WHERE id IN (7, 8, 9) ORDER BY id FOR UPDATE SKIP LOCKED"
            )),
            free
        );
    }
    holder.execute("COMMIT");
}

fn a_read_only_transaction_keeps_its_snapshot(deployment: &Deployment) {
    let [mut reader, mut writer] = [(); 2].map(|()| deployment.connect());
    reader.execute("START TRANSACTION READ ONLY, WITH CONSISTENT SNAPSHOT");
    writer.execute("DELETE FROM tags WHERE post_id = 7");
    assert_eq!(
        reader.number("SELECT COUNT(*) FROM posts p JOIN tags ON post_id = p.id WHERE p.id = 7"),
        1
    );
    reader.execute("COMMIT");
}

fn a_refusal_gives_the_reason_and_keeps_the_transaction(deployment: &Deployment) {
    let (mut client, sql) = (
        deployment.connect(),
        "SELECT MAX(CONCAT(a.filler, b.filler, a.id)) FROM wide a JOIN wide b ON b.id = a.next",
    );
    assert_eq!(client.error(sql).code, code::NOT_SUPPORTED);
    client.execute("BEGIN");
    client.execute("INSERT INTO jobs VALUES (9)");
    let message = client.error(sql).message;
    assert!(
        ["`wide`", "--sql-max-gather-bytes", "a join"].iter().all(|part| message.contains(part)),
        "{message}"
    );
    assert_eq!(client.number("SELECT MAX(id) FROM jobs"), 9);
    client.execute("ROLLBACK");
    let plan = deployment.sql(&["explain", &format!("SELECT u.name {JOIN}")]);
    assert!(
        plan.contains("temporary tables")
            && plan.contains("users u: id, name; by id if posts.user_id"),
        "{plan}"
    );
}

fn a_killed_statement_leaves_no_table(deployment: &Deployment) {
    let (mut client, mut shard) = (deployment.connect(), deployment.shard(0));
    client.execute("SET @kept = 3");
    let id = client.number("SELECT CONNECTION_ID()");
    thread::scope(|scope| {
        scope.spawn(|| client.try_rows(format!("SELECT SLEEP(600) {JOIN}")));
        let sleepers =
            "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'";
        wait_for("the statement", TIMEOUT, || (shard.number(sleepers) == 1).then_some(()));
        deployment.connect().execute(format!("KILL QUERY {id}"));
    });
    assert_eq!(client.text(format!("SELECT @kept, u.id {JOIN}")), "3,8");
}

/// The first ones copy rows of `wide`, and the later ones run on its shards.
fn pages_without_an_order_fit_together(deployment: &Deployment) {
    let (mut client, sql) =
        (deployment.connect(), "SELECT w.id FROM wide w JOIN jobs j ON j.id = w.id % 4 + 1");
    let pages = [0, 60, 120].map(|first| client.text(format!("{sql} LIMIT {first}, 60"))).join(";");
    assert_eq!(std::collections::BTreeSet::from_iter(pages.split(';')).len(), 180);
}

const JOIN: &str = "FROM posts p JOIN users u ON u.id = p.user_id WHERE p.id = 7";
