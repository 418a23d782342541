//! `synod import redis`: what a real Redis holds arrives, from its file or its port; bad files are named.
//!
//! Where redis-server is missing a test says so and passes, unless SYNOD_TEST_REQUIRE_CLIENTS=1.

use std::any::Any;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};

use synod_rdb::{Field, Value};
use synod_resp::{Reply, encode_request};
use synod_testkit::certificates::Authority;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, leave_out, refused, synod, wait_for};

const LATER: u64 = 4_000_000_000_000;

/// What is imported into.
fn target() -> Server {
    let ports = Ports::claim(1);
    let node =
        synod_testkit::cluster::Cluster::start_with(1, &["--listen-redis", &ports.address(0)]);
    Server::at(ports, node)
}

fn redis(settings: &str) -> Option<Server> {
    if Command::new("redis-server").arg("--version").output().is_err() {
        leave_out("the import from a redis-server", "SYNOD_TEST_REQUIRE_CLIENTS");
        return None;
    }
    let (ports, folder) = (Ports::claim(1), tempfile::tempdir().unwrap());
    let mut command = Command::new("redis-server");
    command.args(["--bind", "127.0.0.1", "--port", &ports.number(0).to_string(), "--save", ""]);
    command.args(["--repl-diskless-sync-delay", "0"]).args(settings.split_whitespace());
    let process = Process::start("redis", command.current_dir(&folder), folder.path());
    Some(Server::at(ports, (process, folder)))
}

struct Server {
    address: String,
    socket: TcpStream,
    _running: (Box<dyn Any>, Ports),
}

impl Server {
    fn at(ports: Ports, running: impl Any) -> Server {
        let address = ports.address(0);
        let socket = wait_for("the port", TIMEOUT, || TcpStream::connect(&address).ok());
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        Server { address, socket, _running: (Box::new(running), ports) }
    }

    fn url(&self) -> String {
        format!("redis://{}", self.address)
    }

    fn call(&self, words: &[impl AsRef<[u8]>]) -> Reply {
        let (mut request, mut bytes, mut chunk) = (Vec::new(), Vec::new(), vec![0; 1 << 20]);
        encode_request(words, &mut request);
        (&self.socket).write_all(&request).unwrap();
        loop {
            let length = (&self.socket).read(&mut chunk).unwrap();
            assert!(length > 0, "the server has hung up");
            bytes.extend_from_slice(&chunk[..length]);
            match Reply::decode(&bytes).unwrap() {
                Some((Reply::Error(why), _)) => panic!("{why:?}"),
                Some((reply, _)) => return reply,
                None => {}
            }
        }
    }

    /// Commands between semicolons; the last one's reply.
    fn run(&self, commands: &str) -> Reply {
        let call = |line: &str| self.call(&line.split_whitespace().collect::<Vec<_>>());
        commands.split(';').fold(Reply::Nil, |_, line| call(line))
    }

    fn save(&self) -> String {
        format!("{}/dump.rdb", text(&items(self.run("SAVE; CONFIG GET dir"))[1]))
    }

    /// All that ordinary commands tell of a key, so that the codec is not its own witness.
    fn content(&self, key: &str) -> Vec<Reply> {
        let ask = |command: &str| self.run(&command.replace('?', key));
        let sorted = |command, width| {
            let mut rows: Vec<_> = items(ask(command)).chunks(width).map(<[_]>::to_vec).collect();
            rows.sort_by_cached_key(|row| text(&row[0]));
            rows.concat()
        };
        match text(&ask("TYPE ?")).as_str() {
            "string" => vec![ask("GET ?")],
            "list" => items(ask("LRANGE ? 0 -1")),
            "set" => sorted("SMEMBERS ?", 1),
            "hash" => sorted("HGETALL ?", 2),
            "zset" => {
                let score = |reply| Reply::Double(text(reply).parse().unwrap());
                let all = items(ask("ZRANGE ? 0 -1 WITHSCORES"));
                all.chunks(2).flat_map(|row| [row[0].clone(), score(&row[1])]).collect()
            }
            _ => {
                let mut all = vec![ask("XRANGE ? - +"), ask("XINFO GROUPS ?")];
                // The last id, the greatest deleted one, and how many were added.
                all.extend_from_slice(&items(ask("XINFO STREAM ?"))[6..12]);
                for mut pending in items(ask("XPENDING ? g - + 100")).into_iter().map(items) {
                    pending[2] = matches!(pending[2], Reply::Int(3_600_000..)).into();
                    all.extend(pending);
                }
                all
            }
        }
    }
}

fn items(reply: Reply) -> Vec<Reply> {
    if let Reply::Array(items) = reply { items } else { panic!("{reply:?}") }
}

fn text(reply: &Reply) -> String {
    let (Reply::Bulk(bytes) | Reply::Status(bytes)) = reply else { panic!("{reply:?}") };
    String::from_utf8_lossy(bytes).into()
}

/// Every type packed, unpacked, and too large for one command: 22 keys and a library.
fn fill(source: &Server) {
    let script = "for i = 1, ARGV[2] do
        local key, item = ARGV[1], (i % 2 * 2 - 1) * i ^ 4 .. string.rep('x', ARGV[3] * (i % 3))
        redis.call('APPEND', key .. ':string', item)
        redis.call('RPUSH', key .. ':list', item)
        redis.call('SADD', key .. ':set', item)
        redis.call('HSET', key .. ':hash', i, item)
        redis.call('ZADD', key .. ':zset', i / 7, item)
        redis.call('XADD', key .. ':stream', i .. '-' .. i % 5, 'f' .. i % 2, item)
    end";
    for [key, count, padding] in [["s", "100", "0"], ["m", "600", "50"], ["l", "1500", "1000"]] {
        source.call(&["EVAL", script, "0", key, count, padding]);
        source.run(&format!(
            "PEXPIREAT {key}:list {LATER}; ZADD {key}:zset -inf low inf high 1e-300 tiny;
             XGROUP CREATE {key}:stream g 0; XGROUP CREATE {key}:stream late $;
             XREADGROUP GROUP g ann COUNT 4 STREAMS {key}:stream >; XACK {key}:stream g 1-1;
             XCLAIM {key}:stream g bob 0 2-2 TIME 5000 RETRYCOUNT 7; XDEL {key}:stream 9-4 100-0;
             XGROUP CREATECONSUMER {key}:stream g idle"
        ));
    }
    source.run("SELECT 15; SETRANGE huge 11000000 x; PFADD seen a b; SET number -70000");
    // The size of this value stands in a listpack with a leading zero.
    source.run(&format!("XADD edge 1-1 f {}; XGROUP CREATE edge g 0", "x".repeat(16_378)));
    let library = "#!lua name=own\nredis.register_function('seven', function() return 7 end)";
    source.call(&["FUNCTION", "LOAD", library]);
}

fn assert_same(source: &Server, target: &Server) {
    for database in [15, 0] {
        let size = format!("SELECT {database}; DBSIZE");
        assert_eq!(source.run(&size), target.run(&size));
        for key in items(source.run("KEYS *")).iter().map(text) {
            assert!(source.content(&key) == target.content(&key), "{key} differs");
            let times = [source, target].map(|server| server.call(&["PEXPIRETIME", &key]));
            let [Reply::Int(a), Reply::Int(b)] = times else { panic!("{times:?}") };
            assert!(a.abs_diff(b) < 60_000, "{key}: {times:?}");
        }
    }
}

/// It must end with this code, say all of this, and never a password.
#[track_caller]
fn import(source: &str, to: &str, flags: &[&str], code: i32, expected: &[&str]) {
    let mut command = synod(&["import", "redis", source, "--to", to]);
    let output = command.args(flags).stdin(Stdio::null()).output().unwrap();
    let printed = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{printed}");
    assert!(
        expected.iter().all(|words| printed.contains(words)) && !printed.contains("secret"),
        "{printed}"
    );
}

#[test]
fn a_file_arrives_whole_and_what_exists_is_kept_unless_it_is_to_be_replaced() {
    let Some(source) = redis("") else { return };
    fill(&source);
    let (file, target) = (source.save(), target());
    import(&file, &target.url(), &[], 0, &["imported 22 keys and 1 library"]);
    assert_same(&source, &target);
    assert_eq!(target.run("FCALL seven 0"), Reply::Int(7));
    assert_eq!(target.run("PEXPIRETIME l:list"), LATER.into());

    target.run("MSET s:set mine l:set mine");
    import(&file, &target.url(), &[], 0, &["imported 0 keys", "left out 23: existed"]);
    assert_eq!(target.run("MGET s:set l:set"), Reply::array(["mine", "mine"]));

    let mut command = synod(&["import", "redis", "-", "--replace", "--to", &target.url()]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut gzip = flate2::write::GzEncoder::new(child.stdin.take().unwrap(), Default::default());
    gzip.write_all(&fs::read(file).unwrap()).unwrap();
    drop(gzip);
    assert!(child.wait().unwrap().success());
    assert_same(&source, &target);
}

#[test]
fn a_running_server_is_copied_by_sync_or_else_key_by_key() {
    let Some(source) = redis("") else { return };
    fill(&source);
    source.run("ACL SETUSER ann on >secret@/ ~* +@all");
    let (url, target) = (format!("redis://ann:secret%40%2F@{}", source.address), target());
    for (setting, way) in [
        ("CONFIG SET repl-diskless-sync yes", "with SYNC"),
        ("CONFIG SET repl-diskless-sync no", "with SYNC"),
        ("ACL SETUSER ann -sync", "with SCAN"),
        ("ACL SETUSER ann -info", "with SCAN"),
    ] {
        source.run(setting);
        target.run("FLUSHALL; FUNCTION FLUSH");
        import(&url, &target.url(), &[], 0, &[way, "imported 22 keys and 1 library"]);
        assert_same(&source, &target);
    }
    import(&url.replace("%2F", ""), &target.url(), &[], 1, &["rejected the user name or password"]);
    import(&url.replace("redis://", ""), &target.url(), &[], 1, &["must start with redis://"]);
    import(&format!("{url}/3"), &target.url(), &[], 2, &["all databases"]);
    import("-", &target.url(), &[&url], 2, &["--to"]);
}

#[test]
fn a_source_may_demand_tls_and_is_told_to_be_one_node_of_a_cluster() {
    let (folder, ports) = (tempfile::tempdir().unwrap(), Ports::claim(2));
    let authority = Authority::new("authority", folder.path());
    let own = authority.sign("redis", &["127.0.0.1"]);
    let (trusted, certificate, key) = (&authority.file, &own.certificate, &own.key);
    let (port, bus) = (ports.number(0), ports.number(1));
    let settings = format!(
        "--tls-port {port} --tls-ca-cert-file {trusted} --tls-cert-file {certificate}
         --tls-key-file {key} --cluster-enabled yes --cluster-port {bus}"
    );
    let Some(_source) = redis(&settings) else { return };
    let (url, target) = (format!("rediss://{}", ports.address(0)), target());
    let flags = ["--source-cacert", trusted, "--source-cert", certificate, "--source-key", key];
    import(&url, &target.url(), &flags, 0, &["one node of a cluster", "with SYNC"]);
    let other = Authority::new("other", folder.path());
    import(&url, &target.url(), &["--source-cacert", &other.file], 1, &["certificate"]);
}

/// A snapshot of these records, without a checksum.
fn file_of(records: &[&[u8]]) -> tempfile::TempPath {
    let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    fs::write(&path, [b"REDIS0012", &records.concat()[..], &[0xff], &[0; 8]].concat()).unwrap();
    path
}

fn record(name: &str, value: &Value) -> Vec<u8> {
    let (payload, length) = (synod_rdb::dump(value), (name.len() as u32).to_be_bytes());
    [&[payload[0], 0x80], &length[..], name.as_bytes(), &payload[1..payload.len() - 10]].concat()
}

#[test]
fn what_is_left_out_is_named_with_its_reason() {
    let plain = |name: &str| record(name, &Value::String("v".into()));
    let wide = [1 << 20, 11 << 20, 1].map(|length| vec![0; length].into());
    let file = file_of(&[
        b"\xfd\x01\0\0\0",
        &plain("old"),
        b"\x07\x03doc\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x02{}\0",
        &plain(&"n".repeat(60_001)),
        &record("wide", &Value::List(wide.into())),
        &plain("fine"),
        b"\xfe\x10",
        &plain("far"),
    ]);
    let expected = [
        "1 key in",
        "1: expired",
        "ReJSON-RL",
        "name longer",
        "(proto-max-bulk-len) (wide)",
        "15 (far)",
        "4 could",
    ];
    let target = target();
    target.run("CONFIG SET proto-max-bulk-len 10mb");
    import(file.to_str().unwrap(), &target.url(), &[], 1, &expected);
    assert_eq!(target.run("KEYS *"), Reply::array(["fine"]));
    target.run("FLUSHALL; CONFIG SET proto-max-bulk-len 256mb");
    import(file.to_str().unwrap(), &target.url(), &[], 1, &["2 keys in"]);
    assert_eq!(target.run("LLEN wide"), Reply::Int(3));
}

/// Valkey 9.1.0 saved the file while slots 3000 to 4000, with the key `b`, were being migrated to
/// it. It drops that key when it loads the file.
#[test]
fn a_valkey_file_arrives_with_its_functions_and_without_half_migrated_slots() {
    let file = "tests/partitions/fixtures/valkey-9.1-importing-slots.rdb";
    let (file, target) = (format!("{}/{file}", env!("CARGO_MANIFEST_DIR")), target());
    import(&file, &target.url(), &[], 0, &["imported 2 keys and 1 library", "another master (b)"]);
    assert_eq!(target.run("FCALL get 1 a"), "mine".into());
    let times = target.run("HPEXPIRETIME d FIELDS 2 f g");
    assert_eq!(times, Reply::array([(1_i64 << 48) - 1, -1]));
}

#[test]
fn every_unreadable_key_is_named_and_leaves_nothing_behind() {
    // Several pieces of it are written before the score that is no number.
    let member = |n: u32| (format!("{n:01000}").into(), if n == 1500 { f64::NAN } else { 1.0 });
    let mut records = vec![record("large", &Value::SortedSet((0..2500).map(member).collect()))];
    let twice = Value::Set(vec!["a".into(), "a".into()]);
    records.extend((0..5).map(|number| record(&format!("set{number}"), &twice)));
    records.push(record("fine", &Value::String("v".into())));
    let (file, target) = (file_of(&[&records.concat()]), target());
    let expected =
        ["skipped large: unreadable: a score", "skipped set4: unreadable", "6 could not"];
    import(file.to_str().unwrap(), &target.url(), &[], 1, &expected);
    assert_eq!(target.run("KEYS *"), Reply::array(["fine"]));
}

#[test]
fn a_scan_skips_the_keys_that_the_source_does_not_deliver() {
    let Some(source) = redis("") else { return };
    source.run("MSET fine 1 hidden 2; ACL SETUSER ann on >secret ~fine +@all");
    source.run(&format!("PEXPIREAT fine {}", i64::MAX));
    let (url, target) = (format!("redis://ann:secret@{}", source.address), target());
    import(&url, &target.url(), &["--scan"], 1, &["imported 1 key", "skipped hidden: unreadable"]);
    source.run("ACL SETUSER ann ~* -dump");
    import(&url, &target.url(), &["--scan"], 1, &["rejected DUMP"]);
}

#[test]
fn fields_of_small_and_large_hashes_keep_their_times() {
    let hash = |length| {
        let field = |(name, expires_at): (&'static str, _)| Field {
            name: name.into(),
            value: vec![0; length].into(),
            expires_at,
        };
        Value::Hash([("a", Some(LATER)), ("b", None), ("c", Some(1))].map(field).into())
    };
    let file = file_of(&[&record("small", &hash(1)), &record("large", &hash(600_000))]);
    let target = target();
    import(file.to_str().unwrap(), &target.url(), &[], 0, &["imported 2 keys"]);
    for key in ["small", "large"] {
        let times = target.run(&format!("HPEXPIRETIME {key} FIELDS 3 a b c"));
        assert_eq!(times, Reply::array([LATER as i64, -1, -2]));
    }
}

#[test]
fn an_interrupted_import_leaves_no_half_key_and_the_next_one_clears_up() {
    let file = file_of(&[&record("list", &Value::List(vec![vec![0; 1000].into(); 3000]))]);
    let (file, target) = (file.to_str().unwrap(), target());
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let by_relay = relay.local_addr().unwrap().to_string();
    let server = TcpStream::connect(&target.address).unwrap();
    std::thread::spawn(move || {
        let (client, _) = relay.accept().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| io::copy(&mut &server, &mut &client));
            io::copy(&mut (&client).take(1_300_000), &mut &server).unwrap();
            server.shutdown(Shutdown::Both).unwrap();
        });
    });
    import(file, &by_relay, &[], 1, &["imported 0 keys", "run again"]);
    assert_eq!([target.run("EXISTS list"), target.run("DBSIZE")], [0, 2].map(Reply::Int));
    import(file, &target.url(), &[], 0, &["imported 1 key"]);
    assert_eq!([target.run("LLEN list"), target.run("DBSIZE")], [3000, 1].map(Reply::Int));
}

#[test]
fn an_import_fails_if_another_has_deleted_its_temporary_key() {
    let file = file_of(&[&record("list", &Value::List(vec![vec![0; 1000].into(); 3000]))]);
    let (file, target) = (file.to_str().unwrap(), target());
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let by_relay = relay.local_addr().unwrap().to_string();
    let server = TcpStream::connect(&target.address).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| import(file, &by_relay, &["--replace"], 1, &["beside another import"]));
        let (client, _) = relay.accept().unwrap();
        let (mut replies, mut to_client) = (&server, client.try_clone().unwrap());
        scope.spawn(move || io::copy(&mut replies, &mut to_client));
        let mut chunk = vec![0; 1 << 20];
        while let length @ 1.. = (&client).read(&mut chunk).unwrap() {
            if chunk[..length].windows(6).any(|word| word == b"RENAME") {
                // This import deletes the first one's temporary key, and does not replace the old value.
                target.run("SET list old");
                import(file, &target.url(), &[], 0, &["existed already"]);
            }
            (&server).write_all(&chunk[..length]).unwrap();
        }
        server.shutdown(Shutdown::Both).unwrap();
    });
    assert_eq!([target.run("STRLEN list"), target.run("DBSIZE")], [3, 1].map(Reply::Int));
}

#[test]
fn a_bad_file_is_refused_with_its_cause_before_the_target_is_asked() {
    let (file, nobody) = (file_of(&[b"\0\x01k\x01v"]), Ports::claim(1));
    let (path, sound) = (file.to_str().unwrap(), fs::read(&file).unwrap());
    let refusal = |path| refused(&["import", "redis", path, "--to", &nobody.address(0)], 1);
    let (most, command) = (&sound[..sound.len() - 1], &b"*1\r\n$5\r\nMULTI\r\n"[..]);
    for (bytes, cause) in [
        (most, "truncated"),
        (&[most, &[1]].concat(), "corrupt"),
        (command, "AOF"),
        (&[&sound, command].concat(), "AOF"),
        (b"port 6379\n", "is a text file"),
        (b"", "empty"),
        (b"\x1f\x8b\x08", "truncated"),
        (b"PK\x03\x04", "not an RDB file"),
        (b"REDIS0777", "version 777"),
        (b"REDIS0012\x63\x03odd", "key odd: unknown record type 99"),
        (&sound, "cannot reach the target"),
    ] {
        fs::write(path, bytes).unwrap();
        let printed = refusal(path);
        assert!(printed.contains(cause), "{cause}: {printed}");
    }
    assert!(refusal(".").contains("it is a directory"));
}
