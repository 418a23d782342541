//! The versions of requests that Synod's own client does not send. `kafka_clients/versions.rs` checks their
//! encodings against Kafka's schemas.

use synod::topics::kafka::batch::Producer;
use synod_kafka_wire::messages::{
    AddPartitionsToTxnV4Request, ApiVersionsV5Request, TxnPartitions,
};
use synod_kafka_wire::{message_set, topic_id};

use super::*;

/// Each API's key, and its newest stable version in Kafka 3.9.1 and 4.4.0. In 3.9.1, all start at 0.
#[rustfmt::skip]
const KAFKA: [(i16, i16, i16); 51] = [
    (0, 11, 13), (1, 17, 18), (2, 9, 11), (3, 12, 13), (8, 9, 10), (9, 9, 10), (10, 6, 6),
    (11, 9, 9), (12, 4, 4), (13, 5, 5), (14, 5, 5), (15, 5, 6), (16, 5, 5), (17, 1, 1),
    (18, 4, 5), (19, 7, 7), (20, 6, 6), (21, 2, 2), (22, 5, 5), (24, 5, 5), (25, 4, 4),
    (26, 4, 5), (27, 1, 2), (28, 4, 6), (29, 3, 3), (30, 3, 3), (31, 3, 3), (32, 4, 4),
    (33, 2, 2), (34, 2, 2), (35, 4, 5), (36, 2, 2), (37, 3, 3), (42, 2, 3), (43, 2, 2),
    (44, 1, 1), (45, 0, 1), (46, 0, 0), (47, 0, 0), (48, 1, 1), (49, 1, 1), (50, 0, 0),
    (51, 0, 0), (60, 1, 2), (61, 0, 0), (65, 0, 0), (66, 1, 2), (68, 0, 1), (69, 0, 1),
    (74, 0, 1), (75, 0, 0),
];

fn call<R: Request>(client: &mut Connection, version: i16, request: &R) -> R::Response {
    client.send(&encode_request(request, version, 1));
    decode_response::<R>(client.receive().unwrap(), version).unwrap()
}

fn id_of(client: &mut Connection, name: &str) -> String {
    let topics = client.call(&MetadataRequest::default()).topics;
    topic_id::to_name(topics.iter().find(|topic| topic.name == name).unwrap().topic_id)
}

fn only<T>(mut topics: Vec<ByTopic<T>>) -> T {
    topics.remove(0).partitions.remove(0)
}

#[test]
fn every_api_has_the_versions_of_kafka_3_9_and_4() {
    let (_brokers, mut client) = one_node();
    let served = client.call(&ApiVersionsRequest::default()).apis;
    let served = served.iter().map(|api| (api.key, api.min_version..=api.max_version));
    let expected = KAFKA.map(|(key, old, new)| (key, 0..=old.max(new)));
    assert_eq!(Vec::from_iter(served), expected);
}

#[test]
fn a_topic_id_reaches_its_topic_and_never_a_later_one_with_the_same_name() {
    let (_brokers, mut client) = one_node();
    client.create("t", "").unwrap();
    let id = id_of(&mut client, "t");
    let offset = OffsetCommitPartition { offset: 1, ..Default::default() };
    let commit = OffsetCommitRequest {
        group_id: "g".into(),
        topics: ByTopic::one(&id, offset),
        ..Default::default()
    };
    let fetch_offsets = |client: &mut Connection, topics| {
        let groups = vec![OffsetFetchGroup { group_id: "g".into(), topics, ..Default::default() }];
        call(client, 10, &OffsetFetchRequest { groups, ..Default::default() })
            .groups
            .remove(0)
            .topics
    };
    let errors = |client: &mut Connection| {
        [
            only(call(client, 13, &produce_request(&id, batch(record(0, 1)))).topics).error,
            only(call(client, 18, &fetch_request(&id, 0)).topics).error,
            only(call(client, 10, &commit).topics).error,
            only(fetch_offsets(client, Some(ByTopic::one(&id, 0)))).error,
        ]
    };
    assert_eq!(errors(&mut client), [ErrorCode::NONE; 4]);
    assert!(!only(call(&mut client, 13, &fetch_request(&id, 0)).topics).records.is_empty());
    let committed = FetchedOffset { offset: 1, ..Default::default() };
    assert_eq!(fetch_offsets(&mut client, None), ByTopic::one(&id, committed));

    let topics = vec![DeletableTopic { name: Some("t".into()), topic_id: 0 }];
    client.call(&DeleteTopicsRequest { topics, ..Default::default() });
    client.create("t", "").unwrap();
    assert_eq!(errors(&mut client), [ErrorCode::UNKNOWN_TOPIC_ID; 4]);
    assert_eq!(client.offset("t", LATEST_TIMESTAMP), 0);
}

#[test]
fn a_topic_keeps_its_id_and_an_emptied_cluster_does_not_give_it_to_another() {
    let (_before, mut client) = one_node();
    client.create("orders", "").unwrap();
    let id = id_of(&mut client, "orders");
    let configs = vec![ConfigValue { name: "retention.ms".into(), value: Some("-1".into()) }];
    let resource = AlterConfigsResource { resource_type: 2, name: "orders".into(), configs };
    let altered =
        client.call(&AlterConfigsRequest { resources: vec![resource], ..Default::default() });
    assert_eq!(altered.resources[0].error, ErrorCode::NONE);
    assert_eq!(id_of(&mut client, "orders"), id);

    let (_after, mut client) = one_node();
    client.create("payments", "").unwrap();
    let produced = call(&mut client, 13, &produce_request(&id, batch(record(0, 1))));
    assert_eq!(only(produced.topics).error, ErrorCode::UNKNOWN_TOPIC_ID);
}

#[test]
fn a_consumer_group_names_a_topic_by_the_id_in_the_metadata() {
    let (_brokers, mut client) = one_node();
    client.create("t", "").unwrap();
    let topic_id = topic_id::from_name(&id_of(&mut client, "t")).unwrap();
    let mut heartbeat = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        topic_names: Some(vec!["t".into()]),
        owned: Some(Vec::new()),
        ..Default::default()
    };
    let assigned = wait_for("an assignment", TIMEOUT, || {
        let response = client.call(&heartbeat);
        heartbeat.member_epoch = response.member_epoch;
        Some(response.assignment?.topics).filter(|topics| !topics.is_empty())
    });
    assert_eq!(assigned, [TopicPartitions { topic_id, partitions: vec![0] }]);
    let describe =
        ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let described = client.call(&describe).groups.remove(0).members.remove(0).assignment.topics;
    assert_eq!((described[0].topic_id, &*described[0].name), (topic_id, "t"));
}

#[test]
fn a_batch_by_id_waits_for_the_first_one_that_failed_by_name() {
    let (_brokers, mut client) = one_node();
    let numbered = |base_sequence| {
        let producer = Producer { id: 7, epoch: 0 };
        BatchEncoder { producer, base_sequence, ..Default::default() }.encode(&[record(0, 1)])
    };
    assert_eq!(client.produce("t", numbered(0)), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    client.create("t", "").unwrap();
    let id = id_of(&mut client, "t");
    let errors = [1, 0, 1].map(|sequence| {
        only(call(&mut client, 13, &produce_request(&id, numbered(sequence))).topics).error
    });
    assert_eq!(errors, [ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode::NONE, ErrorCode::NONE]);
}

#[test]
fn partitions_are_added_and_verified_in_batches_and_an_old_consumer_passes_the_marker() {
    let (_brokers, mut client) = one_node();
    client.create("t", "").unwrap();
    let init = InitProducerIdRequest {
        transactional_id: Some("x".into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let InitProducerIdResponse { producer_id, producer_epoch, .. } =
        wait_for("a producer", TIMEOUT, || {
            Some(call(&mut client, 5, &init)).filter(|response| response.error == ErrorCode::NONE)
        });
    let transactions = [true, false, true].map(|verify_only| TxnPartitions {
        transactional_id: "x".into(),
        producer_id,
        producer_epoch,
        verify_only,
        topics: ByTopic::one("t", 0),
    });
    let added = client.call(&AddPartitionsToTxnV4Request { transactions: transactions.into() });
    let errors = Vec::from_iter(added.transactions.into_iter().map(|own| only(own.topics).error));
    assert_eq!(errors, [ErrorCode::TRANSACTION_ABORTABLE, ErrorCode::NONE, ErrorCode::NONE]);
    let producer = Producer { id: producer_id, epoch: producer_epoch };
    let encoder =
        BatchEncoder { producer, base_sequence: 0, is_transactional: true, ..Default::default() };
    assert_eq!(client.produce("t", encoder.encode(&[record(0, 1)])), Ok(0));
    let end =
        EndTxnRequest { transactional_id: "x".into(), producer_id, producer_epoch, commit: true };
    assert_eq!(client.call(&end).error, ErrorCode::NONE);

    // The marker at offset 1 is the only batch that fits into the first read.
    assert_eq!(client.produce("t", batch(record(2, 2000))), Ok(2));
    let mut request = fetch_request("t", 1);
    request.topics[0].partitions[0].max_bytes = 1000;
    for version in 0..4 {
        let set = only(call(&mut client, version, &request).topics).records;
        assert_eq!((&set[..8], set[16]), (&2_i64.to_be_bytes()[..], u8::from(version >= 2)));
        assert_eq!(message_set::to_batch(&set, &mut 0), Ok(batch(record(2, 2000))));
    }
}

#[test]
fn a_client_that_expects_another_broker_is_sent_to_its_bootstrap_servers() {
    let (_brokers, mut client) = one_node();
    let MetadataResponse { cluster_id, controller_id, .. } =
        client.call(&MetadataRequest::default());
    for (cluster_id, node_id, expected) in [
        (None, -1, ErrorCode::NONE),
        (Some(cluster_id.clone()), controller_id, ErrorCode::NONE),
        (Some(cluster_id), controller_id + 1, ErrorCode::REBOOTSTRAP_REQUIRED),
        (Some("other".into()), controller_id, ErrorCode::REBOOTSTRAP_REQUIRED),
        (None, controller_id, ErrorCode::INVALID_REQUEST),
    ] {
        let request = ApiVersionsV5Request { cluster_id, node_id, ..Default::default() };
        assert_eq!(client.call(&request).versions.error, expected);
    }
}
