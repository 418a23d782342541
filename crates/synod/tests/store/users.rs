//! Users and roles with etcd's own client: by password, and by the name in a certificate.

use synod_testkit::certificates::Authority;
use synod_testkit::cluster::Node;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::{TIMEOUT, wait_for};
use tempfile::TempDir;

#[test]
fn a_user_is_who_knows_the_password_or_has_the_certificate() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority", folder.path());
    let server = authority.sign("server", &["127.0.0.1"]);
    let mut node = Node::new("n1", folder.path());
    let tls = ["--cert", &server.certificate, "--key", &server.key, "--client-ca", &authority.file];
    node.arguments = tls.map(str::to_owned).to_vec();
    node.start();
    node.wait_ready();
    let Some(etcdctl) = Etcdctl::find(&format!("https://{}", node.client())) else { return };
    let [nobody, ann] = ["nobody", "ann"].map(|name| authority.sign(name, &[]));
    let with = |certificate: &synod_testkit::certificates::Certificate, arguments: &[&str]| {
        let own = ["--cacert", &authority.file, "--cert", &certificate.certificate];
        let own = [&own[..], &["--key", &certificate.key], arguments].concat();
        own.into_iter().map(str::to_owned).collect::<Vec<_>>()
    };
    let run = |arguments: Vec<String>| {
        etcdctl.run(&arguments.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let fail = |arguments: Vec<String>| {
        etcdctl.fail(&arguments.iter().map(String::as_str).collect::<Vec<_>>())
    };
    for change in [
        &["user", "add", "root:r"][..],
        &["user", "grant-role", "root", "root"],
        &["role", "add", "cook"],
        &["role", "grant-permission", "cook", "readwrite", "soup/", "--prefix"],
        &["user", "add", "ann", "--no-password"],
        &["user", "grant-role", "ann", "cook"],
        &["user", "add", "bob:b"],
        &["user", "grant-role", "bob", "cook"],
        &["auth", "enable"],
    ] {
        run(with(&nobody, change));
    }
    assert!(fail(with(&nobody, &["get", "soup/pea"])).contains("permission denied"));
    run(with(&ann, &["put", "soup/pea", "1"]));
    assert!(fail(with(&ann, &["put", "salt", "1"])).contains("permission denied"));
    assert_eq!(run(with(&nobody, &["--user", "bob:b", "get", "soup/pea"])), "soup/pea\n1\n");
    let error = fail(with(&nobody, &["--user", "bob:x", "get", "soup/pea"]));
    assert!(error.contains("invalid user"), "{error}");

    // Whoever may no longer read gets no more events.
    let watch = with(&nobody, &["--user", "bob:b", "watch", "soup/", "--prefix"]);
    let watch: Vec<_> = watch.iter().map(String::as_str).collect();
    let mut watching = etcdctl.start(&watch, folder.path());
    wait_for("the watch to start", TIMEOUT, || {
        run(with(&ann, &["put", "soup/pea", "2"]));
        watching.stdout().contains("soup/pea").then_some(())
    });
    run(with(&nobody, &["--user", "root:r", "user", "revoke-role", "bob", "cook"]));
    assert!(!watching.wait(TIMEOUT).success());
    assert!(watching.stderr().contains("canceled"), "{}", watching.stderr());
    // etcdctl prints the reason only for a watch that has not started.
    assert!(etcdctl.fail(&watch).contains("permission denied"));
}
