//! Eviction and `CLIENT TRACKING` on real nodes. `synod-keyspace` tests each eviction policy, and Redis's own
//! suite the modes of tracking.

use synod_resp::Reply;
use synod_testkit::redis::{Client, Nodes, talk, text};

fn tracking_client(nodes: &Nodes, node: usize, options: &str) -> Client {
    let mut client = nodes.client(node);
    talk(&mut client, &format!("HELLO 3 -> Map(<...>)\nCLIENT TRACKING {options} -> OK"));
    client
}

#[test]
fn a_full_cache_takes_writes_and_the_next_leader_has_the_same_keys_and_policy() {
    let mut nodes = Nodes::start(3);
    let leader = nodes.leader();
    let (client, page) = (&mut nodes.client((leader + 1) % 3), "p".repeat(50_000));
    let fill = |client: &mut Client, first: u32| {
        (first..first + 60)
            .for_each(|n| talk(client, &format!("SET page:{n} {page} EX 3600 -> OK")));
        assert!((900_000.0..=1_000_000.0).contains(&client.info("used_memory")));
    };
    talk(
        client,
        "CONFIG GET maxmemory-policy -> maxmemory-policy noeviction
         CONFIG SET maxmemory 1m maxmemory-policy allkeys-lru -> OK",
    );
    fill(client, 0);
    let keys = client.call_until_executed(&["KEYS", "*"]);
    nodes.kill(leader);
    assert_eq!(client.call_until_executed(&["KEYS", "*"]), keys);
    fill(client, 60);
    talk(client, "EXISTS page:59 -> 0\nEXISTS page:119 -> 1");
}

#[test]
fn a_write_right_after_a_leader_kill_is_invalidated_in_every_mode() {
    let mut nodes = Nodes::start(3);
    let leader = nodes.leader();
    let [own, other] = [1, 2].map(|next| (leader + next) % 3);
    let mut readers = ["ON", "ON OPTIN", "ON OPTOUT NOLOOP", "ON BCAST PREFIX p"]
        .map(|options| tracking_client(&nodes, own, options));
    talk(&mut readers[1], "CLIENT CACHING YES -> OK");
    readers[..3].iter_mut().for_each(|reader| talk(reader, "GET price -> Nil"));
    nodes.kill(leader);
    talk(&mut nodes.client(other), "SET price 2 -> OK");
    for reader in &mut readers {
        let push = text(&reader.receive());
        assert!(["invalidate price", "invalidate Nil"].contains(&&*push), "{push}");
    }
}

#[test]
fn a_node_without_a_majority_invalidates_what_its_clients_have_cached() {
    let mut nodes = Nodes::start(3);
    let mut reader = tracking_client(&nodes, 0, "ON");
    talk(&mut reader, "GET price -> Nil");
    [1, 2].into_iter().for_each(|node| nodes.kill(node));
    assert_eq!(text(&reader.receive()), "invalidate price");
}

#[test]
fn stream_reads_and_reads_after_options_in_a_transaction_are_invalidated() {
    let nodes = Nodes::start(1);
    for (options, lines) in [
        ("ON", "XREAD STREAMS s 0"),
        ("ON", "XREAD BLOCK 1 STREAMS s $"),
        ("OFF", "MULTI;CLIENT TRACKING ON;XLEN s;EXEC"),
        ("ON OPTIN", "MULTI;CLIENT CACHING YES;XLEN s;EXEC"),
        ("ON OPTOUT", "MULTI;CLIENT CACHING NO;EXEC;XLEN s"),
        ("ON OPTOUT", "CLIENT CACHING NO;NOSUCH;XLEN s"),
    ] {
        let mut reader = tracking_client(&nodes, 0, options);
        lines.split(';').for_each(|line| drop(reader.ask(line)));
        assert!(matches!(nodes.client(0).ask("XADD s * f v"), Reply::Bulk(_)));
        assert_eq!(text(&reader.try_receive().expect(lines)), "invalidate s", "{lines}");
    }
}
