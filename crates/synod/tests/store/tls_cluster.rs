//! Three nodes that speak TLS among themselves, and a job whose parts they fetch from each other.

use std::path::Path;

use synod_testkit::certificates::{Authority, Certificate};
use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::mount::way_to_mount;
use synod_testkit::parts::{assert_same, parts};
use synod_testkit::process::Process;
use synod_testkit::text::Text;
use synod_testkit::{TIMEOUT, succeed, wait_for};
use tempfile::TempDir;

/// What a node is told that shows this certificate on both ports, and demands one of the authority.
fn arguments<'a>(authority: &'a Authority, own: &'a Certificate) -> [&'a str; 12] {
    let Certificate { certificate, key } = own;
    let ca = &authority.file;
    [
        "--cert",
        certificate,
        "--key",
        key,
        "--client-ca",
        ca,
        "--peer-cert",
        certificate,
        "--peer-key",
        key,
        "--peer-ca",
        ca,
    ]
}

/// What a command is told that shows this certificate.
fn access<'a>(authority: &'a Authority, own: &'a Certificate) -> [&'a str; 6] {
    ["--cacert", &authority.file, "--cert", &own.certificate, "--key", &own.key]
}

#[test]
fn nodes_with_certificates_form_a_cluster_and_let_no_stranger_in() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority", folder.path());
    let own = authority.sign("node", &["127.0.0.1"]);
    let mut cluster = Cluster::start_with(3, &arguments(&authority, &own));
    let access = access(&authority, &own);
    let clients = cluster.clients();
    succeed(&[&["put", "k", "v", "--endpoints", &clients[0]][..], &access].concat());
    cluster.nodes[0].kill();
    for client in &clients[1..] {
        let get = ["get", "k", "--endpoints", client];
        assert_eq!(succeed(&[&get[..], &access].concat()), "k\nv\n");
    }
    cluster.nodes[0].start();
    cluster.nodes[0].wait_ready();
    let members = succeed(&[&["member", "list", "--endpoints", &clients[1]][..], &access].concat());
    assert!(members.contains(&format!("https://{}", cluster.nodes[0].peer())), "{members}");

    let fifth = Node::new("n5", folder.path());
    let peer = fifth.peer();
    let add = ["member", "add", "n5", &peer, "--learner", "--endpoints", &clients[1]];
    let how = succeed(&[&add[..], &access].concat());
    assert!(how.contains(&format!("--listen-peer https://{peer} ")), "{how}");

    let stranger = Authority::new("stranger", folder.path());
    let certificate = stranger.sign("unknown", &["127.0.0.1"]);
    let node = Node::new("n4", folder.path());
    let members = format!("n1=https://{},n4=https://{}", cluster.nodes[0].peer(), node.peer());
    let joins = ["--initial-cluster-state", "existing", "--join-timeout-ms", "2000"];
    let mut command = node.command();
    command.args(joins).args(["--initial-cluster", &members]);
    command.args(["--peer-cert", &certificate.certificate, "--peer-key", &certificate.key]);
    // It trusts the cluster, but the cluster does not trust it.
    command.args(["--peer-ca", &authority.file]);
    // The log's rate limit may hide the first attempt.
    wait_for("a complaint", TIMEOUT, || {
        let mut process = Process::start("n4", &mut command, folder.path());
        let (status, line) = (process.wait(TIMEOUT), process.stderr());
        assert_eq!((status.code(), line.lines().count()), (Some(1), 1), "{line}");
        assert!(line.starts_with("synod: "), "{line}");
        assert!(line.contains("does not trust the CA of our certificate"), "{line}");
        let log = cluster.nodes[0].process().stderr();
        log.contains("the peer's certificate is signed by an untrusted CA").then_some(())
    });
}

#[test]
fn workers_fetch_from_each_other_within_tls() {
    let folder = TempDir::new().unwrap();
    // Each sees mounts of its own, as on a machine of its own: files of others are out of reach.
    let Some((unshare, _)) = way_to_mount(folder.path().to_str().unwrap()) else { return };
    let authority = Authority::new("authority", folder.path());
    let own = authority.sign("node", &["127.0.0.1"]);
    let apart = |_| ["unshare"].iter().chain(unshare).map(|&word| word.to_owned()).collect();
    let cluster = Cluster::start_within(3, apart, &arguments(&authority, &own));
    let text = Text::write(folder.path());
    let count = |output: &Path, more: &[&str]| {
        let output = output.to_str().unwrap();
        let job = ["run", "wordcount", "--output", output, "--split-mib", "1", "--reduces", "4"];
        let inputs: Vec<&str> = text.inputs.iter().map(String::as_str).collect();
        succeed(&[&job[..], more, &inputs].concat());
    };
    let (here, there) = (folder.path().join("here"), folder.path().join("there"));
    count(&here, &[]);
    let endpoints = cluster.endpoints();
    count(&there, &[&["--endpoints", &endpoints][..], &access(&authority, &own)].concat());
    assert_same(&parts(&there), &parts(&here));
}
