//! Everyday programs of Redis's clients, in `clients/`: side by side on one cluster, while nodes are killed.
//!
//! Each is called with `PORT CLIENT WORK STOP_FILE`. CLIENT is `plain` or `cluster`. It works in rounds,
//! prints `round` after each, and once the file is there counts what it has done and prints `all held`.
//! Its work is `exact`: no error, no retry, nothing lost or doubled. Or, where its connection is to break,
//! `acknowledged`: errors are let pass, and what was answered must have stayed.
//!
//! With CLIENT `sentinel`, PORT lists the Sentinels. With `caching`, it has a port to read from and one to
//! write to, and a round does not end while the client's cache is stale.
//!
//! The libraries are where `.ci/install redis` puts them. A program that lacks its own is
//! left out aloud, unless SYNOD_TEST_REQUIRE_CLIENTS=1.

use std::fmt::Display;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use Program::{
    BullMq, Celery, GoRedis, Ioredis, Lettuce, NodeRedis, RedisCli, RedisPy, Redsync, Rueidis,
};
use synod_resp::Reply;
use synod_testkit::clients::{build_go, libraries, node, program, python, script, works};
use synod_testkit::process::Process;
use synod_testkit::redis::{Nodes, RealRedis};
use synod_testkit::{TIMEOUT, leave_out, wait_for};
use tempfile::TempDir;

const ALL: [Program; 8] = [Celery, BullMq, RedisCli, GoRedis, Redsync, Rueidis, RedisPy, Ioredis];

/// Those that are no more than a client; only they have the work `acknowledged`.
const BARE: [Program; 3] = [GoRedis, RedisPy, Ioredis];

#[test]
fn the_programs_demand_nothing_that_redis_does_not_do() {
    let Some(redis) = RealRedis::start(&[]) else { return };
    Running::start(&ALL, redis.port(), "plain", "exact").finish();
}

#[test]
fn redis_cli_works_on_one_node() {
    let nodes = Nodes::start(1);
    Running::start(&[RedisCli], nodes.port(0), "plain", "exact").finish();
}

#[test]
fn everyday_programs_run_on_one_node() {
    let nodes = Nodes::start(1);
    Running::start(&ALL, nodes.port(0), "plain", "exact").finish();
    Running::start(&BARE, nodes.port(0), "cluster", "exact").finish();
}

#[test]
fn clients_of_a_survivor_notice_nothing_when_the_leader_is_killed() {
    over_the_death_of_a_leader(|| Nodes::start(3), &ALL);
}

#[test]
fn clients_of_a_survivor_notice_nothing_when_a_leader_of_four_partitions_is_killed() {
    over_the_death_of_a_leader(four_partitions, &[BullMq, GoRedis]);
}

#[test]
fn clients_of_a_survivor_notice_nothing_when_a_paxos_leader_is_killed() {
    over_the_death_of_a_leader(|| Nodes::start_with(3, &["--consensus", "paxos"]), &BARE);
}

#[test]
fn cluster_clients_work_on_four_partitions() {
    let nodes = four_partitions();
    let programs = [BullMq, GoRedis, Redsync, RedisPy, Ioredis];
    Running::start(&programs, nodes.port(0), "cluster", "exact").finish();
}

#[test]
fn cluster_clients_work_in_cluster_mode() {
    let nodes = Nodes::start_with(3, &["--redis-mode", "cluster"]);
    nodes.create_table(4);
    let programs = [GoRedis, Rueidis, RedisPy, Ioredis];
    Running::start(&programs, nodes.port(0), "cluster", "exact").finish();
}

#[test]
fn rueidis_detects_a_standalone_server_by_default_even_with_partitions() {
    let nodes = Nodes::start(1);
    nodes.create_table(4);
    Running::start(&[Rueidis], nodes.port(0), "plain", "exact").finish();
}

#[test]
fn nothing_acknowledged_is_lost_when_the_clients_own_node_is_killed() {
    for count in [1, 3] {
        let mut nodes = Nodes::start(count);
        let own = leader(&nodes);
        let running = Running::start(&BARE, nodes.port(own), "plain", "acknowledged");
        nodes.kill(own);
        nodes.restart(own);
        running.finish();
    }
}

#[test]
fn sentinel_clients_find_a_new_master_and_lose_no_acknowledged_write() {
    let mut nodes = Nodes::start(3);
    let master = leader(&nodes);
    let ports = [0, 1, 2].map(|next| nodes.port((master + next) % 3).to_string()).join(",");
    let running =
        Running::start(&[Lettuce, GoRedis, RedisPy, Ioredis], ports, "sentinel", "acknowledged");
    nodes.kill(master);
    running.finish();
}

#[test]
fn client_side_caches_see_every_write_across_a_leader_kill() {
    let mut nodes = Nodes::start_with(3, &["--self-tuning", "none"]);
    let leader = leader(&nodes);
    let ports = [1, 2].map(|next| nodes.port((leader + next) % 3).to_string()).join(",");
    let running = Running::start(&[Lettuce, Rueidis, NodeRedis], ports, "caching", "acknowledged");
    nodes.kill(leader);
    running.finish();
}

/// Cluster clients talk to the leader itself, so their connections break with it.
fn over_the_death_of_a_leader(start: fn() -> Nodes, programs: &[Program]) {
    for _ in 0..3 {
        let mut nodes = start();
        let survivor = (leader(&nodes) + 1) % 3;
        let plain = Running::start(programs, nodes.port(survivor), "plain", "exact");
        let cluster = Running::start(&BARE, nodes.port(survivor), "cluster", "acknowledged");
        // On a busy machine the lead may have gone to the survivor meanwhile.
        let victim = Some(leader(&nodes)).filter(|&leader| leader != survivor);
        if let Some(victim) = victim {
            nodes.kill(victim);
        }
        std::thread::scope(|scope| {
            scope.spawn(|| plain.finish());
            cluster.finish();
        });
        if victim.is_some() {
            return;
        }
    }
    panic!("each time the node that was to survive became the leader");
}

fn four_partitions() -> Nodes {
    let nodes = Nodes::start(3);
    nodes.create_table(4);
    nodes
}

/// The master of BullMQ's keys, a partition leader. The write makes the table if there is none.
fn leader(nodes: &Nodes) -> usize {
    let mut client = nodes.client(0);
    assert_eq!(client.ask("SET {bull}first 1"), Reply::Status("OK".into()));
    let Reply::Int(slot) = client.ask("CLUSTER KEYSLOT {bull}") else { panic!("no slot") };
    nodes.leader_of(u16::try_from(slot).unwrap())
}

/// Programs that are under way.
struct Running {
    processes: Vec<Process>,
    folder: TempDir,
}

impl Running {
    fn start(programs: &[Program], port: impl Display, client: &str, work: &str) -> Running {
        let folder = TempDir::new().unwrap();
        let mut processes = Vec::new();
        // None is to load the machine while another is still being built.
        let commands: Vec<_> = programs.iter().map(|program| program.command()).collect();
        for (program, command) in programs.iter().zip(commands) {
            let name = format!("{program:?}-{client}-{work}");
            let Some(mut command) = command else {
                let what = format!("{name} (`.ci/install redis`)");
                leave_out(&what, "SYNOD_TEST_REQUIRE_CLIENTS");
                continue;
            };
            command
                .args([&port.to_string(), client, work])
                .arg(stop_file(&folder, processes.len()));
            processes.push(Process::start(&name, &mut command, folder.path()));
            // Its start takes seconds of CPU time, and ten times as long beside programs that never pause.
            if matches!(program, Celery | Lettuce | BullMq) {
                processes.last_mut().unwrap().wait_for_output(|output| rounds(output) > 0);
            }
        }
        for process in &mut processes {
            process.wait_for_output(|output| rounds(output) > 0);
        }
        Running { processes, folder }
    }

    /// Lets each end the round that it is in, do a whole one, and count.
    fn finish(mut self) {
        let done: Vec<_> = self.processes.iter().map(|process| rounds(&process.stdout())).collect();
        let mut working = Vec::from_iter(0..done.len());
        // Each stops on its own, or the fast programs would starve the slow ones.
        wait_for("a whole round of each program", TIMEOUT, || {
            working.retain(|&index| {
                let process = &mut self.processes[index];
                assert!(process.is_running(), "{process:?} has ended");
                let is_done = rounds(&process.stdout()) >= done[index] + 2;
                if is_done {
                    std::fs::write(stop_file(&self.folder, index), "").unwrap();
                }
                !is_done
            });
            working.is_empty().then_some(())
        });
        for process in &mut self.processes {
            process.wait_for_output(|output| output.contains("all held"));
            assert!(process.wait(TIMEOUT).success(), "{process:?}");
        }
    }
}

fn stop_file(folder: &TempDir, index: usize) -> PathBuf {
    folder.path().join(format!("stop-{index}"))
}

fn rounds(output: &str) -> usize {
    output.matches("round ").count()
}

#[derive(Clone, Copy, Debug)]
enum Program {
    RedisCli,
    GoRedis,
    Redsync,
    Rueidis,
    RedisPy,
    Celery,
    Ioredis,
    BullMq,
    NodeRedis,
    Lettuce,
}

impl Program {
    /// What runs it, if its library is there.
    fn command(self) -> Option<Command> {
        match self {
            RedisCli => works("redis-cli", &["--version"]).then(|| script("bash", "redis-cli.sh")),
            GoRedis => go("go-redis"),
            Redsync => go("redsync"),
            Rueidis => go("rueidis"),
            RedisPy => python("redis", "python/redis_client.py"),
            Celery => python("celery", "python/celery_tasks.py"),
            Ioredis => node("ioredis", "node/redis_client.js"),
            BullMq => node("bullmq", "node/bullmq_jobs.js"),
            NodeRedis => node("@redis/client", "node/redis_cache.js"),
            Lettuce => {
                let (jars, mut java) = (libraries("redis-java"), Command::new("java"));
                java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
                    .arg(jars.join("*"));
                java.arg(program("redis-java/Client.java"));
                jars.join("filled-by").exists().then_some(java)
            }
        }
    }
}

fn go(library: &str) -> Option<Command> {
    static BUILT: LazyLock<Option<PathBuf>> =
        LazyLock::new(|| build_go("github.com/redis/rueidis", "redis-go"));
    let mut command = Command::new(BUILT.as_ref()?);
    command.arg(library);
    Some(command)
}
