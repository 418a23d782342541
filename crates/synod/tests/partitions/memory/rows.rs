//! Large rows: what a burst of them leaves in memory, and their way through a follower.

use futures_util::future::join_all;
use synod::client::{Remote, RemoteOptions};
use synod::tables::{Scheme, Tables, Txn};
use synod_testkit::cluster::Cluster;
use synod_testkit::{TIMEOUT, wait_for};

use super::metric;

const ROW_BYTES: usize = 900_000;

#[tokio::test]
async fn idle_nodes_drop_the_log_and_the_write_buffers_of_a_burst() {
    let cluster = Cluster::start(3);
    let remote = Remote::new(&cluster.clients(), RemoteOptions::default()).unwrap();
    remote.create_table("t", Scheme::Hash(1)).await.unwrap();
    for key in 0..20 {
        remote.put_row("t", format!("row-{key}"), vec![key; ROW_BYTES]).await.unwrap();
    }
    // The gauges are sampled once a second, and must first show the burst.
    std::thread::sleep(std::time::Duration::from_secs(2));
    for node in &cluster.nodes {
        let used = |name| metric(node, &format!("synod_memory_used_bytes{{use=\"{name}\"}}"));
        let is_free = || used("retained_log") + used("write_buffers") < 10 * ROW_BYTES as u64;
        wait_for("free memory", TIMEOUT, || is_free().then_some(()));
    }
    assert_eq!(remote.get_row("t", "row-7").await.unwrap().unwrap(), vec![7; ROW_BYTES]);
}

#[tokio::test]
async fn concurrent_writes_with_large_results_are_answered_through_every_node() {
    let cluster = Cluster::start(3);
    for (number, address) in cluster.clients().into_iter().enumerate() {
        let remote = Remote::new(&[address], RemoteOptions::default()).unwrap();
        if number == 0 {
            remote.create_table("t", Scheme::Hash(1)).await.unwrap();
            remote.put_row("t", "large", vec![1; ROW_BYTES]).await.unwrap();
        }
        let write =
            |key| remote.transact("t", Txn::default().get("large").put(format!("k{key}"), "v"));
        for result in join_all((0..30).map(write)).await {
            assert_eq!(result.unwrap().values[0].as_ref().unwrap().len(), ROW_BYTES);
        }
    }
}
