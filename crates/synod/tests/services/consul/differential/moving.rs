//! The steps for Consul in docs/guides/moving.md.

use std::process::Command;

use serde_json::json;
use synod_testkit::{succeed, synod};

use super::pair::{Pair, program};

#[test]
fn consul_is_checked_and_its_keys_move_in_both_directions() {
    let Some(pair) = Pair::start() else { return };
    let url = format!("consul://{}", pair.consul.http);
    assert!(!succeed(&["move", "check", &url]).contains("requests that failed"));
    for (from, to, key) in [(&pair.consul, &pair.synod, "a"), (&pair.synod, &pair.consul, "b")] {
        from.send("PUT", &format!("/v1/kv/{key}?flags=7"), "1");
        let script = "$0 kv export -http-addr=$1 | $0 kv import -http-addr=$2 -";
        let mut copy = Command::new("sh");
        copy.args(["-c", script]).arg(program()).args([&from.http, &to.http]);
        assert!(copy.output().unwrap().status.success());
        assert_eq!(to.read(&format!("/v1/kv/{key}"))[0]["Flags"], 7);
    }
    for node in ["one", "two"] {
        let service = json!({"Node": node, "Address": "127.0.0.1", "Service": {"Service": "web"}});
        pair.consul.send("PUT", "/v1/catalog/register", &service.to_string());
    }
    pair.consul.send("PUT", "/v1/session/create", "{}");
    let output = synod(&["move", "check", &url]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    for text in ["2 keys and 2 service instances", "on several nodes: web", "give them a TTL"] {
        assert!(String::from_utf8_lossy(&output.stdout).contains(text), "{output:?}");
    }
}
