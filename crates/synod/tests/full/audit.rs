//! The audit log and password rotation, through the ports of a real node. MySQL is in `sql_admin::access`.

use std::fs::{self, File};
use std::process::{Command, Output};

use serde_json::Value;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use synod_testkit::cluster::Cluster;
use synod_testkit::kafka_connection::Connection;
use synod_testkit::port::Ports;
use synod_testkit::redis::{Client, text};
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, synod, wait_for};
use tempfile::TempDir;

/// A node with the users root and ann. Every password and value contains "secret".
struct Fixture {
    cluster: Cluster,
    /// Redis, Kafka and S3.
    ports: Ports,
    folder: TempDir,
}

const ROOT: &str = "root:secret0";
const ANN: &str = "ann:secret1";

impl Fixture {
    fn start(log: &str) -> Fixture {
        let (ports, folder) = (Ports::claim(3), TempDir::new().unwrap());
        let [redis, kafka, s3] = [0, 1, 2].map(|index| ports.address(index));
        let log = folder.path().join(log).display().to_string();
        let flags = [
            "--audit-log",
            &log,
            "--listen-redis",
            &redis,
            "--listen-kafka",
            &kafka,
            "--listen-s3",
            &s3,
        ];
        let fixture = Fixture { cluster: Cluster::start_with(1, &flags), ports, folder };
        fixture.run("users create root --new-password-stdin < secret0");
        fixture.run("auth enable");
        fixture.run("users create ann --new-password-stdin < secret1");
        fixture
    }

    /// What follows ` < ` in the line is the standard input.
    fn output(&self, user: &str, line: &str) -> Output {
        let (line, input) = line.split_once(" < ").unwrap_or((line, ""));
        let path = self.folder.path().join("input");
        fs::write(&path, input).unwrap();
        let mut command =
            synod(&Vec::from_iter(["--user", user].into_iter().chain(line.split(' '))));
        command.env("SYNOD_ENDPOINTS", self.cluster.endpoints());
        command.stdin(File::open(path).unwrap()).output().unwrap()
    }

    fn run(&self, line: &str) -> String {
        let output = self.output(ROOT, line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn redis(&self, account: &str) -> Option<Client> {
        let mut client = Client::connect(self.ports.number(0));
        let reply = client.ask(&format!("AUTH {}", account.replace(':', " ")));
        (text(&reply) == "OK").then_some(client)
    }

    fn kafka(&self, account: &str) -> Option<Connection> {
        let mut client = Connection::open(&self.ports.address(1));
        client.call(&SaslHandshakeRequest { mechanism: "PLAIN".into() });
        let auth_bytes = format!("\0{}", account.replace(':', "\0")).into();
        let response = client.call(&SaslAuthenticateRequest { auth_bytes });
        (response.error == ErrorCode::NONE).then_some(client)
    }

    /// Whether etcd's API, Redis and Kafka accept the account.
    fn logins(&self, account: &str) -> [bool; 3] {
        let etcd = self.output(account, "users describe ann").status.success();
        [etcd, self.redis(account).is_some(), self.kafka(account).is_some()]
    }

    /// Waits for an event that starts with these fields.
    fn wait_for_event(&self, wanted: &str) {
        let is_wanted = |line: &str| {
            let event: Value = serde_json::from_str(line).expect(line);
            assert_eq!(event["address"], "127.0.0.1");
            let fields = ["event", "result", "user", "port", "action", "object"];
            fields.map(|name| event[name].as_str().unwrap_or("-")).join(" ").starts_with(wanted)
        };
        wait_for(wanted, TIMEOUT, || {
            let log = fs::read_to_string(self.folder.path().join("audit")).unwrap();
            assert!(!log.contains("secret"), "{log}");
            (log.ends_with('\n') && log.lines().any(is_wanted)).then_some(())
        });
    }
}

#[test]
fn a_deletion_with_a_wrong_password_is_one_failed_login() {
    let f = Fixture::start("audit");
    for line in ["tables delete orders", "topics delete events"] {
        assert!(!f.output("ann:secret9", line).status.success(), "{line}");
    }
    f.output("last:secret9", "get k");
    f.wait_for_event("login failed last");
    let log = fs::read_to_string(f.folder.path().join("audit")).unwrap();
    assert_eq!(log.matches(r#""event":"login""#).count(), 3, "{log}");
}

#[test]
fn every_port_records_failed_logins_denials_and_changes() {
    let f = Fixture::start("audit");
    assert_eq!(f.logins("ann:secret9"), [false; 3]);
    f.run("tables create orders");
    for line in
        ["put k secret", "watch w", "tables put orders 1 secret", "files put - d/f < secret"]
    {
        assert!(!f.output(ANN, line).status.success(), "{line}");
    }
    let web = WebClient::at(&f.cluster.endpoints());
    web.get("/v1/kv/k?token=consul:secret").is(403);
    web.logged_in(ANN).send("DELETE", "/synod/v1/tables/orders", "").is(403);
    let quota = r#"{"kind": "table", "name": "orders", "quota_bytes": 1000000000}"#;
    web.logged_in(ROOT).send("POST", "/synod/v1/quotas", quota).is(200);
    f.redis(ANN).unwrap().ask("SET r secret");
    f.redis(ROOT).unwrap().call_until_executed(&["FLUSHALL"]);
    f.redis(ROOT).unwrap().ask("ACL SETUSER bob on >secret2 ~* +@all");
    assert!(f.kafka(ANN).unwrap().create("events", "retention.ms=60000").is_err());
    f.kafka(ROOT).unwrap().create("events", "retention.ms=60000").unwrap();

    let key: Value = serde_json::from_str(&f.run("access-keys create ann --json")).unwrap();
    let now = Command::new("date").args(["-u", "+%Y%m%dT%H%M%SZ"]).output().unwrap().stdout;
    let (now, id) = (str::from_utf8(&now).unwrap().trim(), key["access_key_id"].as_str().unwrap());
    let (s3, day, signature) = (WebClient::at(&f.ports.address(2)), &now[..8], "0".repeat(64));
    s3.get("/bucket/unsigned").is(403);
    s3.get(&format!(
        "/bucket/a?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Date={now}&X-Amz-Expires=600\
         &X-Amz-Credential={id}%2F{day}%2Fus-east-1%2Fs3%2Faws4_request\
         &X-Amz-SignedHeaders=host&X-Amz-Signature={signature}"
    ))
    .is(403);

    for event in [
        "login failed ann client",
        "login failed ann redis",
        "login failed ann kafka",
        "login failed ann s3 login",
        "login failed consul client",
        "denial failed ann client put k",
        "denial failed ann client watch w",
        "denial failed ann client POST /synod.v1.Tables/Ask synod/rows/orders",
        "denial failed ann client DELETE /synod/v1/tables/orders",
        "denial failed ann client access files",
        "denial failed ann redis set r",
        "denial failed ann kafka Create Topic events",
        "denial failed - s3 GET /bucket/unsigned",
        "change ok - client enable auth",
        "change ok root client create user ann",
        "change ok root client create table orders",
        "change ok root client POST /synod/v1/quotas {",
        "change ok root client POST /synod/v1/access-keys create a key for ann",
        "change ok root redis flushall",
        "change ok root redis create user bob",
        "change ok root kafka CreateTopics events",
    ] {
        f.wait_for_event(event);
    }
}

#[test]
fn events_go_to_the_nodes_log_while_the_file_cannot_be_written() {
    let mut f = Fixture::start("missing/audit");
    wait_for("the event", TIMEOUT, || {
        let log = f.cluster.nodes[0].process().stderr();
        (log.contains("cannot write") && log.contains(r#""object":"ann""#)).then_some(())
    });
}

#[test]
fn a_rotation_keeps_access_keys_and_the_connections_with_the_new_password() {
    let (f, new) = (Fixture::start("audit"), "ann:secret2");
    let has_valid_key = || f.run("access-keys list --json").contains(r#""valid":true"#);
    f.run("access-keys create ann");
    // A remembered failure must not outlast the change.
    assert_eq!(f.logins(new), [false; 3]);
    let add = "users alter ann --new-password-stdin --keep-old-password < secret2";
    assert!(!f.output(ANN, add).status.success());
    f.run(add);
    assert!(String::from_utf8_lossy(&f.output(ROOT, add).stderr).contains("two passwords"));
    assert_eq!([f.logins(ANN), f.logins(new)], [[true; 3]; 2]);

    let clients = [ANN, new].map(|account| f.redis(account).unwrap());
    f.run("users alter ann --drop-old-password");
    assert_eq!([f.logins(ANN), f.logins(new)], [[false; 3], [true; 3]]);
    assert_eq!(
        clients.map(|mut client| text(&client.ask("PING")).starts_with("NOAUTH")),
        [true, false]
    );
    assert!(has_valid_key());

    f.run("users alter ann --new-password-stdin < secret3");
    assert!(!has_valid_key());
    f.wait_for_event("change ok root client drop old password ann");
}
