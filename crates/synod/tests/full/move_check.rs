//! `synod move check` against real servers. Consul's test is with the comparisons in `services`.

use synod_testkit::apache_kafka::{ApacheKafka, run_tool};
use synod_testkit::etcd::Etcd;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::redis::{Nodes, RealRedis, talk, text};
use synod_testkit::{succeed, synod};

fn assert_unsupported(url: &str, expected: &[&str]) {
    let output = synod(&["move", "check", url]).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(expected.iter().all(|text| report.contains(text)), "{output:?}");
}

#[test]
fn redis_is_checked_for_commands_databases_and_settings() {
    let settings = ["--databases", "32", "--maxmemory-policy", "allkeys-lru"];
    let Some(redis) = RealRedis::start(&settings) else { return };
    let (url, mut client) = (format!("redis://{}", redis.address()), redis.client());
    client.ask("set a 1");
    // The commands of one check are no finding of the next.
    for _ in 0..2 {
        assert!(succeed(&["move", "check", &url]).contains("maxmemory-policy allkeys-lru"));
    }
    for line in ["select 20", "set b 1", "pfdebug encoding none"] {
        client.ask(line);
    }
    assert_unsupported(&url, &["with 2 keys", "databases from 16 on: 20", "commands: PFDEBUG"]);
}

#[test]
fn redis_is_checked_for_what_the_way_back_needs() {
    let settings = ["--rename-command", "FLUSHALL", "", "--rename-command", "CONFIG", ""];
    let limits = ["--maxmemory", "8mb", "--repl-backlog-size", "10mb"];
    let Some(redis) = RealRedis::start(&[&settings[..], &limits].concat()) else { return };
    redis.client().ask("ACL SETUSER default -eval");
    let report = succeed(&["move", "check", &format!("redis://{}", redis.address())]);
    for finding in [
        "which the server refuses: CONFIG GET, CONFIG SET, EVAL\n",
        "unless an ACL denies them: FLUSHALL, CONFIG\n",
        "replication backlog of: 10.0 MiB",
    ] {
        assert!(report.contains(finding), "{report}");
    }
}

#[test]
fn redis_gets_a_limit_that_holds_its_keys_in_synod() {
    for command in [
        "'ZADD', key, i, 100000 + i",
        "'SADD', key, 100000 + i",
        "'RPUSH', key, 100000 + i",
        "'HSET', key, 'f' .. i, i",
        "'XADD', key, '*', 'temperature', i",
    ] {
        let Some(redis) = RealRedis::start(&["--repl-diskless-sync-delay", "0"]) else { return };
        let (url, mut old) = (format!("redis://{}", redis.address()), redis.client());
        let fill = format!(
            "for key = 1, 3000 do for i = 1, 50 do redis.call({command}) end end
            local bytes = 0
            for key = 1, 3000 do bytes = bytes + redis.call('MEMORY', 'USAGE', key) end
            return bytes"
        );
        // The keys take exactly the limit, as in a full cache.
        let bytes = text(&old.call(&["EVAL", &fill, "0"]));
        talk(&mut old, &format!("CONFIG SET maxmemory {bytes} -> OK"));
        let report = succeed(&["move", "check", &url]);
        let limit = report.split_once(": maxmemory ").and_then(|(_, rest)| rest.split_once("mb"));
        let limit = limit.expect(&report).0.parse::<f64>().unwrap() * 1024.0 * 1024.0;
        let nodes = Nodes::start(1);
        succeed(&["import", "redis", &url, "--to", &nodes.address(0)]);
        let used = nodes.client(0).info("used_memory");
        // Redis reserves room in a small stream, and the check never lowers the limit.
        let most = 2.0 * used.max(bytes.parse().unwrap());
        assert!(used < limit && limit < most, "{command}: {used} bytes, but {report}");
    }
}

#[test]
fn etcd_is_checked_for_reserved_keys() {
    let folder = tempfile::tempdir().unwrap();
    let Some(etcd) = Etcd::start(folder.path()) else { return };
    let Some(etcdctl) = Etcdctl::find(&etcd.endpoint()) else { return };
    let url = format!("etcd://{}", etcd.endpoint());
    assert!(!succeed(&["move", "check", &url]).contains("is not served"));
    etcdctl.run(&["put", "synod/tables/x", "1"]);
    assert_unsupported(&url, &["1 versions", "reserved prefix: synod/tables/"]);
}

#[test]
fn kafka_is_checked_for_acls_and_configs() {
    let kafka = ApacheKafka::start(&[
        "log.retention.hours=2160",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ]);
    let url = format!("kafka://{}", kafka.address);
    assert!(succeed(&["move", "check", &url]).contains("log.retention.hours=2160"));
    for (tool, line) in [
        ("AclCommand", "--add --deny-principal User:ann --topic big"),
        ("TopicCommand", "--create --topic big --config max.message.bytes=20000000"),
    ] {
        let words = Vec::from_iter(line.split(' ').chain(["--bootstrap-server", &kafka.address]));
        run_tool(&format!("org.apache.kafka.tools.{tool}"), &words);
    }
    assert_unsupported(&url, &["ACLs that deny: User:ann on big", "above 10 MiB: big"]);
}
