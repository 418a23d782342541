//! Who may connect, administer shards and read their passwords.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use synod_mysql_server::{API_PATH, SECRETS_TABLE};
use synod_mysql_wire::code;
use synod_testkit::certificates::Authority;
use synod_testkit::web_client::WebClient;
use synod_testkit::{succeed, synod};
use tempfile::TempDir;

use super::{assert_contains, assert_fails};
use crate::sql_support::{Client, Deployment, PASSWORD, Routers, Server};

#[test]
fn roles_decide_who_connects_and_only_root_reads_passwords() {
    let Some(deployment) = Deployment::start(1, 1, 1) else { return };
    let (routers, mut anonymous) = (&deployment.routers, deployment.connect());
    let web = WebClient::at(&routers.cluster.endpoints());
    let remove = json!({ "remove_shard": { "name": "shard0" } }).to_string();
    web.with("Origin", "http://example.org").send("POST", API_PATH, &remove).is(403);
    web.send("POST", API_PATH, "{").is(400);
    enable_users(&web);
    assert!(anonymous.try_rows("SELECT 1").is_err());

    let open = |account| Client::open(&format!("mysql://{account}@{}/app", routers.addresses[0]));
    for (account, reason) in [
        ("app:wrong", "invalid user name or password"),
        ("root", "invalid user name or password"),
        ("stranger:pw", "invalid user name or password"),
        ("viewer:pw", ACCESS_KEY),
    ] {
        let error = open(account).err().expect(account);
        assert!(error.code == code::ACCESS_DENIED && error.message.contains(reason), "{error}");
    }
    let [mut root, mut app] = ["root:pw", "app:pw"].map(|account| open(account).unwrap());
    assert_eq!(app.number("SELECT 1"), 1);
    auth(&web.logged_in("root:pw"), "user/revoke", &json!({ "name": "app", "role": "app" }));
    assert!(app.try_rows("SELECT 1").is_err());
    assert_eq!(root.number("SELECT 1"), 1);

    assert_fails(routers, "status", "--user");
    assert_fails(routers, "status --user app:pw", ACCESS_KEY);
    assert_fails(routers, "explain COMMIT --user app:pw", ACCESS_KEY);
    assert_fails(routers, "remove-shard shard0 --user all:pw", "root role");
    assert_contains(&routers.sql(&["status", "--user", "viewer:pw"]), "shard0");
    web.logged_in("app:pw").get("/console/sql").is(403);
    web.logged_in("viewer:pw").get("/console/sql").assert_contains("shard0");
    check_password_is_hidden(&web);
}

fn check_password_is_hidden(web: &WebClient) {
    let print = |user, arguments: &[&str]| {
        let output = synod(arguments).args(["--endpoints", &web.address, "--user", user]).output();
        let output = output.unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let export = ["table", "export", SECRETS_TABLE, "--stale"];
    for read in [&export[..3], &export] {
        assert_contains(&print("root:pw", read), PASSWORD);
        assert_contains(&print("all:pw", read), "permission denied");
    }
    assert_contains(&print("all:pw", &["table", "get", SECRETS_TABLE, "x"]), "permission denied");
    for read in [["get", "", "--prefix"], ["sql", "status", "--json"]] {
        let printed = print("all:pw", &read);
        assert!(printed.contains("shard0") && !printed.contains(PASSWORD), "{printed}");
    }
    for (path, page) in web.logged_in("all:pw").walk() {
        assert!(!page.html.contains(PASSWORD), "{path}");
    }
}

fn enable_users(web: &WebClient) {
    for name in ["root", "app", "viewer", "all"] {
        auth(web, "user/add", &json!({ "name": name, "password": "pw" }));
        auth(web, "role/add", &json!({ "name": name }));
        auth(web, "user/grant", &json!({ "user": name, "role": name }));
    }
    for (name, access, range) in [
        ("app", "READWRITE", [ACCESS_KEY, ""]),
        ("viewer", "READ", [ACCESS_KEY, ""]),
        ("all", "READWRITE", ["\0", "\0"]),
    ] {
        let [key, end] = range.map(|key| STANDARD.encode(key));
        let permission = json!({ "permType": access, "key": key, "range_end": end });
        auth(web, "role/grant", &json!({ "name": name, "perm": permission }));
    }
    auth(web, "enable", &json!({}));
}

fn auth(web: &WebClient, path: &str, body: &Value) {
    web.send("POST", &format!("/v3/auth/{path}"), &body.to_string()).is(200);
}

#[test]
fn a_node_with_a_certificate_requires_tls() {
    let (Some(server), folder) = (Server::start(), TempDir::new().unwrap()) else { return };
    let authority = Authority::new("authority", folder.path());
    let own = authority.sign("server", &["127.0.0.1"]);
    let routers = Routers::start(1, &["--cert", &own.certificate, "--key", &own.key]);
    let (endpoint, url) = (format!("https://{}", routers.cluster.endpoints()), server.url("app"));
    succeed(&["sql", "add-shard", &url, "--endpoints", &endpoint, "--cacert", &authority.file]);
    let open = |option: &str| Client::open(&format!("{}?{option}", routers.url(0)));
    assert_eq!(open(&format!("ssl-ca={}", authority.file)).unwrap().number("SELECT 1"), 1);
    assert_contains(&open("ssl-mode=disabled").err().unwrap().message, "TLS");
}

const ACCESS_KEY: &str = "synod/sql-access";
