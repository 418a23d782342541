//! Exports of tables and topics, as DuckDB, polars and pyarrow read them.

use serde_json::{Value, json};
use synod::topics::{Record, TopicClient};
use synod_testkit::{binary, clients, leave_out};

use super::*;

fn python(program: &str) -> Option<Command> {
    let command = clients::python("polars", program).and(clients::python("duckdb", program));
    let command = command.and(clients::python("pyarrow", program));
    if command.is_none() {
        leave_out("DuckDB, polars or pyarrow is not installed", "SYNOD_TEST_REQUIRE_CLIENTS");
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
    for format in ["csv", "jsonl", "parquet"] {
        let options = format!("--set format={format} --set columns=n,text --set formulas=keep");
        f.run(&format!(
            "run export table://t {options} --records-per-split 3 --output synod://{format} \
             --endpoints ALL"
        ));
        assert_eq!(f.paths(format).matches("part-").count(), 2);
        let Some(read) = read_with_engines(&f, format) else { return };
        assert_eq!(read["rows"], json!(expected), "{format}");
        f.run(&format!(
            "run export table://t {options} --empty-success --output synod://plain-{format} \
             --endpoints ALL"
        ));
        f.run(&format!("files get plain-{format}"));
        let mut read = python("python/read_directory.py").unwrap();
        read.arg(f.local(&format!("plain-{format}"))).arg(format);
        assert_eq!(serde_json::from_str::<Value>(&stdout_of(&mut read)).unwrap(), json!(expected));
    }
}

/// The directory is named after its format.
fn read_with_engines(f: &Fixture, format: &str) -> Option<Value> {
    f.run(&format!("files get {format}"));
    let mut read = python("python/read_export.py")?;
    read.arg(f.local(format)).arg(format!("http://{}{ROOT}/{format}", f.web.address));
    Some(serde_json::from_str(&stdout_of(&mut read)).unwrap())
}

#[test]
fn all_parquet_parts_of_a_topic_have_one_schema_with_partition_offset_and_time() {
    let f = Fixture::start(1, &[]);
    f.run("topics create t --partitions 2 --config retention.ms=-1");
    let values = [
        json!({ "x": 1, "id": 1, "mixed": 1, "at": "1970-01-01T01:00:02+01:00" }),
        json!({ "x": null, "ok": true, "mixed": [2], "at": 3000 }),
        json!({ "x": 0.5, "id": u64::MAX, "mixed": "three" }),
    ];
    f.runtime.block_on(async {
        let mut producer =
            TopicClient::new(remote(&f.cluster.clients())).producer("t").await.unwrap();
        for (number, value) in (0..).zip(values) {
            let (key, value) = (Some(number.to_string().into()), Some(value.to_string().into()));
            let record = Record { key, value, timestamp: TIME_MS + number, ..Record::default() };
            producer.send_to(number.min(1) as i32, record).await.unwrap();
        }
        producer.flush().await.unwrap();
    });
    f.run(
        "run export topic://t?from=1:1&to=1:2 --set format=csv --set columns=x --set metadata=true \
           --output csv",
    );
    assert_eq!(
        fs::read_to_string(f.local("csv/part-00000")).unwrap().replace('"', ""),
        "key,x,_partition,_offset,_timestamp\n2,0.5,1,1,2023-11-14T22:13:20.002Z\n"
    );

    let export = "run export topic://t --set format=parquet --set columns=x,id,ok,mixed,at,typo \
                  --records-per-split 1 --output synod://parquet";
    f.refuses(&format!("{export} --set types=x:int64"), "key \"2\" has no int64 in column `x`");
    f.refuses(&format!("{export} --set types=y:int64"), "one of the columns");
    f.refuses(&format!("{export} --compress gz"), "already compressed");
    let summary = f.run(&format!("{export} --set types=key:int64,at:timestamp --endpoints ALL"));
    assert!(summary.contains("column `typo` matches no field"), "{summary}");
    assert_eq!(summary.matches("matches no field").count(), 1, "{summary}");
    assert_eq!(f.paths("parquet").matches(".parquet").count(), 3);
    let Some(read) = read_with_engines(&f, "parquet") else { return };
    let rows = json!([
        [0, 1.0, 1, null, "1", 2000, null, 0, 0, TIME_MS],
        [1, null, null, true, "[2]", 3000, null, 1, 0, TIME_MS + 1],
        [2, 0.5, u64::MAX, null, "three", null, null, 1, 1, TIME_MS + 2],
    ]);
    assert_eq!(read, json!({ "rows": rows, "times": ["at", "_timestamp"] }));
}

const TIME_MS: i64 = 1_700_000_000_000;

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
