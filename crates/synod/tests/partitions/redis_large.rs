//! Elements that exceed a frame between nodes, and long scripts. The largest sizes are tested in the binaries
//! `timing` and `full`.

use synod_resp::Reply;
use synod_testkit::redis::{Nodes, large_value, talk, text};
use synod_testkit::{TIMEOUT, wait_for};

#[test]
fn a_large_element_survives_a_snapshot_and_a_backup() {
    synod_testkit::redis_large::check_snapshot_and_backup(13);
}

#[test]
fn a_large_write_runs_at_most_once_when_its_leader_is_killed() {
    let mut nodes = Nodes::start(3);
    let leader = nodes.leader();
    let (mut client, large) = (nodes.client((leader + 1) % 3), large_value(13));
    client.send(&[&b"RPUSH"[..], b"list", &large]);
    talk(&mut nodes.client(leader), "EXISTS other -> 0");
    nodes.kill(leader);
    let reply = text(&client.receive());
    let length = text(&client.call_until_executed(&["LLEN", "list"]));
    let outcome = (reply.split(' ').next().unwrap(), &*length);
    assert!(
        matches!(outcome, ("1", "1") | ("TRYAGAIN", "0") | ("UNKNOWN", "0" | "1")),
        "{reply}: {length}"
    );
}

#[test]
fn script_kill_on_another_node_stops_a_script_and_rolls_it_back() {
    let nodes = Nodes::start(3);
    let leader = nodes.leader();
    let [mut runner, mut killer] = [1, 2].map(|next| nodes.client((leader + next) % 3));
    talk(&mut killer, "CONFIG SET max-script-time 600000 -> OK\nSCRIPT KILL -> NOTBUSY");
    runner.send(&["EVAL", "redis.call('set', 'k', 1) while true do pcall(type, 1) end", "0"]);
    let script = std::thread::spawn(move || runner.receive());
    // An election would start the script again.
    wait_for("the end of the script", TIMEOUT, || {
        talk(&mut killer, "INFO server -> # Server<...>");
        killer.ask("SCRIPT KILL");
        script.is_finished().then_some(())
    });
    let reply = text(&script.join().unwrap());
    assert!(reply.starts_with("ERR Script killed by user"), "{reply}");
    assert_eq!(killer.call_until_executed(&["EXISTS", "k"]), Reply::Int(0));
}
