//! Synod beside a real Consul: the same requests must give the same results, except for the
//! differences that `docs/reference/consul.md` lists.
//!
//! `pair.rs` starts both servers. `script.rs` runs the `.txt` files and describes their format.

mod checks;
mod commands;
mod moving;
mod pair;
mod script;

use serde_json::{Value, json};
use synod_testkit::{TIMEOUT, wait_for};

use pair::Pair;

#[test]
fn services_and_checks_of_the_agent_are_as_in_consul() {
    let Some(pair) = Pair::start() else { return };
    script::run(&pair, include_str!("agent.txt"));
}

#[test]
fn the_catalog_is_as_in_consul() {
    let Some(pair) = Pair::start() else { return };
    script::run(&pair, include_str!("catalog.txt"));
}

#[test]
fn malformed_registrations_that_consul_accepts_are_accepted() {
    let Some(pair) = Pair::start() else { return };
    script::run(&pair, include_str!("malformed.txt"));
    for server in pair.both() {
        wait_for("the first of two probes", TIMEOUT, || {
            (server.read("health/checks/both")[0]["Type"] == "http").then_some(())
        });
    }
    // Everything but Consul's HTTP API uses the host.
    let targets = pair.synod.read("/synod/v1/prometheus").to_string();
    for target in ["127.0.0.7:5000", "127.0.0.7:80", "[::1]:80", "address.invalid:80"] {
        assert!(targets.contains(&format!("[{target:?}]")), "{target}: {targets}");
    }
    let check = json!({"HTTP": "127.0.0.1/health", "Interval": "100ms", "Status": "passing"});
    let service = json!({"Name": "typo", "Check": check}).to_string();
    pair.synod.send("PUT", "agent/service/register", &service);
    let failed: Value = wait_for("the check to fail", TIMEOUT, || {
        Some(pair.synod.read("health/checks/typo")[0].take())
            .filter(|own| own["Status"] == "critical")
    });
    assert!(failed["Output"].to_string().contains("http://"), "{failed}");
}

#[test]
fn keys_sessions_and_transactions_are_as_in_consul() {
    let Some(pair) = Pair::start() else { return };
    script::run(&pair, include_str!("keys.txt"));
}

#[test]
fn dns_records_are_as_in_consul() {
    let Some(pair) = Pair::start().filter(|_| super::agent::has("dig")) else { return };
    for number in 1..=200 {
        let (id, address) = (number.to_string(), format!("127.0.1.{number}"));
        let service = json!({"Service": "big", "ID": id, "Address": address, "Port": 80});
        let entry = json!({"Node": "big", "Address": "127.0.0.7", "Service": service});
        for server in pair.both() {
            assert_eq!(server.send("PUT", "catalog/register", &entry.to_string()).status, 200);
        }
    }
    script::run(&pair, include_str!("dns.txt"));
}
