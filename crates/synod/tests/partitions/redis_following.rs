//! `synod move` with a real Redis, under load and with kills, in both directions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use synod_resp::Reply;
use synod_testkit::process::Process;
use synod_testkit::redis::{Client, Nodes, RealRedis, talk, text};
use synod_testkit::{TIMEOUT, synod, wait_for};

#[test]
fn both_sides_end_equal_after_kills_under_load_and_so_does_the_way_back() {
    let Some(mut both) = Sides::start(3) else { return };
    talk(
        &mut both.redis.client(),
        "DEBUG POPULATE 2000 -> OK\nXGROUP CREATE log g 0 MKSTREAM -> OK",
    );
    let load = Load::start(vec![both.redis.port()]);
    let mut follower = both.in_sync("follow");
    talk(&mut both.nodes.client(0), "SET key:1 mine -> READONLY\nGET key:1 -> value:1");
    follower.kill();
    wait_until_sessions_expire(both.nodes.client(0));
    follower = both.in_sync("follow");
    both.kill_leader(&load);
    both.finish(load, follower);
    assert_eq!(both.redis.client().info("sync_partial_err"), 0.0, "a follower could not resume");
    talk(&mut both.redis.client(), "SET late 1 -> NOREPLICAS");

    let load = Load::start((0..3).map(|node| both.nodes.port(node)).collect());
    both.in_sync("back --replace").kill();
    talk(&mut both.nodes.client(0), "DEL key:1 -> 1");
    wait_until_sessions_expire(both.redis.client());
    follower = both.in_sync("back --replace");
    both.kill_leader(&load);
    both.finish(load, follower);
    talk(&mut both.nodes.client(0), "SET late 1 -> READONLY");
    talk(&mut both.redis.client(), "SET late 1 -> OK");
}

#[test]
fn the_way_back_changes_nothing_in_a_redis_that_cannot_store_expiring_fields() {
    let Some(both) = Sides::start(1) else { return };
    let (mut old, mut new) = (both.redis.client(), both.nodes.client(0));
    talk(&mut old, "SET own 1 -> OK");
    talk(&mut new, "HSET hash field 1 -> 1\nHEXPIRE hash 1000 FIELDS 1 field -> 1");
    if text(&old.ask("COMMAND INFO HPEXPIREAT")).contains("hpexpireat") {
        both.in_sync("back --replace");
        talk(&mut old, "KEYS * -> hash");
    } else {
        both.run("back --replace", 1);
        talk(&mut old, "KEYS * -> own\nSET own 2 -> OK");
    }
}

#[test]
fn a_new_full_copy_leaves_no_key_that_the_source_has_deleted() {
    let Some(both) = Sides::start(1) else { return };
    let (mut old, mut new) = (both.redis.client(), both.nodes.client(0));
    talk(&mut old, "MSET kept 1 deleted 1 -> OK");
    talk(&mut new, "SET own 1 -> OK");
    both.run("follow", 1);
    talk(&mut new, "KEYS * -> own");
    both.in_sync("follow --replace").kill();
    talk(&mut old, "RENAME deleted added -> OK\nCONFIG SET repl-backlog-size 16kb -> OK");
    for _ in 0..3 {
        assert_eq!(text(&old.call(&["SET", "large", &"x".repeat(100_000)])), "OK");
    }
    let mut follower = both.in_sync("follow");
    assert!(follower.stdout().contains("copying everything again"), "{}", follower.stdout());
    talk(&mut new, "MGET own deleted added kept -> Nil Nil 1 1");
    follower.kill();

    // After a restart of the source, one key that differs may be a lost write.
    talk(&mut old, "DEBUG CHANGE-REPL-ID -> OK\nINCR added -> 2");
    both.run("follow --replace", 1);
    talk(&mut new, "GET added -> 1");
    talk(&mut old, "DECR added -> 1\nSET new 1 -> OK");
    let mut first = both.in_sync("follow");
    talk(&mut new, "GET new -> 1");

    let _second = both.in_sync("follow");
    talk(&mut old, "INCR kept -> 2");
    assert_eq!(first.wait(TIMEOUT).code(), Some(1));
    let doctor = synod(&["doctor", "--endpoints", &both.nodes.endpoints()]).output().unwrap();
    assert!(String::from_utf8_lossy(&doctor.stdout).contains("Redis keys are read-only"));
    both.run(FINISH, 0);
    talk(&mut new, "INCR kept -> 3");
    both.spawn("follow --replace").wait(TIMEOUT);
    talk(&mut new, "INCR kept -> 4");
}

#[test]
fn verify_finds_one_difference_in_a_million_keys_and_finish_repairs_it_in_both_directions() {
    let Some(both) = Sides::start(1) else { return };
    let mut old = both.redis.client();
    old.call(&["DEBUG", "POPULATE", synod_features::by_tier("20000", "1000000")]);
    // The follower is not told of this write.
    let mut plant = |value: &str| {
        let script = "redis.set_repl(redis.REPL_NONE) redis.call('SET', 'key:12345', ARGV[1])";
        let fence = text(&old.ask("CONFIG GET min-replicas-to-write"));
        talk(&mut old, "MULTI -> OK\nCONFIG SET min-replicas-to-write 0 -> QUEUED");
        old.call(&["EVAL", script, "0", value]);
        talk(&mut old, &format!("CONFIG SET {fence} -> QUEUED\nEXEC -> OK Nil OK"));
    };
    for (direction, value) in [("follow", "newer"), ("back --replace", "stray")] {
        let mut follower = both.in_sync(direction);
        plant(value);
        let report = both.run("verify", 1);
        assert!(report.contains("key:12345") && report.matches("key:").count() == 1, "{report}");
        assert!(both.run(FINISH, 0).contains("to be copied again: 1 key"));
        assert!(follower.wait(TIMEOUT).success());
        for mut client in [both.redis.client(), both.nodes.client(0)] {
            talk(&mut client, "GET key:12345 -> newer\nTTL key:12345 -> -1");
        }
    }
}

#[test]
fn several_partitions_can_move_back_but_not_follow() {
    let nodes = Nodes::start(1);
    nodes.create_table(3);
    let mut client = nodes.client(0);
    talk(&mut client, "SYNOD.MOVE BEGIN old -> ERR only a Redis table with one partition");
    let first = text(&client.ask("SYNOD.MOVE CHANGES 0"));
    talk(&mut client, "SELECT 2 -> OK\nMSET a 1 b 2 c 3 -> OK\nSYNOD.MOVE FREEZE -> OK");
    let (cursor, _) = first.split_once(" gap").unwrap();
    let changes = text(&client.call(&["SYNOD.MOVE", "CHANGES", cursor]));
    for key in ["a", "b", "c"] {
        assert!(changes.contains(" end ") && changes.contains(&format!(" 2 {key}")), "{changes}");
        talk(&mut client, &format!("DEL {key} -> READONLY"));
    }
    talk(&mut client, "SYNOD.MOVE ABANDON -> OK\nDEL a b c -> 3");
}

#[test]
fn a_move_needs_rights_on_all_keys_and_databases() {
    let nodes = Nodes::start(1);
    let limits = ["~app:* &app:*", "~* &* -@dangerous", "~* &* db=0"];
    for (index, limit) in limits.iter().enumerate() {
        let lines = format!(
            "ACL SETUSER user{index} on >secret +@all {limit} -> OK
            AUTH user{index} secret -> OK
            SYNOD.MOVE BEGIN old REPLACE -> NOPERM
            SYNOD.MOVE FREEZE -> NOPERM
            SYNOD.MOVE ABANDON -> NOPERM
            SYNOD.MOVE CHANGES 0 -> NOPERM
            SYNOD.APPLY 1 name a b 0 x -> NOPERM"
        );
        talk(&mut nodes.client(0), &lines);
    }
}

struct Sides {
    redis: RealRedis,
    nodes: Nodes,
}

impl Sides {
    fn start(node_count: usize) -> Option<Sides> {
        let flags =
            "--repl-diskless-sync-delay 0 --repl-backlog-size 64mb --enable-debug-command yes";
        let redis = RealRedis::start(&Vec::from_iter(flags.split(' ')))?;
        Some(Sides { redis, nodes: Nodes::start(node_count) })
    }

    fn spawn(&self, words: &str) -> Process {
        let url = |address: String| format!("redis://{address}");
        let to = Vec::from_iter((0..self.nodes.nodes.len()).map(|n| url(self.nodes.address(n))));
        let mut command = synod(&["move"]);
        command.args(words.split(' ')).arg(url(self.redis.address())).args(["--to", &to.join(",")]);
        Process::start("move", &mut command, self.nodes.folder())
    }

    #[track_caller]
    fn run(&self, words: &str, code: i32) -> String {
        let mut process = self.spawn(words);
        assert_eq!(process.wait(COPY_TIMEOUT).code(), Some(code), "{words}");
        process.stdout()
    }

    /// A restarted node may take its leadership back, and `back` then copies again.
    fn run_until_done(&self, words: &str) {
        wait_for(words, 3 * TIMEOUT, || {
            let mut process = self.spawn(words);
            let is_done = process.wait(COPY_TIMEOUT).success();
            let error = process.stderr();
            assert!(is_done || error.contains("`synod move back`") || error.contains("new leader"));
            is_done.then_some(())
        });
    }

    fn in_sync(&self, words: &str) -> Process {
        let mut process = self.spawn(words);
        wait_for("the copy", COPY_TIMEOUT, || {
            assert!(process.is_running(), "{words}");
            process.stdout().contains("in sync").then_some(())
        });
        process
    }

    fn kill_leader(&mut self, load: &Load) {
        load.wait_for_rounds();
        let leader = self.nodes.leader();
        self.nodes.kill(leader);
        assert_ne!(self.nodes.leader(), leader);
        load.wait_for_rounds();
        self.nodes.restart(leader);
    }

    /// Finishes under load, and compares the two sides without `verify`.
    fn finish(&self, load: Load, mut follower: Process) {
        self.run_until_done("verify");
        load.session_ms.store(3_600_000, Relaxed);
        load.wait_for_rounds();
        self.run_until_done(FINISH);
        assert!(follower.wait(TIMEOUT).success());
        load.writer.join().unwrap();
        let mut clients = [self.redis.client(), self.nodes.client(0)];
        for client in &mut clients {
            wait_for("expiry", TIMEOUT, || {
                text(&client.ask("KEYS brief:*")).is_empty().then_some(())
            });
            assert_eq!(text(&client.ask("GET rounds")), load.rounds.load(Relaxed).to_string());
        }
        let [old, new] = clients.map(contents);
        assert_eq!(old.iter().zip(&new).find(|(old, new)| old != new), None);
        assert_eq!(old.len(), new.len());
    }
}

/// Runs `ROUND` until the server refuses writes.
struct Load {
    /// The last acknowledged value of the counter.
    rounds: Arc<AtomicU64>,
    session_ms: Arc<AtomicU64>,
    writer: JoinHandle<()>,
}

impl Load {
    fn start(mut ports: Vec<u16>) -> Load {
        let [rounds, session_ms] = [0, 2000].map(|value| Arc::new(AtomicU64::new(value)));
        let (count, ttl) = (rounds.clone(), session_ms.clone());
        let writer = thread::spawn(move || {
            // It also ends if the test has failed.
            while Arc::strong_count(&count) > 1 {
                thread::sleep(ROUND_INTERVAL);
                ports.rotate_left(1);
                let words = ["EVAL", ROUND, "0", &ttl.load(Relaxed).to_string()];
                match Client::try_connect(ports[0]).and_then(|mut own| own.try_call(&words)) {
                    Ok(Reply::Int(number)) => count.store(number as u64, Relaxed),
                    Ok(reply) => match text(&reply).split(' ').next() {
                        Some("READONLY" | "NOREPLICAS") => break,
                        code => assert!(matches!(code, Some("TRYAGAIN" | "UNKNOWN")), "{reply:?}"),
                    },
                    Err(_killed) => {}
                }
            }
        });
        let load = Load { rounds, session_ms, writer };
        load.wait_for_rounds();
        load
    }

    fn wait_for_rounds(&self) {
        let goal = self.rounds.load(Relaxed) + 30;
        wait_for("writes", TIMEOUT, || (self.rounds.load(Relaxed) > goal).then_some(()));
    }
}

/// A session that is lost starts to count again, and so stays different.
const ROUND: &str = "
    local n = redis.call('INCR', 'rounds')
    redis.call('INCR', 'session:' .. n % 5)
    redis.call('PEXPIRE', 'session:' .. n % 5, ARGV[1])
    redis.call('SET', 'brief:' .. n, n, 'PX', 300)
    if n % 2 == 0 then redis.call('XADD', 'log', '*', 'n', n) return n end
    local read = redis.call('XREADGROUP', 'GROUP', 'g', 'c' .. n % 3, 'STREAMS', 'log', '>')
    if read and n % 7 > 0 then redis.call('XACK', 'log', 'g', read[1][2][1][1]) end
    return n";

fn wait_until_sessions_expire(mut client: Client) {
    wait_for("expiry", TIMEOUT, || text(&client.ask("KEYS session:*")).is_empty().then_some(()));
}

/// Sorted lines with what ordinary commands tell of every key.
fn contents(mut client: Client) -> Vec<String> {
    let script = "local all = {}
        for _, key in ipairs(redis.call('KEYS', '*')) do
            local value = key == 'log' and '' or redis.call('GET', key)
            all[#all + 1] = key .. '=' .. value .. '@' .. redis.call('PEXPIRETIME', key)
        end
        for _, own in ipairs(redis.call('XPENDING', 'log', 'g', '-', '+', 1000000)) do
            all[#all + 1] = own[1] .. '=' .. own[2] .. '*' .. own[4]
        end
        return all";
    let all = text(&client.call(&["EVAL", script, "0"]));
    assert!(all.contains("session:0="), "{all:.200}");
    let mut lines = Vec::from_iter(all.split(' ').map(str::to_owned));
    lines.sort();
    lines.extend(["XRANGE log - +", "XINFO GROUPS log"].map(|line| text(&client.ask(line))));
    lines
}

/// The benchmark measures the pause. These tests share the processor.
const FINISH: &str = "finish --stop-writes --max-pause 20s";
const COPY_TIMEOUT: Duration = Duration::from_secs(600);
const ROUND_INTERVAL: Duration = Duration::from_millis(5);
