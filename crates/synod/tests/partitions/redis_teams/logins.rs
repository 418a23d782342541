//! Which Redis a connection uses when its login, its user or its team changes.

use synod_testkit::redis::{talk, text};
use synod_testkit::{TIMEOUT, wait_for};

use super::Teams;

#[test]
fn a_new_login_takes_nothing_along_into_the_other_redis() {
    let teams = Teams::start(1);
    let mut client = teams.client("shop", 0);
    talk(
        &mut client,
        "SET owner shop -> OK
         CLIENT SETNAME app -> OK
         WATCH owner -> OK
         AUTH blog wrong -> WRONGPASS
         GET owner -> shop
         HELLO 2 AUTH blog r -> <...> team blog
         CLIENT GETNAME -> app
         MULTI -> OK
         SET owner blog -> QUEUED
         EXEC -> NilArray
         GET owner -> Nil
         AUTH root r -> OK
         SET owner root NX -> OK
         AUTH shop r -> OK
         GET owner -> shop
         RESET -> RESET
         GET owner -> NOAUTH",
    );
    for line in ["SUBSCRIBE news -> subscribe news 1", "CLIENT TRACKING ON -> OK", "MONITOR -> OK"]
    {
        let mut listener = teams.client("shop", 0);
        talk(&mut listener, &format!("HELLO 3 -> Map(<...>)\n{line}\nAUTH blog r -> OK"));
        assert!(listener.try_receive().is_err(), "{line}");
    }
}

#[test]
fn a_members_rules_apply_in_the_teams_redis_and_never_reach_the_shared_one() {
    let teams = Teams::start(1);
    teams.run_with_password(&["users", "create", "ann", "--role", "team:shop"]);
    let [mut shop, mut ann, mut root] = ["shop", "ann", "root"].map(|user| teams.client(user, 0));
    talk(&mut shop, "MSET cart:1 shop other shop -> OK");
    talk(&mut ann, "GET other -> shop");
    talk(&mut root, "SET cart:1 root -> OK\nACL SETUSER ann ~cart:* +@all -flushall -> OK");
    talk(&mut ann, "GET cart:1 -> shop\nGET other -> NOPERM\nFLUSHALL -> NOPERM");
    teams.run(&["users", "alter", "ann", "--remove-role", "team:shop"]);
    talk(&mut ann, "GET cart:1 -> NOAUTH");
    talk(&mut ann, "AUTH ann r -> OK\nGET cart:1 -> NOPERM\nFLUSHDB -> NOPERM");
    talk(
        &mut root,
        "ACL SETUSER ann +flushall -> ERR\nACL SETUSER ann reset on >new ~cart:* +get -> OK",
    );
    talk(&mut ann, "AUTH ann new -> OK\nGET cart:1 -> root");
}

#[test]
fn a_members_rules_start_from_full_access_and_grant_no_key_of_the_store() {
    let teams = Teams::start(1);
    let [mut shop, mut root] = ["shop", "root"].map(|user| teams.client(user, 0));
    talk(&mut root, "ACL SETUSER shop -flushall -> OK");
    talk(&mut shop, "SET a 1 -> OK\nFLUSHALL -> NOPERM");
    talk(&mut root, "ACL SETUSER blog ~* &* +@all -> OK");
    assert!(!teams.run(&["roles", "describe", "redis:blog"]).contains("synod/redis/"));
    teams.run(&["teams", "delete", "shop", "--yes"]);
    assert!(!teams.run(&["roles", "list"]).contains("redis:shop"));
}

#[test]
fn the_next_team_of_a_name_inherits_nothing_on_any_node() {
    let teams = Teams::start(3);
    let mut old = [0, 1, 2].map(|node| teams.client("shop", node));
    for client in &mut old {
        talk(
            client,
            "CONFIG SET slowlog-log-slower-than 0 maxmemory 1gb -> OK\nSET secret 1 -> OK",
        );
    }
    let mut subscriber = teams.client("shop", 1);
    talk(&mut subscriber, "SUBSCRIBE news -> subscribe news 1");
    teams.run(&["teams", "delete", "shop", "--yes"]);
    assert!(subscriber.try_receive().is_err());
    teams.create("shop", &[]);
    for (node, old) in old.iter_mut().enumerate() {
        wait_for("the end of the old login", TIMEOUT, || {
            text(&old.ask("PING")).starts_with("NOAUTH").then_some(())
        });
        let mut new = teams.client("shop", node);
        assert_eq!(text(&new.ask("EXISTS secret")), "0");
        talk(&mut new, &format!("INCR n -> {}\nCONFIG GET maxmemory -> maxmemory 0", node + 1));
        let slow = text(&new.ask("SLOWLOG GET -1"));
        assert!(!slow.contains("SET secret"), "{slow}");
        assert_eq!(new.info("connected_clients"), 1.0);
    }
}
