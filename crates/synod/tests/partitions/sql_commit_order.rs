//! A read across shards sees commits on single shards in their order, although it reaches one shard late.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use synod_mysql_wire::code;
use synod_testkit::{TIMEOUT, wait_for};

use crate::sql_support::{Client, Deployment, is_mysql};

#[test]
fn commits_through_any_node_stay_in_order_and_outlast_a_stopped_reader() {
    let Some(mut deployment) = Deployment::start(3, 1, 1) else { return };
    let (server, delay_ms) = (&deployment.servers[0], Arc::new(AtomicU64::new(0)));
    let proxy = start_proxy(server.address(), delay_ms.clone());
    let url = server.create_database("far").replace(&server.address(), &proxy);
    deployment.sql(&["add-shard", &format!("{url}?ssl-mode=disabled")]);
    deployment.sql(&["shard", "counters", "--by", "id % 2"]);
    let mut reader = deployment.connect();
    reader.execute("CREATE TABLE counters (id INT PRIMARY KEY, n INT)");
    reader.execute("INSERT INTO counters VALUES (0, 0), (1, 0), (2, 0)");
    wait_for("the table", TIMEOUT, || deployment.routers.connect(1).try_rows(SPREAD).ok());

    for (node, autocommit, delay) in [(0, 1, 30), (1, 1, 30), (1, 0, 30), (1, 1, 200)] {
        delay_ms.store(delay, Relaxed);
        let mut writer = deployment.routers.connect(node);
        writer.execute(format!("SET autocommit = {autocommit}"));
        thread::scope(|scope| {
            let reads = scope.spawn(|| read_in_every_way(&mut reader));
            while !reads.is_finished() {
                count_up(&mut writer);
            }
        });
    }

    reader.execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ");
    delay_ms.store(4_000, Relaxed);
    let snapshot = thread::spawn(move || reader.try_execute(SNAPSHOT).map(drop));
    let mut primary = deployment.shard(0);
    let is_free = "SELECT IS_FREE_LOCK(CONCAT('synod-window-', LEFT(SHA2(DATABASE(), 256), 16)))";
    wait_for("the reader's lock", TIMEOUT, || (primary.number(is_free) == 0).then_some(()));
    let pid = Pid::from_raw(deployment.routers.cluster.nodes[0].process().id() as i32).unwrap();
    kill_process(pid, Signal::STOP).unwrap();
    delay_ms.store(0, Relaxed);
    let mut writer = deployment.routers.connect(1);
    writer.execute(if is_mysql() {
        "SET max_execution_time = 1000"
    } else {
        "SET max_statement_time = 1"
    });
    count_up(&mut writer);
    kill_process(pid, Signal::CONT).unwrap();
    assert_eq!(snapshot.join().unwrap().map_err(|error| error.code), Err(code::DEADLOCK));
    wait_for("a read", TIMEOUT, || deployment.connect().try_rows(SPREAD).ok());
}

fn read_in_every_way(reader: &mut Client) {
    let write = "UPDATE counters SET n = n + 1 WHERE id = 2";
    for level in ["REPEATABLE READ", "READ COMMITTED"] {
        reader.execute(format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}"));
        for start in [&[][..], &["BEGIN"], &["BEGIN", write], &[SNAPSHOT]] {
            start.iter().for_each(|sql| _ = reader.execute(sql));
            let spread = reader.number(SPREAD);
            assert!(matches!(spread, 0 | 1), "{level}, {start:?}: {spread}");
            reader.execute("COMMIT");
        }
    }
}

fn count_up(writer: &mut Client) {
    for id in [0, 1] {
        writer.execute(format!("UPDATE counters SET n = n + 1 WHERE id = {id}"));
        writer.execute("COMMIT");
    }
}

/// Delays the queries that open a read view, and returns its address.
fn start_proxy(server: String, delay_ms: Arc<AtomicU64>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (client, shard) = (listener.accept()?.0, TcpStream::connect(&server)?);
            forward(shard.try_clone()?, client.try_clone()?, Arc::default());
            forward(client, shard, delay_ms.clone());
        }
    });
    address
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay_ms: Arc<AtomicU64>) {
    thread::spawn(move || {
        let mut buffer = [0; 16_384];
        to.set_nodelay(true)?;
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let text = String::from_utf8_lossy(&buffer[..length]);
            if text.contains("fence LIMIT 1") || text.contains("SUM(") {
                thread::sleep(Duration::from_millis(delay_ms.load(Relaxed)));
            }
            to.write_all(&buffer[..length])?;
        }
        to.shutdown(Shutdown::Both)
    });
}

const SNAPSHOT: &str = "START TRANSACTION WITH CONSISTENT SNAPSHOT";
const SPREAD: &str = "SELECT SUM(n * (1 - 2 * id)) FROM counters WHERE id < 2";
