//! `--redis-mode`: what a node says it is, and that the masters it names add up to the keyspace.

use std::collections::BTreeSet;

use synod_resp::Reply;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::redis::{Client, Nodes};
use synod_testkit::{TIMEOUT, succeed, synod, wait_for};
use tempfile::TempDir;

const KEYS: usize = 40;

fn items(reply: &Reply) -> &[Reply] {
    if let Reply::Array(items) = reply { items } else { panic!("{reply:?}") }
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Int(number) => number.to_string(),
        Reply::Bulk(text) | Reply::Error(text) | Reply::Status(text) => {
            String::from_utf8_lossy(text).into_owned()
        }
        Reply::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
        other => format!("{other:?}"),
    }
}

#[track_caller]
fn assert_standalone(client: &mut Client) {
    for command in ["CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES", "CLUSTER INFO", "READONLY"]
    {
        assert_eq!(text(&client.ask(command)), "ERR This instance has cluster support disabled");
    }
    let info = text(&client.ask("INFO"));
    assert!(info.contains("redis_mode:standalone") && info.contains("cluster_enabled:0"), "{info}");
    assert!(text(&client.ask("HELLO")).contains("mode standalone role master"));
}

#[track_caller]
fn assert_cluster(client: &mut Client) {
    assert!(text(&client.ask("CLUSTER SLOTS")).starts_with("0 16383 127.0.0.1"));
    let info = text(&client.ask("INFO"));
    assert!(info.contains("redis_mode:cluster") && info.contains("cluster_enabled:1"), "{info}");
    assert!(text(&client.ask("HELLO")).contains("mode cluster"));
}

#[test]
fn by_default_only_clients_that_detect_the_mode_are_denied_the_slots() {
    let nodes = Nodes::start(1);
    nodes.create_table(2);
    let named = |command: &str| {
        let mut client = nodes.client(0);
        assert_eq!(client.ask(command), Reply::OK);
        client
    };
    for library in ["rueidis", "rueidis(app_v1)", "valkey", "SE.Redis", "SE.Redis-suffix"] {
        assert_standalone(&mut named(&format!("CLIENT SETINFO LIB-NAME {library}")));
    }
    assert_standalone(&mut named("CLIENT SETNAME web1(SE.Redis-v2.6.90)"));
    for command in ["SETINFO LIB-NAME redis-py", "SETINFO lib-name valkey-py", "SETNAME rueidis"] {
        let slots = named(&format!("CLIENT {command}")).ask("CLUSTER SLOTS");
        assert!(text(&slots).starts_with("0 16383"), "{command}: {slots:?}");
    }
}

#[test]
fn the_mode_is_set_in_the_settings_file_and_for_synod_up() {
    let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(13));
    let [client, peer, redis] = [0, 1, 2].map(|index| ports.address(index));
    let settings = format!(
        "listen_client = ['{client}']\nlisten_peer = ['{peer}']\nlisten_redis = ['{redis}']\n\
         redis_mode = 'standalone'"
    );
    std::fs::write(folder.path().join("n1.toml"), settings).unwrap();
    let run = |line: &str, nodes: usize, check: fn(&mut Client)| {
        let mut command = synod(&Vec::from_iter(line.split_whitespace()));
        let mut process = Process::start("synod", command.current_dir(&folder), folder.path());
        process.wait_for_output(|printed| printed.matches("Redis's protocol at").count() == nodes);
        check(&mut Client::connect(ports.number(2)));
        assert!(process.interrupt().success());
    };
    run("server --config n1.toml", 1, assert_standalone);
    run("server --config n1.toml --redis-mode cluster", 1, assert_cluster);
    let (client, redis) = (ports.number(0), ports.number(2));
    let up = format!("up --consul-port 0 --dns-port 0 --client-port {client} --redis-port {redis}");
    run(&format!("{up} --data one --redis-mode cluster"), 1, assert_cluster);
    run(&format!("{up} --data two --nodes 2 --redis-mode standalone"), 2, assert_standalone);
}

/// The ports of the masters and of the replicas.
#[derive(PartialEq, Debug, Default)]
struct Roles {
    masters: BTreeSet<u16>,
    replicas: BTreeSet<u16>,
}

impl Roles {
    fn add(&mut self, is_master: bool, port: &str) {
        let ports = if is_master { &mut self.masters } else { &mut self.replicas };
        ports.insert(port.parse().unwrap());
    }

    /// `None` unless all nodes say the same in `SLOTS`, `SHARDS` and `NODES`.
    fn agreed(nodes: &Nodes) -> Option<Roles> {
        let mut views = Vec::new();
        for mut client in (0..3).map(|node| nodes.client(node)) {
            let [mut slots, mut shards, mut lines] = [(); 3].map(|()| Roles::default());
            for range in items(&client.ask("CLUSTER SLOTS")) {
                for (index, node) in items(range)[2..].iter().enumerate() {
                    slots.add(index == 0, &text(&items(node)[1]));
                }
            }
            for shard in items(&client.ask("CLUSTER SHARDS")) {
                for node in items(&items(shard)[3]).iter().map(items) {
                    shards.add(text(&node[9]) == "master", &text(&node[3]));
                }
            }
            for line in text(&client.ask("CLUSTER NODES")).lines() {
                lines.add(line.contains("master"), line.split([':', '@']).nth(1).unwrap());
            }
            views.extend([slots, shards, lines]);
        }
        views.dedup();
        views.pop().filter(|_| views.is_empty())
    }
}

/// What a client gets that asks every master, each on a new connection.
#[derive(PartialEq, Debug, Default)]
struct Totals {
    dbsize: usize,
    info: usize,
    keys: Vec<String>,
    scanned: Vec<String>,
}

impl Totals {
    fn of(masters: &BTreeSet<u16>) -> Totals {
        let mut totals = Totals::default();
        for mut client in masters.iter().copied().map(Client::connect) {
            totals.dbsize += text(&client.ask("DBSIZE")).parse::<usize>().unwrap();
            let info = text(&client.ask("INFO keyspace"));
            totals.info += info.split(['=', ',']).nth(1).unwrap().parse::<usize>().unwrap();
            totals.keys.extend(items(&client.ask("KEYS *")).iter().map(text));
            let mut cursor = Some("0".to_owned());
            while let Some(at) = cursor {
                let page = client.ask(&format!("SCAN {at} COUNT 3"));
                totals.scanned.extend(items(&items(&page)[1]).iter().map(text));
                cursor = Some(text(&items(&page)[0])).filter(|next| next != "0");
            }
        }
        totals.keys.sort();
        totals.scanned.sort();
        totals
    }
}

fn names() -> Vec<String> {
    (0..KEYS).map(|number| format!("key{number:02}")).collect()
}

fn filled(mode: &str, partitions: usize) -> Nodes {
    let nodes = Nodes::start_with(3, &["--redis-mode", mode]);
    nodes.create_table(partitions);
    let mut client = nodes.client(0);
    client.ask("READONLY");
    for name in names() {
        assert_eq!(client.ask(&format!("SET {name} v")), Reply::OK);
    }
    nodes
}

/// Measures while at least so many masters stay the same. Leaders move in a new cluster.
fn while_stable<T>(nodes: &Nodes, masters: usize, measure: impl Fn(&Roles) -> T) -> (Roles, T) {
    wait_for("a stable topology", TIMEOUT, || {
        let slots = nodes.client(0).ask("CLUSTER SLOTS");
        let roles = Roles::agreed(nodes).filter(|roles| roles.masters.len() >= masters)?;
        let measured = measure(&roles);
        (slots == nodes.client(0).ask("CLUSTER SLOTS")).then_some((roles, measured))
    })
}

fn assert_adds_up(nodes: &Nodes, masters: usize) {
    let (roles, totals) = while_stable(nodes, masters, |roles| Totals::of(&roles.masters));
    assert_eq!(totals, Totals { dbsize: KEYS, info: KEYS, keys: names(), scanned: names() });
    assert!(roles.masters.is_disjoint(&roles.replicas), "{roles:?}");
    assert_eq!(roles.masters.len() + roles.replicas.len(), 3, "{roles:?}");
}

#[test]
fn by_default_the_masters_add_up_to_the_keyspace_and_any_node_has_all_of_it() {
    let nodes = filled("auto", 4);
    assert_adds_up(&nodes, 1);
    (0..3).for_each(|node| assert_eq!(nodes.client(node).ask("DBSIZE"), KEYS.into()));
}

#[test]
fn in_cluster_mode_each_master_answers_for_its_own_slots() {
    let nodes = filled("cluster", 5);
    assert_adds_up(&nodes, 2);

    let (_, replies) = while_stable(&nodes, 2, |_| {
        Vec::from_iter((0..3).map(|node| text(&nodes.client(node).ask("GET key00"))))
    });
    assert_eq!(replies.iter().filter(|reply| reply.starts_with("MOVED")).count(), 2, "{replies:?}");

    // Clients send it to every master, and fail if one of them has the library already.
    let library = "#!lua name=lib\nredis.register_function('f', function(k) return k[1] end)";
    let (_, replies) = while_stable(&nodes, 2, |roles| {
        let ask_all = |words: &[&str]| {
            Vec::from_iter(roles.masters.iter().map(|port| Client::connect(*port).call(words)))
        };
        ask_all(&["FUNCTION", "FLUSH"]);
        ask_all(&["FUNCTION", "LOAD", library])
    });
    assert!(replies.iter().all(|reply| *reply == "lib".into()), "{replies:?}");
    let mut client = nodes.client(1);
    client.ask("READONLY");
    for name in names() {
        assert_eq!(text(&client.ask(&format!("FCALL f 1 {name}"))), name);
    }

    let (_, replies) = while_stable(&nodes, 2, |_| {
        Vec::from_iter((0..3).map(|node| {
            let mut client = nodes.client(node);
            let sha = text(&client.call(&["SCRIPT", "LOAD", &format!("return {node}")]));
            let library = format!(
                "#!lua name=own\nredis.register_function('own', function() return {node} end)"
            );
            client.call(&["FUNCTION", "LOAD", "REPLACE", &library]);
            [format!("EVALSHA {sha} 0"), "FCALL own 0".into()].map(|line| text(&client.ask(&line)))
        }))
    });
    assert_eq!(replies, [["0", "0"], ["1", "1"], ["2", "2"]]);
    (0..3).for_each(|node| drop(nodes.client(node).ask("FUNCTION DELETE own")));
    assert_eq!(text(&client.ask("SWAPDB 0 1")), "ERR SWAPDB is not allowed in cluster mode");

    client.ask("SUBSCRIBE news");
    let counts = [0, 1, 2].map(|node| text(&nodes.client(node).ask("PUBSUB NUMSUB news")));
    assert_eq!(counts, ["news 0", "news 1", "news 0"]);

    // An import through one node still reads and writes all keys.
    let target = filled("cluster", 5);
    let [from, to] = [&nodes, &target].map(|own| format!("redis://{}", own.address(1)));
    let printed = succeed(&["import", "redis", &from, "--to", &to, "--scan", "--replace"]);
    assert!(printed.contains(&format!("imported {KEYS} keys and 1 library")), "{printed}");
}

#[test]
fn in_cluster_mode_a_node_that_leads_nothing_says_that_it_is_a_replica() {
    let nodes = filled("cluster", 1);
    assert_adds_up(&nodes, 1);
    let (roles, printed) = while_stable(&nodes, 1, |roles| {
        let mut client = Client::connect(*roles.replicas.first().unwrap());
        ["ROLE", "INFO replication", "HELLO"].map(|command| text(&client.ask(command)))
    });
    let master = roles.masters.first().unwrap();
    assert_eq!(printed[0], format!("slave 127.0.0.1 {master} connected 0"));
    assert!(
        printed[1].contains("role:slave") && printed[2].contains("role replica"),
        "{printed:?}"
    );
}
