//! How Redis's clients get in: ports, addresses, TLS, users and their rights.

use std::collections::BTreeSet;
use std::process::Command;

use synod_resp::Reply;
use synod_testkit::certificates::Authority;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::redis::{Client, Nodes, RealRedis, talk, text};
use synod_testkit::{TIMEOUT, http, leave_out, refused, succeed, synod, wait_for};
use tempfile::TempDir;

/// Through etcd's API, as the operator does.
pub(super) fn ask_for_users(nodes: &Nodes) -> Client {
    let mut root = nodes.client(0);
    talk(&mut root, "ACL SETUSER root on >r +@all -> OK");
    for (path, body) in [("user/grant", r#"{"user":"root","role":"root"}"#), ("enable", "{}")] {
        let answer =
            http::send(&nodes.nodes[0].client(), "POST", &format!("/v3/auth/{path}"), body);
        assert_eq!(answer.unwrap().0, 200);
    }
    talk(&mut root, "GET a -> NOAUTH\nAUTH root r -> OK");
    root
}

#[test]
fn up_opens_a_port_for_each_node_and_the_first_map_names_them_all() {
    let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(25));
    let up = |nodes: &str, first: u16| {
        let mut up = synod(&["up", "--nodes", nodes, "--consul-port", "0", "--dns-port", "0"]);
        up.args(["--kafka-port", "0", "--mysql-port", "0", "--s3-port", "0"]);
        up.args(["--data", nodes, "--client-port", &ports.number(first).to_string()]);
        up.args(["--redis-port", &ports.number(2).to_string()]);
        Process::start("up", up.current_dir(folder.path()), folder.path())
    };
    let mut three = up("3", 0);
    three.wait_for_output(|printed| printed.matches("Redis's protocol at").count() == 3);
    assert_eq!(succeed(&["get", "synod/", "--prefix", "--endpoints", &ports.address(0)]), "");
    let mut client = Client::connect(ports.number(12));
    let map = text(&client.ask("CLUSTER SLOTS"));
    for place in [2, 12, 22] {
        assert!(map.contains(&format!("127.0.0.1 {}", ports.number(place))), "{map}");
    }
    let (_, metrics) = http::get(&ports.address(10), "/metrics").unwrap();
    assert!(metrics.contains("synod_redis_connections 1\n"));
    up("1", 23).wait_for_output(|printed| printed.contains("Redis's protocol not at"));
    assert!(three.interrupt().success());
}

#[test]
fn addresses_beyond_loopback_must_be_asked_for() {
    let folder = TempDir::new().unwrap();
    let (file, data) = (folder.path().join("n1.toml"), folder.path().join("data"));
    for (setting, reason) in [
        ("listen_redis = ['0.0.0.0:0']", "does not use TLS"),
        ("listen_redis = ['redis://0.0.0.0:0']\nauto_tls = true", "does not use TLS"),
        ("listen_redis = ['rediss://127.0.0.1:0']", "certificate"),
        ("advertise_redis = 'localhost'", "host:port"),
    ] {
        let own = "listen_client = ['127.0.0.1:0']\nlisten_peer = ['127.0.0.1:0']";
        std::fs::write(&file, format!("data = {data:?}\n{own}\n{setting}")).unwrap();
        let printed = refused(&["server", "--config", file.to_str().unwrap()], 2);
        assert!(printed.contains(reason), "{printed}");
    }
}

#[test]
fn clients_and_operators_are_told_the_same_slots() {
    let nodes = Nodes::start_with(1, &["--advertise-redis", "cache.invalid:7"]);
    let at = nodes.endpoints();
    nodes.create_table(4);
    talk(&mut nodes.client(0), "CLUSTER SLOTS -> 0 16383 cache.invalid 7 <...>");
    let printed = succeed(&["locate", "redis", "foo", "--endpoints", &at]);
    assert!(printed.contains("2, by slot: 12182, among the slots 8192 to 12287"), "{printed}");
    let (_, printed) = http::get(&at, "/synod/v1/tables/redis/locate/foo").unwrap();
    assert!(printed.contains(r#""slot":12182"#) && printed.contains("[8192,12287]"), "{printed}");
}

#[test]
fn without_users_it_is_a_redis_without_a_password() {
    talk(
        &mut Nodes::start(1).client(0),
        "AUTH x -> ERR AUTH <password> called without any password
         AUTH ann x -> WRONGPASS
         AUTH default x -> OK
         ACL WHOAMI -> default
         ACL LIST -> user default on nopass ~* &* +@all
         ACL DELUSER default -> ERR
         SET a 1 -> OK",
    );
}

#[test]
fn rules_apply_from_the_login_on_although_authentication_is_disabled() {
    let nodes = Nodes::start(1);
    let (open, user) = (&mut nodes.client(0), &mut nodes.client(0));
    talk(
        open,
        "MSET cart:1 x secret 42 -> OK
         ACL SETUSER report on >r ~* +@read -> OK
         ACL SETUSER shop on >s ~cart:* &cart:* +@all -@admin -del -client|setname -> OK
         ACL SETUSER report &news -> ERR Error in ACL SETUSER",
    );
    talk(
        user,
        "AUTH report r -> OK
         GET secret -> 42
         FLUSHALL -> NOPERM
         SYNOD.ADD seats 1 -> NOPERM
         ACL SETUSER report +@all -> NOPERM
         AUTH shop s -> OK
         GET secret -> NOPERM
         PUBLISH cart:news x -> 0
         SUBSCRIBE secret -> NOPERM
         CLIENT GETNAME -> Nil
         CLIENT SETNAME a -> NOPERM
         EVAL return(redis.call('del','cart:1')) 0 -> NOPERM
         EVAL return(redis.acl_check_cmd('get','cart:1')) 0 -> 1
         EVAL return(redis.acl_check_cmd('get','secret')) 0 -> Nil
         MULTI -> OK
         SET cart:1 y -> QUEUED
         SET secret 0 -> NOPERM
         EXEC -> EXECABORT",
    );
    talk(open, "ACL DELUSER shop -> 1\nCONFIG SET requirepass x -> ERR");
    talk(user, "GET cart:1 -> NOAUTH\nRESET -> RESET\nMGET cart:1 secret -> x 42");
}

#[test]
fn a_user_has_its_keys_and_no_others_and_changes_reach_open_connections() {
    let nodes = Nodes::start(1);
    let (root, ann) = (&mut ask_for_users(&nodes), &mut nodes.client(0));
    talk(root, "ACL SETUSER ann on >a ~cart:* %R~price %W~log +@all -> OK\nSET secret 42 -> OK");
    talk(
        ann,
        "SYNOD.ID -> NOAUTH
         AUTH ann a -> OK
         AUTH root a -> WRONGPASS
         ACL WHOAMI -> ann
         SET cart:1 x -> OK
         GET price -> Nil
         SET price 1 -> NOPERM
         APPEND log x -> 1
         GET log -> NOPERM
         GET secret -> NOPERM
         FLUSHALL -> NOPERM
         PUBLISH cart:news x -> 0
         PUBLISH price x -> NOPERM
         SUBSCRIBE secret -> NOPERM
         EVAL return(redis.call('get','cart:1')) 0 -> x
         SYNOD.LOCK door 5 -> NOPERM
         SYNOD.ADD seats 1 -> NOPERM
         SYNOD.SUBMIT mails x -> NOPERM
         ACL LIST -> NOPERM
         ACL SETUSER ann allkeys -> NOPERM",
    );
    for call in ["'get','secret'", "'set','secret',1"] {
        let reply = ann.ask(&format!("EVAL return(redis.call({call})) 0"));
        assert!(matches!(reply, Reply::Error(_)), "{reply:?}");
    }
    talk(root, "ACL SETUSER ann resetkeys ~secret -> OK");
    talk(ann, "GET secret -> 42\nGET cart:1 -> NOPERM");
    talk(root, "ACL SETUSER ann resetpass >b -> OK");
    talk(ann, "GET secret -> NOAUTH\nAUTH ann a -> WRONGPASS\nAUTH ann b -> OK");
    talk(root, "ACL DELUSER ann ann nobody -> 1\nACL SETUSER ann on >b +@all -> OK");
    talk(ann, "GET secret -> NOAUTH\nAUTH ann b -> OK\nGET secret -> NOPERM");
    talk(root, "ACL SETUSER default on >d allkeys allchannels +@all -> OK");
    talk(ann, "RESET -> RESET\nGET secret -> NOAUTH\nAUTH d -> OK\nGET secret -> 42");
}

#[test]
fn a_command_with_an_invalid_rule_changes_nothing() {
    let nodes = Nodes::start(1);
    let root = &mut ask_for_users(&nodes);
    for _ in 0..2 {
        talk(root, r"ACL SETUSER ann on >a %R~a* %W~a* %R~b\* +@all -> OK");
    }
    let rules = "<other #abc +nosuch -@nosuch db=x (on) x";
    for rule in rules.split(' ') {
        talk(root, &format!("ACL SETUSER ann ~more {rule} -> ERR Error in ACL SETUSER"));
    }
    talk(
        root,
        r"ACL SETUSER root -get -> ERR
          ACL SETUSER root off -> ERR
          ACL SETUSER bob on >b ~* +nosuch -> ERR
          ACL SETUSER root resetkeys -> ERR
          ACL DELUSER ann root -> ERR
          ACL USERS -> ann root
          ACL GETUSER bob -> Nil
          ACL GETUSER ann -> flags on passwords  commands +@all keys ~a* %R~b\* channels &a* <...>
          ACL LIST -> user ann on ~a* %R~b\* resetchannels &a* %R&b\* +@all user root on ~* &* +@all",
    );
}

#[test]
fn a_node_that_has_missed_that_users_are_asked_for_lets_nobody_in() {
    let mut nodes = Nodes::start(3);
    nodes.kill(2);
    let mut first = nodes.client(0);
    wait_for("a leader", TIMEOUT, || (text(&first.ask("ACL USERS")) == "default").then_some(()));
    ask_for_users(&nodes);
    nodes.kill(0);
    nodes.kill(1);
    nodes.nodes[2].start();
    let mut early = wait_for("the port", TIMEOUT, || Client::try_connect(nodes.port(2)).ok());
    talk(&mut early, "GET a -> LOADING");
    nodes.restart(0);
    nodes.nodes[2].wait_ready();
    talk(&mut nodes.client(2), "GET a -> NOAUTH");
}

#[test]
fn redis_cli_speaks_tls_and_is_who_its_certificate_says() {
    if Command::new("redis-cli").arg("--version").output().is_err() {
        return leave_out("redis-cli (`.ci/install redis`)", "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority", folder.path());
    let (own, ann) = (authority.sign("server", &["127.0.0.1"]), authority.sign("ann", &[]));
    let tls = ["--cert", &own.certificate, "--key", &own.key, "--client-ca", &authority.file];
    let nodes = Nodes::start_with(1, &tls);
    let certified = ["--cacert", &authority.file, "--cert", &ann.certificate, "--key", &ann.key];
    let cli = |files: &[&str], line: &str| {
        let mut cli = Command::new("redis-cli");
        cli.args(["--tls", "-h", "127.0.0.1", "-p", &nodes.port(0).to_string()]).args(files);
        String::from_utf8(cli.args(line.split(' ')).output().unwrap().stdout).unwrap()
    };
    assert_eq!(cli(&certified, "MSET b 1 c 2"), "OK\n");
    assert_eq!(cli(&certified[..2], "GET b"), "");
    // More than TLS holds back at once.
    assert_eq!(cli(&certified, "SETRANGE large 499999 x"), "500000\n");
    assert_eq!(cli(&certified, "GET large").len(), 500_001);

    let Some(etcdctl) = Etcdctl::find(&format!("https://{}", nodes.endpoints())) else { return };
    for line in [
        "user add root:r",
        "user grant-role root root",
        "user add ann --no-password",
        "role add some",
        "role grant-permission some read synod/redis/a synod/redis/c",
        "user grant-role ann some",
        "auth enable",
    ] {
        etcdctl.run(&Vec::from_iter(certified.into_iter().chain(line.split(' '))));
    }
    assert_eq!(cli(&certified, "ACL WHOAMI"), "ann\n");
    assert_eq!(cli(&certified, "GET b"), "1\n");
    assert!(cli(&certified, "GET c").starts_with("NOPERM"));
    assert!(cli(&certified, "--user root --pass r ACL LIST").starts_with("user ann on %R~[a,c) "));
}

#[test]
fn command_rules_apply_in_order_and_also_in_scripts_and_transactions() {
    let nodes = Nodes::start(1);
    let (root, shop) = (&mut ask_for_users(&nodes), &mut nodes.client(0));
    talk(root, "ACL SETUSER shop on >s ~* +@all -@dangerous +config|get -del -> OK");
    talk(
        shop,
        "AUTH shop s -> OK
         SET a 1 -> OK
         FLUSHALL -> NOPERM
         CONFIG GET maxmemory -> maxmemory 0
         CONFIG SET maxmemory 1 -> NOPERM
         EVAL return(redis.call('flushall')) 0 -> NOPERM
         EVAL return(redis.pcall('DEL','a')) 0 -> NOPERM
         MULTI -> OK
         SET a 2 -> QUEUED",
    );
    talk(
        root,
        "ACL SETUSER shop -@write +incr -> OK
         ACL SETUSER shop resetkeys ~a* -> OK
         ACL GETUSER shop -> flags on passwords  commands +@all -@dangerous +config|get \
            -del -@write +incr keys ~a* <...>
         ACL SETUSER idle on >i ~* -> OK",
    );
    talk(
        shop,
        "EXEC -> NOPERM No permissions to run command 'set'
         INCR a -> 2
         CLIENT TRACKING ON BCAST -> NOPERM
         CLIENT TRACKING ON BCAST PREFIX a -> OK
         SCRIPT KILL -> NOPERM
         AUTH idle i -> OK
         GET a -> NOPERM",
    );
    talk(root, "ACL SETUSER idle allcommands -> OK");
    talk(shop, "DEL a -> 1");
}

#[test]
fn a_user_who_may_not_flush_cannot_erase_or_freeze_the_keys_with_a_move() {
    let nodes = Nodes::start(1);
    let (root, shop) = (&mut ask_for_users(&nodes), &mut nodes.client(0));
    for rules in ["+@read +@write -flushdb", "+@all -flushall", "+@all -@dangerous"] {
        talk(root, &format!("ACL SETUSER shop reset on >s ~* {rules} -> OK"));
        talk(
            shop,
            "AUTH shop s -> OK
             SET a 1 -> OK
             SYNOD.MOVE FREEZE -> NOPERM
             SYNOD.MOVE BEGIN old REPLACE -> NOPERM
             SYNOD.APPLY 1 name a b 0 x -> NOPERM
             INCR a -> 2",
        );
    }
    talk(root, "ACL SETUSER shop +synod.move -> OK");
    talk(shop, "SYNOD.MOVE FREEZE -> OK\nINCR a -> READONLY");
}

#[test]
fn the_commands_that_redis_has_too_are_in_the_same_categories() {
    let Some(redis) = RealRedis::start(&[]) else { return };
    let nodes = Nodes::start(1);
    let mut clients = [nodes.client(0), redis.client()];
    let mut ask = |line: &str| {
        let names = |own: &mut Client| text(&own.ask(line)).split(' ').map(String::from).collect();
        clients.each_mut().map::<_, BTreeSet<_>>(names)
    };
    let ([ours, theirs], [categories, expected]) = (ask("COMMAND LIST"), ask("ACL CAT"));
    let mut common = &ours & &theirs;
    // It has been in `@blocking` only since Redis 7.2.
    common.remove("wait");
    assert!(common.contains("config|get") && common.len() > 250, "{common:?}");
    assert_eq!(categories, expected);
    for category in categories {
        let [ours, theirs] = ask(&format!("ACL CAT {category}"));
        assert_eq!(&(&ours ^ &theirs) & &common, BTreeSet::new(), "{category}");
    }
}
