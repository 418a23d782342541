//! Asynchronous commit through the real binary. The simulator checks what a failure loses.

use std::thread;

use synod_resp::Reply;
use synod_testkit::redis::{Client, Nodes, talk, text};
use synod_testkit::{TIMEOUT, refused, succeed, wait_for};

fn run(nodes: &Nodes, line: &str) -> String {
    let endpoints = nodes.endpoints();
    succeed(&Vec::from_iter(line.split(' ').chain(["--endpoints", &endpoints])))
}

fn increment(client: &mut Client) -> i64 {
    match client.call_until_executed(&["INCR", "n"]) {
        Reply::Int(number) => number,
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_the_operators_command_turns_it_on_and_doctor_shows_it() {
    let mut nodes = Nodes::start(1);
    assert_eq!(run(&nodes, "redis durability"), "shared: sync\n");
    let script = "CONFIG SET durability async -> ERR
        CONFIG SET appendfsync everysec -> ERR
        CONFIG SET appendfsync always -> OK";
    talk(&mut nodes.client(0), script);
    assert!(!run(&nodes, "doctor").contains("asynchronously"));

    run(&nodes, "redis durability async");
    nodes.kill(0);
    nodes.restart(0);
    assert_eq!(
        run(&nodes, "redis durability --json"),
        "{\"durability\":\"async\",\"team\":null}\n"
    );
    assert!(run(&nodes, "doctor").contains("Redis commits asynchronously"));
    let mut client = nodes.client(0);
    assert!(text(&client.ask("CONFIG GET appendfsync")).contains("everysec"));
    talk(&mut client, "CONFIG SET appendfsync always -> ERR");
    let unknown =
        ["redis", "durability", "async", "--team", "shop", "--endpoints", &nodes.endpoints()];
    assert!(refused(&unknown, 1).contains("team shop not found"));
}

#[test]
fn a_crash_keeps_what_was_waited_for_and_a_clean_stop_keeps_everything() {
    let mut nodes = Nodes::start(1);
    for way in ["WAIT 0 0", "WAITAOF 1 0 0", "SYNOD.FENCE n", "sync", "stop"] {
        run(&nodes, "redis durability async");
        let mut client = nodes.client(0);
        let last = (0..200).map(|_| increment(&mut client)).last().unwrap();
        match way {
            "sync" => drop(run(&nodes, "redis durability sync")),
            "stop" => assert!(nodes.nodes[0].process().interrupt().success()),
            command => assert!(!matches!(client.ask(command), Reply::Error(_))),
        }
        nodes.kill(0);
        nodes.restart(0);
        assert_eq!(increment(&mut nodes.client(0)), last + 1, "after {way}");
    }
}

#[test]
fn a_planned_change_of_leader_loses_nothing_and_fails_the_next_wait() {
    let mut nodes = Nodes::start(3);
    nodes.create_table(1);
    run(&nodes, "redis durability async");
    let leader = nodes.leader();
    let mut client = nodes.client((leader + 1) % 3);
    let mut last = (0..200).map(|_| increment(&mut client)).last().unwrap();
    thread::scope(|scope| {
        let stop = scope.spawn(|| nodes.nodes[leader].process().interrupt());
        while !stop.is_finished() {
            last += 1;
            assert_eq!(increment(&mut client), last);
        }
    });
    assert_eq!(increment(&mut client), last + 1);
    let first = wait_for("a leader", TIMEOUT, || {
        Some(text(&client.ask("WAIT 1 0"))).filter(|reply| !reply.starts_with("TRYAGAIN"))
    });
    assert!(first.starts_with("UNKNOWN the leader has changed"), "{first}");
    talk(&mut client, "WAIT 1 0 -> 1");
}

#[test]
fn a_long_script_does_not_keep_acknowledged_writes_out_of_the_log() {
    let mut nodes = Nodes::start(1);
    run(&nodes, "redis durability async");
    let (mut client, mut other) = (nodes.client(0), nodes.client(0));
    // The script outlasts the two seconds that a stop allows, and ends within 48 seconds on any machine.
    talk(&mut client, "CONFIG SET max-script-time 12000 -> OK");
    talk(&mut client, "EVAL return(redis.call('wait',0,0)) 0 -> 0");
    let last = (0..200).map(|_| increment(&mut client)).last().unwrap();
    other.send(&["EVAL", "while true do end", "0"]);
    assert!(nodes.nodes[0].process().interrupt().success());
    nodes.kill(0);
    nodes.restart(0);
    assert_eq!(increment(&mut nodes.client(0)), last + 1);
}
