//! Which tokens let a node join.

use std::process::Command;

use synod_testkit::shell::page;
use synod_testkit::{TIMEOUT, wait_for};
use tempfile::TempDir;

use super::nodes::{
    assert_refused, cluster, join_flags, path, read, ready, run, run_anonymously, start, succeed,
};

#[test]
fn a_wrong_expired_or_revoked_token_joins_nothing_and_learns_nothing() {
    let folder = TempDir::new().unwrap();
    let [mut first, other] = ["n1", "other"].map(|name| ready(name, folder.path(), "--secure"));
    let (valid, revoked) = (read(&first, "join-token"), succeed(&first, "join-tokens create"));
    succeed(&first, &format!("join-tokens delete {revoked}"));
    let expired = succeed(&first, "join-tokens create --ttl 1s");
    wait_for("the expiry", TIMEOUT, || {
        (succeed(&first, "join-tokens list --json").lines().count() == 1).then_some(())
    });
    let [secret, other_secret] = [&valid, &revoked].map(|token| token.split('.').nth(2).unwrap());
    assert!(!succeed(&first, "get synod/ --prefix").contains(secret));
    let refusal = "wrong, expired or revoked";
    for (token, reason) in [
        (valid.replace(secret, other_secret), refusal),
        (expired, refusal),
        (revoked.clone(), refusal),
        (read(&other, "join-token"), "not a peer address of the token's cluster"),
        (valid[..100].to_owned(), "is incomplete"),
    ] {
        let mut node = start("n2", folder.path(), &join_flags(&first, &token));
        assert!(!node.process().wait(TIMEOUT).success());
        assert!(node.process().stderr().contains(reason), "{reason}");
        assert!(!node.data().join("pki").exists() && !node.data().join("identity.toml").exists());
    }
    assert_eq!(succeed(&first, "members list").lines().count(), 2);
    wait_for("the audit event", TIMEOUT, || {
        first.process().stderr().contains(r#""action":"join""#).then_some(())
    });

    let mut second = ready("n2", folder.path(), &join_flags(&first, &valid));
    succeed(&second, &format!("join-tokens delete {valid}"));
    second.kill();
    second.start();
    second.wait_ready();
    succeed(&second, "put key value");
}

#[test]
fn a_record_that_is_written_back_or_extended_matches_no_token() {
    let folder = TempDir::new().unwrap();
    let first = ready("n1", folder.path(), "--secure");
    for is_revoked in [true, false] {
        let token = succeed(&first, "join-tokens create");
        let key = format!("synod/join-tokens/{}", token.split('.').nth(1).unwrap());
        let saved = succeed(&first, &format!("get {key}"));
        let expiry: u64 = saved.split_whitespace().next_back().unwrap().parse().unwrap();
        if is_revoked {
            succeed(&first, &format!("join-tokens delete {token}"));
        }
        succeed(&first, &format!("put {key} {}", expiry + u64::from(!is_revoked)));
        let mut node = start("n2", folder.path(), &join_flags(&first, &token));
        assert!(!node.process().wait(TIMEOUT).success());
        assert!(node.process().stderr().contains("wrong, expired or revoked"));
    }
}

#[test]
fn authentication_stays_enabled_and_the_key_replaces_a_lost_password() {
    let folder = TempDir::new().unwrap();
    let node = ready("n1", folder.path(), "--secure --client-cert-ports client");
    assert_refused(&run(&node, "auth disable"), "cannot be disabled");
    let manual = page("docs/operations/users.md");
    let recipe = manual.lines().find(|line| line.contains("/CN=root")).unwrap();
    let signed = Command::new("bash").args(["-c", recipe]).current_dir(path(&node, "")).output();
    assert!(signed.unwrap().status.success());
    let create = |cert: &str, key: &str| {
        let (cert, key) = (path(&node, cert), path(&node, key));
        run_anonymously(&node, &format!("join-tokens create --cert {cert} --key {key}"))
    };
    assert!(!create("client/client.pem", "client/client.pem").status.success());
    assert!(create("root.pem", "root.key").status.success());
}

#[test]
fn a_node_joins_after_the_first_one_is_lost() {
    let folder = TempDir::new().unwrap();
    let [mut first, second, third] = cluster(folder.path(), "");
    let members = succeed(&second, "members list");
    let line = members.lines().find(|line| line.contains(" n1 ")).unwrap();
    let remove = format!("members remove {}", line.split_whitespace().next().unwrap());
    first.kill();
    wait_for("the removal", TIMEOUT, || {
        println!("{:?}", run(&second, &remove));
        let listed = run(&second, "members list");
        (String::from_utf8_lossy(&listed.stdout).lines().count() == 3).then_some(())
    });
    let token = succeed(&second, "join-tokens create");
    succeed(&ready("n4", folder.path(), &join_flags(&third, &token)), "put key value");
}
