//! What even wide rights do not allow.

use serde_json::json;
use synod_base::secret_tables::SECRET_TABLES;

use super::teams::Teams;

const DENIED: &str = "permission denied";

#[test]
fn a_right_on_all_keys_does_not_reach_the_state_of_the_nodes() {
    let teams = Teams::start(&[]);
    teams.add_data();
    teams.run("root", "roles grant joe readwrite key '' --prefix").unwrap();
    let keys = "backup/last check-ids/a consul/alive/a consul/delays/a consul/locks/a \
                consul/sessions/a mesh/policy/root outbox/cursor/a repairs/a replaced/a \
                join-tokens/a replacing/a role-locks/a sites/name sql/owner tables/ann";
    for key in keys.split(' ') {
        teams.assert_refused("joe", &format!("put synod/{key} x"), DENIED);
        teams.assert_refused("joe", &format!("delete synod/{key}"), DENIED);
        teams
            .web("joe")
            .send("POST", &format!("/synod/v1/counters/synod/{key}x"), r#"{"add":1}"#)
            .is(403);
    }
    let write = |table: &str| {
        let txn = json!({"request_id": table, "write": [{"table": table, "put": 1, "value": "x"}]});
        teams.web("joe").send("POST", "/synod/v1/txn", &txn.to_string()).status
    };
    // This also creates `transactions:state`.
    assert_eq!(write("ann"), 200);
    let internal = [
        "transactions:state",
        "files:index",
        "files:chunks",
        "topics:coordinator",
        "topic:ann",
        "tasks:ann",
    ];
    for table in internal.into_iter().chain(SECRET_TABLES) {
        assert!(matches!(write(table), 400 | 403), "{table}");
        let reason = if table.contains(':') { "name must be" } else { DENIED };
        teams.assert_refused("joe", &format!("tables put {table} 1 x"), reason);
        teams.assert_refused("joe", &format!("tables export {table} --stale"), DENIED);
    }
}

#[test]
fn the_keys_of_applications_include_no_data_of_other_features() {
    let teams = Teams::start(&[]);
    teams.add_data();
    teams.run("root", "roles grant joe readwrite application-keys").unwrap();
    for key in ["/registry/a", "synod", "synod0", "z"] {
        teams.run("joe", &format!("put {key} x")).unwrap();
    }
    for line in ["tables get ann ann", "files get ann/ann -", "get synod/consul/kv/ann"] {
        teams.assert_refused("joe", line, DENIED);
    }
    teams.run("root", "roles revoke joe readwrite application-keys").unwrap();
    teams.assert_refused("joe", "get synod", DENIED);
    teams.assert_refused("joe", "get z", DENIED);
}

#[test]
fn an_author_of_routes_uses_only_the_secrets_that_were_granted() {
    let teams = Teams::start(&[]);
    teams.run("root", "roles grant joe readwrite key synod/gateway/ --prefix").unwrap();
    teams.run("root", "roles grant joe read gateway-secret joe").unwrap();
    let route = |service: &str, secret: &str| {
        format!(
            "[[route]]\nname = '{secret}'\nhost = '{secret}'\nservice = '{service}'
             request_headers.set.X-Token = '${{secret:{secret}}}'\n"
        )
    };
    let apply = |user: &str, text: &str| {
        std::fs::write(teams.cluster.folder().join("routes.toml"), text).unwrap();
        teams.run(user, "gateway apply routes.toml --force")
    };
    apply("root", &route("ann", "ann")).unwrap();
    apply("joe", &[route("ann", "ann"), route("joe", "joe")].concat()).unwrap();
    let redirected = route("joe", "ann");
    assert!(apply("joe", &redirected).unwrap_err().contains("gateway-secret"));
    let record = json!({"number": 9, "applied_at_ms": 0, "source": "", "text": redirected});
    for key in ["routes", "versions/00000000000000000001"] {
        let line = format!("put synod/gateway/{key} {}", record.to_string().replace(' ', ""));
        teams.assert_refused("joe", &line, DENIED);
    }
}
