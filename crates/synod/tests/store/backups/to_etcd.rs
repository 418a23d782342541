//! From Synod to an etcd: the way back.

use std::process::Command;

use tempfile::TempDir;

use super::filled::{fill, key_count};
use super::from_etcd::remote;
use super::same::assert_same;
use synod_testkit::cluster::Node;
use synod_testkit::etcd::Etcd;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::succeed;

#[tokio::test]
async fn an_etcd_is_made_of_our_snapshot_with_all_that_we_have() {
    let folder = TempDir::new().unwrap();
    let mut node = Node::new("n1", folder.path());
    let Some(etcdctl) = Etcdctl::find(&node.client()) else { return };
    node.start();
    node.wait_ready();
    let ours = remote(&node.client());
    let compacted = fill(&ours, key_count()).await;
    let [saved, own] = ["etcdctl.db", "own.db"].map(|name| folder.path().join(name));
    let [saved, own] = [&saved, &own].map(|path| path.to_str().unwrap());
    etcdctl.run(&["snapshot", "save", saved]);
    succeed(&["snapshot", "save", own, "--endpoints", &node.client()]);

    for file in [saved, own] {
        let status = etcdctl.json(&["snapshot", "status", file]);
        let reported = succeed(&["snapshot", "status", file]);
        let hash = status["hash"].as_u64().unwrap();
        let revision = status["revision"].as_u64().unwrap();
        assert!(reported.contains(&format!("hash      {hash:x}\n")), "{reported} {status}");
        assert!(reported.contains(&format!("revision  {revision}\n")), "{reported} {status}");
    }

    // Since etcd 3.6 another program does it.
    let program = std::env::var("SYNOD_ETCDUTL").unwrap_or_else(|_| "etcdctl".to_owned());
    let mut restore = Command::new(program);
    restore.env("ETCDCTL_API", "3").args(["snapshot", "restore", saved]);
    restore.arg("--data-dir").arg(folder.path().join("etcd"));
    let restored = restore.output().unwrap();
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    let Some(etcd) = Etcd::start(folder.path()) else { return };
    assert_same(&ours, &remote(&etcd.endpoint()), compacted).await;
}
