//! Clients over TLS: `etcdctl` and `curl` against the real binary, with good certificates and bad ones.

use std::process::Command;
use std::time::{Duration, SystemTime};

use synod_testkit::certificates::{Authority, Certificate, own_authority};
use synod_testkit::clients::is_installed;
use synod_testkit::cluster::Node;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::{TIMEOUT, refused, succeed, wait_for};
use tempfile::TempDir;

/// A node with a certificate for 127.0.0.1, and these arguments.
fn start(folder: &TempDir, server: &Certificate, more: &[&str]) -> Node {
    let mut node = Node::new("n1", folder.path());
    let certificate = ["--cert", &server.certificate, "--key", &server.key];
    node.arguments = [&certificate[..], more].concat().into_iter().map(str::to_owned).collect();
    node.start();
    node.wait_ready();
    node
}

/// What `curl` says of the node's health, or why it cannot ask.
fn curl(node: &Node, arguments: &[&str]) -> Result<String, String> {
    let url = format!("https://{}/health", node.client());
    let output =
        Command::new("curl").args(["-sS", "--max-time", "20", &url]).args(arguments).output();
    let output = output.expect("curl can be run");
    let printed = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(printed(&output.stdout)) } else { Err(printed(&output.stderr)) }
}

/// Waits until the node has complained in these words.
fn wait_for_complaint(node: &mut Node, words: &str) {
    wait_for(words, TIMEOUT, || node.process().stderr().contains(words).then_some(()));
}

#[test]
fn clients_that_know_the_authority_are_served_and_others_are_told_why_not() {
    if !is_installed("curl") {
        return;
    }
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority", folder.path());
    let server = authority.sign("server", &["127.0.0.1"]);
    let mut node = start(&folder, &server, &[]);
    assert!(curl(&node, &["--cacert", &authority.file]).unwrap().contains("true"));
    assert!(curl(&node, &["--cacert", &authority.file, "--http1.1"]).unwrap().contains("true"));
    let Some(etcdctl) = Etcdctl::find(&format!("https://{}", node.client())) else { return };
    etcdctl.run(&["--cacert", &authority.file, "put", "k", "v"]);
    assert_eq!(etcdctl.run(&["--cacert", &authority.file, "get", "k"]), "k\nv\n");
    let members = etcdctl.run(&["--cacert", &authority.file, "member", "list"]);
    assert!(members.contains(&format!("https://{}", node.client())), "{members}");

    let stranger = Authority::new("stranger", folder.path());
    let reported = curl(&node, &["--cacert", &stranger.file]).unwrap_err();
    assert!(reported.contains("certificate"), "{reported}");
    wait_for_complaint(&mut node, "the peer does not trust the CA of our certificate");
}

#[test]
fn only_who_has_a_certificate_of_the_authority_is_let_in() {
    if !is_installed("curl") {
        return;
    }
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority", folder.path());
    let server = authority.sign("server", &["127.0.0.1"]);
    let client = authority.sign("client", &[]);
    let mut node = start(&folder, &server, &["--client-ca", &authority.file]);
    let with = |certificate: &Certificate| {
        let own = ["--cert", &certificate.certificate, "--key", &certificate.key];
        curl(&node, &[&["--cacert", authority.file.as_str()], &own[..]].concat())
    };
    assert!(with(&client).unwrap().contains("true"));
    if let Some(etcdctl) = Etcdctl::find(&format!("https://{}", node.client())) {
        let own =
            ["--cacert", &authority.file, "--cert", &client.certificate, "--key", &client.key];
        etcdctl.run(&[&own[..], &["put", "k", "v"]].concat());
    }
    curl(&node, &["--cacert", &authority.file]).unwrap_err();
    let yesterday = SystemTime::now() - Duration::from_hours(24);
    let late = authority.sign_until("late", &[], yesterday);
    with(&late).unwrap_err();
    let stranger = Authority::new("stranger", folder.path()).sign("unknown", &[]);
    with(&stranger).unwrap_err();
    // Complaints that follow each other closely are counted, not written: the first is enough here.
    wait_for_complaint(&mut node, "the peer presented no certificate, but one is required");
}

#[test]
fn our_own_commands_say_why_a_node_is_not_who_it_should_be_or_does_not_let_them_in() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority", folder.path());
    let server = authority.sign("server", &["127.0.0.1"]);
    let client = authority.sign("client", &[]);
    let mut node = start(&folder, &server, &["--client-ca", &authority.file]);
    let endpoint = format!("https://{}", node.client());
    let trusts = ["--endpoints", &endpoint, "--cacert", &authority.file];
    let own = ["--cert", &client.certificate, "--key", &client.key];
    succeed(&[&["put", "k", "v"][..], &trusts, &own].concat());
    assert_eq!(succeed(&[&["get", "k"][..], &trusts, &own].concat()), "k\nv\n");
    let status = succeed(&[&["status"][..], &trusts, &own].concat());
    assert!(status.contains("leader") && !status.contains('?'), "{status}");

    let why = |more: &[&str]| refused(&[&["get", "k", "--endpoints", &endpoint], more].concat(), 1);
    let line = why(&["--cacert", &authority.file]);
    assert!(line.contains("the peer requires a certificate"), "{line}");
    let stranger = Authority::new("stranger", folder.path());
    let line = why(&["--cacert", &stranger.file]);
    assert!(line.contains("is signed by an untrusted CA"), "{line}");
    let unknown = stranger.sign("unknown", &[]);
    let line =
        why(&[&trusts[2..], &["--cert", &unknown.certificate, "--key", &unknown.key]].concat());
    assert!(line.contains("the peer does not trust the CA of our certificate"), "{line}");

    authority.sign("server", &["other.example"]);
    let line = why(&[&trusts[2..], &own].concat());
    assert!(line.contains("other.example, not for 127.0.0.1"), "{line}");
    authority.sign_until("server", &["127.0.0.1"], SystemTime::now() - Duration::from_hours(30));
    let line = why(&[&trusts[2..], &own].concat());
    assert!(line.contains("the peer's certificate expired 30 hours ago"), "{line}");
    succeed(&[&["get", "k", "--insecure-skip-tls-verify"][..], &trusts[..2], &own].concat());
    let plain = node.client();
    let line = refused(&["get", "k", "--endpoints", &plain], 1);
    assert!(line.contains("https://"), "{line}");
    node.kill();
}

#[test]
fn a_certificate_that_is_its_own_authority_does_for_both_sides() {
    let folder = TempDir::new().unwrap();
    let own = own_authority("own", &["127.0.0.1"], folder.path());
    let node = start(&folder, &own, &["--client-ca", &own.certificate]);
    let endpoint = format!("https://{}", node.client());
    let access = ["--cacert", &own.certificate, "--cert", &own.certificate, "--key", &own.key];
    succeed(&[&["put", "k", "v", "--endpoints", &endpoint][..], &access].concat());
    let wrong = endpoint.replace("127.0.0.1", "localhost");
    let line = refused(&[&["get", "k", "--endpoints", &wrong][..], &access].concat(), 1);
    assert!(line.contains("not for localhost"), "{line}");
}

#[test]
fn a_certificate_that_is_replaced_is_shown_from_then_on() {
    if !is_installed("curl") {
        return;
    }
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority", folder.path());
    let mut node = start(&folder, &authority.sign("server", &["127.0.0.1"]), &[]);
    let other = Authority::new("other", folder.path());
    curl(&node, &["--cacert", &other.file]).unwrap_err();
    // The same files.
    other.sign("server", &["127.0.0.1"]);
    assert!(curl(&node, &["--cacert", &other.file]).unwrap().contains("true"));
    curl(&node, &["--cacert", &authority.file]).unwrap_err();
    // Half of a pair changes nothing.
    let third = Authority::new("third", folder.path()).sign("third", &["127.0.0.1"]);
    std::fs::copy(third.certificate, folder.path().join("server.pem")).unwrap();
    assert!(curl(&node, &["--cacert", &other.file]).unwrap().contains("true"));
    wait_for_complaint(&mut node, "the private key does not match the certificate");
}

#[test]
fn a_node_without_a_certificate_makes_one_and_keeps_it() {
    if !is_installed("curl") {
        return;
    }
    let folder = TempDir::new().unwrap();
    let mut node = Node::new("n1", folder.path());
    node.arguments = vec!["--auto-tls".to_owned()];
    let certificate = node.data().join("fixtures/client/cert.pem");
    let mut before = None;
    for _ in 0..2 {
        node.start();
        node.wait_ready();
        let made = std::fs::read(&certificate).unwrap();
        assert!(
            curl(&node, &["--cacert", certificate.to_str().unwrap()]).unwrap().contains("true")
        );
        assert_eq!(before.get_or_insert(made.clone()), &made);
        node.kill();
    }
}

#[test]
fn certificates_that_cannot_be_used_are_named_before_the_node_serves() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority", folder.path());
    let (one, two) = (authority.sign("one", &[]), authority.sign("two", &[]));
    let data = folder.path().join("data").to_str().unwrap().to_owned();
    let server = |arguments: &[&str], code| {
        let ports = ["--listen-client", "127.0.0.1:0", "--listen-peer", "127.0.0.1:0"];
        refused(&[&["server", "--data", &data][..], &ports, arguments].concat(), code)
    };
    let line = server(&["--cert", &one.certificate, "--key", &two.key], 1);
    assert!(line.contains(&two.key) && line.contains("the private key does not match"), "{line}");
    let line = server(&["--cert", &one.certificate, "--key", "/nowhere"], 1);
    assert!(line.contains("cannot read /nowhere"), "{line}");
    let line = server(&["--cert", &one.certificate], 2);
    assert!(line.contains("--cert requires --key"), "{line}");
    let line = server(&["--listen-client", "https://127.0.0.1:0"], 2);
    assert!(line.contains("requires a certificate"), "{line}");
}
