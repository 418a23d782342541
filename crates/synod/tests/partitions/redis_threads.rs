//! Commands that act on another connection, which runs on another network thread. The caller's next command
//! must see the effect.

use synod_testkit::redis::{Client, Nodes, talk, text};
use synod_testkit::{TIMEOUT, wait_for};

#[test]
fn a_killed_client_is_gone_when_the_reply_arrives() {
    let (nodes, mut admin) = start();
    for round in 0..synod_features::by_tier(300, 3000) {
        let (mut subscriber, id) = connect(&nodes);
        talk(&mut subscriber, &format!("SUBSCRIBE room{round} -> subscribe room{round} 1"));
        // In one write, so that the admin's thread does not wait between them.
        let replies = pipeline(
            &mut admin,
            &format!("CLIENT KILL ID {id}\nCLIENT LIST ID {id}\nPUBLISH room{round} a"),
        );
        assert_eq!(replies, ["1", "", "0"], "round {round}");
    }
}

#[test]
fn a_killed_or_unblocked_client_pops_no_later_element() {
    let (nodes, mut admin) = start();
    for command in ["CLIENT KILL ID", "CLIENT UNBLOCK"].repeat(synod_features::by_tier(20, 200)) {
        let (mut worker, id) = connect(&nodes);
        block(&mut worker, &id, &mut admin);
        let replies = pipeline(&mut admin, &format!("{command} {id}\nRPUSH jobs a\nLPOP jobs"));
        assert_eq!(replies, ["1", "1", "a"], "{command}");
    }
}

#[test]
fn a_deleted_user_receives_and_pops_nothing_after_the_reply() {
    let (nodes, mut admin) = start();
    for _ in 0..synod_features::by_tier(3, 30) {
        talk(&mut admin, "ACL SETUSER ann on >secret ~* &* +@all -> OK");
        let [(mut worker, id), (mut subscriber, _)] = [(); 2].map(|()| connect(&nodes));
        talk(&mut subscriber, "AUTH ann secret -> OK\nSUBSCRIBE room -> subscribe room 1");
        talk(&mut worker, "AUTH ann secret -> OK");
        block(&mut worker, &id, &mut admin);
        let replies =
            pipeline(&mut admin, "ACL DELUSER ann\nPUBLISH room a\nRPUSH jobs a\nLPOP jobs");
        assert_eq!(replies, ["1", "0", "1", "a"]);
    }
}

fn start() -> (Nodes, Client) {
    let nodes = Nodes::start_with(1, &["--network-threads=4"]);
    let mut admin = nodes.client(0);
    talk(&mut admin, "SET a b -> OK");
    (nodes, admin)
}

/// A new connection, and its ID.
fn connect(nodes: &Nodes) -> (Client, String) {
    let mut client = nodes.client(0);
    let id = text(&client.ask("CLIENT ID"));
    (client, id)
}

fn block(worker: &mut Client, id: &str, admin: &mut Client) {
    worker.send(&["BLPOP", "jobs", "0"]);
    wait_for("a blocked client", TIMEOUT, || {
        text(&admin.ask(&format!("CLIENT LIST ID {id}"))).contains("flags=b").then_some(())
    });
}

fn pipeline(client: &mut Client, lines: &str) -> Vec<String> {
    std::io::Write::write_all(&mut client.stream, format!("{lines}\n").as_bytes()).unwrap();
    lines.lines().map(|_| text(&client.receive())).collect()
}
