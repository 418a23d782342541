//! `--wal-dir`: the write-ahead log in a dedicated directory.

use std::fs;
use std::path::Path;

use synod_testkit::cluster::Node;
use synod_testkit::mount::way_to_mount;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, http, refused, succeed, synod, wait_for};
use tempfile::TempDir;

fn has_segment(directory: &Path) -> bool {
    let is_segment = |path: &Path| path.extension().is_some_and(|extension| extension == "wal");
    fs::read_dir(directory).unwrap().any(|entry| is_segment(&entry.unwrap().path()))
}

#[test]
fn the_log_moves_to_its_directory_and_is_found_with_or_without_the_flag() {
    let folder = TempDir::new().unwrap();
    let wal = folder.path().join("disk/wal");
    let flag = ["--wal-dir", wal.to_str().unwrap()];
    let mut node = Node::new("n1", folder.path());
    let client = node.client();
    for (round, arguments) in [&[][..], &flag, &[], &flag].into_iter().enumerate() {
        node.arguments = arguments.iter().map(|&argument| argument.to_owned()).collect();
        node.start();
        node.wait_ready();
        let keys = succeed(&["get", "k", "--prefix", "--endpoints", &client]);
        assert_eq!(keys.lines().count(), 2 * round, "{keys}");
        succeed(&["put", &format!("k{round}"), "v", "--endpoints", &client]);
        node.kill();
        assert!(round == 0 || has_segment(&wal) && node.data().join("wal").is_symlink());
    }
}

#[test]
fn synod_etcd_takes_the_directory_and_no_other_node_can_share_it() {
    let folder = TempDir::new().unwrap();
    let wal = folder.path().join("wal");
    let [first, second] = ["n1", "n2"].map(|name| Node::new(name, folder.path()));
    let [client, peer] = [first.client(), first.peer()].map(|address| format!("http://{address}"));
    let mut command = synod(&["etcd", "--max-request-bytes", "10485760"]);
    command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
    command.current_dir(folder.path()).env("ETCD_WAL_DIR", "wal");
    let mut process = Process::start("etcd", &mut command, folder.path());
    process.wait_for_output(|output| output.contains(" ready"));
    assert!(has_segment(&wal));

    let (data, client, peer) = (second.data(), second.client(), second.peer());
    let places = ["--data", data.to_str().unwrap(), "--wal-dir", wal.to_str().unwrap()];
    let ports = ["server", "--listen-client", &client, "--listen-peer", &peer];
    let arguments = [&ports[..], &places].concat();
    assert!(refused(&arguments, 1).contains("in use by another process"));
    process.kill();
    assert!(refused(&arguments, 1).contains("contains the log of another node"));
}

#[test]
fn the_disk_reserve_applies_to_the_disk_of_the_log() {
    let folder = TempDir::new().unwrap();
    let wal = folder.path().join("wal");
    fs::create_dir(&wal).unwrap();
    let wal = wal.to_str().unwrap();
    let Some((unshare, _)) = way_to_mount(wal) else { return };
    let mut node = Node::new("n1", folder.path());
    // Smaller than the default reserve of 64 MiB.
    let script = format!("mount -t tmpfs -o size=60m none '{wal}' && exec \"$@\"");
    let wrapper = [&["unshare"], unshare, &["sh", "-c", &script, "sh"]].concat();
    node.wrapper = wrapper.into_iter().map(str::to_owned).collect();
    node.arguments = vec!["--wal-dir".into(), wal.into()];
    node.start();
    wait_for("NOSPACE", TIMEOUT, || {
        http::get(&node.client(), "/health").filter(|(_, body)| body.contains("NOSPACE"))
    });
    let (_, metrics) = http::get(&node.client(), "/metrics").unwrap();
    assert!(metrics.contains(&format!("\nsynod_disk_size_bytes {}\n", 60 << 20)), "{metrics}");
}
