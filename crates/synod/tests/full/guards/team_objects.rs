//! Every kind of object of a team: its owner creates it, another team cannot reach it, and the next team
//! with the owner's name does not find it. A kind without a row fails the test.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use synod_base::teams::KINDS;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::*;
use synod_testkit::kafka_connection::Connection;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, redis, synod, wait_for};

use super::teams::{SECRET, Teams, has_secret};
use Step::{Cli, Http, Kafka, Redis, RootPut};

struct Row {
    /// Its name in `KINDS`.
    kind: &'static str,
    create: &'static [Step],
    /// Each shows the secret to the owner. The first one is also tried by root.
    reads: &'static [Step],
    /// Another team tries these too.
    attacks: &'static [Step],
}

enum Step {
    Cli(&'static str),
    Http(&'static str, &'static str, &'static str),
    Redis(&'static str),
    Kafka(fn(&mut Connection) -> Result<String, ErrorCode>),
    /// The kind has only keys, which a node would write. Root writes and reads one instead.
    RootPut,
}

const fn keys(kind: &'static str) -> Row {
    Row { kind, create: &[RootPut], reads: &[], attacks: &[] }
}

const ROWS: &[Row] = &[
    Row {
        kind: "keys",
        create: &[Cli("put shop--key classified"), Cli("counters add shop--count 1")],
        reads: &[Cli("get shop--key"), Cli("get shop-- --prefix")],
        attacks: &[
            Cli("put shop--key x"),
            Cli("del shop-- --prefix"),
            Cli("counters add shop--count 1"),
        ],
    },
    Row {
        kind: "tables",
        create: &[
            Cli("tables create shop--old"),
            Cli("tables delete shop--old"),
            Cli("tables create shop--classified --partitions 2"),
            Cli("tables put shop--classified 1 classified"),
            Cli("tables indexes create shop--classified classified owner"),
        ],
        reads: &[
            Cli("tables get shop--classified 1"),
            Cli("tables indexes list shop--classified"),
            Cli("tables list"),
            Http("GET", "/synod/v1/tables", ""),
        ],
        attacks: &[
            Cli("tables delete shop--classified"),
            Cli("tables create shop--other"),
            Cli("tables undelete shop--old"),
            Cli("tables scan shop--classified --index classified"),
            Cli("tables indexes delete shop--classified classified"),
            Http("PUT", "/synod/v1/tables/shop--classified/indexes/i", r#"{"fields":["a"]}"#),
            Cli("tables alter shop--classified --replicas 1"),
            Http("DELETE", "/synod/v1/tables/shop--classified", ""),
        ],
    },
    Row {
        kind: "topics",
        create: &[
            Cli("topics create shop--classified"),
            Cli("topics produce shop--classified classified"),
        ],
        reads: &[Cli("topics consume shop--classified"), Cli("topics list")],
        attacks: &[Cli("topics delete shop--classified"), Cli("topics create shop--other")],
    },
    Row {
        kind: "consumer groups",
        create: &[Kafka(commit_offset)],
        reads: &[Kafka(list_groups)],
        attacks: &[Kafka(commit_offset)],
    },
    Row {
        kind: "transactional IDs",
        create: &[Kafka(begin_transaction)],
        reads: &[Kafka(list_transactions)],
        attacks: &[Kafka(begin_transaction)],
    },
    Row {
        kind: "queues",
        create: &[
            Cli("tasks submit shop--classified classified"),
            Cli("tasks partitions shop--classified 2"),
        ],
        reads: &[Cli("tasks status"), Cli("tasks list shop--classified")],
        attacks: &[
            Cli("tasks submit shop--classified x"),
            Cli("tasks partitions shop--classified 3"),
        ],
    },
    Row {
        kind: "files",
        create: &[
            Http("PUT", "/synod/v1/files/shop--classified/a", SECRET),
            Http("PUT", "/synod/v1/files/shop--in-the-root", SECRET),
        ],
        reads: &[
            Cli("files get shop--classified/a -"),
            Cli("files get shop--in-the-root -"),
            Cli("files list"),
        ],
        attacks: &[
            Cli("files delete shop--classified/a"),
            Http("PUT", "/synod/v1/files/shop--new/a", "x"),
        ],
    },
    Row {
        kind: "jobs",
        create: &[Cli(
            "run wordcount kv://shop--key --output kv://shop--classified/ --staging . --quiet",
        )],
        reads: &[Cli("jobs list --json")],
        attacks: &[Cli(
            "run wordcount kv://shop--key --output kv://blog--counts/ --staging . --quiet",
        )],
    },
    Row {
        kind: "services",
        create: &[Http(
            "PUT",
            "/v1/agent/service/register",
            r#"{"Name":"shop--classified","Port":1}"#,
        )],
        reads: &[
            Http("GET", "/v1/catalog/services", ""),
            Http("GET", "/v1/agent/services", ""),
            Http("GET", "/v1/catalog/service/shop--classified", ""),
            Http("GET", "/synod/v1/services", ""),
            Http("GET", "/synod/v1/prometheus", ""),
            Cli("services list"),
        ],
        attacks: &[
            Http("PUT", "/v1/agent/service/deregister/shop--classified", ""),
            Http("PUT", "/v1/agent/service/register", r#"{"Name":"blog--a","ID":"shop--b"}"#),
        ],
    },
    Row {
        kind: "Consul keys",
        create: &[Http("PUT", "/v1/kv/shop--classified", SECRET)],
        reads: &[Http("GET", "/v1/kv/?recurse", ""), Http("GET", "/v1/kv/?keys", "")],
        attacks: &[
            Http("PUT", "/v1/kv/shop--classified", "x"),
            Http("DELETE", "/v1/kv/?recurse", ""),
        ],
    },
    Row {
        kind: "Consul sessions",
        create: &[Http("PUT", "/v1/session/create", r#"{"Name":"classified"}"#)],
        reads: &[Http("GET", "/v1/session/list", "")],
        attacks: &[],
    },
    Row {
        kind: "Redis keys",
        create: &[Redis("SET a classified")],
        reads: &[Redis("GET a")],
        attacks: &[],
    },
    keys("files of jobs"),
    keys("outputs of jobs"),
    keys("job slots"),
    keys("consumer groups of jobs"),
    keys("transactional IDs of jobs"),
    keys("rights to add files"),
    keys("routers of proxies"),
    keys("proxies of services"),
    keys("mesh rules"),
    keys("deliveries to queues"),
    keys("moves of queues"),
    keys("routers of services"),
    keys("Consul locks"),
    keys("Consul lock delays"),
];

struct Node {
    teams: Teams,
    ports: Ports,
}

#[test]
fn every_kind_of_object_is_its_teams_alone_and_ends_with_it() {
    let kinds = BTreeSet::from_iter(KINDS.map(|kind| kind.name));
    assert_eq!(BTreeSet::from_iter(ROWS.iter().map(|row| row.kind)), kinds);
    let node = Node::start();
    for row in ROWS {
        for step in row.create {
            node.run("shop", row, step).unwrap_or_else(|why| panic!("{}: {why}", row.kind));
        }
    }
    node.assert_hidden_from("blog");
    for row in ROWS {
        for step in row.attacks {
            let why = node.run("blog", row, step).expect_err(row.kind).to_lowercase();
            let is_denial = ["permission denied", "authorization", "http 403"]
                .iter()
                .any(|words| why.contains(words));
            assert!(is_denial, "{}: {why}", row.kind);
        }
        for step in row.reads {
            let seen = node.run("shop", row, step);
            assert!(seen.as_ref().is_ok_and(|text| has_secret(text)), "{}: {seen:?}", row.kind);
        }
    }

    node.teams.run("root", "teams delete shop").unwrap();
    node.teams.assert_refused("shop", "get shop--key", "authentication failed");
    let left = node.teams.run("root", "get '' --prefix --keys-only").unwrap();
    assert!(!left.contains("shop"), "{left}");
    node.teams.create("shop");
    node.assert_hidden_from("shop");
    node.assert_hidden_from("root");
    assert!(!node.teams.run("shop", "tables list --deleted").unwrap().contains("shop--old"));
    for row in ROWS {
        for step in row.create {
            node.run("shop", row, step).unwrap_or_else(|why| panic!("{} again: {why}", row.kind));
        }
    }
    node.assert_hidden_from("blog");
}

#[test]
fn the_next_owner_inherits_no_history_grant_or_request_id() {
    let Node { teams, .. } = &Node::start();
    let commit = |team: &str, value: &str| {
        teams.run(team, &format!("tables create {team}--orders --if-not-exists")).unwrap();
        let txn = json!({ "request_id": "order-1", "write": [{ "put": "a", "value": value }] });
        let path = format!("/synod/v1/tables/{team}--orders/txn");
        let page = teams.web(team).send("POST", &path, &txn.to_string()).is(200);
        serde_json::from_str::<Value>(&page.html).unwrap()["repeated"] == true
    };
    assert_eq!(
        [commit("shop", "1"), commit("blog", "2"), commit("shop", "1")],
        [false, false, true]
    );
    let put = teams.run("shop", "put shop--key classified").unwrap();
    let revision = put.trim().rsplit(' ').next().unwrap();
    let old = format!("get shop--key --rev {revision}");
    assert!(has_secret(&teams.run("shop", &old).unwrap()));
    teams.run("root", "roles grant ann read key shop-- --prefix").unwrap();
    teams.run("root", "users alter joe --add-role team:shop").unwrap();
    assert!(has_secret(&teams.run("joe", "get shop--key").unwrap()));
    for line in [
        "roles grant ann write new-files shop--files",
        "mesh allow shop--web billing",
        "mesh allow billing shop--web",
    ] {
        teams.run("root", line).unwrap();
    }

    teams.run("root", "teams delete shop").unwrap();
    teams.create("shop");
    assert!(!commit("shop", "3"));
    for line in ["roles describe ann", "get synod/mesh/ --prefix"] {
        assert!(!teams.run("root", line).unwrap().contains("shop--"), "{line}");
    }
    assert!(has_secret(&teams.run("root", &old).unwrap()));
    assert!(!has_secret(&teams.run("shop", &old).unwrap()));
    teams.run("shop", "put shop--key new").unwrap();
    let mut watch = synod(&["watch", "shop--key", "--rev", revision, "--user", "shop:pw"]);
    watch.args(["--endpoints", &teams.cluster.endpoints()]);
    let watched = Process::start("watch", &mut watch, teams.cluster.folder())
        .wait_for_output(|all| all.contains("new"));
    assert!(!has_secret(&watched), "{watched}");
    let job = format!("run wordcount kv://shop--key?revision={revision} --output out");
    teams.assert_refused("shop", &job, "permission denied");
    for user in ["ann", "joe"] {
        teams.assert_refused(user, "get shop--key", "permission denied");
    }
    teams.run("root", "roles grant ann read key shop-- --prefix").unwrap();
    teams.run("root", "users alter joe --add-role team:blog --add-role team:shop").unwrap();
    for user in ["ann", "joe"] {
        assert!(!has_secret(&teams.run(user, &old).unwrap()), "{user}");
    }
}

#[test]
fn a_team_lists_only_the_leases_of_its_keys() {
    let Node { teams, .. } = &Node::start();
    for (team, id) in [("shop", 1), ("shop", 2), ("blog", 3)] {
        let grant = json!({ "ID": id, "TTL": 600 }).to_string();
        teams.web(team).send("POST", "/v3/lease/grant", &grant).is(200);
    }
    teams.run("shop", "put shop--a x --lease 1").unwrap();
    teams.run("blog", "put blog--a x --lease 3").unwrap();
    for (team, id) in [("shop", "1"), ("blog", "3")] {
        let page = teams.web(team).send("POST", "/v3/lease/leases", "{}").is(200);
        assert_eq!(page.html.parse::<Value>().unwrap()["leases"], json!([{ "ID": id }]));
    }
}

#[test]
fn a_teams_jobs_write_to_its_topics_and_directories() {
    let Node { teams, .. } = &Node::start();
    teams.web("shop").send("PUT", "/synod/v1/files/shop--in", "a b a\n");
    let store = format!("--store {}", teams.cluster.endpoints());
    for line in [
        "run wordcount synod://shop--in --output topic://shop--counts",
        "run top-k synod://shop--in --reduces 2 --output synod://shop--top",
    ] {
        let mut command = synod(&Vec::from_iter(line.split(' ').chain(store.split(' '))));
        command.env("SYNOD_USER", "shop:pw").current_dir(teams.cluster.folder());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    }
    assert!(teams.run("shop", "topics consume shop--counts").unwrap().contains('2'));
    teams.run("root", "teams delete shop").unwrap();
    assert!(!teams.run("root", "topics groups").unwrap().contains("shop"));
}

#[test]
fn no_job_on_a_teams_objects_outlasts_the_team() {
    let teams = Teams::start(&["--job-slots=4"]);
    ["shop", "blog"].into_iter().for_each(|name| teams.create(name));
    for name in ["shop", "news"] {
        teams.web("root").send("PUT", &format!("/synod/v1/files/{name}--in/a"), "a\n");
    }
    teams.run("root", "roles grant team:blog read key synod/fs/shop-- --prefix").unwrap();
    let has_state = |id: &str, state: &str| {
        let list = teams.run("root", "jobs list").unwrap();
        list.lines().any(|line| line.contains(id) && line.contains(state)).then_some(())
    };
    let start = |user: &str, team: &str, input: &str| {
        let mut job = synod(&["streaming", "-input", input, "-output", &format!("{user}-out")]);
        job.args(["-mapper", "sleep 600", "-reducer", "NONE", "-background"]);
        job.args(["--endpoints", &teams.cluster.endpoints()]).current_dir(teams.cluster.folder());
        job.env("SYNOD_USER", format!("{user}:pw")).env("SYNOD_JOB_TEAM", team);
        let output = job.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let id = printed.split_whitespace().find(|word| word.starts_with(&format!("{team}--")));
        let id = id.unwrap().trim_end_matches(':').to_owned();
        wait_for("the job to run", TIMEOUT, || has_state(&id, "running"));
        id
    };
    start("shop", "shop", "synod://shop--in");
    let foreign = start("blog", "blog", "synod://shop--in");
    let unrelated = start("root", "blog", "synod://news--in");
    let output = teams.cluster.folder().join("shop-out");
    assert!(output.exists());

    teams.run("root", "teams delete shop").unwrap();
    assert!(has_state(&foreign, "cancel").is_some());
    assert!(has_state(&unrelated, "running").is_some());
    wait_for("the removal of the output", TIMEOUT, || (!output.exists()).then_some(()));
    teams.create("shop");
    teams.assert_refused("root", "teams create news", &format!("in use by the job {unrelated}"));

    // Its team may cancel this job, although it cannot read the input.
    teams.assert_refused("shop", &format!("jobs cancel {unrelated}"), "permission denied");
    teams.run("blog", &format!("jobs cancel {unrelated}")).unwrap();
    wait_for("the end of the job", TIMEOUT, || has_state(&unrelated, "cancel"));
}

#[test]
fn a_team_cannot_end_the_consul_session_of_another() {
    let Node { teams, .. } = &Node::start();
    let created = teams.web("shop").send("PUT", "/v1/session/create", "").is(200);
    let id =
        serde_json::from_str::<Value>(&created.html).unwrap()["ID"].as_str().unwrap().to_owned();
    teams
        .web("shop")
        .send("PUT", &format!("/v1/kv/shop--lock?acquire={id}"), "")
        .assert_contains("true");
    teams.web("blog").send("PUT", &format!("/v1/session/renew/{id}"), "").is(404);
    teams.web("blog").send("PUT", &format!("/v1/session/destroy/{id}"), "");
    teams.web("shop").send("PUT", &format!("/v1/session/renew/{id}"), "").is(200);
    teams.run("root", "teams delete shop").unwrap();
    assert_eq!(teams.run("root", "get synod/consul/ --prefix --keys-only").unwrap(), "");
}

#[test]
fn a_name_that_is_in_use_is_refused_before_anything_changes() {
    let Node { teams, .. } = &Node::start();
    teams.run("root", "put one--key x").unwrap();
    teams.run("root", "topics create two--topic").unwrap();
    teams.web("root").send("PUT", "/synod/v1/files/three--bucket/a", "x");
    let routes = "[[route]]\nname = 'site'\npath_prefix = '/'\nservice = 'four--web'";
    std::fs::write(teams.cluster.folder().join("routes.toml"), routes).unwrap();
    teams.run("root", "gateway apply routes.toml --force").unwrap();
    for (name, reason) in [
        ("four", "in use by the gateway's route site"),
        ("one", "in use by the key one--key"),
        ("two", "in use by the table topic:two--topic"),
        ("three", "in use by the file three--bucket/a"),
        ("ann", "a user is already named ann"),
        ("shop", "already exists"),
        ("a-b", "must have 3 to 32 characters"),
        ("default", "special meaning"),
    ] {
        teams.assert_refused("root", &format!("teams create {name}"), reason);
    }
    assert_eq!(teams.run("root", "teams list --json").unwrap().lines().count(), 2);
    assert_eq!(teams.run("shop", "teams list --json").unwrap().lines().count(), 1);
    teams.assert_refused("shop", "teams delete blog", "root role");
    teams.run("root", "teams create shop --if-not-exists").unwrap();
    teams.run("root", "teams delete none --if-exists").unwrap();
}

#[test]
fn the_printed_variables_log_in() {
    let Node { teams, .. } = &Node::start();
    let printed = teams.run("root", "teams create wiki").unwrap();
    let variables = Vec::from_iter(printed.lines().filter_map(|line| line.split_once('=')));
    assert!(variables.iter().any(|(name, _)| *name == "AWS_SECRET_ACCESS_KEY"), "{printed}");
    let mut put = synod(&["put", "wiki--a", "b", "--endpoints", &teams.cluster.endpoints()]);
    assert!(put.envs(variables).status().unwrap().success());
}

impl Node {
    fn start() -> Node {
        let ports = Ports::claim(2);
        let teams = Teams::start(&[
            "--listen-redis",
            &ports.address(0),
            "--listen-kafka",
            &ports.address(1),
        ]);
        ["shop", "blog"].into_iter().for_each(|name| teams.create(name));
        Node { teams, ports }
    }

    /// A list is filtered, so it succeeds. Only a read that names the object may fail.
    fn assert_hidden_from(&self, user: &str) {
        for row in ROWS {
            for step in row.reads {
                let names_it =
                    matches!(step, Cli(text) | Http(_, text, _) if text.contains("shop--"));
                match self.run(user, row, step) {
                    Ok(text) => assert!(!has_secret(&text), "{user} sees {}: {text}", row.kind),
                    // Consul answers so for an empty list of keys.
                    Err(why) => {
                        assert!(names_it || why == "HTTP 404 ", "{user}, {}: {why}", row.kind)
                    }
                }
            }
        }
        for kind in KINDS {
            let read = self.teams.run(user, &format!("get {} --prefix", kind.keys_of("shop")));
            assert!(
                !read.is_ok_and(|text| has_secret(&text)),
                "{user} reads the keys of {}",
                kind.name
            );
        }
    }

    fn run(&self, user: &str, row: &Row, step: &Step) -> Result<String, String> {
        match step {
            Cli(line) => self.teams.run(user, line),
            Http(method, path, body) => {
                let page = self.teams.web(user).send(method, path, body);
                if page.status < 300 {
                    Ok(page.html)
                } else {
                    Err(format!("HTTP {} {}", page.status, page.html))
                }
            }
            Redis(line) => {
                let mut client = redis::Client::connect(self.ports.number(0));
                assert_eq!(redis::text(&client.call_until_executed(&["AUTH", user, "pw"])), "OK");
                Ok(redis::text(&client.call_until_executed(&Vec::from_iter(line.split(' ')))))
            }
            Kafka(call) => {
                let mut connection = Connection::open(&self.ports.address(1));
                connection.call(&SaslHandshakeRequest { mechanism: "PLAIN".into() });
                let login = SaslAuthenticateRequest { auth_bytes: format!("\0{user}\0pw").into() };
                assert_eq!(connection.call(&login).error, ErrorCode::NONE);
                call(&mut connection).map_err(|code| format!("{code:?} {code}"))
            }
            RootPut => {
                let kind = KINDS.iter().find(|kind| kind.name == row.kind).unwrap();
                self.teams.run("root", &format!("put {}x {SECRET}", kind.keys_of("shop")))
            }
        }
    }
}

fn commit_offset(connection: &mut Connection) -> Result<String, ErrorCode> {
    let topics =
        ByTopic::one("shop--classified", OffsetCommitPartition { offset: 1, ..Default::default() });
    let request = OffsetCommitRequest {
        group_id: "shop--classified".into(),
        generation: -1,
        topics,
        ..Default::default()
    };
    connection.call(&request).topics[0].partitions[0].error.into_result().map(|()| String::new())
}

fn list_groups(connection: &mut Connection) -> Result<String, ErrorCode> {
    let response = connection.call(&ListGroupsRequest::default());
    response.error.into_result().map(|()| format!("{:?}", response.groups))
}

/// The transaction stays open, so a deletion has to abort it.
fn begin_transaction(connection: &mut Connection) -> Result<String, ErrorCode> {
    let id = "shop--classified";
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let producer = connection.call(&request);
    producer.error.into_result()?;
    let request = AddOffsetsToTxnRequest {
        transactional_id: id.into(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        group_id: id.into(),
    };
    connection.call(&request).error.into_result().map(|()| String::new())
}

fn list_transactions(connection: &mut Connection) -> Result<String, ErrorCode> {
    let response = connection.call(&ListTransactionsRequest::default());
    response.error.into_result().map(|()| format!("{response:?}"))
}
