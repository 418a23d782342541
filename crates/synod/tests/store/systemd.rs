//! Readiness notification, received on a socket that stands in for systemd's.

use std::io::ErrorKind;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use synod_testkit::cluster::Node;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, http, synod, wait_for};
use tempfile::TempDir;

fn expect_ready(manager: &UnixDatagram) {
    manager.set_nonblocking(false).unwrap();
    manager.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut message = [0; 64];
    let length = manager.recv(&mut message).unwrap();
    assert_eq!(&message[..length], b"READY=1");
}

#[test]
fn a_server_reports_readiness_only_when_its_cluster_has_a_majority() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("notify");
    let manager = UnixDatagram::bind(&path).unwrap();
    let [mut first, mut second] = ["n1", "n2"].map(|name| Node::new(name, folder.path()));
    let members = format!("n1={},n2={}", first.peer(), second.peer());
    for (node, socket) in [(&mut first, path), (&mut second, folder.path().join("missing"))] {
        node.arguments = vec!["--initial-cluster".into(), members.clone()];
        node.wrapper = vec!["env".into(), format!("NOTIFY_SOCKET={}", socket.display())];
    }
    first.start();
    wait_for("the client port", TIMEOUT, || http::get(&first.client(), "/version"));
    manager.set_nonblocking(true).unwrap();
    assert_eq!(manager.recv(&mut [0; 64]).unwrap_err().kind(), ErrorKind::WouldBlock);

    second.start();
    expect_ready(&manager);
    let warned = || second.process().stderr().contains("cannot send READY=1").then_some(());
    wait_for("a warning about the missing socket", TIMEOUT, warned);
    wait_for("the node to serve", TIMEOUT, || http::is_healthy(&second.client()).then_some(()));
}

#[test]
fn synod_etcd_reports_readiness_on_an_abstract_socket() {
    let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(2));
    let name = folder.path().to_str().unwrap();
    let manager = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name).unwrap()).unwrap();
    let [client, peer] = [0, 1].map(|number| format!("http://{}", ports.address(number)));
    let mut command = synod(&["etcd", "--wal-dir", ""]);
    command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
    command.current_dir(folder.path()).env("NOTIFY_SOCKET", format!("@{name}"));
    let _node = Process::start("etcd", &mut command, folder.path());
    expect_ready(&manager);
    assert!(http::is_healthy(&ports.address(0)));
}
