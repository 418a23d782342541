//! What one team does in its Redis, another neither sees nor feels.

use synod_testkit::redis::{Client, talk, text};
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, http, wait_for};

use super::{EVICTION, PASSWORD, Teams, USERS, fill, start_endless_script};

#[test]
fn keys_scripts_functions_and_settings_are_separate_and_outlast_a_node() {
    let mut teams = Teams::start(3);
    for (node, user) in USERS.into_iter().enumerate() {
        talk(&mut teams.client(user, node), &format!("SET owner {user} NX -> OK"));
    }
    let [mut shop, mut blog, mut root] = USERS.map(|user| teams.client(user, 1));
    let sha = text(&shop.call(&["SCRIPT", "LOAD", "return 1"]));
    let library = "#!lua name=own\nredis.register_function('f', function() return 7 end)";
    assert_eq!(text(&shop.call(&["FUNCTION", "LOAD", library])), "own");
    talk(&mut shop, &format!("{EVICTION}\nFCALL f 0 -> 7\nEVALSHA {sha} 0 -> 1\nFLUSHALL -> OK"));
    fill(&mut shop);
    assert!(shop.info("evicted_keys") > 10.0);
    teams.nodes.kill(0);
    talk(&mut shop, "EXISTS owner -> 0\nEXISTS page:19 -> 1");
    for (user, other) in [("blog", &mut blog), ("root", &mut root)] {
        talk(
            other,
            &format!(
                "GET owner -> {user}
                 KEYS * -> owner
                 EVALSHA {sha} 0 -> NOSCRIPT
                 FCALL f 0 -> ERR Function not found
                 CONFIG GET maxmemory -> maxmemory 0"
            ),
        );
        fill(other);
        talk(other, "DBSIZE -> 21");
    }
}

#[test]
fn an_endless_script_or_a_pause_holds_up_only_its_own_team() {
    let teams = Teams::start(1);
    let [mut shop, mut blog, mut root] = USERS.map(|user| teams.client(user, 0));
    let mut observer = teams.client("shop", 0);
    start_endless_script(&mut shop, &mut observer);
    for other in [&mut blog, &mut root] {
        talk(other, "PING -> PONG\nINCR n -> 1\nEVAL return(2) 0 -> 2\nSCRIPT KILL -> NOTBUSY");
    }
    talk(&mut observer, "GET n -> BUSY\nSCRIPT KILL -> OK");
    assert!(text(&shop.receive()).contains("killed"));
    talk(&mut shop, "CLIENT PAUSE 600000 -> OK");
    [&mut blog, &mut root].into_iter().for_each(|other| talk(other, "INCR n -> 2"));
}

/// Each listener's first message is the one that its own team sends last.
#[test]
fn messages_invalidations_and_monitors_stay_within_a_team() {
    let teams = Teams::start(1);
    let listener = |user: &str, lines: &str| {
        let mut client = teams.client(user, 0);
        talk(&mut client, lines);
        client
    };
    let tracking = "HELLO 3 -> Map(<...>)\nCLIENT TRACKING ON BCAST -> OK";
    let mut all = USERS.map(|user| {
        ["PSUBSCRIBE * -> psubscribe * 1", tracking, "MONITOR -> OK"]
            .map(|lines| listener(user, lines))
    });
    let mut writers = Vec::new();
    for (user, [subscriber, tracker, monitor]) in USERS.into_iter().zip(&mut all) {
        let mut writer = teams.nodes.client(0);
        talk(&mut writer, &format!("AUTH {user} {PASSWORD} -> OK\nSET {user} 1 -> OK"));
        talk(&mut writer, &format!("PUBLISH news {user} -> 1\nPUBSUB NUMPAT -> 1"));
        assert_eq!(text(&subscriber.receive()), format!("pmessage * news {user}"));
        assert_eq!(text(&tracker.receive()), format!("invalidate {user}"));
        assert!(text(&monitor.receive()).ends_with(&format!(r#""SET" "{user}" "1""#)));
        writers.push(writer);
    }
    talk(&mut writers[0], "PUBLISH news last -> 1\nSET last 1 -> OK");
    assert_eq!(text(&all[0][0].receive()), "pmessage * news last");
    assert_eq!(text(&all[0][1].receive()), "invalidate last");
}

#[test]
fn clients_statistics_and_the_slow_log_are_a_teams_own() {
    let teams = Teams::start(1);
    let [mut shop, mut blog, mut root] = USERS.map(|user| teams.client(user, 0));
    let (id, mut waiter) = (text(&shop.ask("CLIENT ID")), teams.client("shop", 0));
    let waiter_id = text(&waiter.ask("CLIENT ID"));
    waiter.send(&["BLPOP", "jobs", "0"]);
    wait_for("the wait", TIMEOUT, || (shop.info("blocked_clients") == 1.0).then_some(()));
    talk(&mut shop, "CONFIG SET slowlog-log-slower-than 0 -> OK\nHSET secret a 1 -> 1");
    for (user, other) in [("blog", &mut blog), ("root", &mut root)] {
        let list = text(&other.ask("CLIENT LIST"));
        assert!(list.lines().count() == 1 && list.contains(&format!("user={user}")), "{list}");
        talk(
            other,
            &format!(
                "CLIENT KILL ID {id} -> 0
                 CLIENT KILL USER shop -> 0
                 CLIENT UNBLOCK {waiter_id} -> 0
                 CLIENT TRACKING ON REDIRECT {id} -> ERR
                 RPUSH jobs {user} -> 1
                 CONFIG GET slowlog-log-slower-than -> slowlog-log-slower-than 10000"
            ),
        );
        assert!(!text(&other.ask("SLOWLOG GET -1")).contains("secret"));
        assert!(!text(&other.ask("INFO all")).contains("cmdstat_hset"));
        assert_eq!([other.info("connected_clients"), other.info("blocked_clients")], [1.0, 0.0]);
    }
    assert!(text(&shop.ask("SLOWLOG GET -1")).contains("secret"));
    assert!(text(&shop.ask("INFO all")).contains("cmdstat_hset"));
    let (_, metrics) = http::get(&teams.nodes.nodes[0].client(), "/metrics").unwrap();
    assert!(metrics.contains("synod_redis_connections 4\n"), "{metrics}");
    talk(&mut shop, "RPUSH jobs shop -> 1");
    assert_eq!(text(&waiter.receive()), "jobs shop");
}

#[test]
fn the_console_shows_each_user_the_keys_of_its_own_redis() {
    let teams = Teams::start(1);
    for user in USERS {
        talk(&mut teams.client(user, 0), &format!("SET key-of-{user} 1 -> OK"));
    }
    for user in USERS {
        let web = WebClient::at(&teams.nodes.nodes[0].client());
        let page = web.logged_in(&format!("{user}:{PASSWORD}")).get("/console/redis").is(200);
        let shown = USERS.into_iter().filter(|own| page.html.contains(&format!("key-of-{own}")));
        assert_eq!(Vec::from_iter(shown), [user]);
    }
}

#[test]
fn a_team_at_its_quota_can_delete_but_not_add() {
    let teams = Teams::start(1);
    teams.create("small", &["--quota", "1MiB"]);
    let (mut small, page) = (teams.client("small", 0), "p".repeat(50_000));
    let set = |client: &mut Client, key: &str| text(&client.call(&["SET", key, &page]));
    let mut count = 0;
    let refusal = wait_for("the quota", TIMEOUT, || {
        count += 1;
        Some(set(&mut small, &format!("page:{count}"))).filter(|reply| reply != "OK")
    });
    assert!(refusal.starts_with("OOM the team's quota") && count > 15, "{count}: {refusal}");
    assert!(small.info("used_memory") < 2e6);
    talk(
        &mut small,
        &format!(
            "EVAL return(redis.call('set','a',ARGV[1])) 0 {page} -> OOM
             SCRIPT LOAD return'{page}' -> OOM
             MULTI -> OK
             SET a {page} -> QUEUED
             EXEC -> <...>OOM the team's quota<...>
             EVAL return(redis.call('del','page:1')) 0 -> 1
             STRLEN page:2 -> 50000"
        ),
    );
    for number in 0..40 {
        small.call(&["EVAL", &format!("return {number} --{page}"), "0"]);
    }
    assert!(small.info("used_memory") < 2e6);
    fill(&mut teams.client("shop", 0));
    talk(&mut small, "FLUSHALL -> OK");
    wait_for("room", TIMEOUT, || (set(&mut small, "again") == "OK").then_some(()));
}

#[test]
fn a_team_has_no_sites_no_live_moves_and_no_file_on_the_node() {
    let teams = Teams::start(1);
    let mut shop = teams.client("shop", 0);
    for line in [
        "SYNOD.MOVE BEGIN old:6379",
        "SYNOD.MOVE STATUS",
        "SYNOD.MOVE FREEZE",
        "SYNOD.APPLY 1 2 3 4 5 6",
        "SYNOD.SEEN",
        "SYNOD.SYNC 1 1",
        "SYNOD.AWAIT 1-1 1",
        "SAVE",
        "BGSAVE",
    ] {
        talk(&mut shop, &format!("{line} -> ERR a team's Redis"));
    }
    talk(&mut teams.client("root", 0), "SET a 1 -> OK\nSAVE -> OK");
    talk(&mut shop, "SET a 1 -> OK\nLASTSAVE -> 0\nACL LIST -> NOPERM");
}
