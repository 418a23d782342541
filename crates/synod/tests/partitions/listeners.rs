//! Several listeners on one port, each with its own advertised address and security.
//!
//! Here, the inside of a network knows the nodes as `127.0.0.1`, and the outside as `localhost`.

use std::collections::BTreeSet;
use std::net::TcpStream;

use synod::topics::kafka::batch::BatchEncoder;
use synod::topics::kafka::messages::*;
use synod::topics::kafka::{ErrorCode, Record};
use synod_net::tls::{IdentityFiles, client_tls};
use synod_testkit::certificates::Authority;
use synod_testkit::cluster::Cluster;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::kafka_connection::Connection;
use synod_testkit::port::Ports;
use synod_testkit::redis::{Client, talk, text};
use synod_testkit::{TIMEOUT, http, refused, synod, tls_tunnel, wait_for};
use tempfile::TempDir;

const HOSTS: [&str; 2] = ["127.0.0.1", "localhost"];
const INSIDE: usize = 0;
const OUTSIDE: usize = 1;

/// Nodes with two listeners for one protocol.
struct Network {
    cluster: Cluster,
    ports: Ports,
}

impl Network {
    /// `flags` gives a node's flags. `$IN` and `$OUT` stand for its two ports.
    fn start(count: usize, flags: impl Fn(usize) -> &'static str) -> Network {
        let ports = Ports::claim(2 * count as u16);
        let cluster = Cluster::start_adjusted(count, &[], |number, node| {
            let port = |side| ports.number((2 * number + side) as u16).to_string();
            let flags = flags(number).replace("$IN", &port(INSIDE)).replace("$OUT", &port(OUTSIDE));
            node.arguments.extend(flags.split_whitespace().map(String::from));
        });
        Network { cluster, ports }
    }

    fn port(&self, node: usize, side: usize) -> u16 {
        self.ports.number((2 * node + side) as u16)
    }

    fn address(&self, node: usize, side: usize) -> String {
        format!("127.0.0.1:{}", self.port(node, side))
    }

    fn advertised(&self, nodes: impl IntoIterator<Item = usize>, side: usize) -> BTreeSet<String> {
        nodes.into_iter().map(|node| format!("{}:{}", HOSTS[side], self.port(node, side))).collect()
    }
}

fn brokers(client: &mut Connection) -> BTreeSet<String> {
    let brokers = client.try_call(&MetadataRequest::default()).unwrap_or_default().brokers;
    brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port)).collect()
}

/// The addresses in a reply, as `HOST:PORT` or as two words.
fn addresses_in(reply: &str) -> BTreeSet<String> {
    let words = Vec::from_iter(reply.split(|c: char| !c.is_ascii_alphanumeric() && c != '.'));
    let pairs =
        words.windows(2).filter(|pair| HOSTS.contains(&pair[0]) && pair[1].parse::<u16>().is_ok());
    pairs.map(|pair| pair.join(":")).collect()
}

#[test]
fn each_spelling_gives_a_kafka_listener_its_own_address() {
    for flags in [
        "--listen-kafka INTERNAL://127.0.0.1:$IN,EXTERNAL://127.0.0.1:$OUT
         --advertise-kafka INTERNAL://127.0.0.1:$IN,EXTERNAL://localhost:$OUT",
        "--listen-kafka 127.0.0.1:$IN,127.0.0.1:$OUT --advertise-kafka 127.0.0.1:$IN,localhost:$OUT",
        "--listen-kafka 127.0.0.1:$IN --listen-kafka 127.0.0.1:$OUT
         --advertise-kafka 127.0.0.1:$IN --advertise-kafka localhost:$OUT",
        "--listen-kafka PLAINTEXT://127.0.0.1:$IN,PLAINTEXT_HOST://127.0.0.1:$OUT
         --advertise-kafka PLAINTEXT_HOST://localhost:$OUT",
    ] {
        let network = Network::start(1, |_| flags);
        for side in [INSIDE, OUTSIDE] {
            let mut client = Connection::open(&network.address(0, side));
            assert_eq!(brokers(&mut client), network.advertised([0], side), "{flags}");
        }
    }
}

#[test]
fn a_kafka_client_is_told_only_of_brokers_with_its_listener_and_reaches_every_partition() {
    let network = Network::start(3, |node| match node {
        0 => {
            "--listen-kafka IN://127.0.0.1:$IN,OUT://127.0.0.1:$OUT --advertise-kafka OUT://localhost:$OUT"
        }
        1 => {
            "--listen-kafka OUT://127.0.0.1:$OUT,IN://127.0.0.1:$IN --advertise-kafka OUT://localhost:$OUT"
        }
        _ => "--listen-kafka IN://127.0.0.1:$IN",
    });
    for (side, count) in [(INSIDE, 3), (OUTSIDE, 2)] {
        let expected = network.advertised(0..count, side);
        for node in 0..count {
            let mut client = Connection::open(&network.address(node, side));
            wait_for("all brokers", TIMEOUT, || (brokers(&mut client) == expected).then_some(()));
            let request = FindCoordinatorRequest { keys: vec!["g".into()], ..Default::default() };
            let found = client.call(&request).coordinators.remove(0);
            assert!(expected.contains(&format!("{}:{}", found.host, found.port)), "{found:?}");
        }
    }

    let all = Connection::open(&network.address(0, INSIDE)).call(&MetadataRequest::default());
    let port = i32::from(network.port(2, INSIDE));
    let hidden = all.brokers.iter().find(|broker| broker.port == port).unwrap();
    let assignments = vec![ReplicaAssignment { index: 0, broker_ids: vec![hidden.node_id] }];
    let topics = vec![CreatableTopic { name: "t".into(), assignments, ..Default::default() }];
    let mut outside = Connection::open(&network.address(0, OUTSIDE));
    let created = outside.call(&CreateTopicsRequest { topics, ..Default::default() });
    assert_eq!(created.topics[0].error, ErrorCode::NONE);
    let batch = BatchEncoder::default().encode(&[Record { timestamp: -1, ..Record::default() }]);
    wait_for("a forwarded batch", TIMEOUT, || outside.produce("t", batch.clone()).ok());
    assert!(!outside.read("t", 0).unwrap().is_empty());
}

#[test]
fn redis_names_the_addresses_of_the_clients_listener_also_when_the_master_changes() {
    let mut network = Network::start(3, |_| {
        "--redis-mode cluster --listen-redis IN://127.0.0.1:$IN,OUT://127.0.0.1:$OUT
         --advertise-redis OUT://localhost:$OUT"
    });
    let mut master = 0;
    for side in [INSIDE, OUTSIDE] {
        let all = network.advertised(0..3, side);
        let mut client = Client::connect(network.port(0, side));
        for command in ["NODES", "SLOTS"] {
            wait_for("all nodes", TIMEOUT, || {
                let reply = text(&client.call_until_executed(&["CLUSTER", command]));
                let named = addresses_in(&reply);
                assert!(named.is_subset(&all), "{reply}");
                (named == all).then_some(())
            });
        }
        let named =
            client.call_until_executed(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"]);
        let named = addresses_in(&text(&named));
        master = (0..3).find(|node| network.advertised([*node], side) == named).unwrap();
        let mut replica = Client::connect(network.port((master + 1) % 3, side));
        let moved = text(&replica.call_until_executed(&["GET", "key"]));
        assert_eq!(addresses_in(&moved), named, "{moved}");
    }

    let subscribers = [INSIDE, OUTSIDE].map(|side| {
        let mut client = Client::connect(network.port((master + 1) % 3, side));
        talk(
            &mut client,
            "SENTINEL MASTERS -> <...>\nSUBSCRIBE +switch-master -> subscribe +switch-master 1",
        );
        (side, client)
    });
    network.cluster.nodes[master].kill();
    for (side, mut client) in subscribers {
        let message = text(&client.receive());
        let named = addresses_in(&message);
        assert!(named.len() == 2 && named.is_subset(&network.advertised(0..3, side)), "{message}");
    }
}

#[test]
fn etcd_lists_the_members_at_the_listener_of_the_client() {
    // The nodes also have the listener that every test gives them, which has no name.
    let network = Network::start(
        3,
        |_| "--listen-client IN://127.0.0.1:$IN,OUT://127.0.0.1:$OUT --advertise-client OUT://localhost:$OUT",
    );
    for side in [INSIDE, OUTSIDE] {
        let address = network.address(0, side);
        let expected = BTreeSet::from_iter(
            network.advertised(0..3, side).iter().map(|own| format!("http://{own}")),
        );
        let urls = |list: &serde_json::Value| {
            let members = list["members"].as_array().unwrap().iter();
            let urls = members.flat_map(|member| member["clientURLs"].as_array()).flatten();
            BTreeSet::from_iter(urls.map(|url| url.as_str().unwrap().to_owned()))
        };
        wait_for("all members", TIMEOUT, || {
            let (_, list) = http::send(&address, "POST", "/v3/cluster/member/list", "{}")?;
            (urls(&serde_json::from_str(&list).unwrap()) == expected).then_some(())
        });
        let Some(etcdctl) = Etcdctl::find(&address) else { return };
        assert_eq!(urls(&etcdctl.json(&["member", "list"])), expected);
        etcdctl.run(&["endpoint", "health", "--cluster"]);
    }
}

#[test]
fn each_listener_has_its_own_tls_and_logins() {
    let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(9));
    let authority = Authority::new("ca", folder.path());
    let (server, root) = (authority.sign("server", &["127.0.0.1"]), authority.sign("root", &[]));
    let (trusted, password, certified) = (0, 1, 2);
    let address = |protocol: u16, listener: u16| ports.address(3 * protocol + listener);
    let mut flags = format!(
        "--cert {} --key {} --client-ca {} --client-cert-ports CERTIFIED --listener-users TRUSTED=app",
        server.certificate, server.key, authority.file
    );
    for (protocol, name) in (0..).zip(["client", "redis", "kafka"]) {
        let [a, b, c] = [trusted, password, certified].map(|listener| address(protocol, listener));
        flags += &format!(" --listen-{name} TRUSTED+http://{a},PASSWORD://{b},CERTIFIED://{c}");
    }
    let _cluster = Cluster::start_with(1, &Vec::from_iter(flags.split(' ')));
    let Some(etcdctl) = Etcdctl::find(&address(0, trusted)) else { return };
    for line in [
        "user add root:r",
        "user grant-role root root",
        "user add app --no-password",
        "role add app",
        "role grant-permission app readwrite app/ --prefix",
        "user grant-role app app",
        "auth enable",
    ] {
        etcdctl.run(&Vec::from_iter(line.split(' ')));
    }
    let connect = |address: String, has_certificate: bool| {
        let files =
            IdentityFiles { certificate: (&root.certificate).into(), key: (&root.key).into() };
        let tls = client_tls(Some((&authority.file).into()), has_certificate.then_some(files));
        let stream: TcpStream = tls_tunnel::connect(&address, &tls.unwrap()).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    };

    etcdctl.run(&["put", "app/key", "value"]);
    assert!(etcdctl.fail(&["put", "other", "value"]).contains("permission denied"));
    let get = |listener, flags: &str| {
        let url = format!("https://{}", address(0, listener));
        format!("get app/key --timeout 3s --endpoints {url} --cacert {} {flags}", authority.file)
    };
    let certificate = format!("--cert {} --key {}", root.certificate, root.key);
    for (line, is_admitted) in [
        (get(password, ""), false),
        (get(password, "--user root:r"), true),
        (get(certified, "--user root:r"), false),
        (get(certified, &certificate), true),
    ] {
        let output = synod(&Vec::from_iter(line.split_whitespace())).output().unwrap();
        assert_eq!(output.status.success(), is_admitted, "{line}: {output:?}");
    }

    talk(&mut Client::connect(ports.number(3 + trusted)), "ACL WHOAMI -> app");
    let redis = |listener, has_certificate| {
        Client::over(connect(address(1, listener), has_certificate)).unwrap()
    };
    talk(&mut redis(password, false), "ACL WHOAMI -> NOAUTH\nAUTH root r -> OK");
    assert!(redis(certified, false).try_call(&["AUTH", "root", "r"]).is_err());
    talk(&mut redis(certified, true), "ACL WHOAMI -> root");

    let created = Connection::open(&address(2, trusted)).create("t", "");
    assert_eq!(created, Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    let kafka =
        |listener, has_certificate| Connection(connect(address(2, listener), has_certificate));
    assert!(kafka(password, false).try_call(&ApiVersionsRequest::default()).is_some());
    assert!(kafka(password, false).try_call(&MetadataRequest::default()).is_none());
    assert!(kafka(certified, false).try_call(&ApiVersionsRequest::default()).is_none());
    assert_eq!(kafka(certified, true).create("t", ""), Ok(()));
}

#[test]
fn flags_that_would_misdirect_clients_or_protect_nothing_are_refused() {
    let folder = TempDir::new().unwrap();
    let data = folder.path().join("data");
    let server = format!(
        "server --data {} --listen-peer 127.0.0.1:0 --listen-client 127.0.0.1:0",
        data.display()
    );
    for (flags, reason) in [
        ("--listen-kafka 127.0.0.1:0 --advertise-kafka a:1,b:2", "do not pair up"),
        ("--listen-redis IN://127.0.0.1:0 --advertise-redis OUT://a:1", "no listener is named OUT"),
        ("--advertise-client OUT://a:1", "no listener is named OUT"),
        ("--listen-kafka IN://127.0.0.1:0 --advertise-kafka IN://a", "host:port"),
        ("--listen-kafka IN+SSL://127.0.0.1:0", "certificate"),
        ("--listen-kafka TLS://127.0.0.1:0", "certificate"),
        ("--listen-redis SSL://127.0.0.1:0", "certificate"),
        ("--listen-kafka sls://127.0.0.1:0", "unsupported scheme"),
        ("--listen-mysql IN://127.0.0.1:0", "unsupported scheme"),
        ("--listen-kafka IN://127.0.0.1:0 --listener-users OUT=app", "named OUT"),
        ("--secure --listen-kafka IN+PLAINTEXT://127.0.0.1:0 --client-cert-ports IN", "has no TLS"),
    ] {
        let error = refused(&Vec::from_iter(server.split(' ').chain(flags.split(' '))), 2);
        assert!(error.contains(reason) && !data.exists(), "{flags}: {error}");
    }
}
