//! A minimal client of Kafka's protocol.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::Bytes;
use synod_kafka_wire::batch::Batch;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, Record, Request, decode_response, encode_request};

use crate::{TIMEOUT, wait_for};

/// A blocking connection that uses partition 0 of each topic.
pub struct Connection(pub TcpStream);

impl Connection {
    /// Waits until the port accepts it.
    pub fn open(address: &str) -> Self {
        let stream = wait_for("the Kafka port", TIMEOUT, || TcpStream::connect(address).ok());
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Connection(stream)
    }

    /// Sends one frame. If the broker has closed the connection, `receive` tells.
    pub fn send(&mut self, request: &[u8]) {
        drop(self.0.write_all(&[&(request.len() as u32).to_be_bytes(), request].concat()));
    }

    /// `None` if the broker has closed the connection.
    pub fn receive(&mut self) -> Option<Bytes> {
        let mut length = [0; 4];
        if let Err(error) = self.0.read_exact(&mut length) {
            assert_ne!(error.kind(), std::io::ErrorKind::WouldBlock, "no response");
            return None;
        }
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut response).ok().map(|()| response.into())
    }

    /// Uses the newest version of the request; `None` if the broker closes the connection.
    pub fn try_call<R: Request>(&mut self, request: &R) -> Option<R::Response> {
        self.send(&encode_request(request, R::API.max_version, 1));
        Some(decode_response::<R>(self.receive()?, R::API.max_version).unwrap())
    }

    /// The same for a request that must get a response.
    pub fn call<R: Request>(&mut self, request: &R) -> R::Response {
        self.try_call(request).unwrap()
    }

    /// Creates a topic with configs such as `a=1 b=2`.
    pub fn create(&mut self, name: &str, configs: &str) -> Result<(), ErrorCode> {
        let configs = configs.split_whitespace().map(|config| config.split_once('=').unwrap());
        let configs = configs
            .map(|(name, value)| ConfigValue { name: name.into(), value: Some(value.into()) });
        let topic =
            CreatableTopic { name: name.into(), configs: configs.collect(), ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        self.call(&request).topics[0].error.into_result()
    }

    /// Returns the offset of the first record.
    pub fn produce(&mut self, topic: &str, records: Bytes) -> Result<i64, ErrorCode> {
        let produced =
            self.call(&produce_request(topic, records)).topics.remove(0).partitions.remove(0);
        produced.error.into_result().map(|()| produced.base_offset)
    }

    /// For a single node, which may just have started.
    pub fn offset(&mut self, topic: &str, timestamp: i64) -> i64 {
        wait_for("an offset", TIMEOUT, || self.try_offset(topic, timestamp).ok())
    }

    /// One ListOffsets request.
    pub fn try_offset(&mut self, topic: &str, timestamp: i64) -> Result<i64, ErrorCode> {
        let topics = ByTopic::one(topic, ListOffsetsPartition { timestamp, ..Default::default() });
        let response = self.call(&ListOffsetsRequest { topics, ..Default::default() });
        let listed = &response.topics[0].partitions[0];
        listed.error.into_result().map(|()| listed.offset)
    }

    /// Reads up to the high watermark.
    pub fn read(&mut self, topic: &str, mut offset: i64) -> Result<Vec<Record>, ErrorCode> {
        let mut records = Vec::new();
        loop {
            let response = self.try_call(&fetch_request(topic, offset));
            let fetched =
                &response.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?.topics[0].partitions[0];
            fetched.error.into_result()?;
            if offset == fetched.high_watermark {
                return Ok(records);
            }
            assert!(!fetched.records.is_empty(), "a consumer would be stuck at {offset}");
            for batch in Batch::all(&fetched.records).map(Result::unwrap) {
                let bytes = batch.verify().and(batch.decompress()).unwrap();
                let all = batch.header.records(&bytes).map(|one| one.unwrap().to_record());
                records.extend(all.filter(|one| one.offset >= offset));
                offset = batch.header.end_offset();
            }
        }
    }
}

/// Appends these batches to partition 0.
pub fn produce_request(topic: &str, records: Bytes) -> ProduceRequest {
    let topics = ByTopic::one(topic, ProducePartition { index: 0, records });
    ProduceRequest { topics, ..Default::default() }
}

/// Reads up to 1 MiB of partition 0.
pub fn fetch_request(topic: &str, fetch_offset: i64) -> FetchRequest {
    let max_bytes = 1 << 20;
    let topics =
        ByTopic::one(topic, FetchPartition { fetch_offset, max_bytes, ..Default::default() });
    FetchRequest { topics, max_bytes, ..Default::default() }
}
