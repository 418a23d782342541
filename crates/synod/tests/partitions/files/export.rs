//! Exports of tables and topics, as DuckDB and polars read them.

use serde_json::{Value, json};
use synod::topics::{Record, TopicClient};
use synod_testkit::{binary, clients, leave_out};

use super::*;

fn python(program: &str) -> Option<Command> {
    let command = clients::python("polars", program).and(clients::python("duckdb", program));
    if command.is_none() {
        leave_out("DuckDB or polars is not installed", "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    command
}

#[test]
fn duckdb_and_polars_read_an_exported_table_exactly() {
    let f = Fixture::start(1, &[]);
    f.run("table create t");
    let texts = [json!("a,\"b\"\nc\\"), json!("é\t😀"), json!("=1+1"), json!(null), json!("")];
    let mut expected = Vec::new();
    for (number, text) in (0..).zip(texts) {
        let (key, n) = (format!("k{number}"), i64::MAX - number);
        let value = format!("{:#}", json!({ "n": n, "other": [{ "n": "}" }], "text": text }));
        stdout_of(f.command("table put t").args([&key, &value]));
        expected.push(json!([key, n, text]));
    }
    for format in ["csv", "jsonl"] {
        let options = format!("--set format={format} --set columns=n,text --set formulas=keep");
        f.run(&format!(
            "run export table://t {options} --records-per-split 3 --output synod://{format} \
             --endpoints ALL"
        ));
        assert_eq!(f.paths(format).matches("part-").count(), 2);
        f.run(&format!("files get {format}"));
        let Some(mut read) = python("python/read_export.py") else { return };
        read.arg(f.local(format)).arg(format!("http://{}{ROOT}/{format}", f.web.address));
        let rows: Value = serde_json::from_str(&stdout_of(&mut read)).unwrap();
        assert_eq!(rows, json!({ "duckdb": expected, "polars": expected }), "{format}");
    }
}

#[test]
fn a_topic_is_exported_at_fixed_offsets_and_bad_records_are_named() {
    let f = Fixture::start(1, &[]);
    f.run("topics create t");
    let values: [&[u8]; 5] =
        [b"{}", br#"{"v":"=A1"}"#, br#"{"v":-1.10}"#, b"\xff", br#"{"v":[1,2]}"#];
    f.runtime.block_on(async {
        let mut producer =
            TopicClient::new(remote(&f.cluster.clients())).producer("t").await.unwrap();
        for (key, value) in ["a", "@b", "c", "d", "e"].into_iter().zip(values) {
            let record =
                Record { key: Some(key.into()), value: Some(value.into()), ..Record::default() };
            producer.send(record).await.unwrap();
        }
        producer.flush().await.unwrap();
    });
    let export = |rest: &str| {
        f.run(&format!("run export --output synod://out topic://t{rest}"));
        let text = f.run("hadoop fs -cat synod://out/part-*");
        f.run("files rm -r out");
        text
    };
    assert_eq!(
        export("?from=1&to=3 --set format=csv --set columns=v"),
        "\"key\",\"v\"\n\"'@b\",\"'=A1\"\n\"c\",-1.10\n"
    );
    assert_eq!(
        export("?from=3 --set columns=v --set invalid=skip"),
        "{\"key\":\"e\",\"v\":[1,2]}\n"
    );
    assert_eq!(export("?from=3&to=4 --set base64=true"), "{\"key\":\"ZA==\",\"value\":\"/w==\"}\n");
    f.refuses("run export topic://t --output synod://out", "the key \"d\" is not UTF-8");
    f.refuses("run export topic://t --set columns=key --output synod://out", "differ");
    f.refuses("run export table://_synod-sql-secrets --output synod://out", "cannot read");
    assert_eq!(f.paths(""), "");
}

#[test]
fn the_example_reports_on_sensor_readings() {
    let Some(mut example) = python("../../../../examples/sensor_report.py") else { return };
    let report = stdout_of(example.arg(binary()));
    assert!(report.contains("freezer: 1440 readings, mean -19.25, peak -17.5"), "{report}");
}
