//! `synod move` with Sentinel, a cluster, TLS, users and large values, and what it refuses.
//! `redis_following.rs` has the tests under load.

mod repairs;
mod way_back;

use std::process::Command;

use synod_resp::Reply;
use synod_testkit::certificates::Authority;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::redis::{Client, Nodes, RealRedis, talk, text};
use synod_testkit::{TIMEOUT, synod, wait_for};

fn redis(settings: &str) -> Option<RealRedis> {
    let settings = format!("--repl-diskless-sync-delay 0 {settings}");
    RealRedis::start(&Vec::from_iter(settings.split_whitespace()))
}

fn wait_until(client: &mut Client, command: &str, part: &str) {
    wait_for(command, TIMEOUT, || text(&client.ask(command)).contains(part).then_some(()));
}

struct Move {
    nodes: Nodes,
    /// The URL and its flags.
    source: String,
}

impl Move {
    fn new(source: String) -> Move {
        Move { nodes: Nodes::start(1), source }
    }

    fn command(&self, step: &str) -> Command {
        let line = format!("move {step} {} --to {}", self.source, self.nodes.address(0));
        synod(&Vec::from_iter(line.split_whitespace()))
    }

    fn start(&self, step: &str) -> Process {
        let mut process = Process::start("move", &mut self.command(step), self.nodes.folder());
        process.wait_for_output(|output| output.contains("in sync"));
        process
    }

    #[track_caller]
    fn run(&self, step: &str, code: i32, part: &str) {
        let output = self.command(step).output().unwrap();
        let all = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(code) && all.contains(part), "{step}: {all}");
        assert!(!all.contains("secret"), "{all}");
    }

    #[track_caller]
    fn finish(&self, mut mover: Process) {
        self.run("finish --stop-writes --max-pause 20s", 0, "writes paused");
        assert!(mover.wait(TIMEOUT).success());
    }
}

#[test]
fn a_move_survives_a_sentinel_failover_and_stops_writes_on_replicas_too() {
    let Some(mut master) = redis("") else { return };
    let setting = format!("--replicaof 127.0.0.1 {}", master.port());
    let heir = redis(&setting).unwrap();
    let other = redis(&format!("{setting} --replica-priority 0")).unwrap();
    wait_until(&mut master.client(), "INFO", "connected_slaves:2");
    let (ports, file) = (Ports::claim(2), heir.folder().join("sentinel.conf"));
    let (port, watched) = (ports.number(1), master.port());
    let settings = format!(
        "bind 127.0.0.1\nport {port}\nrequirepass secret\nsentinel monitor m 127.0.0.1 {watched} 1
         sentinel down-after-milliseconds m 2000\n"
    );
    std::fs::write(&file, settings).unwrap();
    let mut command = Command::new("redis-server");
    let mut sentinel =
        Process::start("sentinel", command.arg(file).arg("--sentinel"), heir.folder());
    sentinel.wait_for_output(|output| output.matches("+slave").count() >= 2);
    let (down, up) = (ports.address(0), ports.address(1));
    let moving = Move::new(format!("redis+sentinel://{down},{up}/m?sentinel-login=:secret"));
    let follower = moving.start("follow");
    talk(&mut master.client(), "SELECT 3 -> OK\nINCR n -> 1\nWAIT 3 0 -> 3");
    master.process.kill();
    sentinel.wait_for_output(|output| output.contains("+switch-master"));
    talk(&mut heir.client(), "SELECT 3 -> OK\nINCR n -> 2\nWAIT 2 0 -> 2");
    moving.finish(follower);
    talk(&mut heir.client(), "INCR n -> NOREPLICAS");
    assert!(text(&other.client().ask("CONFIG GET min-replicas-to-write")).ends_with(" 1000000"));
    moving.start("back --replace").kill();
    moving.run("verify", 1, "not running");
    let copier = moving.start("back");
    talk(&mut moving.nodes.client(0), "SELECT 3 -> OK\nINCR n -> 3");
    moving.finish(copier);
    talk(&mut heir.client(), "SELECT 3 -> OK\nINCR n -> 4");
    assert!(text(&other.client().ask("CONFIG GET min-replicas-to-write")).ends_with(" 0"));
}

#[test]
fn a_cluster_moves_and_returns_although_a_master_is_flushed_and_a_slot_migrates() {
    let buses = Ports::claim(2);
    let node = |at| redis(&format!("--cluster-enabled yes --cluster-port {}", buses.number(at)));
    let (Some(first), Some(second)) = (node(0), node(1)) else { return };
    let (mut low, mut high) = (first.client(), second.client());
    talk(&mut low, "CLUSTER SET-CONFIG-EPOCH 1 -> OK\nCLUSTER ADDSLOTSRANGE 0 8191 -> OK");
    talk(&mut high, "CLUSTER SET-CONFIG-EPOCH 2 -> OK\nCLUSTER ADDSLOTSRANGE 8192 16383 -> OK");
    talk(&mut low, &format!("CLUSTER MEET 127.0.0.1 {} {} -> OK", second.port(), buses.number(1)));
    wait_until(&mut low, "SET b 1", "OK");
    wait_until(&mut high, "SET a 1", "OK");
    let moving = Move::new(format!("redis://{}", first.address()));
    let mut follower = moving.start("follow");
    moving.run("verify", 0, "equal: 2 keys");
    talk(&mut high, "FLUSHALL -> OK");
    follower.wait_for_output(|output| output.matches("copied").count() == 2);
    moving.run("verify", 0, "equal: 1 key");

    let [from, to] = [&mut low, &mut high].map(|node| text(&node.ask("CLUSTER MYID")));
    talk(&mut high, &format!("CLUSTER SETSLOT 3300 IMPORTING {from} -> OK"));
    talk(&mut low, &format!("CLUSTER SETSLOT 3300 MIGRATING {to} -> OK"));
    talk(&mut low, &format!("MIGRATE 127.0.0.1 {} b 0 9000 -> OK", second.port()));
    moving.run("finish --stop-writes", 1, "migrating");
    for node in [&mut high, &mut low] {
        talk(node, &format!("CLUSTER SETSLOT 3300 NODE {to} -> OK"));
    }
    follower.wait_for_output(|output| output.matches("copied").count() == 3);
    moving.finish(follower);
    let copier = moving.start("back --replace");
    talk(&mut moving.nodes.client(0), "INCR b -> 2\nMSET a 5 c 6 d 7 -> OK");
    talk(&mut low, "INCR c -> NOREPLICAS");
    moving.finish(copier);
    talk(&mut low, "INCR c -> 7");
    talk(&mut high, "INCR a -> 6\nINCR b -> 3\nINCR d -> 8");
}

#[test]
fn a_source_may_require_tls_and_a_user_and_its_users_move_too() {
    let (folder, ports) = (tempfile::tempdir().unwrap(), Ports::claim(1));
    let authority = Authority::new("authority", folder.path());
    let own = authority.sign("redis", &["127.0.0.1"]);
    let (ca, cert, key, port) = (&authority.file, &own.certificate, &own.key, ports.number(0));
    let files = format!("--tls-ca-cert-file {ca} --tls-cert-file {cert} --tls-key-file {key}");
    let Some(source) = redis(&format!("--tls-port {port} {files}")) else { return };
    let flags = format!("--source-cacert {ca} --source-cert {cert} --source-key {key}");
    let moving = Move::new(format!("rediss://mover:secret@127.0.0.1:{port} {flags}"));
    let client = &mut source.client();
    moving.run("follow", 1, "password");
    talk(client, "ACL SETUSER mover on >secret +info -> OK");
    moving.run("follow", 1, "allow PSYNC");
    talk(&mut moving.nodes.client(0), "DEL still-writable -> 0");
    talk(client, "ACL SETUSER mover +psync +replconf -> OK");
    let _follower = moving.start("follow");
    talk(client, "ACL SETUSER app on >word ~app:* &app:* +@all -> OK\nINCR app:n -> 1");
    moving.run("verify", 0, "equal: 1 key");
    talk(client, "ACL SETUSER mover +client +config|get -> OK");
    moving.run("finish --stop-writes --max-pause 20s", 1, "CONFIG SET");
    talk(client, "INCR app:n -> 2\nACL SETUSER mover +config +acl -> OK");
    moving.run("finish --stop-writes --max-pause 20s --copy-users", 0, "users copied");
    talk(&mut moving.nodes.client(0), "AUTH app word -> OK\nINCR app:n -> 3\nGET x -> NOPERM");
}

#[test]
fn large_values_functions_and_pending_ids_of_deleted_entries_move_both_ways() {
    let Some(source) = redis("--repl-diskless-sync no") else { return };
    let fill = "for i = 1, 12000 do
        local v = string.rep('x', 40) .. i
        redis.call('rpush', 'l\\255', v) redis.call('hset', 'h', v, i) redis.call('sadd', 's', v)
        redis.call('zadd', 'z', i / 7, v) redis.call('xadd', 'x', i, 'f', v)
    end";
    let library = "#!lua name=l\nredis.register_function('f', function() return 7 end)";
    let client = &mut source.client();
    assert_eq!(client.call(&["EVAL", fill, "0"]), Reply::Nil);
    assert_eq!(text(&client.call(&["FUNCTION", "LOAD", library])), "l");
    talk(
        client,
        "XGROUP CREATE x g 0 -> OK\nXREADGROUP GROUP g c COUNT 3 STREAMS x > -> x 1-0 f <...> 3-0 f <...>",
    );
    talk(client, "XDEL x 2 12000 -> 2\nSETRANGE b 3000000 x -> 3000001\nEXPIRE h 9000 -> 1");
    let moving = Move::new(format!("redis://{}", source.address()));
    moving.finish(moving.start("follow"));
    moving.run("back", 1, "--replace");
    let (copier, synod) = (moving.start("back --replace"), &mut moving.nodes.client(0));
    talk(synod, "FCALL f 0 -> 7\nXACK x g 1 -> 1\nSADD s new -> 1\nDEL b -> 1");
    synod.call(&["FUNCTION", "LOAD", "REPLACE", &library.replace('7', "8")]);
    moving.finish(copier);
    talk(client, "FCALL f 0 -> 8\nXPENDING x g -> 2 2-0 3-0 c 2\nSCARD s -> 12001\nDBSIZE -> 5");
    moving.run("back --replace", 1, "already");
    talk(client, "SADD s newer -> 1");
    moving.run("verify", 1, "key s: the values differ");
}

#[test]
fn finish_refuses_while_behind_and_a_lost_source_does_not_empty_the_copy() {
    let Some(source) = redis("--enable-debug-command yes") else { return };
    let (moving, client) =
        (Move::new(format!("redis://{}", source.address())), &mut source.client());
    talk(client, "INCR n -> 1");
    moving.run("back --replace", 1, "Synod has no keys");
    moving.start("follow").kill();
    talk(client, "INCR n -> 2");
    moving.run("finish", 1, "--stop-writes");
    moving.run("finish --stop-writes --timeout 2s", 1, "behind");
    moving.run("back --replace", 1, "still following");
    talk(client, "FLUSHALL -> OK\nDEBUG CHANGE-REPL-ID -> OK");
    moving.run("follow --replace", 1, "has restarted");
    moving.run("finish --force", 0, "without verifying");
    talk(&mut moving.nodes.client(0), "INCR n -> 2");
    moving.run("abandon", 0, "kept its data");
    let _follower = moving.start("follow --replace");
    std::thread::scope(|scope| {
        let finish = scope.spawn(|| moving.run("finish --keep-writable", 1, "still writing"));
        wait_for("the refusal", TIMEOUT, || {
            talk(client, "SET k v -> OK");
            finish.is_finished().then_some(())
        });
    });
    moving.run("finish --keep-writable", 0, "finished");
    talk(client, "SET k v -> OK");
}
