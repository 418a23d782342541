//! Requests of up to 10 MiB (`--max-request-bytes`) on three nodes, in watches and in backups.

use bytes::Bytes;
use synod::Revision;
use synod::client::{ClientError, Kv, RequestError, WatchSpec};
use synod::kv::{KeyRange, PutRequest};
use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::load::remote;
use synod_testkit::{TIMEOUT, refused, succeed};

const LIMIT_BYTES: usize = 10 << 20;

fn put(value: Bytes) -> PutRequest {
    PutRequest { key: "large".into(), value, ..PutRequest::default() }
}

#[tokio::test]
async fn a_value_of_ten_mebibytes_is_replicated_watched_recovered_and_restored() {
    let mut cluster = Cluster::start_with(3, &["--max-request-bytes", &LIMIT_BYTES.to_string()]);
    let follower = (cluster.wait_for_leader() + 1) % 3;
    let clients: Vec<_> = cluster.clients().into_iter().map(|client| remote(&[client])).collect();
    let mut value = vec![0; LIMIT_BYTES - 64];
    fastrand::Rng::with_seed(1).fill(&mut value);
    let value = Bytes::from(value);
    let spec = WatchSpec { range: KeyRange::one("large"), ..WatchSpec::default() };
    let live = clients[(follower + 1) % 3].watch(spec.clone()).await.unwrap();

    let too_large = clients[follower].put(put(vec![0; LIMIT_BYTES].into())).await;
    assert!(matches!(too_large, Err(ClientError::Request(RequestError::TooLarge))));
    // A loaded machine may change leaders while it handles this much data.
    let started = std::time::Instant::now();
    while let Err(error) = clients[follower].put(put(value.clone())).await {
        assert!(started.elapsed() < TIMEOUT, "{error}");
    }
    let from_history = WatchSpec { start_revision: Revision(1), ..spec };
    for mut watcher in [live, clients[follower].watch(from_history).await.unwrap()] {
        let batch = tokio::time::timeout(TIMEOUT, watcher.next()).await.unwrap().unwrap();
        assert!(batch.events[0].event.kv.value == value);
    }

    cluster.nodes[follower].kill();
    cluster.nodes[follower].start();
    cluster.nodes[follower].wait_ready();
    let snapshot = cluster.folder().join("backup.db");
    let snapshot = snapshot.to_str().unwrap();
    succeed(&["snapshot", "save", snapshot, "--endpoints", &cluster.nodes[follower].client()]);
    let mut restored = Node::new("restored", cluster.folder());
    let data = restored.data();
    succeed(&["restore", snapshot, "--name", "restored", "--data", data.to_str().unwrap()]);
    restored.start();
    restored.wait_ready();
    for client in cluster.clients().into_iter().chain([restored.client()]) {
        let (_, found) = remote(&[client]).get("large").await.unwrap();
        assert!(found.unwrap().value == value);
    }
}

#[test]
fn a_higher_limit_is_rejected_with_the_maximum() {
    let folder = tempfile::TempDir::new().unwrap();
    let node = Node::new("n1", folder.path());
    let (data, client, peer) = (node.data(), node.client(), node.peer());
    let ports = ["server", "--listen-client", &client, "--listen-peer", &peer];
    let flags = ["--data", data.to_str().unwrap(), "--max-request-bytes", "10485761"];
    assert!(refused(&[&ports[..], &flags].concat(), 2).contains("10485760"));
}
