//! The producer and the reader, and the commands on top of them.

use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use synod::client::{Remote, RemoteOptions};
use synod::topics::kafka::Compression;
use synod::topics::{Record, TopicClient, TopicError, Transport, partition_of_key};
use synod_testkit::{TIMEOUT, synod};

use super::{Fixture, assert_contains, record};

/// The numbers are the results of `BuiltInPartitioner.partitionForKey` in kafka-clients 4.4.
#[test]
fn keys_go_to_the_same_partitions_as_in_java() {
    let keys = ["", "a", "ab", "abc", "abcd", "sensor-17", "grüßeÿ"];
    assert_eq!(
        keys.map(|key| partition_of_key(key.as_bytes(), 1000)),
        [681, 524, 434, 107, 100, 35, 573]
    );
}

#[test]
fn commands_produce_and_select_records() {
    let f = Fixture::start(1, &[]);
    assert_eq!(f.run("topics produce t a -2 c -k k"), "produced 3 records\n");
    assert_eq!(f.run("topics consume t"), "a\n-2\nc\n");
    assert_eq!(f.consume("t --from 1 --count 1"), "k=-2");
    assert_eq!(f.consume("t --from -1 --partition 0"), "k=c");
    assert_eq!(f.consume("t --from end"), "");

    let mut producer = f.wait(f.client.producer("t"));
    let (key, headers) = (Some(vec![0xff].into()), vec![("h".into(), Some("".into()))]);
    f.wait(producer.send(Record { timestamp: 7, key, headers, ..Record::default() }));
    f.wait(producer.flush());
    let found: Value = serde_json::from_str(&f.run("topics consume t --from 3 --json")).unwrap();
    let expected = json!({
        "partition": 0, "offset": 3, "timestamp": 7, "key_base64": "/w==", "value": null,
        "headers": [{ "key": "h", "value": "" }],
    });
    assert_eq!(found, expected);

    f.refuses("topics consume missing", 1, "not found");
    f.refuses("topics consume t --from 9", 1, "starts at 0 and ends at 4");
    f.refuses("topics consume t --partition 1", 1, "no partition 1");
    f.refuses("topics produce t x --partition 1", 1, "no partition 1");
    f.refuses("topics produce t a=b c --key-separator =", 2, "separator");
}

#[test]
fn a_follower_sees_lines_before_the_input_ends() {
    let f = Fixture::start(1, &[]);
    f.run("topics create t --partitions 3");
    let mut follower = f.spawn("topics consume t --follow --count 2");
    let mut command = f.with_arguments("topics produce t --partition 2", synod);
    let mut producer = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    producer.stdin.as_mut().unwrap().write_all(b"a\nb").unwrap();
    follower.wait_for_output(|output| output == "a\n");
    assert!(producer.wait().unwrap().success() && follower.wait(TIMEOUT).success());
    assert_eq!(follower.stdout(), "a\nb\n");
}

#[test]
fn saved_text_gives_clean_records_or_names_the_cause() {
    let f = Fixture::start(1, &[]);
    let produce = |arguments: &str, input: &[u8]| {
        let path = f.cluster.folder().join("input");
        std::fs::write(&path, input).unwrap();
        let line = format!("topics produce {arguments} --key-separator \\t");
        let output =
            f.with_arguments(&line, synod).stdin(std::fs::File::open(path).unwrap()).output();
        String::from_utf8(output.unwrap().stderr).unwrap()
    };
    // Long enough for characters and line endings to span two reads.
    let text = format!("\u{feff}{}", "é\t𝄞\r\n\r\nb\t22\rc\t3\t4\n".repeat(20_001));
    let little = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let big = Vec::from_iter(text.encode_utf16().flat_map(u16::to_be_bytes));
    for (topic, input) in [("a", text.as_bytes()), ("b", &little), ("c", &big), ("d", &big[2..])] {
        assert_eq!(produce(topic, input), "");
        assert!(f.consume(topic) == "é=𝄞 b=22 c=3\t4 ".repeat(20_001).trim_end(), "{topic}");
    }
    assert_contains(&produce("t", b"a\t1\r\n\r\nb\t\xe9\r\n"), "line 3: invalid UTF-8");
    assert_eq!(produce("t --encoding latin1", b"b\t\xe9"), "");
    assert_contains(&produce("t", b"c\t3\nd\ne\t5"), "is missing; produced 1 record before it");
    assert_contains(&produce("t", b"\x1f\x8b\x08\0"), "gzip");
    assert_contains(&produce("t", &vec![b'\t'; 2 << 20]), "MESSAGE_TOO_LARGE");
    assert_contains(&produce("t", &vec![b'x'; 11 << 20]), "line 1: it exceeds the limit");
    assert_eq!(f.consume("t"), "a=1 b=é c=3");
}

/// Sends every other request twice, as after a lost response.
struct Repeating(Remote, AtomicBool);

impl Transport for Repeating {
    fn send(&self, request: Bytes, _: bool) -> BoxFuture<'_, Result<Bytes, TopicError>> {
        Box::pin(async move {
            if self.1.fetch_not(Ordering::Relaxed) {
                Transport::send(&self.0, request.clone(), true).await?;
            }
            Transport::send(&self.0, request, true).await
        })
    }
}

#[test]
fn records_arrive_once_and_in_order_despite_resends_and_a_killed_leader() {
    let mut f = Fixture::start(3, &[]);
    f.run("topics create t --partitions 3");
    let remote = f.wait(async { Ok(Remote::new(&f.cluster.clients(), RemoteOptions::default())?) });
    let client = TopicClient::new(Repeating(remote, AtomicBool::new(false)));
    let (mut producer, mut expected) = (f.wait(client.producer("t")), vec![Vec::new(); 3]);
    for (round, compression) in Compression::ALL.into_iter().enumerate() {
        producer.set_compression(compression);
        for key in (0..50).map(|number| format!("k{number}")) {
            expected[partition_of_key(key.as_bytes(), 3)].push(format!("{key}={round}"));
            f.wait(producer.send(Record { key: Some(key.into()), ..record(&round.to_string()) }));
        }
        if round == 2 {
            let leader = f.wait(client.find_topic("t")).partitions[0].leader.clone().unwrap();
            f.cluster.nodes.iter_mut().find(|node| node.name == leader).unwrap().kill();
        }
        f.wait(producer.flush());
    }
    assert_eq!(f.consume("t"), expected.concat().join(" "));
}

#[test]
fn only_committed_transactions_are_read() {
    let f = Fixture::start(1, &[]);
    f.run("topics produce t plain");
    f.wait(f.transaction("t", "aborted").abort());
    let (mut fenced, open) = (f.transaction("t", "same"), f.transaction("t", "same"));
    f.wait(fenced.producer().send(record("late")));
    assert!(f.runtime.block_on(fenced.producer().flush()).is_err());
    assert_contains(&f.runtime.block_on(fenced.commit()).unwrap_err().to_string(), "earlier write");
    assert_eq!(f.consume("t"), "=plain");
    f.wait(open.commit());
    assert_eq!(f.consume("t"), "=plain =same");
}

#[test]
fn the_example_takes_sensor_readings_through_a_job_into_a_table() {
    let output = Command::new(synod_testkit::example("sensor_readings")).output().unwrap();
    let peaks = ["attic: 27.5", "cellar: 14.5", "freezer: -17.5"];
    let expected = peaks.map(|peak| format!("{peak} °C in 1440 readings\n")).concat();
    assert!(output.status.success() && output.stdout == expected.as_bytes(), "{output:?}");
}
