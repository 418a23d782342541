//! Only root changes the SQL shard map and the sites' records.

use serde_json::{Value, json};
use synod_testkit::cluster::Cluster;
use synod_testkit::web_client::WebClient;

fn post(web: &WebClient, path: &str, body: &Value) -> u16 {
    web.send("POST", &format!("/v3/{path}"), &body.to_string()).status
}

#[test]
fn write_permission_on_all_keys_is_not_enough() {
    let cluster = Cluster::start(1);
    let web = WebClient::at(&cluster.endpoints());
    let all = json!({ "permType": "READWRITE", "key": "AA==", "range_end": "AA==" });
    for (path, body) in [
        ("lease/grant", json!({ "ID": 7, "TTL": 600 })),
        ("auth/user/add", json!({ "name": "root", "password": "r" })),
        ("auth/user/add", json!({ "name": "ann", "password": "a" })),
        ("auth/role/add", json!({ "name": "all" })),
        ("auth/role/grant", json!({ "name": "all", "perm": all })),
        ("auth/user/grant", json!({ "user": "root", "role": "root" })),
        ("auth/user/grant", json!({ "user": "ann", "role": "all" })),
        ("auth/enable", json!({})),
    ] {
        assert_eq!(post(&web, path, &body), 200, "{path}");
    }
    let (root, ann) = (web.logged_in("root:r"), web.logged_in("ann:a"));
    for (name, key) in
        [("synod/sql/x", "c3lub2Qvc3FsL3g="), ("synod/sites/x", "c3lub2Qvc2l0ZXMveA==")]
    {
        assert_eq!(post(&root, "kv/put", &json!({ "key": key, "lease": 7 })), 200);
        let inner = json!({ "failure": [{ "request_put": { "key": key } }] });
        for (path, body) in [
            ("kv/put", json!({ "key": key })),
            ("kv/deleterange", json!({ "key": key })),
            // From `synod/s` to `synod/t`.
            ("kv/deleterange", json!({ "key": "c3lub2Qvcw==", "range_end": "c3lub2QvdA==" })),
            ("kv/txn", json!({ "success": [{ "request_txn": inner }] })),
            ("lease/revoke", json!({ "ID": 7 })),
            ("lock/unlock", json!({ "key": key })),
        ] {
            assert_eq!(post(&ann, path, &body), 403, "{path} {body}");
        }
        ann.send("POST", &format!("/synod/v1/locks/{name}"), "").is(403);
        assert_eq!(
            post(&ann, "kv/deleterange", &json!({ "key": "AA==", "range_end": "AA==" })),
            200
        );
        ann.send("POST", "/v3/kv/range", &json!({ "key": key }).to_string()).assert_contains(key);
    }
}
