//! Imports and moves beside teams.

use std::fs;
use std::process::Command;

use synod_testkit::process::Process;
use synod_testkit::redis::{RealRedis, talk, text};
use synod_testkit::{refused, succeed, synod};

use super::{EVICTION, Teams, fill};

fn redis(settings: &[&str]) -> Option<RealRedis> {
    RealRedis::start(&[&["--repl-diskless-sync-delay", "0"], settings].concat())
}

fn move_command(teams: &Teams, step: &str, redis: &RealRedis) -> Command {
    let line = format!("move {step} redis://{} --to {}", redis.address(), teams.url("root", 0));
    synod(&Vec::from_iter(line.split(' ')))
}

fn start_move(teams: &Teams, step: &str, redis: &RealRedis) -> Process {
    let mut command = move_command(teams, step, redis);
    let mut process = Process::start("move", &mut command, teams.nodes.folder());
    process.wait_for_output(|output| output.contains("in sync"));
    process
}

const FINISH: &str = "finish --stop-writes --max-pause 20s --copy-users";

#[test]
fn the_rules_of_members_and_former_members_reach_no_other_redis() {
    let Some(old) = redis(&["--min-replicas-to-write", "1000000"]) else { return };
    let teams = Teams::start(1);
    teams.run_with_password(&["users", "create", "ann", "--role", "team:shop"]);
    let mut root = teams.client("root", 0);
    talk(&mut root, "ACL SETUSER blog >second -> OK\nACL SETUSER ann >second ~* -> OK");
    talk(&mut root, "ACL SETUSER app on >word ~app:* &app:* +@all -> OK\nSET salary 100 -> OK");
    teams.run(&["users", "alter", "ann", "--remove-role", "team:shop"]);
    talk(
        &mut root,
        "ACL GETUSER ann -> flags on team=shop passwords <...>
         ACL GETUSER shop -> flags on team=shop passwords  commands +@all keys ~* <...>
         ACL LIST -> <...> ~* &* +@all team=blog user root on ~* &* +@all user shop <...>",
    );
    let listed = text(&root.ask("ACL LIST")).replace(" user ", "\nuser ");
    let blog = listed.lines().find_map(|line| line.strip_prefix("user blog ")).unwrap();
    talk(&mut old.client(), &format!("ACL SETUSER blog {blog} -> ERR"));
    talk(&mut root, &format!("ACL SETUSER copy {blog} -> ERR"));

    let copier = start_move(&teams, "back", &old);
    assert!(copier.stderr().contains("teams stay in Synod"));
    let output = move_command(&teams, FINISH, &old).output().unwrap();
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && notes.contains("blog has rules for a team"), "{notes}");
    talk(&mut old.client(), "ACL USERS -> app default root");

    let (file, to) = (teams.nodes.folder().join("users.acl"), old.address());
    fs::write(&file, listed).unwrap();
    for source in [file.to_str().unwrap(), &teams.url("root", 0)] {
        let printed = succeed(&["import", "redis", "--users", source, "--to", &to]);
        assert_eq!(printed.trim(), "imported 1 user");
    }
}

#[test]
fn copied_users_do_not_replace_those_of_teams() {
    let Some(old) = redis(&[]) else { return };
    let teams = Teams::start(1);
    let (file, to) = (teams.nodes.folder().join("users.acl"), teams.url("root", 0));
    fs::write(&file, "user app on >old ~* &* +@all\nuser shop on >old ~* &* +@all").unwrap();
    let refusal = refused(&["import", "redis", "--users", file.to_str().unwrap(), "--to", &to], 1);
    assert!(refusal.contains("would replace: shop"), "{refusal}");
    talk(&mut teams.client("root", 0), "ACL USERS -> blog root shop");

    talk(&mut old.client(), "ACL SETUSER shop on >old ~* &* +@all -> OK");
    let _follower = start_move(&teams, "follow", &old);
    let output = move_command(&teams, FINISH, &old).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("would replace: shop"), "{output:?}");
    talk(&mut old.client(), "SET visits 1 -> OK");
    talk(&mut teams.client("shop", 0), "SET visits 1 -> OK");
}

#[test]
fn a_user_named_root_in_the_source_does_not_fail_the_finish_or_replace_synods() {
    let Some(old) = redis(&[]) else { return };
    let teams = Teams::start(1);
    for name in ["root", "app"] {
        talk(&mut old.client(), &format!("ACL SETUSER {name} on >old ~* &* +@all -> OK"));
    }
    let _follower = start_move(&teams, "follow", &old);
    let output = move_command(&teams, FINISH, &old).output().unwrap();
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && notes.contains("its own user root"), "{notes}");
    talk(&mut teams.client("root", 0), "ACL USERS -> app blog root shop");
}

#[test]
fn an_import_warns_if_it_has_made_the_target_evict_keys() {
    let teams = Teams::start(1);
    fill(&mut teams.client("root", 0));
    talk(&mut teams.client("shop", 0), EVICTION);
    let [source, target] = ["root", "shop"].map(|user| teams.url(user, 0));
    let output = synod(&["import", "redis", &source, "--to", &target]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("has evicted"), "{output:?}");
}

#[test]
fn an_import_copies_between_the_shared_redis_and_those_of_teams_on_one_node() {
    let teams = Teams::start(1);
    talk(&mut teams.client("root", 0), "SET visits 41 -> OK");
    for (from, to) in [("root", "shop"), ("shop", "blog")] {
        let [source, target] = [from, to].map(|user| teams.url(user, 0));
        succeed(&["import", "redis", &source, "--to", &target]);
        talk(&mut teams.client(to, 0), "GET visits -> 41");
        let refusal = refused(&["import", "redis", &source, "--to", &source], 2);
        assert!(refusal.contains("is also the target"), "{refusal}");
    }
}

#[test]
fn an_import_that_exceeds_the_quota_leaves_no_part_of_a_large_value() {
    let teams = Teams::start(1);
    teams.create("small", &["--quota", "1MiB"]);
    talk(&mut teams.client("root", 0), "SETRANGE large 4000000 x -> 4000001");
    let mut small = teams.client("small", 0);
    let [source, target] = ["root", "small"].map(|user| teams.url(user, 0));
    let output = synod(&["import", "redis", &source, "--to", &target]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("OOM"), "{output:?}");
    talk(&mut small, "DBSIZE -> 0");
}
