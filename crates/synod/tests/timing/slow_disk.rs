//! Reads that need no disk do not wait for one.

use std::thread;
use std::time::{Duration, Instant};

use synod::client::{Consistency, Kv};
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
    assert_fast_reads(&endpoints, "the creation of a table", || {
        run("table create users --partitions 2");
        run("table put users 1 Ann");
        set();
    });
}

/// Reads from every node on a fixed schedule while `work` runs. A latency counts from the scheduled time, so
/// one blocking sync makes 18 reads late, which the 98th percentile shows in any run of under 9 s.
fn assert_fast_reads(endpoints: &[String], what: &str, work: impl FnOnce() + Send) {
    let runtime = runtime();
    let _context = runtime.enter();
    let clients = Vec::from_iter(endpoints.chunks(1).map(remote));
    let read_all = || {
        for client in &clients {
            let request = RangeRequest { range: KeyRange::one("key"), ..RangeRequest::default() };
            let read = client.range(request, Consistency::Serializable);
            assert_eq!(runtime.block_on(read).unwrap().1.kvs.len(), 1);
        }
    };
    read_all();
    let mut latencies = Vec::new();
    thread::scope(|scope| {
        let (work, mut schedule) = (scope.spawn(work), tokio::time::interval(READ_INTERVAL));
        let mut end = None;
        loop {
            let due = runtime.block_on(schedule.tick()).into_std();
            if work.is_finished() && due > *end.get_or_insert_with(Instant::now) {
                break;
            }
            read_all();
            latencies.push(due.elapsed());
        }
    });
    latencies.sort_unstable();
    let [median, p98, max] = [50, 98, 100].map(|at| latencies[(latencies.len() - 1) * at / 100]);
    println!("{what}: {} reads, median {median:?}, p98 {p98:?}, maximum {max:?}", latencies.len());
    assert!(p98 < MAX_READ, "reads waited during {what}");
}
