//! The cluster's default retention beside a node that knows only the configs of topics.

use synod::client::{Remote, RemoteOptions};
use synod::topics::kafka::batch::BatchEncoder;
use synod::topics::kafka::messages::*;
use synod::topics::{Record, TopicClient};
use synod_testkit::cluster::Cluster;
use synod_testkit::{TIMEOUT, refused, succeed, wait_for};

use super::RELEASE;

#[test]
fn a_released_node_keeps_records_for_the_retention_in_the_flag_of_a_new_one() {
    let cluster = Cluster::start_adjusted(2, &[], |number, node| match number {
        0 => node.arguments.push("--kafka-config=log.retention.hours=-1".into()),
        _ => node.wrapper = RELEASE.wrapper(),
    });
    let [new, old] = [0, 1].map(|node| format!("--endpoints={}", cluster.nodes[node].client()));
    // Each node leads one partition of each topic.
    let create = ["topics", "create", "--partitions=2", "--replicas=1", &old];
    succeed(&[&create[..], &["kept"]].concat());
    succeed(&[&create[..], &["lost", "--retention=1d"]].concat());
    let has_retention =
        |at: &str| succeed(&["topics", "describe", "kept", at]).contains("retention");
    wait_for("the copy of the default", TIMEOUT, || has_retention(&old).then_some(()));
    assert!(!has_retention(&new));
    assert!(refused(&["topics", "defaults", "--retention=9d", &new], 1).contains("older version"));

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let remote = async { Remote::new(&cluster.clients(), RemoteOptions::default()) };
    let client = TopicClient::new(runtime.block_on(remote).unwrap());
    for (topic, index) in [("kept", 0), ("kept", 1), ("lost", 0), ("lost", 1)] {
        let records =
            BatchEncoder::default().encode(&[Record { timestamp: 1, ..Record::default() }]);
        let topics = ByTopic::one(topic, ProducePartition { index, records });
        let request = ProduceRequest { topics, ..Default::default() };
        let read = |own: ProduceResponse| Ok(own.topics[0].partitions[0].error.into_result()?);
        runtime.block_on(client.call_with_retries(&request, read)).unwrap();
    }
    let intact = |topic| {
        let ranges = runtime.block_on(client.offset_ranges(topic)).unwrap();
        ranges.iter().filter(|range| range.contains(&0)).count()
    };
    wait_for("retention", TIMEOUT, || (intact("lost") == 0).then_some(()));
    assert_eq!(intact("kept"), 2);
}
