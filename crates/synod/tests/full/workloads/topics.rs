//! Records and committed offsets through the Kafka port, and records over HTTP.
//!
//! A Kafka client asks its own node for the leader or the coordinator, and then connects to that broker.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde_json::{Value, json};
use synod_kafka_wire::batch::BatchEncoder;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, Record, Request};
use synod_testkit::kafka_connection::{Connection, produce_request};

use super::target::{read_each, text};
use super::{Address, Failure, Result, Target, Workload};

/// Produces to a topic with the client's name, and remembers the offset of each write.
#[derive(Default)]
pub struct KafkaRecords(BTreeMap<usize, i64>);

impl Workload for KafkaRecords {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let broker = leader(to, &to.name, 0).map_err(Failure::rejected)?;
        let record =
            Record { value: Some(to.value(number).into()), timestamp: -1, ..Record::default() };
        let request = produce_request(&to.name, BatchEncoder::default().encode(&[record]));
        let produced = &call(to, &broker, &request)?.topics[0].partitions[0];
        check(produced.error)?;
        self.0.insert(number, produced.base_offset);
        Ok(())
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let broker = leader(from, &from.name, 0)?;
        let earliest = ListOffsetsPartition { timestamp: -2, ..Default::default() };
        let topics = ByTopic::one(from.name.as_str(), earliest);
        let listed = call(from, &broker, &ListOffsetsRequest { topics, ..Default::default() })?;
        let start = &listed.topics[0].partitions[0];
        check(start.error)?;
        let records = connect(&from.address, &broker)?
            .read(&from.name, start.offset)
            .map_err(Failure::unknown)?;
        let number = |record: Record| {
            let number = from.number(str::from_utf8(&record.value.unwrap()).unwrap()).unwrap();
            let offset = self.0.get(&number);
            assert!(offset.is_none_or(|own| *own == record.offset), "wrong answer: {number} moved");
            number
        };
        Ok(records.into_iter().map(number).collect())
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        let last = self.0.range(numbers).next_back();
        last.map_or(Ok(()), |(_, offset)| delete_before(from, &from.name, 0, offset + 1))
    }
}

/// Each commit is for a new group, so that a later commit cannot hide its loss.
#[derive(Default)]
pub struct KafkaOffsets;

impl Workload for KafkaOffsets {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let broker = coordinator(to, number).map_err(Failure::rejected)?;
        let partition = OffsetCommitPartition { offset: number as i64, ..Default::default() };
        let (group_id, topics) =
            (to.key(number), ByTopic::one(to.address.own("posted").as_str(), partition));
        let request =
            OffsetCommitRequest { group_id, generation: -1, topics, ..Default::default() };
        check(call(to, &broker, &request)?.topics[0].partitions[0].error)
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        read_each(numbers, |number| {
            let group = OffsetFetchGroup { group_id: from.key(number), ..Default::default() };
            let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
            let group = &call(from, &coordinator(from, number)?, &request)?.groups[0];
            check(group.error)?;
            let Some(topic) = group.topics.first() else { return Ok(0) };
            assert_eq!(topic.partitions[0].offset, number as i64, "wrong answer: {from:?}");
            Ok(1)
        })
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| {
            let request = DeleteGroupsRequest { group_ids: vec![from.key(number)] };
            match call(from, &coordinator(from, number)?, &request)?.groups[0].error {
                ErrorCode::GROUP_ID_NOT_FOUND => Ok(()),
                error => check(error),
            }
        })
    }
}

/// The node forwards these records to the leader. Only a cluster's single client of this kind can delete.
#[derive(Default)]
pub struct HttpRecords;

impl Workload for HttpRecords {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let record = json!({ "key": to.key(number), "value": to.key(number) });
        to.address
            .post(
                &format!("topics/{}/records", to.address.own("posted")),
                &json!({ "records": [record] }),
            )
            .map(drop)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        Ok(from.numbers_in(&records(from, "posted")?, "value"))
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        delete_records(from, "posted", |one| from.number(text(one, "value")).unwrap() < numbers.end)
    }
}

pub fn records(from: &Target, topic: &str) -> Result<Vec<Value>> {
    from.address.try_objects(&format!("topics consume {} --json", from.address.own(topic)))
}

/// Deletes the records of each partition up to the first that is not old.
pub fn delete_records(from: &Target, topic: &str, is_old: impl Fn(&Value) -> bool) -> Result<()> {
    let (mut ends, mut ended) = (BTreeMap::new(), BTreeSet::new());
    for record in records(from, topic)? {
        let [partition, offset] =
            ["partition", "offset"].map(|name| record[name].as_i64().unwrap());
        if !is_old(&record) {
            ended.insert(partition);
        } else if !ended.contains(&partition) {
            ends.insert(partition as i32, offset + 1);
        }
    }
    ends.into_iter().try_for_each(|(index, offset)| {
        delete_before(from, &from.address.own(topic), index, offset)
    })
}

fn delete_before(from: &Target, topic: &str, index: i32, offset: i64) -> Result<()> {
    let topics = ByTopic::one(topic, DeleteRecordsPartition { index, offset });
    let request = DeleteRecordsRequest { topics, timeout_ms: 9_000 };
    check(call(from, &leader(from, topic, index)?, &request)?.topics[0].partitions[0].error)
}

pub fn check(error: ErrorCode) -> Result<()> {
    error.into_result().map_err(Failure::unknown)
}

pub fn leader(target: &Target, topic: &str, partition: i32) -> Result<String> {
    let topics = Some(vec![MetadataRequestTopic { name: Some(topic.into()), topic_id: 0 }]);
    let request =
        MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    let reply = call(target, &target.address.kafka, &request)?;
    check(reply.topics[0].error)?;
    let leader = reply.topics[0].partitions[partition as usize].leader_id;
    let broker = reply.brokers.iter().find(|broker| broker.node_id == leader);
    let broker = broker.ok_or_else(|| Failure::rejected((topic, "has no leader")))?;
    Ok(format!("{}:{}", broker.host, broker.port))
}

fn coordinator(target: &Target, number: usize) -> Result<String> {
    let request = FindCoordinatorRequest { keys: vec![target.key(number)], ..Default::default() };
    let found = call(target, &target.address.kafka, &request)?.coordinators.remove(0);
    check(found.error).map(|()| format!("{}:{}", found.host, found.port))
}

pub fn call<R: Request>(target: &Target, broker: &str, request: &R) -> Result<R::Response> {
    let response = connect(&target.address, broker)?.try_call(request);
    response.ok_or_else(|| Failure::unknown("the connection was closed"))
}

/// Connects to any broker of the node's cluster, and logs in if that is secure.
pub fn connect(address: &Address, broker: &str) -> Result<Connection> {
    let mut connection = Connection(address.connect(broker)?);
    if let Some(login) = &address.login {
        let closed = || Failure::rejected("the connection was closed during the login");
        connection
            .try_call(&SaslHandshakeRequest { mechanism: "PLAIN".into() })
            .ok_or_else(closed)?;
        let auth_bytes = format!("\0{}\0{}", login.name, login.password).into();
        let response =
            connection.try_call(&SaslAuthenticateRequest { auth_bytes }).ok_or_else(closed)?;
        // Clients do not repeat a login after this error.
        assert_ne!(
            response.error,
            ErrorCode::SASL_AUTHENTICATION_FAILED,
            "{:?}",
            response.error_message
        );
        check(response.error).map_err(Failure::rejected)?;
    }
    Ok(connection)
}
