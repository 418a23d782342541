//! Reads of a constant total while two nodes commit transfers between shards.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;

use synod_mysql_wire::{Format, code};
use synod_testkit::clients::works;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, leave_out, wait_for};

use crate::sql_support::{Client, DATABASE, Deployment};

#[test]
fn snapshots_dumps_and_consistent_reads_never_see_half_of_a_transfer() {
    let Some(mut deployment) = Deployment::start(2, 1, 2) else { return };
    let node = &mut deployment.routers.cluster.nodes[1];
    node.kill();
    node.arguments.push("--sql-consistent-reads".into());
    node.start();
    deployment.sql(&["shard", "accounts", "--by", "id % 2"]);
    let [mut plain, mut consistent] = [0, 1].map(|node| deployment.routers.connect(node));
    plain.execute("CREATE TABLE accounts (id INT PRIMARY KEY, balance INT NOT NULL)");
    plain.execute("INSERT INTO accounts VALUES (0, 0), (1, 0), (2, 0), (3, 0), (4, 0), (5, 0)");
    wait_for("the table", TIMEOUT, || consistent.try_rows(SUM).ok());

    let commits = Arc::new(AtomicU64::new(0));
    let writers = [0, 1].map(|node| {
        let (mut client, commits) = (deployment.routers.connect(node), Arc::downgrade(&commits));
        let sql = transfer(2 * node);
        thread::spawn(move || {
            while commits.strong_count() > 0 {
                match client.try_execute(&sql) {
                    Ok(_) => _ = commits.upgrade().map(|count| count.fetch_add(1, Relaxed)),
                    Err(error) => assert!(RETRIED.contains(&error.code), "{error}"),
                }
            }
        })
    });
    for _ in 0..ROUNDS {
        let before = commits.load(Relaxed);
        check_transaction(&mut plain, "START TRANSACTION WITH CONSISTENT SNAPSHOT");
        check_consistent_reads(&mut consistent);
        wait_for("a transfer", TIMEOUT, || (commits.load(Relaxed) > before).then_some(()));
    }
    check_dumps(&deployment);
    drop(commits);
    writers.into_iter().for_each(|writer| writer.join().unwrap());
    check_commits_under_table_locks(deployment.connect(), &mut consistent);
}

/// A snapshot starts while the table is locked, and reads it afterwards.
fn check_commits_under_table_locks(mut writer: Client, reader: &mut Client) {
    let writing = thread::spawn(move || {
        for _ in 0..LOCKED_COMMITS {
            writer.execute("LOCK TABLES accounts WRITE");
            if let Err(error) = writer.try_execute(transfer(0)) {
                assert_eq!(error.code, code::DEADLOCK, "{error}");
            }
            writer.execute("UNLOCK TABLES");
        }
    });
    while !writing.is_finished() {
        reader.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT");
        // In the writer's order, so that the two do not deadlock across shards.
        let [debit, credit] = [0, 1].map(|id| reader.number(format!("{SUM} WHERE id = {id}")));
        assert_eq!(debit, -credit);
        reader.execute("COMMIT");
    }
    writing.join().unwrap();
}

fn transfer(from: usize) -> String {
    let to = from + 1;
    format!("UPDATE accounts SET balance = balance + IF(id % 2, 1, -1) WHERE id IN ({from}, {to})")
}

/// Reads each shard with a statement of its own.
fn check_transaction(client: &mut Client, start: &str) {
    client.execute(start);
    let [debits, credits] =
        ["0, 2, 4", "1, 3, 5"].map(|ids| client.number(format!("{SUM} WHERE id IN ({ids})")));
    assert_eq!(debits, -credits, "after {start}");
    client.execute("COMMIT");
}

fn check_consistent_reads(client: &mut Client) {
    for level in ["READ COMMITTED", "REPEATABLE READ"] {
        client.execute(format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}"));
        assert_eq!(client.number(SUM), 0);
        check_transaction(client, "BEGIN");
    }
    let join = "accounts a JOIN accounts b ON b.id = a.id + 1 WHERE a.id IN (0, 2)";
    assert_eq!(client.number(format!("SELECT SUM(a.balance + b.balance) FROM {join}")), 0);
    let (_, rows) = client.with(async |connection| {
        connection.send_execute(SUM.as_bytes(), &[]).await.unwrap();
        connection.read_result(Format::Binary).await.unwrap()
    });
    assert_eq!(rows[0].text(0), "0");
    // A repeated attempt at the snapshot must lose neither a savepoint nor a write.
    for sql in ["SET autocommit = 0", "SELECT 1", "SAVEPOINT start", &transfer(4)] {
        client.execute(sql);
    }
    assert_eq!(client.number(format!("{SUM} WHERE id <> 4")), 1);
    check_transaction(client, "ROLLBACK TO start");
    client.execute("SET autocommit = 1");
}

fn check_dumps(deployment: &Deployment) {
    if !works("mysqldump", &["--version"]) {
        return leave_out("mysqldump (`.ci/install sql`)", "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    let (host, port) = deployment.routers.addresses[0].split_once(':').unwrap();
    for _ in 0..DUMPS {
        let mut command = Command::new("mysqldump");
        command.args(["--no-defaults", "-h", host, "-P", port, "-u", "root"]);
        command.args(["--single-transaction", "--skip-extended-insert", DATABASE]);
        let mut dump = Process::start("dump", &mut command, deployment.routers.cluster.folder());
        assert!(dump.wait(TIMEOUT).success(), "{}", dump.stderr());
        let balances =
            Vec::from_iter(dump.stdout().lines().filter_map(|line| {
                line.strip_suffix(");")?.rsplit_once(',')?.1.parse::<i64>().ok()
            }));
        assert_eq!((balances.len(), balances.iter().sum()), (6, 0i64), "{balances:?}");
    }
}

const SUM: &str = "SELECT SUM(balance) FROM accounts";
const ROUNDS: usize = 5;
const LOCKED_COMMITS: usize = 30;
const DUMPS: usize = 2;
/// A node may lose its registration on an overloaded machine.
const RETRIED: [u16; 3] = [code::DEADLOCK, code::DURING_COMMIT, code::LOCK_WAIT_TIMEOUT];
