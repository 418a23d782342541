//! `synod move` from a running etcd, and the way back.

use std::path::Path;
use std::process::Command;

use synod::client::{Kv, Remote};
use synod::kv::{PutRequest, TxnOp, TxnRequest};
use synod::{LeaseId, Revision};
use synod_testkit::cluster::Cluster;
use synod_testkit::etcd::Etcd;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, refused, succeed, synod, wait_for};

use super::filled::{fill, key_count};
use super::from_etcd::remote;
use super::same::assert_same;

struct Move {
    etcd: Etcd,
    old: Etcdctl,
    new: Etcdctl,
    arguments: Vec<String>,
    cluster: Cluster,
}

impl Move {
    fn start(nodes: usize) -> Option<Move> {
        let cluster = Cluster::start(nodes);
        let etcd = Etcd::start(cluster.folder())?;
        let old = Etcdctl::find(&etcd.endpoint())?;
        let arguments = vec![
            format!("etcd://{}", etcd.endpoint()),
            format!("--endpoints={}", cluster.endpoints()),
        ];
        Some(Move { etcd, new: old.at(&cluster.endpoints()), old, arguments, cluster })
    }

    fn words<'a>(&'a self, step: &'a str) -> Vec<&'a str> {
        let arguments = self.arguments.iter().map(String::as_str);
        ["move"].into_iter().chain(step.split(' ')).chain(arguments).collect()
    }

    /// Returns when the follower has begun to watch.
    fn follow(&self) -> Process {
        let mut follower = Process::start(
            "follow",
            &mut synod(&self.words("follow --timeout=60s")),
            self.cluster.folder(),
        );
        wait_for("the first copy", TIMEOUT, || {
            assert!(follower.is_running(), "{}", follower.stderr());
            follower.stderr().contains("following").then_some(())
        });
        follower
    }
}

const FINISH: &str = "finish --stop-writes --max-pause=60s --timeout=60s";

#[tokio::test]
async fn history_and_leases_move_through_kills_and_compactions_and_return() {
    let Some(mut moving) = Move::start(3) else { return };
    let old = remote(&moving.etcd.endpoint());
    fill(&old, key_count()).await;
    moving.follow().kill();
    assert!(moving.new.fail(&["put", "early", "1"]).contains("synod move finish"));

    // Only a second snapshot can reveal this deletion.
    moving.old.run(&["del", "--prefix", "/registry/things/000002"]);
    let compacted = put_long_keys(&old).await;
    moving.old.run(&["compact", "--physical", &compacted.to_string()]);
    assert!(refused(&moving.words("finish --stop-writes --timeout=2s"), 1).contains("is behind"));
    let mut follower = moving.follow();
    succeed(&moving.words("verify --timeout=60s"));
    let leader = moving.cluster.wait_for_leader();
    moving.cluster.nodes[leader].kill();
    // One revision that needs several steps, and a lease without keys.
    moving.old.run(&["del", "--prefix", "long/"]);
    old.lease_grant(LeaseId(0x2345), 6_000).await.unwrap();
    moving.old.run(&["put", "last", "1"]);
    succeed(&moving.words(FINISH));
    follower.kill();
    assert!(succeed(&moving.words(FINISH)).contains("already finished"));
    moving.old.fail(&["del", "last"]);

    let node = &mut moving.cluster.nodes[leader];
    node.start();
    node.wait_ready();
    let (new, etcdctl) = (remote(&node.client()), moving.new.at(&node.client()));
    assert_same(&old, &new, compacted).await;
    etcdctl.run(&["put", "after", "1"]);
    let folder = tempfile::tempdir().unwrap();
    let restored = restore_etcd(&etcdctl, folder.path());
    assert_same(&new, &remote(&restored.endpoint()), compacted).await;
}

async fn put_long_keys(kv: &Remote) -> Revision {
    let mut revision = Revision(0);
    for round in 0..3 {
        let key = |number| format!("long/{round}/{number:09000}").into();
        let put = |number: u32| TxnOp::Put(PutRequest { key: key(number), ..Default::default() });
        let txn = TxnRequest { success: (0..100).map(put).collect(), ..TxnRequest::default() };
        revision = kv.txn(txn).await.unwrap().0.revision;
    }
    revision
}

fn restore_etcd(from: &Etcdctl, folder: &Path) -> Etcd {
    let file = folder.join("back.db");
    from.run(&["snapshot", "save", file.to_str().unwrap()]);
    let mut restore = Command::new(std::env::var("SYNOD_ETCDUTL").unwrap_or("etcdctl".into()));
    restore.args(["snapshot", "restore"]).arg(file).arg("--data-dir").arg(folder.join("etcd"));
    assert!(restore.output().unwrap().status.success());
    Etcd::start(folder).unwrap()
}

#[test]
fn a_watcher_of_the_copy_sees_a_deletion_that_etcd_has_compacted() {
    let Some(moving) = Move::start(1) else { return };
    moving.old.run(&["put", "a", "1"]);
    moving.follow().kill();
    assert!(refused(&moving.words("finish --stop-writes --timeout=3s"), 1).contains("not running"));
    let mut watch = moving.new.start(&["watch", "a", "--rev=2"], moving.cluster.folder());
    watch.wait_for_output(|output| output.contains("PUT"));
    moving.old.run(&["del", "a"]);
    moving.old.run(&["compact", "--physical", "3"]);
    let _follower = moving.follow();
    watch.wait_for_output(|output| output.contains("DELETE"));
    succeed(&moving.words("finish --keep-writable"));
    assert!(refused(&moving.words(FINISH), 1).contains("etcd accepts writes"));
}

#[test]
fn a_lease_that_is_still_renewed_in_etcd_does_not_expire_in_synod() {
    let Some(moving) = Move::start(1) else { return };
    let [_held, mut other] = [("held", "--ttl=5"), ("other", "--ttl=8")].map(|(name, ttl)| {
        let mut holder = moving.old.start(&["lock", name, ttl], moving.cluster.folder());
        holder.wait_for_output(|output| output.contains(name));
        holder
    });
    let mut follower = moving.follow();
    succeed(&moving.words(FINISH));
    other.kill();
    let is_free = |name: &str| moving.new.run(&["get", "--prefix", name]).is_empty();
    wait_for("the longer lease to expire", TIMEOUT, || is_free("other").then_some(()));
    assert!(!is_free("held"));
    drop(moving.etcd);
    assert!(follower.wait(TIMEOUT).success());
}

#[test]
fn users_move_as_they_are_at_the_finish_and_the_copy_is_never_open() {
    let Some(mut moving) = Move::start(1) else { return };
    let run = |etcdctl: &Etcdctl, lines: &str| {
        for line in lines.split("; ") {
            etcdctl.run(&Vec::from_iter(line.split(' ')));
        }
    };
    run(&moving.old, "put a 1; role add app; role grant-permission app read a");
    run(&moving.old, "user add root:old; user grant-role root root; auth enable");
    assert!(refused(&moving.words("follow"), 1).contains("root:PASSWORD@"));
    moving.arguments[0] = format!("etcd://root:old@{}", moving.etcd.endpoint());
    assert!(refused(&moving.words("follow --timeout=60s"), 1).contains("synod auth enable"));
    run(&moving.new, "user add bob:pw; user add root:new; user grant-role root root; auth enable");
    assert!(
        refused(&moving.words("follow --timeout=60s --user=bob:pw"), 1)
            .contains("permission denied")
    );
    moving.arguments.push("--user=root:new".into());
    let mut follower = moving.follow();
    run(&moving.old, "--user=root:old user add ann:pw; --user=root:old user grant-role ann app");
    run(&moving.new, "--user=root:new role add app");
    assert!(refused(&moving.words(FINISH), 1).contains("both sides have the role app"));
    run(&moving.new, "--user=root:new role delete app");
    succeed(&moving.words(FINISH));
    assert!(follower.wait(TIMEOUT).success());
    run(&moving.new, "--user=ann:pw get a; --user=root:old put b 1");
    assert!(moving.new.fail(&["--user=ann:pw", "get", "b"]).contains("permission denied"));
}

#[test]
fn a_finish_is_refused_if_it_would_take_too_long_or_the_keys_differ() {
    let Some(mut moving) = Move::start(1) else { return };
    moving.old.run(&["put", "a", "1"]);
    let mut replaced = moving.follow();
    let mut follower = moving.follow();
    assert!(!replaced.wait(TIMEOUT).success());
    // The leases' TTLs cannot all be read within the pause.
    (0..20).for_each(|_| drop(moving.old.run(&["lease", "grant", "600"])));
    let hurried = synod(&moving.words("finish --stop-writes --max-pause=1ms")).output().unwrap();
    assert!(String::from_utf8_lossy(&hurried.stderr).contains("--max-pause"), "{hurried:?}");
    moving.old.run(&["put", "b", "1"]);
    succeed(&moving.words("verify"));
    follower.kill();

    // The same cluster ID and revision, with other keys.
    std::fs::remove_dir_all(moving.cluster.folder().join("etcd")).unwrap();
    moving.etcd.restart();
    moving.old.run(&["put", "a", "2"]);
    moving.old.run(&["put", "c", "1"]);
    for step in ["verify", FINISH] {
        let output = synod(&moving.words(step)).output().unwrap();
        let expected =
            "a has another value, revision or lease\nb is only in Synod\nc is only in etcd\n";
        assert_eq!(
            (output.status.code(), &*String::from_utf8_lossy(&output.stdout)),
            (Some(1), expected)
        );
    }
    moving.old.run(&["del", "a"]);
    moving.old.run(&["put", "e", "1"]);
    assert!(refused(&moving.words("follow"), 1).contains("differs from its copy in 3 keys"));
    moving.old.run(&["compact", "--physical", "5"]);
    let output = synod(&moving.words("follow")).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("copy in 1 key"), "{output:?}");
    moving.new.fail(&["put", "d", "1"]);
    succeed(&moving.words("finish --force"));
    assert_eq!(moving.new.run(&["get", "a"]), "a\n1\n");
    moving.new.run(&["put", "d", "1"]);
}
