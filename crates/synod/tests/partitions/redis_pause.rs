//! `CLIENT PAUSE` in a cluster.

use synod_testkit::redis::{Nodes, talk, text};
use synod_testkit::{TIMEOUT, wait_for};

#[test]
fn writes_through_other_nodes_wait_and_then_run_once_if_they_are_still_allowed() {
    let mut nodes = Nodes::start(3);
    nodes.create_table(4);
    talk(
        &mut nodes.client(0),
        "RPUSH list x -> 1
         ACL SETUSER ann on nopass ~* +@all -> OK
         CLIENT PAUSE 600000 WRITE -> OK",
    );
    let writes = [
        ("PING -> PONG", "INCR n", "1"),
        ("PING -> PONG", "MSET a 1 b 2 c 3", "OK"),
        ("PING -> PONG", "EVAL return(redis.call('incr','s')) 0", "1"),
        ("PING -> PONG", "BLPOP list 0", "list x"),
        ("SELECT 1 -> OK", "FLUSHDB", "OK"),
        ("MULTI -> OK\nINCR t -> QUEUED", "EXEC", "1"),
        ("AUTH ann x -> OK", "INCR n", "NOPERM"),
    ];
    let mut writers = writes.map(|_| nodes.client(1));
    writers.iter_mut().zip(writes).for_each(|(client, write)| talk(client, write.0));
    nodes.kill(0);
    let admin = &mut nodes.client(1);
    talk(admin, "DBSIZE -> 1");
    for (client, (_, line, _)) in writers.iter_mut().zip(writes) {
        client.send(&Vec::from_iter(line.split(' ')));
    }
    wait_for("all to wait", TIMEOUT, || {
        (admin.info("blocked_clients") as usize == writes.len()).then_some(())
    });
    talk(admin, "DBSIZE -> 1\nLLEN list -> 1\nACL SETUSER ann -@write -> OK");
    assert!(text(&writers[6].receive()).starts_with("NOPERM"));
    talk(&mut nodes.client(2), "CLIENT UNPAUSE -> OK");
    for (client, (_, line, reply)) in writers.iter_mut().zip(&writes[..6]) {
        assert_eq!(text(&client.receive()), *reply, "{line}");
    }
}
