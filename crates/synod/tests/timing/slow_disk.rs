//! Reads that need no disk do not wait for one.

use std::thread;
use std::time::{Duration, Instant};

use synod::client::{Consistency, Kv, Remote};
use synod::kv::{KeyRange, RangeRequest};
use synod_resp::Reply;
use synod_testkit::load::{Load, remote, runtime};
use synod_testkit::redis::Nodes;
use synod_testkit::slow_disk::SlowDisk;
use synod_testkit::succeed;

const SYNC: Duration = Duration::from_millis(200);
const MAX_READ: Duration = Duration::from_millis(20);
const READ_INTERVAL: Duration = Duration::from_millis(10);

#[test]
fn serializable_reads_do_not_wait_for_slow_syncs_on_one_node() {
    check_reads(1);
}

#[test]
fn serializable_reads_do_not_wait_for_slow_syncs_on_three_nodes() {
    check_reads(3);
}

fn check_reads(count: usize) {
    let _exclusive = crate::exclusive();
    let disk = SlowDisk::build();
    let nodes = Nodes::start_within(count, &disk.wrapper(), &[]);
    let endpoints = Vec::from_iter(nodes.nodes.iter().map(|node| node.client()));
    let run = |line: &str| {
        let line = format!("{line} --timeout 60s --endpoints {}", nodes.endpoints());
        succeed(&Vec::from_iter(line.split(' ')));
    };
    let set = || assert_eq!(nodes.client(0).call_until_executed(&["SET", "key", "1"]), Reply::OK);
    run("put key 1");
    set();

    disk.delay(nodes.folder(), SYNC);
    let started = Instant::now();
    run("put key 2");
    set();
    assert!(started.elapsed() >= 2 * SYNC, "the writes did not wait for their syncs");

    let puts = Load::start(4, &endpoints);
    assert_fast_reads(&endpoints, "writes", || (0..6).for_each(|_| set()));
    assert!(puts.acknowledged(0) > 0);
    assert_fast_reads(&endpoints, "the creation and removal of a table", || {
        run("table create users --partitions 2");
        run("table put users 1 Ann");
        set();
        run("table remove users");
    });
    assert_fast_reads(&endpoints, "the creation and deletion of a topic", || {
        run("topics create orders --partitions 2");
        run("topics produce orders first");
        run("topics delete orders");
    });
}

/// Reads from every node while `work` runs. A read does not wait for the one before it, so
/// even a single sync that blocks the node shows in the maximum.
fn assert_fast_reads(endpoints: &[String], what: &str, work: impl FnOnce() + Send) {
    let runtime = runtime();
    let _context = runtime.enter();
    let clients = Vec::from_iter(endpoints.chunks(1).map(remote));
    for client in &clients {
        runtime.block_on(read(client.clone()));
    }
    let mut reads = Vec::new();
    thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            reads.extend(clients.iter().map(|client| runtime.spawn(read(client.clone()))));
            runtime.block_on(tokio::time::sleep(READ_INTERVAL));
        }
    });
    let all = Vec::from_iter(reads.into_iter().map(|read| runtime.block_on(read).unwrap()));
    for (node, endpoint) in endpoints.iter().enumerate() {
        let mut own = Vec::from_iter(all.iter().copied().skip(node).step_by(endpoints.len()));
        own.sort_unstable();
        let [median, p98, max] = [50, 98, 100].map(|rank| own[(own.len() - 1) * rank / 100]);
        println!("{what}: {} reads, median {median:?}, p98 {p98:?}, maximum {max:?}", own.len());
        assert!(p98 < MAX_READ, "reads from {endpoint} waited during {what}");
        assert!(max < SYNC * 3 / 4, "a read from {endpoint} waited for a sync during {what}");
    }
}

/// Returns the latency of a serializable read.
async fn read(client: Remote) -> Duration {
    let request = RangeRequest { range: KeyRange::one("key"), ..RangeRequest::default() };
    let sent = Instant::now();
    let (_, found) = client.range(request, Consistency::Serializable).await.unwrap();
    assert_eq!(found.kvs.len(), 1);
    sent.elapsed()
}
