//! A team's Redis in backups and in RDB files.

use std::process::Command;

use synod_testkit::clients::is_installed;
use synod_testkit::redis::talk;
use synod_testkit::{refused, succeed, synod};

use super::{EVICTION, Teams, USERS, fill};

fn with_keys() -> Teams {
    let teams = Teams::start(1);
    for user in USERS {
        talk(&mut teams.client(user, 0), &format!("SET key-of-{user} 1 -> OK"));
    }
    teams
}

fn back_up(teams: &Teams) -> String {
    let location = teams.nodes.folder().join("backups").display().to_string();
    teams.run(&["backups", "create", &location]);
    location
}

#[test]
fn restored_keys_are_those_of_the_urls_team_unless_another_is_named() {
    let teams = with_keys();
    let location = back_up(&teams);
    for user in USERS {
        let mut client = teams.client(user, 0);
        talk(&mut client, "FLUSHALL -> OK");
        succeed(&["backups", "restore", &location, "--redis", &teams.url(user, 0)]);
        talk(&mut client, &format!("KEYS * -> key-of-{user}"));
    }
    teams.run(&["teams", "delete", "shop", "--yes"]);
    teams.create("heir", &[]);
    let restore = ["backups", "restore", &location, "--redis", &teams.url("heir", 0)];
    assert!(refused(&restore, 1).contains("Redis keys of the team heir"));
    let printed = succeed(&[&restore[..], &["--from-team", "shop"]].concat());
    assert!(printed.contains("team shop to the Redis of team heir"), "{printed}");
    talk(&mut teams.client("heir", 0), "KEYS * -> key-of-shop");
}

#[test]
fn a_teams_keys_replace_only_those_of_its_own_redis() {
    let teams = with_keys();
    let location = back_up(&teams);
    for user in USERS {
        let (mut client, url) = (teams.client(user, 0), teams.url(user, 0));
        talk(&mut client, "SET key-of-shop newer -> OK");
        let restore =
            ["backups", "restore", &location, "--redis", &url, "--from-team=shop", "--replace"];
        if user == "shop" {
            succeed(&restore);
            talk(&mut client, "GET key-of-shop -> 1");
        } else {
            assert!(refused(&restore, 2).contains("would overwrite"));
            talk(&mut client, "GET key-of-shop -> newer");
        }
    }
}

#[test]
fn a_restore_warns_if_it_has_made_redis_evict_keys() {
    let teams = with_keys();
    fill(&mut teams.client("shop", 0));
    let (location, url) = (back_up(&teams), teams.url("shop", 0));
    talk(&mut teams.client("shop", 0), &format!("FLUSHALL -> OK\n{EVICTION}"));
    let output = synod(&["backups", "restore", &location, "--redis", &url]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("has evicted"), "{output:?}");
}

#[test]
fn a_restored_cluster_has_each_teams_keys_and_settings() {
    let mut teams = with_keys();
    talk(&mut teams.client("shop", 0), EVICTION);
    let location = back_up(&teams);
    talk(&mut teams.client("shop", 0), "FLUSHALL -> OK");
    teams.nodes.kill(0);
    let node = &teams.nodes.nodes[0];
    std::fs::remove_dir_all(node.data()).unwrap();
    let (data, members) = (node.data().display().to_string(), format!("n1={}", node.peer()));
    succeed(&[
        "backups",
        "restore",
        &location,
        "--data",
        &data,
        "--name=n1",
        "--initial-cluster",
        &members,
    ]);
    teams.nodes.restart(0);
    for user in USERS {
        talk(&mut teams.client(user, 0), &format!("KEYS * -> key-of-{user}\nINCR n -> 1"));
    }
    talk(&mut teams.client("shop", 0), "CONFIG GET maxmemory -> maxmemory 204800");
}

#[test]
fn an_rdb_file_has_only_the_keys_of_the_logins_redis() {
    if !is_installed("redis-cli") {
        return;
    }
    let teams = with_keys();
    for user in USERS {
        let file = teams.nodes.folder().join(format!("{user}.rdb"));
        let mut command = Command::new("redis-cli");
        let output =
            command.args(["-u", &teams.url(user, 0), "--rdb"]).arg(&file).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let content = String::from_utf8_lossy(&std::fs::read(file).unwrap()).into_owned();
        let found = USERS.into_iter().filter(|own| content.contains(&format!("key-of-{own}")));
        assert_eq!(Vec::from_iter(found), [user]);
    }
}
