//! Retention, deletion and compaction, down to the files.

use synod::topics::kafka::Compression;

use super::*;

#[test]
fn retention_and_deletion_free_the_files_and_keep_the_offsets() {
    let (mut brokers, mut client) = one_node();
    client.create("time", "retention.ms=1").unwrap();
    client.create("size", "segment.bytes=1024 retention.bytes=3000").unwrap();
    for (offset, topic) in (0..10).flat_map(|offset| [(offset, "time"), (offset, "size")]) {
        assert_eq!(client.produce(topic, batch(record(offset, 1000))), Ok(offset));
    }
    let node = &mut brokers.cluster.nodes[0];
    wait_for("retention", TIMEOUT, || (segment_files(node).len() == 3).then_some(()));
    node.kill();
    node.start();
    node.wait_ready();
    let mut client = Connection::open(&brokers.addresses[0]);
    assert_eq!(["time", "size"].map(|own| client.offset(own, EARLIEST_TIMESTAMP)), [10, 7]);
    assert_eq!(client.read("size", 6), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
    assert_eq!(client.read("size", 7).unwrap(), [7, 8, 9].map(|offset| record(offset, 1000)));

    let topics = vec![DeletableTopic { name: Some("size".into()), topic_id: 0 }];
    client.call(&DeleteTopicsRequest { topics, ..Default::default() });
    synod_testkit::succeed(&["topics", "delete", "size", "--purge", "--endpoints", &node.client()]);
    wait_for("the deletion", TIMEOUT, || segment_files(node).is_empty().then_some(()));
    client.create("size", "").unwrap();
    assert_eq!(
        ["time", "size"].map(|own| client.produce(own, batch(record(0, 1)))),
        [Ok(10), Ok(0)]
    );
}

#[test]
fn compaction_keeps_the_last_record_of_each_key_and_tombstones_for_their_time() {
    let (_brokers, mut client) = one_node();
    let keyed =
        |offset: i64| Record { key: Some(format!("{}", offset % 7).into()), ..record(offset, 99) };
    let mut records = Vec::from_iter((0..301).map(keyed));
    (records[294].value, records[300].value) = (None, None);
    for (topic, ms) in [("keeps", 600_000), ("drops", 0)] {
        let configs = "cleanup.policy=compact segment.bytes=2000 max.compaction.lag.ms=1";
        client.create(topic, &format!("{configs} delete.retention.ms={ms}")).unwrap();
        assert_eq!(client.produce(topic, batch(record(0, 1))), Err(ErrorCode::INVALID_RECORD));
        for (some, &compression) in records.chunks(5).zip(Compression::ALL.iter().cycle()) {
            client
                .produce(topic, BatchEncoder { compression, ..Default::default() }.encode(some))
                .unwrap();
        }
    }
    // The last record of a log stays, even if it is an expired tombstone.
    for (topic, kept) in [("drops", &records[295..]), ("keeps", &records[294..])] {
        wait_for(topic, TIMEOUT, || client.read(topic, 0).ok().filter(|read| read == kept));
        assert_eq!(client.produce(topic, batch(keyed(0))), Ok(301));
    }
}

#[test]
fn old_records_expire_although_newer_ones_arrived_with_them() {
    let (_brokers, mut client) = one_node();
    client.create("t", "").unwrap();
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    wait_for("the check of the members' versions", TIMEOUT, || {
        (client.call(&synod_kafka_wire::Latest(ApiVersionsRequest::default())).epoch > 0)
            .then_some(())
    });
    for age_days in [30, 29, 1] {
        let timestamp = now_ms - age_days * 86_400_000;
        client.produce("t", batch(Record { timestamp, ..record(0, 1) })).unwrap();
    }
    wait_for("retention", TIMEOUT, || (client.offset("t", EARLIEST_TIMESTAMP) == 2).then_some(()));
}

#[test]
fn topics_that_are_deleted_together_have_their_own_results_and_free_their_names() {
    let (_brokers, mut client) = one_node();
    let names = Vec::from_iter((0..35).map(|number| format!("t{number}")));
    for name in &names {
        client.create(name, "retention.ms=600000").unwrap();
        assert_eq!(client.produce(name, batch(record(0, 1))), Ok(0));
    }
    let mut expected = Vec::from_iter(names[1..].iter().map(|own| (own.as_str(), ErrorCode::NONE)));
    for (index, name) in [(3, "missing"), (5, "t1"), (20, "t2")] {
        expected.insert(index, (name, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    }
    let named = |name: &str| DeletableTopic { name: Some(name.into()), topic_id: 0 };
    let topics = expected.iter().map(|(name, _)| named(name)).collect();
    let deleted = client.call(&DeleteTopicsRequest { topics, ..Default::default() }).topics;
    let results = deleted.iter().map(|own| (own.name.as_deref().unwrap(), own.error));
    assert_eq!(Vec::from_iter(results), expected);
    assert_eq!(client.produce("t0", batch(record(1, 1))), Ok(1));
    for name in &names[1..] {
        client.create(name, "").unwrap();
        assert_eq!(client.produce(name, batch(record(0, 1))), Ok(0));
    }
}
