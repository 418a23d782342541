//! Secondary indexes through the SDK and over HTTP.

use std::time::Duration;

use serde_json::json;
use synod::tables::{IndexScan, Scheme, TableError, Tables, Transaction, Txn};
use synod_testkit::TIMEOUT;
use synod_testkit::web_client::WebClient;

use super::retrying::{by_range, call, done, start};

async fn keys(tables: &impl Tables, table: &str, scan: IndexScan) -> Vec<String> {
    let (mut keys, mut next) = (Vec::new(), Some(scan));
    while let Some(scan) = next {
        let page = tables.scan_index(table, &scan).await.unwrap();
        keys.extend(page.rows.iter().map(|(key, _)| key.to_string()));
        next = page.next.map(|cursor| scan.cursor(cursor));
    }
    keys
}

fn device(owner: &str, seen: i64) -> String {
    json!({ "owner": owner, "seen": seen }).to_string()
}

#[tokio::test]
async fn a_scan_finds_the_same_rows_in_any_direction_scheme_and_page_size() {
    let (_cluster, tables) = start(1);
    for (table, scheme) in [("hash", Scheme::Hash(4)), ("range", by_range())] {
        tables.create_table(table, scheme).await.unwrap();
        let old =
            Txn::default().put(1, device("ann", 10)).put(2, device("bob", 5)).put(3, "no JSON");
        tables.transact(table, old.put("{x}/1", device("ann", 9))).await.unwrap();
        tables.create_index(table, "i", &["owner", "/seen"]).await.unwrap();
        let new = Txn::default().put(4, device("ann", -1)).put(5, r#"{"owner":"ann"}"#);
        tables.transact(table, new.put("{y}/1", device("ann", 9))).await.unwrap();
        if table == "range" {
            for at in ["2", "4", "{y}"] {
                tables.split(table, at).await.unwrap();
            }
            tables.merge(table, 4).await.unwrap();
        }
        let ann = || IndexScan::new("i").equal("ann");
        for (scan, expected) in [
            (IndexScan::new("i"), "5 4 {x}/1 {y}/1 1 2"),
            (IndexScan::new("i").at_least("b"), "2"),
            (ann().equal(9.0), "{x}/1 {y}/1"),
            (ann().equal(()), "5"),
            (ann().below(10), "4 {x}/1 {y}/1"),
            (ann().at_least(10).below(9), ""),
            (ann().prefix("{y}/"), "{y}/1"),
        ] {
            for scan in [1, 2, 100].map(|limit| scan.clone().limit(limit)) {
                assert_eq!(
                    keys(&tables, table, scan.clone()).await.join(" "),
                    expected,
                    "{scan:?}"
                );
                let mut reversed = keys(&tables, table, scan.clone().reverse()).await;
                reversed.reverse();
                assert_eq!(reversed.join(" "), expected, "{scan:?}, in reverse");
            }
        }
    }
}

#[tokio::test]
async fn a_scan_on_any_node_has_each_acknowledged_transaction_and_no_expired_row() {
    let (cluster, tables) = start(3);
    for table in ["a", "b"] {
        tables.create_table(table, Scheme::Hash(3)).await.unwrap();
        tables.create_index(table, "i", &["seen"]).await.unwrap();
    }
    let last = synod_testkit::load::remote(&cluster.clients()[2..]);
    let reader = super::retrying::Retrying(last);
    for seen in 0..30 {
        let rows = [("a", 1), ("a", 2), ("b", 1), ("b", 2)].into_iter();
        let txn = rows.fold(Transaction::default(), |txn, (table, id)| {
            txn.put(table, id, device("ann", seen))
        });
        tables.commit_transaction(txn.request_id(seen.to_string())).await.unwrap();
        for table in ["a", "b"] {
            assert_eq!(keys(&reader, table, IndexScan::new("i").equal(seen)).await, ["1", "2"]);
            assert_eq!(keys(&reader, table, IndexScan::new("i").below(seen)).await, [""; 0]);
        }
    }
    let ttl = Duration::from_millis(50);
    tables.put_row_with_ttl("a", 1, device("ann", 0), ttl).await.unwrap();
    let expiry = async {
        while keys(&reader, "a", IndexScan::new("i")).await != ["2"] {
            tokio::time::sleep(ttl).await;
        }
    };
    tokio::time::timeout(TIMEOUT, expiry).await.unwrap();
}

#[tokio::test]
async fn a_reused_name_takes_no_cursor_and_no_entry_of_the_old_index() {
    let (_cluster, tables) = start(1);
    tables.create_table("t", by_range()).await.unwrap();
    let rows = Txn::default().put(1, device("ann", 2)).put(2, device("bob", 1));
    tables.transact("t", rows).await.unwrap();
    tables.create_index("t", "i", &["owner"]).await.unwrap();
    let refused = tables.create_index("t", "i", &["seen"]).await;
    assert!(matches!(refused, Err(TableError::Invalid(why)) if why.contains("/owner")));
    let all = || IndexScan::new("i").limit(1);
    let cursor = tables.scan_index("t", &all()).await.unwrap().next.unwrap();

    tables.remove_index("t", "i").await.unwrap();
    assert_eq!(tables.scan_index("t", &all()).await, Err(TableError::NoSuchIndex("i".into())));
    tables.create_index("t", "i", &["seen"]).await.unwrap();
    assert_eq!(keys(&tables, "t", all()).await, ["2", "1"]);
    let stale = tables.scan_index("t", &all().cursor(cursor)).await;
    assert!(matches!(stale, Err(TableError::Invalid(why)) if why.contains("cursor")));
}

#[tokio::test]
async fn indexes_are_created_read_and_deleted_over_http() {
    let (cluster, tables) = start(1);
    let web = WebClient::at(&cluster.endpoints());
    tables.create_table("t", Scheme::Hash(2)).await.unwrap();
    tables.put_row("t", 1, r#"{"a":{"b":18446744073709551617}}"#).await.unwrap();
    tables.put_row("t", 2, r#"{"a":{"b":18446744073709551616}}"#).await.unwrap();
    assert_eq!(done(&web, r#"PUT /t/indexes/i {"fields":["/a/b"]}"#)["fields"], json!(["/a/b"]));
    let page = done(&web, "GET /t/indexes/i/rows?equal=18446744073709551617&limit=5");
    assert_eq!((page["rows"].as_array().unwrap().len(), &page["rows"][0]["key"]), (1, &json!("1")));
    assert_eq!(done(&web, "GET /t/indexes")["indexes"][0]["name"], "i");
    for (request, status) in [
        ("GET /t/indexes/i/rows?equal=ann", 400),
        ("GET /t/indexes/i/rows?equal=1&from=1", 400),
        ("GET /t/indexes/i/rows?prefix=42", 400),
        ("GET /t/indexes/i/rows?limit=0", 400),
        ("GET /t/indexes/i/rows?bounds=id", 400),
        (r#"PUT /t/indexes/j {"fields":[]}"#, 400),
        (r#"PUT /files:index/indexes/j {"fields":["a"]}"#, 400),
        (r#"PUT /absent/indexes/j {"fields":["a"]}"#, 404),
        ("DELETE /t/indexes/i", 200),
        ("DELETE /t/indexes/i", 404),
        ("GET /t/indexes/i", 404),
        ("GET /t/indexes/i/rows", 404),
    ] {
        assert_eq!(call(&web, request).0, status, "{request}");
    }
}
