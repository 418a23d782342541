//! Topics over Kafka's protocol, with requests that real clients do not send, and faults of the files.

mod assignments;
mod bad_input;
mod cleanup;
mod client_quotas;
mod damage;
mod pages;
mod read_ahead;
mod replicas;
mod restrictions;
mod transactions;
mod versions;

use std::io::Write;
use std::net::TcpStream;
use std::path::PathBuf;

use bytes::Bytes;
use synod::topics::kafka::batch::{Batch, BatchEncoder};
use synod::topics::kafka::messages::*;
use synod::topics::kafka::{ErrorCode, Record, Request, decode_response, encode_request};
use synod_testkit::cluster::Node;
use synod_testkit::kafka::Brokers;
use synod_testkit::kafka_connection::{Connection, fetch_request, produce_request};
use synod_testkit::{TIMEOUT, wait_for};

fn one_node() -> (Brokers, Connection) {
    let brokers = Brokers::start(1, &[]);
    let connection = Connection::open(&brokers.addresses[0]);
    (brokers, connection)
}

/// Its value depends on its offset. It has no timestamp, so retention counts from its arrival.
fn record(offset: i64, length: usize) -> Record {
    Record {
        offset,
        timestamp: -1,
        value: Some(vec![offset as u8; length].into()),
        ..Record::default()
    }
}

fn batch(record: Record) -> Bytes {
    BatchEncoder::default().encode(&[record])
}

fn segment_files(node: &Node) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(node.data().join("segments")).into_iter().flatten();
    let mut files = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
    files.sort();
    files
}
