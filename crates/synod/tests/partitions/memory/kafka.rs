//! Kafka's consumers and producers.

use synod::topics::kafka::messages::{ByTopic, FetchPartition, FetchRequest};
use synod::topics::kafka::{Request, encode_request};
use synod_testkit::kafka::Brokers;

use super::*;

#[test]
fn stalled_consumers_and_producers_stay_within_the_budget() {
    let mut brokers = Brokers::start(1, BUDGET);
    let (address, node) = (&brokers.addresses[0], &mut brokers.cluster.nodes[0]);
    run(node, &["topics", "create", "t", "--partitions", "1"]);
    for _ in 0..10 {
        let values =
            [(); 8].map(|()| String::from_iter((0..100_000).map(|_| fastrand::alphanumeric())));
        run(
            node,
            &[&["topics", "produce", "t"][..], &values.each_ref().map(String::as_str)].concat(),
        );
    }
    let max_bytes = 8 << 20;
    let topics =
        ByTopic::one("t", FetchPartition { fetch_offset: 0, max_bytes, ..Default::default() });
    let fetch = FetchRequest { topics, max_bytes, ..Default::default() };
    let fetch = encode_request(&fetch, FetchRequest::API.max_version, 1);
    // The kernel's buffers take the first responses.
    let fetches = [&(fetch.len() as u32).to_be_bytes(), &fetch[..]].concat().repeat(10);
    check_stalled_clients(node, address, &fetches);

    let half_sent = [&(4_u32 << 20).to_be_bytes(), &vec![0; 2 << 20][..]].concat();
    check_stalled_clients(node, address, &half_sent);
    assert_eq!(run(node, &["topics", "consume", "t"]).lines().count(), 80);
}
