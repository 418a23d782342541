//! Users with passwords: the SDK and our commands at a real etcd that demands them.

use synod::client::{
    Access, ClientError, Credentials, Happened, Kv, Remote, RemoteOptions, WatchSpec,
};
use synod::kv::{KeyRange, PutRequest};
use synod_testkit::etcd::Etcd;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::load::runtime;
use synod_testkit::{refused, succeed};
use tempfile::TempDir;

/// An etcd with the users root and ann, whose passwords are `secret`; ann may write keys that begin with `a`.
fn etcd_with_users(folder: &TempDir) -> Option<(Etcd, Etcdctl)> {
    let etcd = Etcd::start(folder.path())?;
    let etcdctl = Etcdctl::find(&etcd.endpoint())?;
    for command in [
        &["user", "add", "root:secret"][..],
        &["user", "add", "ann:secret"],
        &["role", "add", "writer"],
        &["role", "grant-permission", "--prefix", "writer", "readwrite", "a"],
        &["user", "grant-role", "ann", "writer"],
        &["auth", "enable"],
    ] {
        etcdctl.run(command);
    }
    Some((etcd, etcdctl))
}

fn put<'a>(key: &'a str, endpoint: &'a str) -> [&'a str; 5] {
    ["put", key, "v", "--endpoints", endpoint]
}

#[test]
fn commands_take_a_user_and_say_what_it_may_not() {
    let folder = TempDir::new().unwrap();
    let Some((etcd, _)) = etcd_with_users(&folder) else { return };
    let endpoint = etcd.endpoint();
    succeed(&[&put("a1", &endpoint)[..], &["--user", "ann:secret"]].concat());
    succeed(&[&put("a2", &endpoint)[..], &["--user", "ann", "--password", "secret"]].concat());
    for (key, user, printed) in [
        ("b", &["--user", "ann:secret"][..], "permission denied"),
        ("a", &["--user", "ann:wrong"], "invalid user ID or password"),
        ("a", &[], "user name is empty; authentication is enabled, so log in with --user"),
    ] {
        let line = refused(&[&put(key, &endpoint)[..], user].concat(), 1);
        assert!(line.contains(printed), "{line}");
    }
}

#[test]
fn a_client_gets_a_new_token_when_the_server_has_forgotten_the_old_one() {
    let folder = TempDir::new().unwrap();
    let Some((mut etcd, etcdctl)) = etcd_with_users(&folder) else { return };
    let as_ann = |password: &str| {
        let (user, password) = ("ann".to_owned(), password.to_owned());
        let access =
            Access { credentials: Some(Credentials { user, password }), ..Access::default() };
        Remote::with_access(&[etcd.endpoint()], RemoteOptions::default(), &access).unwrap()
    };
    let write = |key: &'static str| PutRequest { key: key.into(), ..PutRequest::default() };
    let runtime = runtime();
    let inside = runtime.enter();
    let (kv, stranger) = (as_ann("secret"), as_ann("wrong"));
    drop(inside);
    let mut watcher = runtime.block_on(async {
        let refused = stranger.put(write("a")).await.unwrap_err();
        assert!(matches!(refused, ClientError::Status { happened: Happened::No, .. }));
        kv.put(write("a1")).await.unwrap();
        let spec = WatchSpec { range: KeyRange::prefix("a"), ..WatchSpec::default() };
        kv.watch(spec).await.unwrap()
    });
    // Tokens are in its memory alone.
    etcd.restart();
    runtime.block_on(async {
        // Whoever asks this may ask twice, and needs no token: it finds out that the old connection is dead.
        kv.member_list().await.unwrap();
        kv.put(write("a2")).await.unwrap();
        let batch = watcher.next().await.unwrap();
        assert_eq!(batch.events[0].event.kv.key, "a2");
    });
    // What it may do is looked up anew, too.
    let as_root = ["--user", "root:secret"];
    etcdctl.run(&[&as_root[..], &["user", "revoke-role", "ann", "writer"]].concat());
    let refused = runtime.block_on(kv.put(write("a3"))).unwrap_err();
    assert!(refused.to_string().contains("permission denied"), "{refused}");
}
