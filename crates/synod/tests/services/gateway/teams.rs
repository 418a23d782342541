//! What teams can and cannot do to each other through the mesh, routes and the registry.

use serde_json::{Value, json};
use synod::client::{Access, Credentials, Kv, Remote, RemoteOptions};
use synod::kv::PutRequest;
use synod::registry::Registry;
use synod_base::LeaseId;
use synod_files::Files;
use synod_files::objects::{Draft, Properties};
use synod_testkit::web_client::WebClient;

use super::backend::Backend;
use super::client::block_on;
use super::mesh_setup::TlsClient;
use super::setup::{Setup, assert_contains, stdout, until};

/// A node with the teams shop and blog. All users have the password `pw`.
struct Teams(Setup);

impl Teams {
    fn start() -> Teams {
        let teams = Teams(Setup::new());
        let web = WebClient::at(&teams.0.0.endpoints());
        web.send("POST", "/v3/auth/user/add", r#"{"name":"root","password":"pw"}"#).is(200);
        for line in ["roles create root", "users alter root --add-role root", "auth enable"] {
            teams.0.run(line);
        }
        ["shop", "blog"].into_iter().for_each(|name| teams.create(name));
        teams
    }

    fn create(&self, name: &str) {
        let team = json!({ "create": { "name": name, "password": "pw" } });
        self.web("root").send("POST", "/synod/v1/teams", &team.to_string()).is(200);
    }

    fn web(&self, user: &str) -> WebClient {
        WebClient::at(&self.0.0.endpoints()).logged_in(&format!("{user}:pw"))
    }

    fn remote(&self, user: &str) -> Remote {
        let credentials = Some(Credentials { user: user.into(), password: "pw".into() });
        let access = Access { credentials, ..Access::default() };
        Remote::with_access(&[self.0.0.endpoints()], RemoteOptions::default(), &access).unwrap()
    }

    fn run(&self, user: &str, line: &str) -> String {
        stdout(self.0.command(line).env("SYNOD_USER", format!("{user}:pw")))
    }

    fn fail(&self, user: &str, line: &str) -> String {
        self.0.fail(&format!("{line} --user {user}:pw"))
    }
}

#[test]
fn a_deleted_teams_identity_stays_denied_and_keeps_its_name_taken_until_it_is_revoked() {
    let (teams, app) = (Teams::start(), Backend::start("a"));
    for line in [
        "mesh grant blog--api --role team:blog",
        "mesh grant shop--web --role team:shop",
        "mesh allow * blog--api",
        "mesh deny shop--web blog--api",
        "mesh deny blog--api shop--web",
        "mesh allow shop--web billing",
        "mesh allow billing shop--web",
    ] {
        teams.run("root", line);
    }
    let identity = teams.0.identity("shop--web", "--user shop:pw");
    let deletion = teams.0.command("teams delete shop --user root:pw").output().unwrap();
    assert!(deletion.status.success(), "{deletion:?}");
    assert_contains(&String::from_utf8_lossy(&deletion.stderr), "shop-- stay valid for up to");

    let api = teams.0.callee("blog--api", &app.address, "--user blog:pw");
    assert_eq!(TlsClient::open(&api.address, "web", &identity).get("/"), Some(403));
    let rules = teams.run("root", "mesh rules list --json");
    assert!(rules.lines().count() == 4 && !rules.contains("billing"), "{rules}");
    teams.run("root", "mesh rotate");
    assert_contains(&teams.fail("root", "teams create shop"), "synod mesh rotate --revoke");
    teams.run("root", "mesh rotate --revoke");
    teams.create("shop");
}

#[test]
fn a_rule_for_all_callers_admits_the_next_team_but_not_a_deleted_one() {
    let (teams, app) = (Teams::start(), Backend::start("a"));
    teams.run("root", "mesh allow * api");
    let api = teams.0.callee("api", &app.address, "--user root:pw");
    let call = |identity: &[u8]| TlsClient::open(&api.address, "web", identity).get("/");
    let [shop, blog] = ["shop", "blog"].map(|team| {
        teams.run("root", &format!("mesh grant {team}--web --role team:{team}"));
        teams.0.identity(&format!("{team}--web"), &format!("--user {team}:pw"))
    });
    assert_eq!(call(&shop), Some(200));
    teams.run("root", "teams delete shop");
    until("the denial", || call(&shop) == Some(403));
    assert_eq!(call(&blog), Some(200));

    teams.run("root", "teams delete blog");
    until("the second denial", || call(&blog) == Some(403));
    teams.run("root", "mesh rules delete blog--* *");
    until("the general rule", || call(&blog) == Some(200));

    teams.run("root", "mesh rotate --revoke");
    teams.create("shop");
    let next = teams.0.identity("shop--web", "--user root:pw");
    until("the next team's call", || call(&next) == Some(200));
}

#[test]
fn a_name_is_refused_while_any_part_of_a_route_or_an_id_has_its_prefix() {
    let teams = Teams::start();
    let routes = "route = [
        { name = 'a', host = 'a', service = 'web', forward_auth = { service = 'one--sso' } },
        { name = 'b', host = 'b', files = { root = 'synod://two--site' } },
        { name = 'c', host = 'c', service = 'web', error_pages = [
            { status = [503], file = 'synod://three--site/down.html' },
        ] },
    ]";
    teams.0.write("routes.toml", routes);
    teams.run("root", "gateway apply routes.toml --force");
    teams.run("root", "services register web 127.0.0.1:1 --id four--1");
    for (name, user) in
        [("one", "route a"), ("two", "route b"), ("three", "route c"), ("four", "instance four--1")]
    {
        assert_contains(&teams.fail("root", &format!("teams create {name}")), user);
    }
}

#[test]
fn ids_with_a_teams_prefix_lead_only_to_its_services() {
    let teams = Teams::start();
    let put =
        |team, path: &str, body: &str| teams.web(team).send("PUT", &format!("/v1/{path}"), body);
    teams.run("blog", "services register blog--y 127.0.0.1:1 --id blog--1");
    for mut entry in [
        json!({ "Service": { "Service": "blog--x", "ID": "shop--1" } }),
        json!({ "Check": { "CheckID": "shop--beat", "Name": "b", "ServiceID": "blog--1" } }),
    ] {
        (entry["Node"], entry["Address"]) = ("synod".into(), "127.0.0.1".into());
        put("blog", "catalog/register", &entry.to_string()).is(403).assert_contains("reserved");
    }

    // No guard sees these writes, because they are those of ordinary keys.
    let definition = |team: &str| {
        let check = json!({ "CheckID": format!("{team}--beat"), "TTL": "1h" });
        json!({ "Name": format!("{team}--web"), "ID": format!("{team}--2"), "Check": check })
    };
    put("blog", "agent/service/register", &definition("blog").to_string()).is(200);
    let record = teams.run("blog", "get synod/services/blog--web/blog--2 --values-only");
    let record = record.trim().replace("blog--2", "shop--2").replace("blog--beat", "shop--beat");
    let mut forge = teams.0.command("put synod/services/blog--web/shop--2 --user blog:pw");
    stdout(forge.arg(record));
    teams.run("blog", "services register blog--y 127.0.0.1:1 --id shop--3 --ttl 1h");
    assert_contains(&teams.run("blog", "services list"), "shop--2");

    put("shop", "agent/service/register", &definition("shop").to_string()).is(200);
    teams.run("shop", "services register shop--db 127.0.0.1:1 --id shop--3 --ttl 1h");
    teams.web("shop").send("GET", "/v1/agent/service/shop--2", "").is(200);
    for path in
        ["check/pass/shop--beat", "check/pass/service:shop--3:ttl", "service/deregister/shop--3"]
    {
        put("shop", &format!("agent/{path}"), "").is(200);
    }
}

#[test]
fn a_team_drains_its_instances_and_another_cannot_remove_the_routers_that_it_waits_for() {
    let teams = Teams::start();
    teams.run("root", "mesh grant blog--api --role team:blog");
    let _proxy = teams.0.caller("blog--api", "--user blog:pw");
    until("the proxy's status", || {
        teams.run("root", "get synod/routers//blog--api/ --prefix").contains("mesh proxy")
    });
    for line in ["del synod/routers// --prefix", "put synod/routers//1 {}"] {
        assert_contains(&teams.fail("blog", line).to_lowercase(), "permission");
    }
    teams.run("shop", "services register shop--web 127.0.0.1:1 --id shop--1 --ttl 1h");
    for command in ["report", "drain --wait", "resume", "deregister"] {
        teams.run("shop", &format!("services {command} shop--1"));
    }
    assert!(!teams.run("shop", "services list").contains("shop--1"));
}

#[test]
fn a_drain_waits_for_the_proxy_of_another_team_without_naming_it() {
    let teams = Teams::start();
    teams.run("root", "mesh grant shop--web --role team:shop");
    teams.run("shop", "services register shop--web 127.0.0.1:1 --id shop--1");
    for team in ["shop", "blog"] {
        teams
            .run("root", &format!(r#"put synod/routers//{team}--web/1 {{"name":"{team}-proxy"}}"#));
    }
    assert_contains(&teams.fail("blog", "get synod/routers// --prefix"), "permission denied");
    let drain = "services drain shop--1 --wait=1s";
    let over_http =
        teams.web("shop").send("POST", "/synod/v1/services/shop--web/shop--1/drain", "{}");
    for refusal in [over_http.is(409).html, teams.fail("shop", drain)] {
        assert_contains(&refusal, "shop-proxy");
        assert_contains(&refusal, "that the operator can see");
        assert!(!refusal.contains("blog"), "{refusal}");
    }
    assert_contains(&teams.fail("root", drain), "blog-proxy");
    block_on(async {
        let registry = Registry::new(&teams.remote("blog"));
        let refusal = registry.users_of("shop--web", "shop--1").await.unwrap_err();
        assert_contains(&refusal.to_string(), "permission denied");
    });

    teams.run("root", "del synod/routers//shop--web/1");
    assert_contains(&teams.fail("shop", drain), "still in use");
    teams.run("root", "del synod/routers//blog--web/1");
    teams.run("shop", "services drain shop--1 --wait=30s");
}

#[test]
fn the_proxy_of_a_team_at_its_quota_does_not_hold_up_the_drains_of_another() {
    let teams = Teams::start();
    teams.run("root", "mesh grant blog--api --role team:blog");
    let _proxy = teams.0.caller("blog--api", "--user blog:pw");
    until("the proxy's status", || {
        teams.run("root", "get synod/routers//blog--api/ --prefix").contains("mesh proxy")
    });
    teams.run("root", "teams alter blog --quota 1");
    until("the quota", || {
        !teams.0.command("put blog--a x --user blog:pw").output().unwrap().status.success()
    });
    // Statuses of decreasing size use up the team's allowance for changes of state.
    teams.web("blog").send("POST", "/v3/lease/grant", r#"{"ID":7,"TTL":600}"#).is(200);
    block_on(async {
        let remote = teams.remote("blog");
        for size in [100_000, 4000, 1] {
            let status = PutRequest {
                key: "synod/routers//blog--api/7".into(),
                value: vec![b'x'; size].into(),
                lease: LeaseId(7),
                ..PutRequest::default()
            };
            let mut accepted = 0;
            while remote.put(status.clone()).await.is_ok() {
                accepted += 1;
                assert!(accepted < 200 && accepted * size < 300_000, "the quota sets no limit");
            }
        }
    });
    teams.run("shop", "services register shop--web 127.0.0.1:1 --id shop--1");
    teams.run("shop", "services drain shop--1 --wait=30s");
    let proxies = || {
        let statuses = teams.run("root", "get synod/routers//blog--api/ --prefix");
        statuses.matches("mesh proxy").count()
    };
    assert_eq!(proxies(), 0);
    let _second = teams.0.caller("blog--api", "--user blog:pw");
    teams.run("root", "teams alter blog --quota 1GiB");
    until("the statuses of both proxies", || proxies() == 2);
}

#[test]
fn an_id_that_two_teams_use_means_the_instance_of_the_users_team_or_else_of_the_ids() {
    let teams = Teams::start();
    teams.run("root", "mesh grant shop--web --role team:shop");
    for (id, user) in [("web-1", "shop"), ("shop--1", "root")] {
        for team in ["shop", "blog"] {
            teams.run(team, &format!("services register {team}--web 127.0.0.1:1 --id {id}"));
        }
        if user == "shop" {
            assert_contains(&teams.fail("root", "services drain web-1"), "--service");
        }
        teams.run(user, &format!("services deregister {id}"));
        assert!(!teams.run("root", "services list shop--web").contains(id), "{id}");
        assert_contains(&teams.run("root", "services list blog--web"), id);
    }
}

#[test]
fn creating_a_team_that_has_lost_its_role_gives_it_access_to_its_data_again() {
    let teams = Teams::start();
    teams.run("shop", "put shop--key kept");
    assert_contains(&teams.fail("root", "teams create shop"), "already exists");
    teams.run("root", "roles delete team:shop");
    assert_contains(&teams.fail("root", "teams create shop"), "a user is already named shop");
    teams.run("root", "users delete shop");
    teams.create("shop");
    assert_contains(&teams.run("shop", "get shop--key"), "kept");
}

#[test]
fn an_unfinished_restore_of_files_leaves_no_usage_to_the_next_team() {
    let teams = Teams::start();
    let usage = || {
        let team: Value = teams.run("shop", "teams list --json").parse().unwrap();
        team["bytes_by_kind"]["files"].as_u64().unwrap()
    };
    block_on(async {
        let files = Files::new(teams.remote("root"));
        let draft = Draft { target: "shop--img/".into(), token: 1 };
        files.put(&draft.anchor(), "").await.unwrap();
        let path = format!("{}a", draft.prefix());
        files.objects().create_multipart(&path, Properties::new()).await.unwrap();
    });
    until("the usage of the draft", || usage() > 0);
    teams.run("root", "teams delete shop");
    teams.create("shop");
    until("the usage of a new team", || usage() == 0);
}
