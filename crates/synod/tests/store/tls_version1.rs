//! X.509 version 1 certificates and revocation lists. `tests/certificates/make` made them with
//! OpenSSL.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use synod::client::tls::{Trust, provider};
use synod_testkit::cluster::Node;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, fixture, refused, succeed, synod};
use tempfile::TempDir;

fn file(name: &str) -> String {
    fixture("certificates").join(name).to_str().unwrap().to_owned()
}

fn chain(name: &str) -> Vec<CertificateDer<'static>> {
    let chain = CertificateDer::pem_file_iter(file(&format!("{name}.pem"))).unwrap();
    chain.map(Result::unwrap).collect()
}

/// Starts `synod etcd`, which requires client certificates, on the ports of `node`.
fn start(node: &Node, folder: &TempDir, identity: &str, more: &[&str]) -> Process {
    let (client, peer) = (format!("https://{}", node.client()), format!("http://{}", node.peer()));
    let mut command = synod(&["etcd", "--client-cert-auth", "--trusted-ca-file", &file("ca.pem")]);
    command.args(["--cert-file", &file(&format!("{identity}.pem"))]);
    command.args(["--key-file", &file(&format!("{identity}.key"))]);
    command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
    let mut process =
        Process::start("etcd", command.args(more).current_dir(folder.path()), folder.path());
    process.wait_for_output(|output| output.contains(" ready"));
    process
}

/// "served", or the alert with which the node rejects this client; the same in TLS 1.2 and 1.3.
fn outcome(node: &Node, chain: Vec<CertificateDer<'static>>, key: &str) -> String {
    let key = PrivateKeyDer::from_pem_file(file(&format!("{key}.key"))).unwrap();
    let key = provider().key_provider.load_private_key(key).unwrap();
    let identity = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
    let [old, new] = [&TLS12, &TLS13].map(|version| {
        let config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[version])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Trust::Anybody.verifier().unwrap())
            .with_client_cert_resolver(identity.clone());
        let session = ClientConnection::new(Arc::new(config), "127.0.0.1".try_into().unwrap());
        let socket = TcpStream::connect(node.client()).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut stream = StreamOwned::new(session.unwrap(), socket);
        let mut status = [0; 12];
        let sent = stream.write_all(b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n");
        match sent.and_then(|()| stream.read_exact(&mut status)) {
            Ok(()) if &status == b"HTTP/1.1 200" => "served".to_owned(),
            Ok(()) => panic!("{}", status.escape_ascii()),
            Err(error) => error.to_string().replace("received fatal alert: ", ""),
        }
    });
    assert_eq!(old, new);
    new
}

#[test]
fn a_client_certificate_is_accepted_only_with_a_valid_issuer_signature_period_and_key() {
    let folder = TempDir::new().unwrap();
    let node = Node::new("n1", folder.path());
    let _process = start(&node, &folder, "server", &[]);
    for (name, key, expected) in [
        ("ann", "ann", "served"),
        ("via-intermediate", "ann", "served"),
        ("ann", "other", "DecryptError"),
        ("forged", "ann", "DecryptError"),
        ("expired", "ann", "CertificateExpired"),
    ] {
        assert_eq!(outcome(&node, chain(name), key), expected, "{name} with the key {key}");
    }
    assert_eq!(outcome(&node, chain("via-intermediate")[..1].to_vec(), "ann"), "UnknownCA");
    assert_ne!(outcome(&node, chain("via-ann"), "other"), "served", "a client is no CA");
    let mut renamed = chain("ann")[0].to_vec();
    let at = renamed.windows(3).position(|bytes| bytes == b"ann").unwrap();
    renamed[at..at + 3].copy_from_slice(b"bob");
    assert_eq!(outcome(&node, vec![renamed.into()], "ann"), "DecryptError");
}

#[test]
fn a_revocation_list_without_extensions_is_enforced_and_its_signature_is_checked() {
    for (list, ann, bob) in [
        ("version-1.crl", true, Some("CertificateRevoked")),
        ("with-reason.crl", true, Some("CertificateRevoked")),
        ("forged.crl", false, None),
    ] {
        let folder = TempDir::new().unwrap();
        let node = Node::new("n1", folder.path());
        let _process = start(&node, &folder, "server", &["--client-crl-file", &file(list)]);
        assert_eq!(outcome(&node, chain("ann"), "ann") == "served", ann, "{list}");
        let revoked = outcome(&node, chain("bob"), "other");
        assert!(bob.map_or(revoked != "served", |alert| revoked == alert), "{list}: {revoked}");
    }
}

#[test]
fn the_common_name_identifies_the_user_of_etcdctl_and_of_our_own_commands() {
    let folder = TempDir::new().unwrap();
    let node = Node::new("n1", folder.path());
    let _process = start(&node, &folder, "server", &[]);
    let endpoint = format!("https://{}", node.client());
    let Some(etcdctl) = Etcdctl::find(&endpoint) else { return };
    let [ca, ann, ann_key, bob, bob_key] =
        ["ca.pem", "ann.pem", "ann.key", "bob.pem", "other.key"].map(file);
    let as_ann = ["--cacert", &ca, "--cert", &ann, "--key", &ann_key];
    for command in [
        "user add root --no-password",
        "user grant-role root root",
        "user add ann --no-password",
        "user grant-role ann root",
        "auth enable",
        "put k v",
    ] {
        etcdctl.run(&as_ann.into_iter().chain(command.split(' ')).collect::<Vec<_>>());
    }
    let get = ["get", "k", "--endpoints", &endpoint];
    assert_eq!(succeed(&[&get[..], &as_ann].concat()), "k\nv\n");
    let as_bob = ["--cacert", &ca, "--cert", &bob, "--key", &bob_key];
    assert!(refused(&[&get[..], &as_bob].concat(), 1).contains("permission denied"));
}

#[test]
fn a_server_certificate_has_no_host_name_and_the_error_says_how_to_add_one() {
    let folder = TempDir::new().unwrap();
    let node = Node::new("n1", folder.path());
    let _process = start(&node, &folder, "ann", &[]);
    assert_eq!(outcome(&node, chain("ann"), "ann"), "served", "to a client that does not verify");
    let endpoint = format!("https://{}", node.client());
    let get =
        ["get", "k", "--timeout", "3s", "--endpoints", &endpoint, "--cacert", &file("ca.pem")];
    let line = refused(&get, 1);
    assert!(line.contains("version 1") && line.contains("openssl x509 -req"), "{line}");
}
