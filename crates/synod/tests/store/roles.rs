//! `synod users`, `roles` and `auth`: a right that is granted by name is the one that the server checks.

use std::process::Stdio;

use serde_json::json;
use synod_testkit::cluster::Cluster;

use crate::grammar::Shell;

#[test]
fn a_right_covers_what_it_names_and_no_similar_name() {
    let shell = Shell(Cluster::start(1));
    shell.says("auth enable", 1, "synod users create root");
    shell.run("roles create app");
    for kind in ["table", "topic", "directory", "queue", "key"] {
        shell.run(&format!("roles grant app read {kind} shop"));
        shell.run(&format!("roles grant app write {kind} shop"));
    }
    shell.run("tables create shop");
    shell.run("tables create shop2");
    shell.says("users create root --new-password-stdin < r", 0, "synod auth enable");
    shell.run("users create ann --role app --new-password-stdin < \u{feff}a\r\n");
    shell.run("auth enable");
    assert_eq!(shell.json("auth status"), json!([{"enabled": true}]));

    for line in [
        "tables put shop 1 x",
        "topics produce shop < x",
        "topics consume shop",
        "files put - shop/f < x",
        "files list shop",
        "tasks submit shop x",
        "put shop x",
    ] {
        shell.run(&format!("--user ann:a {line}"));
        shell.says(&format!("--user ann:a {}", line.replace("shop", "shop2")), 1, "permission");
    }
    let right = json!({
        "role": "app", "access": "readwrite", "kind": "directory", "name": "shop", "prefix": false,
    });
    assert_eq!(shell.json("--user ann:a users describe ann")[0]["rights"][1], right);
    shell.says("--user ann:a roles grant app read table shop2", 1, "needs the root role");
    shell.says("users list", 1, "--user");

    shell.run("--user root:r roles revoke app write key shop");
    shell.says("--user ann:a put shop y", 1, "permission denied; this needs write on key shop");
    shell.run("--user root:r users alter ann --new-password-stdin < b");
    shell.says("--user ann:a get shop", 1, "authentication failed");
    shell.run("--user ann:b get shop");
    shell.run("--user root:r users create robot --no-password");
    shell.says("--user root:r users alter robot --new-password-stdin < b", 1, "--no-password");
    shell.run("--user root:r auth disable");
    shell.run("users alter ann --remove-role app --add-role root");
    assert_eq!(shell.json("users list")[0], json!({"name": "ann", "roles": ["root"]}));
}

#[test]
fn a_mistake_changes_nothing_and_a_revocation_says_what_remains() {
    let shell = Shell(Cluster::start(1));
    shell.says("users create ann", 2, "--new-password-stdin");
    shell.says("users create ann:secret", 2, "colon");
    shell.says("users create ann --new-password-stdin < \n", 2, "not empty");
    shell.says("users create ann --no-password --role typo", 1, "\"typo\" does not exist");
    assert_eq!(shell.json("users list"), json!([]));

    shell.run("roles create app");
    shell.run("roles grant app read topic shop --prefix");
    shell.says("roles revoke app read topic shop", 1, "was not granted");
    shell.says("roles revoke app write topic shop --prefix", 1, "was not granted");
    shell.run("roles grant app read topic shop-eu");
    shell.says("roles revoke app read topic shop-eu", 0, "still has read on topic shop --prefix");
    shell.run("roles revoke app readwrite topic shop --prefix");
    assert_eq!(shell.json("roles describe app"), json!([{"name": "app", "rights": []}]));
}

#[test]
fn concurrent_changes_of_one_right_all_take_effect() {
    let shell = &Shell(Cluster::start(1));
    shell.run("roles create app");
    let rights_after = |verb: &str| {
        let change = |access| {
            let mut command = synod_testkit::synod(&["roles", verb, "app", access, "table", "t"]);
            command.env("SYNOD_ENDPOINTS", shell.0.endpoints()).stdout(Stdio::null());
            command.spawn().unwrap()
        };
        for mut child in ["read", "write"].map(change) {
            assert!(child.wait().unwrap().success());
        }
        shell.json("roles describe app")[0]["rights"].clone()
    };
    for _ in 0..5 {
        assert_eq!(rights_after("grant")[0]["access"], "readwrite");
        assert_eq!(rights_after("revoke"), json!([]));
    }
}
