//! Requests that must be refused, and the edges of the protocol.

use synod::topics::kafka::batch::Producer;
use synod::topics::kafka::{APIS, Compression, MAX_UNCOMPRESSED_BYTES};

use super::*;

#[test]
fn a_refused_batch_gets_its_error_code_and_uses_no_offset() {
    let (mut brokers, mut client) = one_node();
    client.create("t", "").unwrap();
    let good = batch(record(0, 10));
    let changed = |at: usize| {
        let mut bytes = good.to_vec();
        bytes[at] ^= 1;
        Bytes::from(bytes)
    };
    let producer = Producer { id: 1, epoch: 0 };
    let not_added =
        BatchEncoder { producer, base_sequence: 0, is_transactional: true, ..Default::default() };
    let bomb = |compression| {
        let encoder = BatchEncoder { compression, ..Default::default() };
        let bomb = encoder.encode(&[record(0, MAX_UNCOMPRESSED_BYTES)]);
        assert!(bomb.len() < 1_000_000);
        (bomb, ErrorCode::MESSAGE_TOO_LARGE)
    };
    for (records, code) in [
        (changed(70), ErrorCode::CORRUPT_MESSAGE),
        (good.slice(..65), ErrorCode::CORRUPT_MESSAGE),
        (Bytes::new(), ErrorCode::CORRUPT_MESSAGE),
        (changed(16), ErrorCode::INVALID_RECORD),
        (good.repeat(2).into(), ErrorCode::INVALID_RECORD),
        (Batch::parse(&good).unwrap().placeholder(), ErrorCode::INVALID_RECORD),
        (BatchEncoder::marker(producer, true, 0), ErrorCode::INVALID_RECORD),
        (not_added.encode(&[record(0, 1)]), ErrorCode::TRANSACTION_ABORTABLE),
        (batch(Record { timestamp: i64::MAX, ..record(0, 1) }), ErrorCode::INVALID_TIMESTAMP),
        (batch(record(0, 2 << 20)), ErrorCode::MESSAGE_TOO_LARGE),
        bomb(Compression::Gzip),
        bomb(Compression::Zstd),
    ] {
        assert_eq!(client.produce("t", records), Err(code));
    }
    let before = brokers.cluster.nodes[0].process().resident_bytes();
    assert_eq!(client.produce("t", vec![0; 150 << 20].into()), Err(ErrorCode::MESSAGE_TOO_LARGE));
    assert!(brokers.cluster.nodes[0].process().resident_bytes() < before + (50 << 20));
    assert_eq!(client.produce("other", good), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    assert_eq!(client.produce("t", batch(record(0, 1_000_000))), Ok(0));
}

#[test]
fn a_producers_second_batch_does_not_overtake_its_refused_first() {
    let (_brokers, mut client) = one_node();
    let numbered = |base_sequence| {
        let producer = Producer { id: 1, epoch: 0 };
        BatchEncoder { producer, base_sequence, ..Default::default() }.encode(&[record(0, 1)])
    };
    assert_eq!(client.produce("t", numbered(0)), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    client.create("t", "").unwrap();
    let results = [1, 0, 1].map(|sequence| client.produce("t", numbered(sequence)));
    assert_eq!(results, [Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER), Ok(0), Ok(1)]);
}

#[test]
fn random_requests_of_every_api_leave_the_node_serving() {
    let (brokers, mut client) = one_node();
    client.create("t", "").unwrap();
    let (mut rng, mut answered) = (fastrand::Rng::with_seed(synod_features::seed(1)), 0);
    // A fetch may wait.
    for api in APIS.iter().filter(|api| api.key != FetchRequest::KEY) {
        for _ in 0..40 {
            let version = rng.i16(0..=api.max_served_version() + 1);
            let header = [api.key, version, 0, 1, 0].map(i16::to_be_bytes).concat();
            let body =
                (0..200).map(|_| rng.choice([0, 0, 0, 0, 0, 1, 2, 2, b'x', 0x7f, 0xff]).unwrap());
            client.send(&Vec::from_iter(header.into_iter().chain(body)));
            match client.0.shutdown(std::net::Shutdown::Write).ok().and_then(|()| client.receive())
            {
                Some(_) => answered += 1,
                // Only version 5 of ApiVersions has a body that the broker reads.
                None => assert!(api.key != ApiVersionsRequest::KEY || version == 5),
            }
            client = Connection::open(&brokers.addresses[0]);
        }
    }
    assert!(answered > 100, "{answered}");
    assert_eq!(client.produce("t", batch(record(0, 1))), Ok(0));
    client.0.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    assert_eq!(client.receive(), None);
    assert!(!{ brokers }.cluster.nodes[0].process().stderr().contains("panicked"));
}

#[test]
fn acks_0_has_no_response_wakes_a_waiting_fetch_and_fails_by_disconnecting() {
    let (brokers, mut client) = one_node();
    client.create("t", "message.timestamp.type=LogAppendTime").unwrap();
    let mut consumer = Connection::open(&brokers.addresses[0]);
    let fetch = FetchRequest { min_bytes: 1, max_wait_ms: 30_000, ..fetch_request("t", 0) };
    consumer.send(&encode_request(&fetch, 4, 1));
    consumer.0.set_read_timeout(Some(std::time::Duration::from_secs(20))).unwrap();
    assert_eq!(client.offset("t", LATEST_TIMESTAMP), 0);
    let unacknowledged =
        |topic| ProduceRequest { acks: 0, ..produce_request(topic, batch(record(0, 1))) };
    (0..1000).for_each(|_| client.send(&encode_request(&unacknowledged("t"), 3, 1)));
    assert_eq!(client.offset("t", LATEST_TIMESTAMP), 1000);
    let fetched = decode_response::<FetchRequest>(consumer.receive().unwrap(), 4).unwrap();
    assert!(!fetched.topics[0].partitions[0].records.is_empty());
    assert!(client.read("t", 999).unwrap()[0].timestamp > 1_700_000_000_000);
    assert_eq!(client.read("t", 1001), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
    assert!(client.try_call(&unacknowledged("other")).is_none());
}

#[test]
fn invalid_topics_are_refused_and_the_table_commands_cannot_delete_one() {
    let (brokers, mut client) = one_node();
    for name in ["", "..", "a/b", "ü", &"x".repeat(250)] {
        assert_eq!(client.create(name, ""), Err(ErrorCode::INVALID_TOPIC_EXCEPTION));
    }
    for config in
        ["retention=1", "retention.ms=1d", "cleanup.policy=x", "max.message.bytes=9900000000"]
    {
        assert_eq!(client.create("t", config), Err(ErrorCode::INVALID_CONFIG));
    }
    client.create("t", "").unwrap();
    let remove = ["table", "remove", "topic:t", "--endpoints", &brokers.cluster.endpoints()];
    assert!(synod_testkit::refused(&remove, 1).contains("a table name must be"));
    assert_eq!(client.create("t", ""), Err(ErrorCode::TOPIC_ALREADY_EXISTS));
}
