//! Records and committed offsets through the Kafka port, and records over HTTP.
//!
//! A Kafka client asks its own node for the leader or the coordinator, and then connects to that broker.

use std::net::TcpStream;

use serde_json::json;
use synod_kafka_wire::batch::BatchEncoder;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, Record};
use synod_testkit::kafka_connection::{Connection, produce_request};
use synod_testkit::{TIMEOUT, wait_for};

use super::{Outcome, Target, Workload};

/// Produces to a topic with the client's name.
pub struct KafkaRecords;

impl Workload for KafkaRecords {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let Some(mut broker) = leader(to) else { return Outcome::Rejected };
        let record =
            Record { value: Some(to.key(number).into()), timestamp: -1, ..Record::default() };
        let request = produce_request(&to.name, BatchEncoder::default().encode(&[record]));
        outcome(broker.try_call(&request).map(|reply| reply.topics[0].partitions[0].error))
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        let records = wait_for("the records", TIMEOUT, || leader(from)?.read(&from.name, 0).ok());
        from.numbers(records.iter().map(|own| str::from_utf8(own.value.as_ref().unwrap()).unwrap()))
    }
}

/// Each commit is for a new group, so that a later commit cannot hide its loss.
pub struct KafkaOffsets;

impl Workload for KafkaOffsets {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let group_id = to.key(number);
        let Some(mut broker) = coordinator(to, &group_id) else { return Outcome::Rejected };
        let partition = OffsetCommitPartition { offset: number as i64, ..Default::default() };
        let topics = ByTopic::one("posted", partition);
        let request =
            OffsetCommitRequest { group_id, generation: -1, topics, ..Default::default() };
        outcome(broker.try_call(&request).map(|reply| reply.topics[0].partitions[0].error))
    }

    fn read(&self, from: &Target, writes: usize) -> Vec<usize> {
        let committed = |number| {
            let group = OffsetFetchGroup { group_id: from.key(number), ..Default::default() };
            let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
            let group = wait_for("a committed offset", TIMEOUT, || {
                let mut reply = coordinator(from, &from.key(number))?.call(&request);
                reply.groups.pop().filter(|group| group.error == ErrorCode::NONE)
            });
            assert_eq!(group.topics.first()?.partitions[0].offset, number as i64, "{from:?}");
            Some(number)
        };
        (0..writes).filter_map(committed).collect()
    }
}

/// The node forwards these records to the leader.
pub struct HttpRecords;

impl Workload for HttpRecords {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let record = json!({ "key": to.key(number), "value": to.key(number) });
        Outcome::of(to.post("topics/posted/records", &json!({ "records": [record] })))
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        from.records("posted")
    }
}

fn outcome(reply: Option<ErrorCode>) -> Outcome {
    match reply {
        Some(ErrorCode::NONE) => Outcome::Acknowledged,
        Some(error) if !error.is_retriable() => panic!("unexpected reply: {error:?}"),
        _ => Outcome::Unknown,
    }
}

fn leader(target: &Target) -> Option<Connection> {
    let topics = Some(vec![MetadataRequestTopic { name: Some(target.name.clone()), topic_id: 0 }]);
    let request =
        MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    let reply = connect(&target.address.kafka)?.try_call(&request)?;
    let leader = reply.topics[0].partitions.first()?.leader_id;
    let broker = reply.brokers.iter().find(|broker| broker.node_id == leader)?;
    connect(&format!("{}:{}", broker.host, broker.port))
}

fn coordinator(target: &Target, group: &str) -> Option<Connection> {
    let request = FindCoordinatorRequest { keys: vec![group.into()], ..Default::default() };
    let found = connect(&target.address.kafka)?.try_call(&request)?.coordinators.remove(0);
    found.error.into_result().ok()?;
    connect(&format!("{}:{}", found.host, found.port))
}

fn connect(address: &str) -> Option<Connection> {
    let stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    Some(Connection(stream))
}
