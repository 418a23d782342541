//! Restoring Redis keys and etcd keys from a backup into a running cluster.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;
use synod::client::{Kv, WatchSpec};
use synod::kv::{Change, EventKind, KeyRange};
use synod_base::LeaseId;
use synod_resp::Reply;
use synod_testkit::load::{remote, runtime};
use synod_testkit::port::Ports;
use synod_testkit::redis::{Client, large_value, talk};
use synod_testkit::{TIMEOUT, fixture, synod, wait_for};

use super::operator::{Operator, has};

/// A node with a Redis port.
struct Server {
    op: Operator,
    redis: Client,
    port: Ports,
}

impl Server {
    fn start(partitions: usize) -> Server {
        let port = Ports::claim(1);
        let op = Operator::with(1, &["--listen-redis", &port.address(0)]);
        op.create(&format!("redis --slots {partitions}"));
        let mut redis = Client::connect(port.number(0));
        talk(&mut redis, "DBSIZE -> 0");
        Server { op, redis, port }
    }

    /// The command that restores Redis keys to this node.
    fn line(&self, arguments: &str) -> String {
        format!("backups restore {arguments} --redis redis://{}", self.port.address(0))
    }

    #[track_caller]
    fn restore(&self, arguments: &str) -> String {
        self.op.run(&self.line(arguments))
    }

    #[track_caller]
    fn talk(&mut self, lines: &str) {
        talk(&mut self.redis, lines);
    }

    /// Appends 1 MiB to the command, which is too much for one `RESTORE`.
    fn write_large(&mut self, command: &str) {
        let value = large_value(1);
        let words = Vec::from_iter(command.split(' ').map(str::as_bytes).chain([&value[..]]));
        assert!(!matches!(self.redis.call(&words), Reply::Error(_)), "{command}");
    }
}

#[test]
fn the_keys_of_one_redis_database_are_restored_into_another() {
    let mut server = Server::start(1);
    server.talk("SET a zero -> OK");
    server.op.run("backups create saved");
    server.op.feed(&server.line("saved --database 0,1 --to-database 2"), "").is_refusal(2, "one");
    server.talk("SET a newer -> OK");
    has(&server.restore("saved --database 0 --to-database 2"), "restored 1 key");
    assert_eq!(server.redis.ask("GET a"), Reply::Bulk("newer".into()));
    server.talk("SELECT 2 -> OK");
    assert_eq!(server.redis.ask("GET a"), Reply::Bulk("zero".into()));
}

#[test]
fn redis_keys_of_every_type_are_restored_into_another_number_of_partitions() {
    let (mut old, mut new) = (Server::start(3), Server::start(2));
    for command in ["SET string2", "RPUSH list2", "HSET hash2 a", "XADD stream2 1-1 a"] {
        old.write_large(command);
    }
    let writes = "APPEND string? x; PEXPIREAT string? 4102444800000; RPUSH list? a b; SADD set? a; \
        ZADD zset? 0.1 a -inf b; HSET hash? b 1; HPEXPIREAT hash? 4102444800000 FIELDS 1 b; \
        XADD stream? 2-1 b 2; XGROUP CREATE stream? g 0; \
        XREADGROUP GROUP g c COUNT 1 STREAMS stream? >";
    let reads = "GET string?; PEXPIRETIME string?; LRANGE list? 0 -1; SMEMBERS set?; \
        ZRANGE zset? 0 -1 WITHSCORES; HMGET hash? a b; HPEXPIRETIME hash? FIELDS 2 a b; \
        XRANGE stream? - +; XPENDING stream? g; XINFO GROUPS stream?";
    let for_both = |commands: &str| ["1", "2"].map(|n| commands.replace('?', n)).join("; ");
    for write in for_both(writes).split("; ") {
        assert!(!matches!(old.redis.ask(write), Reply::Error(_)), "{write}");
    }
    assert_eq!(old.redis.call(&[&b"SET"[..], b"\xff\0\n", b"v"]), Reply::OK);
    old.op.run("backups create saved");

    let saved = old.op.cluster.folder().join("saved").display().to_string();
    let mut binary = synod(&Vec::from_iter(new.line(&saved).split(' ')));
    let output = binary.arg("--prefix").arg(OsStr::from_bytes(b"\xff")).output().unwrap();
    has(&String::from_utf8_lossy(&output.stdout), ".backup restored 1 key ");
    assert_eq!(new.redis.call(&[&b"GET"[..], b"\xff\0\n"]), Reply::Bulk("v".into()));
    has(&new.restore(&saved), "restored 12 keys");
    for read in for_both(reads).split("; ").chain(["DBSIZE"]) {
        assert!(new.redis.ask(read) == old.redis.ask(read), "{read}");
    }
}

#[test]
fn redis_keys_are_selected_by_database_and_prefix_and_replace_others_only_on_request() {
    let mut server = Server::start(1);
    server.talk("SELECT 3 -> OK\nSET a:3 old -> OK\nSELECT 0 -> OK");
    server.talk("MSET a:1 old a:2 old b old -> OK");
    server.op.run("backups create saved");
    server.talk("FLUSHALL -> OK\nMSET a:1 new a:4 new -> OK");

    has(&server.restore("saved --prefix a: --database 0"), "left out 1: existed already");
    server.talk("MGET a:1 a:2 a:3 b -> new old Nil Nil\nSELECT 3 -> OK\nDBSIZE -> 0");
    has(&server.restore("saved --database 2,3"), "restored 1 key ");
    server.talk("GET a:3 -> old\nSELECT 0 -> OK");
    has(&server.restore("saved --prefix a: --as copy:"), "restored 3 keys");
    has(&server.restore("saved --replace"), "restored 4 keys");
    server.talk("MGET a:1 a:4 b copy:1 -> old new old old");
    let end = server.op.feed(&server.line("saved --prefix b --database 3"), "");
    end.is_refusal(1, "has no Redis keys with the prefix b in database 3");
}

#[test]
fn a_redis_key_that_has_expired_since_the_backup_replaces_nothing() {
    let (mut server, mut ttl_ms) = (Server::start(1), 100);
    wait_for("a backup before the expiry", TIMEOUT, || {
        ttl_ms *= 2;
        server.talk(&format!("SET brief old PX {ttl_ms} -> OK"));
        server.op.run("backups create saved");
        (server.redis.ask("GET brief") != Reply::Nil).then_some(())
    });
    wait_for("the expiry", TIMEOUT, || (server.redis.ask("GET brief") == Reply::Nil).then_some(()));
    server.talk("SET brief new -> OK");
    has(&server.restore("saved --replace"), "left out 1: expired");
    server.talk("GET brief -> new");
}

#[test]
fn restored_merging_keys_reach_a_linked_site() {
    let (mut hub, mut edge) = (Server::start(2), Server::start(2));
    hub.op.run("sites init hub --prefix m:");
    edge.op.run(&format!("sites link {} --name edge", hub.op.endpoints));
    hub.write_large("HSET m:large a");
    hub.talk(
        "INCRBY m:count 7 -> 7
        SADD m:set a -> 1
        ZADD m:zset 1.5 a -> 1
        HSET m:hash a 1 -> 1
        PEXPIREAT m:hash 4102444800000 -> 1
        RPUSH plain:set a -> 1
        HSET plain:hash a 2 -> 1
        HEXPIRE plain:hash 1000 FIELDS 1 a -> 1",
    );
    hub.op.run("backups create saved");
    hub.talk("DEL m:count m:zset m:hash m:large -> 4\nSADD m:set b -> 1");
    has(&hub.restore("saved"), "restored 4 keys");
    hub.talk("SCARD m:set -> 2");
    has(&hub.restore("saved --replace"), "restored 7 keys");
    let end = hub.op.feed(&hub.line("saved --prefix plain: --as m: --replace"), "");
    for words in ["cannot hold a list", "cannot hold a field with a TTL", "2 could not be restored"]
    {
        has(&end.err, words);
    }
    hub.talk("DBSIZE -> 7\nSYNOD.SYNC 1 0 -> 1");
    edge.talk(
        "GET m:count -> 7
        SMISMEMBER m:set a b -> 1 0
        ZSCORE m:zset a -> 1.5
        HGET m:hash a -> 1
        PEXPIRETIME m:hash -> 4102444800000
        HSTRLEN m:large a -> 1048576",
    );
}

#[test]
fn etcd_keys_return_as_puts_of_their_last_values_except_those_with_a_lease() {
    let (op, runtime) = (Operator::of(1), runtime());
    let kv = runtime.block_on(async { remote(&op.cluster.clients()) });
    let write = |change: Change| drop(runtime.block_on(kv.txn(change.into_txn())).unwrap());
    let mut names = Vec::from_iter((0..300).map(|n| Bytes::from(format!("a/{n}"))));
    names.extend([0, 1].map(|last| Bytes::from([&b"a/"[..], &[0xff; 70_000], &[last]].concat())));
    op.run("put a/0 outdated");
    for some in names.chunks(100) {
        write(some.iter().fold(Change::new(), |change, name| change.put(name.clone(), "old")));
    }
    let lease = runtime.block_on(kv.lease_grant(LeaseId::NONE, 600)).unwrap().1.id;
    write(Change::new().put_leased("a/lock", "", lease).put("a/gone", "").put("a/kept", "old"));
    write(Change::new().delete("a/gone").put("b", "old"));
    op.run("backups create saved");
    write(Change::new().delete_prefix("a/").delete("b"));
    op.run("put a/kept new");

    let spec = WatchSpec { range: KeyRange::prefix("a/"), ..WatchSpec::default() };
    let mut watcher = runtime.block_on(kv.watch(spec)).unwrap();
    let printed = op.run("backups restore saved --etcd --prefix a/");
    for words in ["restored 302 keys", "see --replace (a/kept)", "attached to a lease (a/lock)"] {
        has(&printed, words);
    }
    while !names.is_empty() {
        for watched in runtime.block_on(watcher.next()).unwrap().events {
            let event = watched.event;
            assert_eq!((event.kind, &event.kv.value[..]), (EventKind::Put, &b"old"[..]));
            names.swap_remove(names.iter().position(|name| *name == event.kv.key).unwrap());
        }
    }
    assert_eq!(op.run("get a/kept") + &op.run("get b"), "a/kept\nnew\n");
    op.run("backups restore saved --etcd --prefix a/k --replace");
    op.run("backups restore saved --etcd --prefix a/ke --as c/");
    assert_eq!(op.run("get a/kept") + &op.run("get c/pt"), "a/kept\nold\nc/pt\nold\n");
    let end = op.feed("backups restore saved --etcd --prefix a/gone", "");
    end.is_refusal(1, "has no etcd keys with the prefix a/gone");
}

#[test]
fn no_prefix_overwrites_the_keys_of_synod() {
    let op = Operator::of(1);
    for line in ["put synod/x old", "put a/x old", "backups create saved", "put synod/x new"] {
        op.run(line);
    }
    let line = "backups restore saved --etcd --replace";
    for flags in ["", " --prefix=", " --prefix synod", " --prefix a --as synod"] {
        has(&op.run(&format!("{line}{flags}")), "the prefix synod/ is reserved");
    }
    for flags in ["--prefix synod/x", "--prefix a/ --as synod/"] {
        op.feed(&format!("{line} {flags}"), "").is_refusal(2, "Synod's own records");
    }
    assert_eq!(op.run("get synod/x"), "synod/x\nnew\n");
}

#[test]
fn a_restore_stops_at_the_limit_of_its_rights_and_the_next_one_completes_it() {
    let mut server = Server::start(1);
    server.talk("MSET a old b old -> OK");
    for line in ["put a old", "put b old", "backups create saved", "del a", "del b"] {
        server.op.run(line);
    }
    server.talk("FLUSHALL -> OK\nACL SETUSER ann on >a ~a +@all -> OK");
    server.op.run("roles grant redis:ann readwrite key a");
    let created = server.op.feed("users create root --new-password-stdin", "r");
    assert_eq!(created.code, 0, "{created:?}");
    server.op.run("auth enable");
    for line in [server.line("saved"), "backups restore saved --etcd".into()] {
        assert_eq!(server.op.feed(&line, "").code, 1);
        server.op.feed(&format!("{line} --user ann:a"), "").is_refusal(1, "can be run again");
        let printed = server.op.run(&format!("{line} --user root:r"));
        has(&printed, "restored 1 key ");
        has(&printed, "see --replace (a)");
    }
}

#[test]
fn a_damaged_backup_and_flags_that_do_not_apply_change_nothing() {
    let mut server = Server::start(1);
    server.talk("SET a old -> OK");
    let noise = Vec::from_iter(std::iter::repeat_with(|| fastrand::u8(..)).take(100_000));
    assert_eq!(server.op.feed("put a -", noise).code, 0);
    server.op.run("backups create saved");
    server.op.run("del a");
    server.talk("FLUSHALL -> OK");

    let (op, folder) = (&server.op, server.op.cluster.folder());
    let file = fs::read_dir(folder.join("saved")).unwrap().next().unwrap().unwrap();
    let mut bytes = fs::read(file.path()).unwrap();
    fs::write(folder.join("short.backup"), &bytes[..bytes.len() - 1]).unwrap();
    op.feed(&server.line("short.backup"), "").is_refusal(1, "short.backup");
    bytes[50_000] ^= 1;
    fs::write(folder.join("changed.backup"), bytes).unwrap();
    op.feed("backups restore changed.backup --etcd", "").is_refusal(1, "checksum");

    for flags in ["--database 16", "--etcd", "--as b", "--data new", "--keep-records"] {
        assert_eq!(op.feed(&server.line(&format!("saved {flags}")), "").code, 2, "{flags}");
    }
    for flags in
        ["--prefix a", "--data new --prefix a", "--data new --replace", "--etcd --database 0"]
    {
        assert_eq!(op.feed(&format!("backups restore saved {flags}"), "").code, 2, "{flags}");
    }
    assert_eq!(op.run("get a"), "");
    server.talk("DBSIZE -> 0");
}

#[test]
fn keys_are_restored_from_the_backups_of_released_versions() {
    let mut server = Server::start(1);
    fs::write(server.op.cluster.folder().join("key"), format!("{:064}", 4)).unwrap();
    for backup in [
        "761868b/backup",
        "9d10359/backup",
        "9d10359/incremental --key-file key",
        "d34be9ce/backup",
        "d34be9ce/incremental --key-file key",
    ] {
        let backup = format!("{}/{backup}", fixture("released").display());
        server.restore(&format!("{backup} --prefix s"));
        server.talk("GET string:50 -> v50\nSISMEMBER set m300 -> 1\nFLUSHALL -> OK");
        server.op.run(&format!("backups restore {backup} --etcd"));
        assert_eq!(server.op.run("get key/010"), "key/010\nborn again\n");
        server.op.run("del key/010");
    }
}
