//! What a node answers as a Sentinel. `redis_clients.rs` has the real clients.

use synod_testkit::redis::{Client, Nodes, talk, text};

#[test]
fn a_sentinel_names_a_master_and_announces_the_next_one() {
    let mut nodes = Nodes::start(3);
    let mut listeners = [0, 1, 2].map(|node| nodes.client(node));
    for listener in &mut listeners {
        talk(
            listener,
            "SENTINEL MASTERS -> name mymaster ip 127.0.0.1 port <...>
             SENTINEL GET-MASTER-ADDR-BY-NAME cache -> 127.0.0.1 <...>
             SUBSCRIBE +switch-master -> subscribe +switch-master 1",
        );
    }
    let named = text(&nodes.client(0).call_until_executed(&["SENTINEL", "MASTER", "cache"]));
    let old = (0..3).find(|node| named.contains(&format!("port {} ", nodes.port(*node)))).unwrap();
    let listener = &mut listeners[(old + 1) % 3];
    nodes.kill(old);
    let port = loop {
        let message = text(&listener.receive());
        let port = message.rsplit(' ').next().unwrap().parse().unwrap();
        if message.starts_with("message +switch-master cache 127.0.0.1") && port != nodes.port(old)
        {
            break port;
        }
    };
    talk(&mut Client::connect(port), "ROLE -> master 0<...>\nSET found yes -> OK");
}
