//! RDB files from `redis-cli --rdb` and `BGSAVE`, loaded by a real Redis.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use synod_resp::Reply;
use synod_testkit::redis::{Client, Nodes, RealRedis, large_value};
use synod_testkit::{TIMEOUT, wait_for};

fn load(file: &Path) -> Option<RealRedis> {
    let [directory, name] = [file.parent().unwrap().as_os_str(), file.file_name().unwrap()];
    RealRedis::start(&[
        "--dir",
        directory.to_str().unwrap(),
        "--dbfilename",
        name.to_str().unwrap(),
    ])
}

fn download(port: u16, file: &Path) {
    let mut command = Command::new("redis-cli");
    let output = command.args(["-p", &port.to_string(), "--rdb"]).arg(file).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn run(client: &mut Client, words: &[&str]) {
    let reply = client.call(words);
    assert!(!matches!(reply, Reply::Error(_)), "{}: {reply:?}", words[0]);
}

#[test]
fn a_real_redis_loads_every_type_from_a_transferred_and_from_a_saved_file() {
    let Some(_installed) = RealRedis::start(&[]) else { return };
    let nodes = Nodes::start(3);
    nodes.create_table(3);
    let mut synod = nodes.client(1);
    let fill = "for i = 1, 3000 do
        local text = string.rep('x', 100) .. i
        redis.call('rpush', '{a}list', text) redis.call('sadd', '{a}set', text)
        redis.call('hset', '{a}hash', text, i) redis.call('zadd', '{a}zset', i / 7, text)
        redis.call('xadd', '{a}stream', i .. '-1', 'n', text) redis.call('set', '{a}' .. i, i)
    end";
    run(&mut synod, &["eval", fill, "1", "{a}list"]);
    run(&mut synod, &["rpush", "wide", "first", &"y".repeat(3 << 20), "last"]);
    let library = "#!lua name=l\nredis.register_function('f', function() return 7 end)";
    run(&mut synod, &["function", "load", library]);
    for line in [
        "setrange long 300000 end",
        "set expiring 1 pxat 99999999999999",
        "hset small z 1 a 2 m 3",
        "xgroup create {a}stream g 0",
        "xreadgroup group g c count 3 streams {a}stream >",
        "xgroup create empty g $ mkstream",
        "select 5",
        "set other 5",
        "select 0",
    ] {
        run(&mut synod, &Vec::from_iter(line.split(' ')));
    }

    assert_eq!(synod.ask("lastsave"), Reply::Int(0));
    assert_eq!(synod.ask("bgsave"), Reply::status("Background saving started"));
    wait_for("the save", TIMEOUT, || (synod.ask("lastsave") != Reply::Int(0)).then_some(()));
    let transferred = nodes.folder().join("copy.rdb");
    download(nodes.port(0), &transferred);
    for file in [transferred, nodes.nodes[1].data().join("dump.rdb")] {
        let real = load(&file).unwrap();
        let mut real = real.client();
        for line in [
            "dbsize",
            "lrange {a}list 0 -1",
            "lrange wide 0 -1",
            "sort {a}set alpha",
            "hlen {a}hash",
            "hgetall small",
            "zrange {a}zset 0 -1",
            "zcount {a}zset 1 2",
            "xrange {a}stream - +",
            "xpending {a}stream g",
            "xlen empty",
            "mget {a}1 {a}3000 long",
            "pexpiretime expiring",
            "fcall f 0",
            "select 5",
            "get other",
            "select 0",
        ] {
            assert!(real.ask(line) == synod.ask(line), "{line}");
        }
    }

    assert_eq!(
        synod.ask("hpexpireat small 99999999999999 fields 1 a"),
        Reply::array([Reply::Int(1)])
    );
    assert_eq!(synod.ask("save"), Reply::OK);
    let file = nodes.nodes[1].data().join("dump.rdb");
    assert!(std::fs::read(&file).unwrap().starts_with(b"REDIS0012"));
    let other = Nodes::start(1);
    let target = format!("redis://{}", other.address(0));
    synod_testkit::succeed(&["import", "redis", file.to_str().unwrap(), "--to", &target]);
    let line = "hpexpiretime small fields 2 a z";
    assert_eq!(other.client(0).ask(line), synod.ask(line));
}

#[test]
fn a_file_has_no_half_of_a_command_over_several_partitions() {
    let Some(_installed) = RealRedis::start(&[]) else { return };
    let nodes = Nodes::start(1);
    nodes.create_table(4);
    let (stop, file) = (AtomicBool::new(false), nodes.folder().join("copy.rdb"));
    let sum = "local sum = 0
        for _, key in ipairs(redis.call('keys', '*')) do sum = sum + redis.call('get', key) end
        return sum";
    let sums = std::thread::scope(|scope| {
        for first in 0..3 {
            let (mut client, stop) = (nodes.client(0), &stop);
            scope.spawn(move || {
                let script = "redis.call('decr', KEYS[1]) return redis.call('incr', KEYS[2])";
                for to in (0..8).cycle().take_while(|_| !stop.load(Relaxed)) {
                    client.call(&[
                        "eval",
                        script,
                        "2",
                        &format!("a{first}"),
                        &format!("b{first}{to}"),
                    ]);
                }
            });
        }
        let sums = scope.spawn(|| {
            [(); 10].map(|()| {
                download(nodes.port(0), &file);
                load(&file).unwrap().client().call(&["eval", sum, "0"])
            })
        });
        let sums = sums.join();
        stop.store(true, Relaxed);
        sums.unwrap()
    });
    assert!(sums.iter().all(|sum| *sum == Reply::Int(0)), "{sums:?}");
    assert_ne!(load(&file).unwrap().client().ask("dbsize"), Reply::Int(0));
}

#[test]
fn a_real_redis_loads_elements_that_are_stored_in_chunks() {
    let Some(_installed) = RealRedis::start(&[]) else { return };
    let (nodes, large) = (Nodes::start(1), large_value(11));
    let (mut synod, file) = (nodes.client(0), nodes.folder().join("copy.rdb"));
    assert_eq!(synod.call(&[&b"rpush"[..], b"list", b"a", &large, b"z"]), Reply::Int(3));
    assert_eq!(synod.call(&[&b"hset"[..], b"hash", b"a", b"1", b"b", &large]), Reply::Int(2));
    assert_eq!(synod.call(&[&b"xadd"[..], b"stream", b"1-1", b"f", &large]), "1-1".into());
    download(nodes.port(0), &file);
    let real = load(&file).unwrap();
    for line in ["lrange list 0 -1", "hmget hash a b", "xrange stream - +"] {
        assert!(real.client().ask(line) == synod.ask(line), "{line}");
    }
}
