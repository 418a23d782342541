//! Scans by prefix, by typed bounds and in reverse, and how the console shows their rows.

use synod::tables::{Scheme, Tables, Txn};
use synod_testkit::web_client::WebClient;

use super::retrying::{by_range, call, done, start};

const KEYS: &str = "4 42 420 2025-12 2026-03 2026-07 2027-01 42/1 42/2 a {7}/1 {7}/2 {8}/1";

fn keys(web: &WebClient, request: &str) -> Vec<String> {
    let (mut keys, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = done(
            web,
            &format!("{request}&cursor={cursor}").replace('{', "%7B").replace('}', "%7D"),
        );
        let rows = page["rows"].as_array().unwrap();
        keys.extend(rows.iter().map(|row| row["key"].as_str().unwrap().to_owned()));
        let Some(next) = page["next"].as_str() else { return keys };
        cursor = next.to_owned();
    }
}

#[tokio::test]
async fn a_scan_finds_the_same_rows_in_any_direction_scheme_and_page_size() {
    let (cluster, tables) = start(1);
    let web = WebClient::at(&cluster.endpoints());
    for (table, scheme) in [("hash", Scheme::Hash(4)), ("range", by_range())] {
        tables.create_table(table, scheme).await.unwrap();
        let rows = KEYS.split(' ').fold(Txn::default(), |txn, key| txn.put(key, ""));
        tables.transact(table, rows).await.unwrap();
        if table == "range" {
            tables.split(table, 100).await.unwrap();
            tables.split(table, "2026-07").await.unwrap();
        }
        for (query, expected) in [
            ("prefix=", KEYS),
            ("prefix=42", "42 420 42/1 42/2"),
            ("prefix={7}/", "{7}/1 {7}/2"),
            ("prefix=b", ""),
            ("from=2026&to=2027&bounds=text", "2026-03 2026-07"),
            ("from=2026&to=2027&bounds=id", ""),
            ("from=5&bounds=id", "42 420"),
            ("from=4&to=420", "4 42"),
            ("from=5&to=6", ""),
        ] {
            for limit in [1, 2, 100] {
                let request = format!("GET /{table}/rows?{query}&limit={limit}");
                assert_eq!(keys(&web, &request).join(" "), expected, "{request}");
                let mut reversed = keys(&web, &format!("{request}&reverse=true"));
                reversed.reverse();
                assert_eq!(reversed.join(" "), expected, "{request}, in reverse");
            }
        }
        for query in [
            "from=2026&to=2027",
            "from=2026&to=2026~",
            "from=2026",
            "from=42/&to=420",
            "from=a&bounds=id",
            "reverse=yes",
        ] {
            assert_eq!(call(&web, &format!("GET /{table}/rows?{query}")).0, 400, "{query}");
        }
    }
    tables.put_row("hash", "42/1", r#"{"<seat>":"A7","id":18446744073709551616}"#).await.unwrap();
    web.get("/console/tables/rows?name=hash&prefix=42/")
        .assert_contains("<th scope='col'>id</th><th scope='col'>Value</th>")
        .assert_contains(">18446744073709551616<")
        .assert_lacks("<seat>")
        .assert_lacks(">2026-03<");
}
