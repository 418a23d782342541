//! Rows outlive their nodes' processes, also in a folder that a released version has made.

use std::path::Path;

use synod::tables::{Scheme, Span, Tables};

use super::retrying::{Retrying, by_range, fill, ids, start};
use synod_testkit::cluster::Node;
use synod_testkit::load::remote;
use synod_testkit::succeed;
use synod_testkit::unpack::unpack;

#[tokio::test]
async fn rows_survive_the_kill_of_one_node_and_then_of_all() {
    let (mut cluster, tables) = start(3);
    for (name, scheme) in [("h", Scheme::Hash(4)), ("r", by_range())] {
        tables.create_table(name, scheme).await.unwrap();
        fill(&tables, name, 0..30).await;
    }
    tables.split("r", 20).await.unwrap();
    cluster.nodes[0].kill();
    for name in ["h", "r"] {
        fill(&tables, name, 30..50).await;
        tables.delete_row(name, 0).await.unwrap();
    }
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    // One of these two has missed the last writes.
    cluster.nodes[..2].iter_mut().for_each(Node::start);
    for name in ["h", "r"] {
        assert_eq!(ids(&tables, name, Span::default()).await, Vec::from_iter(1..50));
    }
}

#[tokio::test]
async fn a_released_folder_takes_a_table_and_keeps_its_keys() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let archives = released.read_dir().unwrap().map(|one| one.unwrap().path().join("one.tar.zst"));
    let archives: Vec<_> = archives.filter(|archive| archive.exists()).collect();
    assert!(!archives.is_empty());
    for archive in archives {
        let folder = tempfile::tempdir().unwrap();
        unpack(&archive, folder.path());
        let mut node = Node::new("n1", &folder.path().join("one"));
        let address = node.client();
        let keys = || succeed(&["get", "--prefix", "key/", "--json", "--endpoints", &address]);
        node.start();
        node.wait_ready();
        let (before, tables) = (keys(), Retrying(remote(&[node.client()])));
        assert!(before.contains("key/007"), "{before}");
        tables.create_table("t", Scheme::Hash(3)).await.unwrap();
        for (rows, is_orderly) in [(20, false), (40, true)] {
            fill(&tables, "t", rows - 20..rows).await;
            assert!(!is_orderly || node.process().interrupt().success());
            node.kill();
            node.start();
            node.wait_ready();
            assert_eq!(ids(&tables, "t", Span::default()).await, Vec::from_iter(0..rows));
            assert_eq!(keys(), before);
        }
    }
}
