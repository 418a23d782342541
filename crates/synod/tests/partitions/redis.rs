//! What Redis's own suite cannot ask: several nodes, several partitions, limits, and the TTL of fields.

use std::io::Write;

use synod_resp::Reply;
use synod_testkit::redis::{Client, Nodes};

fn refuses(reply: Reply, words: &str) {
    let holds = matches!(&reply, Reply::Error(text) if text.starts_with(words.as_bytes()));
    assert!(holds, "{reply:?} is not {words}");
}

/// For replies too long to print.
fn same(reply: &Reply, wanted: &Reply, when: &str) {
    assert!(reply == wanted, "{when}: {:.200}", format!("{reply:?}"));
}

fn until_blocked(client: &mut Client, count: usize) {
    let (line, began) = (format!("blocked_clients:{count}"), std::time::Instant::now());
    while !format!("{:?}", client.ask("info clients")).contains(&line) {
        assert!(began.elapsed() < synod_testkit::TIMEOUT, "never {line}");
    }
}

#[test]
fn who_waits_or_listens_on_another_node_goes_on_when_the_leader_is_killed() {
    let mut nodes = Nodes::start(3);
    let leader = nodes.leader();
    let [mut worker, mut listener, mut other] = [(); 3].map(|()| nodes.client((leader + 1) % 3));
    let large = Vec::from_iter((0..5_000_000_u32).map(|at| (at % 251) as u8));
    assert_eq!(other.call(&[&b"set"[..], b"large", &large]), Reply::OK);
    let Reply::Bulk(sha) = other.call(&["script", "load", "return 7"]) else { panic!("no hash") };
    listener.ask("ssubscribe news");
    worker.send(&["blpop", "jobs", "0"]);
    until_blocked(&mut other, 1);
    nodes.kill(leader);
    assert_eq!(other.ask("rpush jobs a b"), Reply::Int(2));
    assert_eq!(worker.receive(), Reply::array(["jobs", "a"]));
    other.ask("spublish news hello");
    assert_eq!(listener.receive(), Reply::array(["smessage", "news", "hello"]));
    assert_eq!(other.call(&[&b"evalsha"[..], &sha, b"0"]), Reply::Int(7));
    nodes.restart(leader);
    same(&nodes.client(leader).ask("get large"), &large.into(), "after the restart");

    worker.send(&["blpop", "left", "0"]);
    until_blocked(&mut other, 1);
    drop(worker);
    until_blocked(&mut other, 0);
    other.ask("rpush left kept");
    assert_eq!(other.ask("lpop left"), "kept".into(), "nothing is popped for who has left");
}

#[test]
fn clients_that_ask_at_once_get_their_own_replies_also_behind_long_ones_and_past_a_kill() {
    let mut nodes = Nodes::start(3);
    let leader = nodes.leader();
    let mut clients = Vec::from_iter((0..24).map(|_| nodes.client((leader + 1) % 3)));
    let large = vec![7; 3_000_000];
    assert_eq!(clients[0].call(&[&b"set"[..], b"large", &large]), Reply::OK);
    for round in 1..=12 {
        let reads = |number: usize| number % 12 == round as usize % 12;
        for (number, client) in clients.iter_mut().enumerate() {
            let (key, step) = (format!("n{number}"), (number + 1).to_string());
            match reads(number) {
                true => client.send(&["get", "large"]),
                false => client.send(&["exists", "large"]),
            }
            client.send(&["incrby", &key, &step]);
        }
        if round == 6 {
            nodes.kill(leader);
        }
        for (number, client) in clients.iter_mut().enumerate() {
            let first = if reads(number) { large.clone().into() } else { Reply::Int(1) };
            same(&client.receive(), &first, &format!("round {round}, client {number}"));
            assert_eq!(client.receive(), Reply::Int(round * (number as i64 + 1)));
        }
    }
}

#[test]
fn a_long_reply_that_is_lost_with_its_leader_is_read_again_and_what_follows_runs_once() {
    let mut nodes = Nodes::start(3);
    let leader = nodes.leader();
    let mut client = nodes.client((leader + 1) % 3);
    let mut large = vec![0; 40_000_000];
    large.push(b'x');
    assert_eq!(client.ask("setrange large 40000000 x"), Reply::Int(40_000_001));
    let (large, mut at_leader) = (Reply::from(large), nodes.client(leader));
    client.stream.write_all(b"get large\r\nincr n\r\n").unwrap();
    // Its twenty parts are fetched one after the other, between such calls.
    (0..5).for_each(|_| drop(at_leader.ask("exists large")));
    nodes.kill(leader);
    same(&client.receive(), &large, "after the kill");
    assert_eq!(client.receive(), Reply::Int(1));
}

#[test]
fn all_tries_of_a_write_with_unknown_outcome_share_one_deadline() {
    let mut nodes = Nodes::start(3);
    let leader = nodes.leader();
    let mut client = nodes.client(leader);
    assert_eq!(client.ask("incr n"), Reply::Int(1));
    [1, 2].into_iter().for_each(|next| nodes.kill((leader + next) % 3));
    // A search that times out has another message, and ends too late for go-redis.
    refuses(
        client.ask("incr n"),
        "UNKNOWN the command may have been executed: the partition leader did not respond",
    );
}

#[test]
fn keys_of_several_partitions_are_one_keyspace_and_who_knows_the_map_is_redirected() {
    let nodes = Nodes::start(3);
    nodes.create_table(4);
    // Each of a, b, c and d is in a partition of its own.
    let (mut one, mut other) = (nodes.client(0), nodes.client(1));
    assert_eq!(one.ask("mset a 1 b 2 c 3"), Reply::OK);
    let undeclared =
        "return redis.call('incrby', 'b', redis.call('incr', 'c') + redis.call('get', 'a'))";
    assert_eq!(other.call(&["eval", undeclared, "0"]), Reply::Int(7));
    for line in ["watch b", "multi", "set a never"] {
        one.ask(line);
    }
    assert_eq!(other.ask("rename b d"), Reply::OK);
    assert_eq!(one.ask("exec"), Reply::NilArray);
    assert_eq!(one.ask("mget a b c d"), Reply::array([Some("1"), None, Some("4"), Some("7")]));
    assert_eq!(one.ask("dbsize"), Reply::Int(3));
    let (mut cursor, mut seen) = ("0".into(), 0);
    while let Reply::Array(page) = one.call(&["scan".into(), cursor]) {
        let [Reply::Bulk(next), Reply::Array(names)] = &page[..] else { panic!("{page:?}") };
        (cursor, seen) = (next.clone(), seen + names.len());
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(seen, 3);
    one.send(&["brpop", "{a}1", "{b}1", "0"]);
    other.ask("lpush {b}1 job");
    assert_eq!(one.receive(), Reply::array(["{b}1", "job"]));

    let reported = (0..3).map(|node| {
        let mut client = nodes.client(node);
        client.ask("cluster slots");
        client.ask("get a")
    });
    let moved = Vec::from_iter(reported.filter(|reply| *reply != "1".into()));
    assert!(!moved.is_empty());
    moved.into_iter().for_each(|reply| refuses(reply, "MOVED 15495 127.0.0.1:"));
}

#[test]
fn fields_and_keys_expire_unasked_and_stay_gone() {
    let mut nodes = Nodes::start(1);
    let (mut client, mut listener) = (nodes.client(0), nodes.client(0));
    client.ask("config set notify-keyspace-events Ehx");
    client.ask("hset h soon 1 late 2 never 3");
    assert_eq!(client.ask("hexpireat h 9000000000 fields 2 late no"), Reply::array([1_i64, -2]));
    for (event, key, line) in
        [("hexpired", "h", "hpexpire h 30 fields 1 soon"), ("expired", "k", "set k v px 30")]
    {
        let channel = format!("__keyevent@0__:{event}");
        listener.call(&["subscribe", &channel]);
        client.ask(line);
        assert_eq!(listener.receive(), Reply::array(["message".into(), channel, key.into()]));
    }
    nodes.kill(0);
    nodes.restart(0);
    let times = nodes.client(0).ask("hexpiretime h fields 3 soon late never");
    assert_eq!(times, Reply::array([-2, 9_000_000_000_i64, -1]));
}

#[test]
fn what_passes_a_limit_changes_nothing_and_the_connection_goes_on() {
    let nodes = Nodes::start(1);
    let mut client = nodes.client(0);
    let limits = "proto-max-bulk-len 10mb client-query-buffer-limit 12mb max-script-time 100";
    assert_eq!(client.ask(&format!("config set {limits}")), Reply::OK);
    assert_eq!(
        client.ask("config get proto-max*"),
        Reply::array(["proto-max-bulk-len", "10485760"])
    );
    let large = "v".repeat(11 << 20);
    let part = &large[..7 << 20];
    refuses(client.call(&["set", "k", &large]), "ERR an argument exceeds the limit");
    refuses(
        client.call(&["rpush", "k", part, part]),
        "ERR command or transaction exceeds the limit",
    );
    refuses(client.call(&["client", "setname", &large]), "ERR client|setname exceeds the limit");
    refuses(client.call(&["keys", &large]), "ERR keys exceeds the limit");
    refuses(client.call(&["set", &"k".repeat(70_000), "v"]), "ERR key name exceeds the limit");
    let endless = "redis.call('set', 'k', 'v') while true do end";
    refuses(client.call(&["eval", endless, "0"]), "ERR Script exceeded");
    refuses(client.ask("nosuch"), "ERR unknown command 'nosuch'");
    assert_eq!(client.ask("dbsize"), Reply::Int(0));
    (0..5000).for_each(|_| client.send(&["incr", "k"]));
    (1..=5000).for_each(|count| assert_eq!(client.receive(), Reply::Int(count)));
}

#[test]
fn a_subscriber_gets_each_message_once_although_the_leader_is_killed_among_them() {
    let mut nodes = Nodes::start(3);
    let leader = nodes.leader();
    let [mut listener, mut publisher] = [1, 2].map(|next| nodes.client((leader + next) % 3));
    listener.ask("subscribe news");
    let publishing = std::thread::spawn(move || {
        (0..400).for_each(|number| drop(publisher.ask(&format!("publish news {number}"))));
    });
    for number in 0..400 {
        let words = ["message".into(), "news".into(), number.to_string()];
        assert_eq!(listener.receive(), Reply::array(words));
        if number == 100 {
            nodes.kill(leader);
        }
    }
    publishing.join().unwrap();
}
