//! The conformance suite of `Kv` over a real node, from inside its process and from outside, over three, and
//! over an etcd.

use synod::client::{Embedded, Remote, RemoteOptions, conformance};
use synod::server::{Server, ServerOptions};
use tempfile::TempDir;

use synod_testkit::cluster::Cluster;
use synod_testkit::etcd::Etcd;

fn start(data: &TempDir) -> Server {
    Server::start(ServerOptions::new(data.path(), "n1"))
        .expect("a server starts on an empty folder")
}

#[tokio::test]
async fn an_embedded_node_passes_the_conformance_suite() {
    let data = TempDir::new().unwrap();
    let server = start(&data);
    conformance::run_all(&Embedded::new(server.node().clone()), "embedded").await;
    server.stop().unwrap();
}

#[tokio::test]
async fn a_remote_node_passes_the_conformance_suite() {
    let data = TempDir::new().unwrap();
    let server = start(&data);
    let endpoint = server.info().client_addresses[0].to_string();
    let kv = Remote::new(&[endpoint], RemoteOptions::default()).unwrap();
    conformance::run_all(&kv, "remote").await;
    server.stop().unwrap();
}

#[tokio::test]
async fn three_nodes_pass_the_conformance_suite() {
    let cluster = Cluster::start(3);
    let kv = Remote::new(&cluster.clients(), RemoteOptions::default()).unwrap();
    conformance::run_all(&kv, "cluster").await;
}

/// What stands on `Kv` also runs on the etcd that a team has already.
#[tokio::test]
async fn an_etcd_passes_the_conformance_suite() {
    let folder = TempDir::new().unwrap();
    let Some(etcd) = Etcd::start(folder.path()) else { return };
    let kv = Remote::new(&[etcd.endpoint()], RemoteOptions::default()).unwrap();
    conformance::run_all(&kv, "etcd").await;
}
