//! The same promises over a node in this process, over three, and over an etcd.

use std::time::Duration;

use synod::client::{Embedded, Kv, Remote, RemoteOptions};
use synod::kv::PutRequest;
use synod::registry::{
    Catalog, Check, CheckResult, Instance, InstanceRecord, Probe, Registry, RegistryError, Status,
    View,
};
use synod::server::{Probes, Server, ServerOptions};
use tempfile::TempDir;

use super::{in_time, remote};
use synod_testkit::TIMEOUT;
use synod_testkit::cluster::Cluster;
use synod_testkit::etcd::Etcd;
use synod_testkit::port::Ports;

#[tokio::test]
async fn services_are_kept_by_an_embedded_node() {
    let data = TempDir::new().unwrap();
    let server = Server::start(ServerOptions::new(data.path(), "n1")).unwrap();
    Box::pin(all(&Embedded::new(server.node().clone()))).await;
    server.stop().unwrap();
}

#[tokio::test]
async fn services_are_kept_by_three_nodes() {
    Box::pin(all(&remote(&Cluster::start(3)))).await;
}

#[tokio::test]
async fn services_are_kept_by_an_etcd() {
    let folder = TempDir::new().unwrap();
    let Some(etcd) = Etcd::start(folder.path()) else { return };
    let kv = Remote::new(&[etcd.endpoint()], RemoteOptions::default()).unwrap();
    let registry = Registry::new(&kv);
    let view = registry.view().await.unwrap();
    tokio::spawn(async move { registry.check(&view, Probes::new(false)).await });
    Box::pin(all(&kv)).await;
}

#[tokio::test]
async fn an_instance_outlasts_a_lost_quorum_and_another_node_probes_it() {
    let (mut cluster, port) = (Cluster::start(3), Ports::claim(1));
    let registry = Registry::new(&remote(&cluster));
    let listener = std::net::TcpListener::bind(port.address(0)).unwrap();
    let probed = checked("probed", Probe::Tcp { address: port.address(0) });
    let _announcement = registry.announce(&probed, 5).await.unwrap();
    let view = registry.view().await.unwrap();
    becomes(&view, &probed, Some(Status::Passing)).await;
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    assert!(registry.view().await.is_err());
    assert!(listed(&view, &probed).is_routable());
    drop(listener);
    cluster.nodes[1..].iter_mut().for_each(|node| node.start());
    becomes(&view, &probed, Some(Status::Critical)).await;
}

async fn all<K: Kv>(kv: &K) {
    let registry = Registry::new(kv);
    let view = registry.view().await.unwrap();
    Box::pin(indices_move_with_their_own_service(kv, &view)).await;
    tokio::join!(
        Box::pin(reports_hold_for_a_time_and_only_changes_are_written(&registry, &view)),
        Box::pin(a_probed_instance_fails_and_is_removed(&registry, &view)),
        Box::pin(an_announced_instance_comes_back_and_goes_with_its_process(kv, &view)),
    );
}

fn checked(service: &str, probe: Probe) -> Instance {
    let checks = vec![Check { interval_ms: 100, ..Check::new("c", probe) }];
    Instance { checks, ..Instance::new(service, "127.0.0.1:1").unwrap() }
}

fn listed(view: &View, one: &Instance) -> InstanceRecord {
    view.read(|all| InstanceRecord::clone(all.instance(&one.service, &one.id).unwrap()))
}

async fn becomes(view: &View, one: &Instance, wanted: Option<Status>) {
    let status = |all: &Catalog| all.instance(&one.service, &one.id).map(|found| found.status());
    let what = format!("{} to become {wanted:?}", one.id);
    in_time(&what, view.wait_for(|all| (status(all) == wanted).then_some(()))).await;
}

async fn indices_move_with_their_own_service<K: Kv>(kv: &K, view: &View) {
    let registry = Registry::new(kv);
    let [odd, plain, second] = [("a/%2F", "h:1"), ("a", "h:1"), ("a", "[::1]:2")]
        .map(|(service, address)| Instance::new(service, address).unwrap());
    let indices = || view.read(|all| (all.index_of("a/%2F"), all.names_index()));
    registry.register(&odd).await.unwrap();
    registry.register(&plain).await.unwrap();
    becomes(view, &plain, Some(Status::Passing)).await;
    let before = indices();
    // Under its own keys nobody speaks for another service.
    let value = serde_json::to_vec(&listed(view, &odd)).unwrap().into();
    kv.put(PutRequest { key: "synod/services/b/x".into(), value, ..Default::default() })
        .await
        .unwrap();
    registry.register(&odd).await.unwrap();
    registry.register(&second).await.unwrap();
    becomes(view, &second, Some(Status::Passing)).await;
    assert_eq!(indices(), before);
    assert_eq!(registry.view_of("a").await.unwrap().read(|all| all.instances().count()), 2);

    assert!(registry.deregister(&odd.service, &odd.id).await.unwrap());
    assert!(!registry.deregister(&odd.service, &odd.id).await.unwrap());
    becomes(view, &odd, None).await;
    assert!(indices().0 > before.0 && indices().1 > before.1);
    let large = registry.register(&Instance { tags: vec!["x".repeat(70_000)], ..plain }).await;
    assert!(matches!(large, Err(RegistryError::Invalid { .. })));
}

async fn reports_hold_for_a_time_and_only_changes_are_written<K: Kv>(
    registry: &Registry<K>,
    view: &View,
) {
    let report = async |one: &Instance, status| {
        registry.report(&one.service, &one.id, "c", &CheckResult::new(status, "so")).await.unwrap();
    };
    let [long, short] =
        [("long", 600), ("short", 2)].map(|(name, seconds)| checked(name, Probe::Ttl { seconds }));
    for one in [&long, &short] {
        registry.register(one).await.unwrap();
        becomes(view, one, Some(Status::Critical)).await;
        report(one, Status::Warning).await;
        becomes(view, one, Some(Status::Warning)).await;
    }
    let index = view.read(|all| all.index_of("long"));
    report(&long, Status::Warning).await;
    becomes(view, &short, Some(Status::Critical)).await;
    report(&short, Status::Warning).await;
    becomes(view, &short, Some(Status::Warning)).await;
    assert_eq!(view.read(|all| all.index_of("long")), index);
    assert_eq!(listed(&registry.view().await.unwrap(), &long), listed(view, &long));
}

async fn a_probed_instance_fails_and_is_removed<K: Kv>(registry: &Registry<K>, view: &View) {
    let port = Ports::claim(1);
    let listener = tokio::net::TcpListener::bind(port.address(0)).await.unwrap();
    let mut probed = checked("probed", Probe::Tcp { address: port.address(0) });
    probed.checks[0].deregister_after_ms = 3_000;
    registry.register(&probed).await.unwrap();
    becomes(view, &probed, Some(Status::Passing)).await;
    let written = listed(view, &probed).modified;
    for _ in 0..5 {
        in_time("a probe", listener.accept()).await.unwrap();
    }
    assert_eq!(listed(view, &probed).modified, written);
    drop(listener);
    becomes(view, &probed, Some(Status::Critical)).await;
    becomes(view, &probed, None).await;
}

async fn an_announced_instance_comes_back_and_goes_with_its_process<K: Kv>(kv: &K, view: &View) {
    let (registry, one) = (Registry::new(kv), Instance::new("leased", "h:1").unwrap());
    let former = registry.announce(&one, 2).await.unwrap();
    becomes(view, &one, Some(Status::Passing)).await;
    let InstanceRecord { lease, created, .. } = listed(view, &one);
    kv.lease_revoke(lease).await.unwrap();
    let anew = |all: &Catalog| all.find(&one.id).find(|now| now.created > created).map(drop);
    in_time("its return", view.wait_for(anew)).await;

    let successor = registry.announce(&one, 3).await.unwrap();
    drop(former.leave(Duration::ZERO).await);
    assert!(listed(&registry.view().await.unwrap(), &one).is_routable());
    registry.drain("leased", &one.id, "").await.unwrap();
    registry.drained("leased", &one.id, TIMEOUT).await.unwrap();
    drop(successor);
    becomes(view, &one, None).await;
}
