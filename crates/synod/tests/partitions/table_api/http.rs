//! What `docs/reference/http.md` says of tables.

use serde_json::json;
use synod::tables::{ASK_PATH, Tables};

use super::retrying::{call, done, fill, start};
use synod_testkit::web_client::WebClient;

#[tokio::test]
async fn a_table_is_made_written_split_scanned_and_removed() {
    let (cluster, tables) = start(1);
    let web_client = WebClient::at(&cluster.endpoints());
    let done = |request: &str| done(&web_client, request);
    assert_eq!(done("GET"), json!({ "tables": [] }));
    assert_eq!(done(r#"PUT /t {"scheme":"range","split_rate":9000}"#)["settled"], true);
    assert_eq!(done("GET")["tables"][0]["split_rate"], 9000);
    fill(&tables, "t", 0..30).await;
    assert_eq!(done(r#"POST /t/split {"at":10}"#)["map"][0]["to"], "10");
    let place = json!({ "partition": 1, "group": 3, "nodes": ["n1"], "from": "10", "to": null });
    assert_eq!(done("GET /t/locate/12"), place);
    let (mut keys, mut next) = (Vec::new(), json!("5"));
    while let Some(from) = next.as_str() {
        let page = done(&format!("GET /t/rows?from={from}&to=21&limit=4"));
        keys.extend(page["rows"].as_array().unwrap().iter().map(|row| row["key"].clone()));
        next = page["next"].clone();
    }
    assert_eq!(keys, Vec::from_iter((5..21).map(|id| id.to_string())));
    done(r#"PUT /t/rows/a/%C3%A9%20+ {"value":{"base64":"/wA="}}"#);
    assert_eq!(tables.get_row("t", "a/é +").await, Ok(Some(vec![255, 0].into())));
    let row = json!({ "key": "a/é +", "value": { "base64": "/wA=" } });
    assert_eq!(done("GET /t/rows?from=a/%C3%A9+%2B")["rows"], json!([row]));
    for (exists, value, status) in [(true, "1", 200), (false, "new", 404)] {
        let txn = json!({
            "when": [{ "key": 2, "value": "2" }, { "key": "x", "exists": exists }],
            "get": ["3", "x"],
            "write": [{ "put": 1, "value": "new" }, { "delete": 20 }],
        });
        let answer = done(&format!("POST /t/txn {txn}"));
        let mut expected = json!({ "succeeded": !exists, "values": ["3", null] });
        if exists {
            expected["failed"] = json!({ "when": 1 });
        }
        assert_eq!(answer, expected);
        assert_eq!(done("GET /t/rows/1"), json!({ "key": "1", "value": value }));
        assert_eq!(call(&web_client, "GET /t/rows/20").0, status);
    }
    assert_eq!(done(r#"POST /t/merge {"at":"10"}"#)["partitions"], 1);
    done("DELETE /t/rows/1");
    assert_eq!(tables.get_row("t", 1).await, Ok(None));
    done("DELETE /t");
    assert_eq!(done("PUT /t")["scheme"], "hash");
    assert_eq!(done("GET /t/rows"), json!({ "rows": [], "next": null }));
    let scans = "synod_table_request_seconds_count{kind=\"scan\"} ";
    web_client.get("/metrics").assert_contains(scans).assert_lacks(&format!("{scans}0"));
}

#[tokio::test]
async fn refusals_have_names_and_change_nothing() {
    let (cluster, _) = start(1);
    let web_client = WebClient::at(&cluster.endpoints());
    done(&web_client, r#"PUT /t {"scheme":"modulo","partitions":2,"cross_partition":false}"#);
    let large = format!("POST /t/txn {}", " ".repeat(5 * 1024 * 1024 + 1));
    let named = [
        (r#"POST /t/txn {"get":[1],"write":[{"put":2,"value":""}]}"#, 409, "cross_partition"),
        ("PUT /t", 409, "table_exists"),
        ("GET /u/rows/1", 404, "no_such_table"),
        ("GET /t/rows/1", 404, "no_such_row"),
        (&large, 413, "too_large"),
    ];
    let invalid = [
        r#"PUT /u {"scheme":"range","partitions":2}"#,
        r#"PUT /u {"split_bytes":2}"#,
        r#"PUT /u {"partitions":0}"#,
        r#"PUT /t/rows/text {"value":""}"#,
        r#"PUT /t/rows/1 {"value":{"base64":"?"}}"#,
        r#"POST /t/txn {"if":[],"write":[{"put":2,"value":""}]}"#,
        r#"POST /t/txn {"write":[{"put":2}]}"#,
        r#"POST /t/txn {"when":[{"key":2}]}"#,
        r#"POST /t/txn {"get":[-1]}"#,
        r#"POST /t/split {"at":1}"#,
        "PUT /t/rows/1",
        "GET /t/rows/%FF",
        "GET /t/rows?limit=0",
        "GET /t/rows?form=1",
    ];
    for (request, status, code) in named.into_iter().chain(invalid.map(|r| (r, 400, "invalid"))) {
        let (found, answer) = call(&web_client, request);
        assert_eq!((found, &answer["code"]), (status, &json!(code)), "{request:.80}: {answer}");
    }
    let foreign = web_client.with("Origin", "http://other.test");
    let write = r#"{"write":[{"put":2,"value":""}]}"#;
    foreign.send("POST", "/synod/v1/tables/t/txn", write).is(403);
    foreign.with("Content-Type", "application/grpc").send("POST", ASK_PATH, "").is(403);
    web_client.send("POST", ASK_PATH, "").is(404);
    assert_eq!(done(&web_client, "GET /t/rows")["rows"], json!([]));
}
