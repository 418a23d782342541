//! A node's threads: long commands run beside the event loop, and connections on network threads.

use std::thread;

use synod_resp::Reply;
use synod_testkit::redis::Nodes;
use synod_testkit::succeed;

/// The work limit does not count these conversions, so it runs for minutes.
const LONG_SCRIPT: &str = "local s = string.rep('1', 1000000) while true do local n = s + 1 end";

fn put(nodes: &Nodes) {
    succeed(&["put", "key", "value", "--endpoints", &nodes.endpoints()]);
}

#[test]
fn etcd_puts_complete_while_a_script_runs() {
    let nodes = Nodes::start_with(1, &["--partition-threads=1", "--network-threads=0"]);
    let mut client = nodes.client(0);
    assert_eq!(client.ask("INCR n"), Reply::Int(1));
    client.send(&["EVAL", LONG_SCRIPT, "0"]);
    let script = thread::spawn(move || client.try_receive());
    (0..2).for_each(|_| put(&nodes));
    assert!(!script.is_finished(), "{:?}", script.join());
}

#[test]
fn clients_on_different_network_threads_see_each_increment_once() {
    let nodes = Nodes::start_with(3, &["--network-threads=2"]);
    nodes.create_table(2);
    let count = |number: usize| {
        let mut client = nodes.client(number % 3);
        thread::spawn(move || (0..50).map(|_| client.ask("INCR n")).collect::<Vec<_>>())
    };
    let clients: Vec<_> = (0..12).map(count).collect();
    put(&nodes);
    let replies: Vec<_> = clients.into_iter().flat_map(|client| client.join().unwrap()).collect();
    assert!((1..=600).all(|value| replies.contains(&Reply::Int(value))), "{replies:?}");
}
