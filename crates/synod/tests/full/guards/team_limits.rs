//! Quotas belong to names, a team has one for all its data, and no user's limits cost another their data.

use serde_json::{Value, json};
use synod_testkit::{TIMEOUT, wait_for};

use super::teams::Teams;

/// Each stores 100 kB more as the team shop: the method, the path and the body, in which `N` is a number and
/// `DATA` the bytes.
const WRITES: [(&str, &str, &str, &str); 7] = [
    ("tables", "PUT", "/synod/v1/tables/shop--t/rows/N", r#"{"value":"DATA"}"#),
    ("topics", "POST", "/synod/v1/topics/shop--t/records", r#"{"records":[{"value":"DATA"}]}"#),
    ("queues", "POST", "/synod/v1/tasks/shop--q", r#"{"payload":"DATA"}"#),
    ("files", "PUT", "/synod/v1/files/shop--bucketN/a", "DATA"),
    ("files", "PUT", "/synod/v1/files/shop--fileN", "DATA"),
    ("keys", "PUT", "/v1/kv/shop--N", "DATA"),
    ("keys", "POST", "/synod/v1/tasks/shop--in-keys", r#"{"payload":"DATA"}"#),
];

fn data() -> String {
    (0..100_000).map(|_| fastrand::alphanumeric()).collect()
}

fn write(teams: &Teams, (_, method, path, body): (&str, &str, &str, &str), number: usize) -> bool {
    let page = teams.web("shop").send(
        method,
        &path.replace('N', &number.to_string()),
        &body.replace("DATA", &data()),
    );
    let is_full = ["quota", "space"].iter().any(|word| page.html.contains(word));
    assert!(page.status < 300 || is_full, "{path}: {} {}", page.status, page.html);
    page.status < 300
}

fn usage(teams: &Teams) -> Value {
    teams.run("shop", "teams list --json").unwrap().parse().unwrap()
}

#[test]
fn one_quota_covers_every_kind_of_data_and_its_usage_is_shown() {
    let teams = Teams::start(&[]);
    ["shop", "blog"].into_iter().for_each(|name| teams.create(name));
    for line in
        ["tables create shop--t", "topics create shop--t", "tasks partitions shop--in-keys 0"]
    {
        teams.run("shop", line).unwrap();
    }
    teams.run("root", "teams alter shop --quota 1MiB").unwrap();
    assert!(WRITES.into_iter().all(|one| write(&teams, one, 0)));
    let expected = |kind| 100_000 * WRITES.iter().filter(|one| one.0 == kind).count() as u64;
    wait_for("the usage", TIMEOUT, || {
        let usage = usage(&teams);
        let is_close =
            |kind| usage["bytes_by_kind"][kind].as_u64().unwrap().abs_diff(expected(kind)) < 5_000;
        println!("{usage}");
        WRITES.iter().all(|one| is_close(one.0)).then_some(())
    });
    teams
        .web("root")
        .wait_for("/metrics", r#"synod_team_used_bytes{team="shop",kind="files"} 202048"#);
    teams.web("shop").get("/console/teams").assert_contains("1.0 MiB").assert_lacks("blog");
    let listed = teams.run("shop", "quotas list").unwrap();
    assert!(listed.contains("shop--t") && !listed.contains("blog"), "{listed}");

    // The table alone fills the quota, which then stops all kinds.
    assert!((1..8).any(|number| !write(&teams, WRITES[0], number)));
    for one in WRITES {
        let mut numbers = 10..;
        wait_for("a refusal", TIMEOUT, || {
            (!write(&teams, one, numbers.next().unwrap())).then_some(())
        });
    }
    assert!(usage(&teams)["used_bytes"].as_u64().unwrap() < 1_200_000, "{}", usage(&teams));
    teams.run("blog", &format!("put blog--a {}", data())).unwrap();
    for line in ["teams alter shop --quota 1GiB", "quotas delete team shop"] {
        teams.assert_refused("shop", line, "root role");
    }

    // A deletion frees the room at once, and the deleted table is kept until a later one displaces it.
    teams.run("shop", "tables delete shop--t").unwrap();
    for one in [WRITES[5], WRITES[3]] {
        wait_for("room", TIMEOUT, || write(&teams, one, 99).then_some(()));
    }
    assert!(teams.run("shop", "tables list --deleted").unwrap().contains("shop--t"));
    teams.run("root", "teams alter shop --quota 1000").unwrap();
    teams.run("shop", "topics delete shop--t").unwrap();
    wait_for("the purge", TIMEOUT, || {
        (!teams.run("shop", "tables list --deleted").unwrap().contains("shop--t")).then_some(())
    });
    // The newest deletion is kept, although it exceeds the quota by itself.
    teams.run("root", "teams alter shop --quota 1GiB").unwrap();
    teams.run("shop", "topics undelete shop--t").unwrap();
}

#[test]
fn a_team_at_its_quota_changes_states_only_within_an_allowance() {
    let teams = Teams::start(&[]);
    teams.create("shop");
    let put = |path: &str, body: &str| teams.web("shop").send("PUT", path, body);
    put("/v1/agent/service/register", r#"{"Name":"shop--web","Check":{"TTL":"1h"}}"#).is(200);
    let session: Value = put("/v1/session/create", "").is(200).html.parse().unwrap();
    let session = session["ID"].as_str().unwrap();
    put(&format!("/v1/kv/shop--lock?acquire={session}"), "a").assert_contains("true");
    teams.run("shop", "tasks submit shop--q x").unwrap();
    teams.run("root", "teams alter shop --quota 1").unwrap();
    wait_for("the quota", TIMEOUT, || teams.run("shop", "put shop--a x").err());

    teams.assert_refused("shop", "tasks submit shop--q x", "quota");
    put("/v1/agent/check/pass/service:shop--web", "").is(200);
    put("/v1/agent/check/fail/service:shop--web", "").is(200);
    put(&format!("/v1/kv/shop--lock?release={session}"), "a").assert_contains("true");
    let tag = "x".repeat(2000);
    let accepted = (0..1000).take_while(|number| {
        let instance = json!({ "Name": "shop--web", "ID": number.to_string(), "Tags": [tag] });
        put("/v1/agent/service/register", &instance.to_string()).status == 200
    });
    let accepted = accepted.count();
    assert!((50..200).contains(&accepted), "{accepted}");
}

#[test]
fn empty_files_use_up_a_quota() {
    let teams = Teams::start(&[]);
    teams.create("shop");
    teams.run("root", "teams alter shop --quota 20KiB").unwrap();
    wait_for("the quota", TIMEOUT, || (!write(&teams, WRITES[4], 0)).then_some(()));
    let create =
        |number| teams.web("shop").send("PUT", &format!("/synod/v1/files/shop--d/{number}"), "");
    let created = (0..100).take_while(|number| create(*number).status < 300).count();
    assert!(created <= 20, "{created}");
}

#[test]
fn tables_topics_and_queues_share_a_teams_partitions() {
    let teams = Teams::start(&[]);
    ["shop", "blog"].into_iter().for_each(|name| teams.create(name));
    teams.run("root", "teams alter shop --partitions 5").unwrap();
    for line in [
        "tables create shop--a --partitions 2",
        "topics create shop--a --partitions 2",
        "tasks submit shop--a x",
    ] {
        teams.run("shop", line).unwrap();
    }
    for line in [
        "tables create shop--b",
        "topics create shop--b",
        "topics alter shop--a --partitions 3",
        "tasks partitions shop--a 2",
    ] {
        teams.assert_refused("shop", line, "limit of 5 partitions");
    }
    // A further queue stores its tasks in keys.
    teams.run("shop", "tasks submit shop--b x").unwrap();
    assert_eq!(usage(&teams)["partitions"], json!(5));
    teams.run("blog", "topics create blog--a --partitions 6").unwrap();
    teams.run("shop", "topics delete shop--a").unwrap();
    teams.run("shop", "topics undelete shop--a").unwrap();
    teams.run("shop", "topics delete shop--a --purge").unwrap();
    teams.run("shop", "tables create shop--b --partitions 2").unwrap();
}

#[test]
fn replaced_tables_count_until_they_are_purged() {
    let teams = Teams::start(&[]);
    teams.create("shop");
    teams.run("root", "teams alter shop --partitions 3").unwrap();
    let run = |line: &str| teams.run("shop", &format!("tables {line}")).unwrap();
    for line in ["create shop--a", "delete shop--a", "create shop--a", "undelete shop--a --replace"]
    {
        run(line);
    }
    assert_eq!(usage(&teams)["partitions"], json!(2));
    run("undelete shop--a --replace");
    for line in ["create shop--b", "delete shop--b", "create shop--b"] {
        run(line);
    }
    teams.run("shop", "tables undelete shop--b --replace").unwrap_err();
    assert_eq!(usage(&teams)["partitions"], json!(3));
    teams.assert_refused("shop", "tables create shop--c", "limit of 3 partitions");
    // Swapping a table with the one that it has replaced adds no partitions.
    run("undelete shop--a --replace");
    // The first purge removes the current table, and the second the replaced one.
    run("delete shop--a --purge");
    teams.assert_refused("shop", "tables create shop--c --partitions 2", "limit of 3 partitions");
    run("delete shop--a --purge");
    run("create shop--c --partitions 2");
}

#[test]
fn a_quota_stays_with_its_name() {
    let teams = Teams::start(&[]);
    teams.run("root", "quotas set topic ann 150KiB").unwrap();
    for _ in 0..2 {
        teams.run("ann", "topics create ann").unwrap();
        let produce = || teams.run("ann", &format!("topics produce ann {}", data()));
        wait_for("room", TIMEOUT, || produce().ok());
        assert!(produce().unwrap_err().contains("quota"));
        teams.run("ann", "topics delete ann").unwrap();
    }
    assert!(teams.run("root", "quotas list").unwrap().contains("150.0 KiB"));
}

#[test]
fn a_new_topic_does_not_purge_a_deleted_one_of_another_user() {
    let teams = Teams::start(&[]);
    teams.run("ann", "topics create ann --partitions 10").unwrap();
    teams.run("ann", "topics delete ann").unwrap();
    teams.assert_refused(
        "joe",
        "topics create joe --partitions 15995",
        "limit of 16000 partitions",
    );
    teams.run("root", "topics undelete ann").unwrap();
}
