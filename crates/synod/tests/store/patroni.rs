//! Patroni, which keeps a PostgreSQL cluster's leader in an etcd, as an outside client: over HTTP with JSON,
//! as a user that may touch its own keys alone.
//!
//! The Python is SYNOD_TEST_PYTHON's, or `python3`; without patroni in it this test says so and passes,
//! unless SYNOD_TEST_REQUIRE_PATRONI=1 (as in `.ci/run`).

use std::process::{Command, Stdio};

use synod_testkit::cluster::Node;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::leave_out;
use tempfile::TempDir;

#[test]
fn patroni_elects_a_leader_and_another_one() {
    let python = std::env::var("SYNOD_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let import = ["-c", "import patroni.dcs.etcd3"];
    let has_patroni = Command::new(&python).args(import).stderr(Stdio::null()).status();
    if !has_patroni.is_ok_and(|status| status.success()) {
        let what = format!("{python} cannot import patroni (pip install patroni[etcd3])");
        return leave_out(&what, "SYNOD_TEST_REQUIRE_PATRONI");
    }
    let folder = TempDir::new().unwrap();
    let mut node = Node::new("n1", folder.path());
    node.start();
    node.wait_ready();
    let Some(etcdctl) = Etcdctl::find(&node.client()) else { return };
    for change in [
        &["user", "add", "root:r"][..],
        &["user", "grant-role", "root", "root"],
        &["role", "add", "database"],
        &["role", "grant-permission", "database", "readwrite", "/service/", "--prefix"],
        &["user", "add", "patroni:secret"],
        &["user", "grant-role", "patroni", "database"],
        &["auth", "enable"],
    ] {
        etcdctl.run(change);
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/patroni/two_members.py");
    let output = Command::new(&python).args([script, &node.client()]).output().unwrap();
    let reported = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{reported}");
}
