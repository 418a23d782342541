//! KIP-890, and the requests with which operators find and abort transactions.

use synod_kafka_wire::Latest;
use synod_kafka_wire::batch::Producer;
use synod_kafka_wire::messages::{
    DescribeProducersRequest, DescribedProducer, ListTransactionsV2Request, TRANSACTION_VERSION,
    TxnMarker, WriteTxnMarkersRequest,
};
use synod_testkit::succeed;

use super::*;

const ID: &str = "orders-1";

/// Repeats the request while its error is retriable.
fn settled<R: Request>(
    client: &mut Connection,
    request: &R,
    code_of: fn(&R::Response) -> ErrorCode,
) -> Result<R::Response, ErrorCode> {
    let attempt = || Some(client.call(request)).filter(|own| !code_of(own).is_retriable());
    let response = wait_for(R::API.name(), TIMEOUT, attempt);
    code_of(&response).into_result().map(|()| response)
}

/// A node with the topics `a` and `b`.
fn start() -> (Brokers, Connection, Producer) {
    let (brokers, mut client) = one_node();
    assert_eq!(["a", "b"].map(|topic| client.create(topic, "")), [Ok(()); 2]);
    let producer = init_producer(&mut client);
    (brokers, client, producer)
}

fn init_producer(client: &mut Connection) -> Producer {
    let request = InitProducerIdRequest {
        transactional_id: Some(ID.into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let response = settled(client, &request, |own| own.error).unwrap();
    Producer { id: response.producer_id, epoch: response.producer_epoch }
}

/// The first batch of an epoch.
fn write(client: &mut Connection, topic: &str, producer: Producer) -> Result<(), ErrorCode> {
    let encoder =
        BatchEncoder { producer, base_sequence: 0, is_transactional: true, ..Default::default() };
    let mut request = produce_request(topic, encoder.encode(&[record(0, 1), record(1, 1)]));
    request.transactional_id = Some(ID.into());
    settled(client, &Latest(request), |own| own.topics[0].partitions[0].error).map(drop)
}

fn end(client: &mut Connection, producer: Producer, commit: bool) -> Result<Producer, ErrorCode> {
    let Producer { id: producer_id, epoch: producer_epoch } = producer;
    let request =
        EndTxnRequest { transactional_id: ID.into(), producer_id, producer_epoch, commit };
    let response = settled(client, &Latest(request), |own| own.error)?;
    Ok(Producer { id: response.producer_id, epoch: response.producer_epoch })
}

/// The first offsets of the aborted transactions, and the last stable offset.
fn outcomes(client: &mut Connection, topic: &str) -> (Vec<i64>, i64) {
    let request = FetchRequest { read_committed: true, ..fetch_request(topic, 0) };
    let response = settled(client, &request, |own| own.topics[0].partitions[0].error).unwrap();
    let fetched = &response.topics[0].partitions[0];
    let aborted = fetched.aborted_transactions.iter().map(|txn| txn.first_offset);
    (aborted.collect(), fetched.last_stable_offset)
}

#[test]
fn a_late_commit_or_batch_does_not_reach_the_next_transaction() {
    let (_brokers, mut client, first) = start();
    let client = &mut client;
    write(client, "a", first).unwrap();
    let second = end(client, first, true).unwrap();
    assert_eq!(end(client, first, true), Ok(second));
    write(client, "a", second).unwrap();
    assert_eq!(end(client, first, true), Err(ErrorCode::PRODUCER_FENCED));
    for topic in ["a", "b"] {
        assert_eq!(write(client, topic, first), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
    }
    end(client, second, false).unwrap();
    assert_eq!(outcomes(client, "a"), (vec![3], 6));
    assert_eq!(client.offset("b", LATEST_TIMESTAMP), 0);
}

#[test]
fn an_operator_finds_a_transaction_and_aborts_it_in_all_its_partitions() {
    let (_brokers, mut client, producer) = start();
    let client = &mut client;
    assert_eq!(["a", "b"].map(|topic| write(client, topic, producer)), [Ok(()); 2]);
    let counts = ["orders-.*", "orders", "", "("].map(|pattern| {
        let request =
            ListTransactionsV2Request { id_pattern: Some(pattern.into()), ..Default::default() };
        settled(client, &request, |own| own.error).map(|own| own.transactions.len())
    });
    assert_eq!(counts, [Ok(1), Ok(0), Ok(1), Err(ErrorCode::INVALID_REGULAR_EXPRESSION)]);

    let request = DescribeProducersRequest { topics: ByTopic::one("a", 0) };
    let response = settled(client, &request, |own| own.topics[0].partitions[0].error).unwrap();
    let DescribedProducer { id, last_sequence, txn_start_offset, .. } =
        response.topics[0].partitions[0].producers[0];
    assert_eq!((id, last_sequence, txn_start_offset), (producer.id, 1, 0));

    for (producer_epoch, commit, expected) in [
        (producer.epoch, true, ErrorCode::INVALID_REQUEST),
        (producer.epoch + 1, false, ErrorCode::INVALID_PRODUCER_EPOCH),
        (producer.epoch, false, ErrorCode::NONE),
    ] {
        assert_eq!(outcomes(client, "a"), (vec![], 0));
        let topics = ByTopic::one("a", 0);
        let marker =
            TxnMarker { producer_id: id, producer_epoch, commit, topics, ..Default::default() };
        let request = WriteTxnMarkersRequest { markers: vec![marker] };
        let result = settled(client, &request, |own| own.markers[0].topics[0].partitions[0].error);
        assert_eq!(ErrorCode::of(&result), expected);
    }
    assert_eq!(end(client, producer, true), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(["a", "b"].map(|topic| outcomes(client, topic)), [(vec![0], 3), (vec![0], 3)]);
}

#[test]
fn kip_890_is_announced_by_a_new_cluster_and_after_a_restart_while_a_member_is_down() {
    let mut brokers = Brokers::start(3, &[]);
    let wait_for_feature = |address: &str| {
        wait_for("the feature", TIMEOUT, || {
            let response =
                Connection::open(address).try_call(&Latest(ApiVersionsRequest::default()))?;
            (response.level(TRANSACTION_VERSION) == 2).then_some(())
        });
    };
    wait_for_feature(&brokers.addresses[0]);
    brokers.cluster.nodes[1..].iter_mut().for_each(Node::kill);
    brokers.cluster.nodes[1].start();
    wait_for_feature(&brokers.addresses[1]);
}

#[test]
fn a_transaction_that_ends_while_its_topic_is_deleted_has_that_outcome_after_an_undelete() {
    let (brokers, mut client, mut producer) = start();
    let (client, endpoint) = (&mut client, brokers.cluster.endpoints());
    for commit in [true, false] {
        assert_eq!(["a", "b"].map(|topic| write(client, topic, producer)), [Ok(()); 2]);
        succeed(&["topics", "delete", "a", "--endpoints", &endpoint]);
        producer = end(client, producer, commit).unwrap();
        succeed(&["topics", "undelete", "a", "--endpoints", &endpoint]);
    }
    assert_eq!(["a", "b"].map(|topic| outcomes(client, topic)), [(vec![3], 6), (vec![3], 6)]);
}

#[test]
fn a_commit_reaches_a_topic_that_was_deleted_while_its_only_node_was_down() {
    let mut brokers = Brokers::start(3, &[]);
    let endpoints = brokers.cluster.endpoints();
    let run = |line: &str| {
        let words = Vec::from_iter(line.split(' ').chain(["--endpoints", &endpoints]));
        wait_for(line, TIMEOUT, || {
            let output = synod_testkit::synod(&words).output().unwrap();
            output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
        })
    };
    run("topics create a --replicas 1 --if-not-exists");
    let placed = run("tables describe topic:a --json");
    let nodes = &mut brokers.cluster.nodes;
    let host = nodes.iter().position(|node| placed.contains(&format!("{:?}", node.name))).unwrap();
    let [own, other] =
        &mut [host, (host + 1) % 3].map(|at| Connection::open(&brokers.addresses[at]));
    let producer = init_producer(own);
    write(own, "a", producer).unwrap();
    nodes[host].kill();
    run("topics delete a --if-exists");
    end(other, producer, true).unwrap();
    nodes[host].start();
    nodes[host].wait_ready();
    run("topics undelete a");
    assert_eq!(outcomes(&mut Connection::open(&brokers.addresses[host]), "a"), (vec![], 3));
}
