//! Redis values and scripts at the sizes that the documentation promises.

use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use synod_resp::Reply;
use synod_testkit::redis::Nodes;
use synod_testkit::redis_large::{
    check_script, check_snapshot_and_backup, check_values, without_election,
};

#[test]
fn values_and_transactions_of_128_mib_cause_no_election() {
    without_election(|client| check_values(client, 128));
}

#[test]
fn a_script_over_a_million_keys_causes_no_election() {
    without_election(|client| check_script(client, 1_000_000));
}

#[test]
fn an_element_of_128_mib_survives_a_snapshot_and_a_backup() {
    check_snapshot_and_backup(128);
}

/// The node combines the commands into one call, which the first long reply ends.
#[test]
fn slow_commands_that_arrive_together_all_get_their_replies() {
    const SCRIPT: &str =
        "local s = string.rep('1', 1000000) for i = 1, ARGV[1] do local n = s + 1 end return s";
    let mut nodes = Nodes::start_with(1, &["--network-threads=0"]);
    let mut clients = [(); 4].map(|()| nodes.client(0));
    clients.iter_mut().for_each(|client| drop(client.ask("INCR n")));
    let started_at = Instant::now();
    let expected = clients[0].call(&["EVAL", SCRIPT, "0", "200"]);
    assert!(matches!(expected, Reply::Bulk(_)), "{expected:?}");
    let rounds_in_two_seconds = (200 * 2000 / started_at.elapsed().as_millis()).to_string();

    let node = Pid::from_raw(nodes.nodes[0].process().id() as i32).unwrap();
    kill_process(node, Signal::STOP).unwrap();
    clients
        .iter_mut()
        .for_each(|client| client.send(&["EVAL", SCRIPT, "0", &rounds_in_two_seconds]));
    kill_process(node, Signal::CONT).unwrap();
    for client in &mut clients {
        let reply = client.receive();
        assert!(reply == expected, "{reply:?}");
    }
}
