//! Offset commits and small files, from many connections that each wait for their last call.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use synod_kafka_wire::messages::{
    ByTopic, CreatableTopic, CreateTopicsRequest, OffsetCommitPartition, OffsetCommitRequest,
};
use synod_kafka_wire::{ErrorCode, Request, decode_response, encode_request};

use super::Usage;
use crate::files::http::Connection;
use crate::redis::servers::Servers;

pub(super) fn commit_offsets(servers: &Servers, count: u32) -> Result<Usage> {
    let addresses = &servers.kafka_addresses;
    let mut first = TcpStream::connect(addresses[0])?;
    let topics = vec![CreatableTopic { name: TOPIC.into(), ..Default::default() }];
    call(&mut first, &CreateTopicsRequest { topics, ..Default::default() })?;
    // This creates the coordinator.
    commit(&mut first, 0, 0)?;
    run_clients(servers, &|client| {
        let mut broker = TcpStream::connect(addresses[client % addresses.len()])?;
        broker.set_nodelay(true)?;
        share(client, count).try_for_each(|offset| commit(&mut broker, client, offset.into()))
    })
}

pub(super) fn put_files(servers: &Servers, count: u32) -> Result<Usage> {
    let addresses = &servers.etcd_addresses;
    let put = |node: &mut Connection, client: usize, number: u32| {
        let url = format!("/synod/v1/files/{client}/{number}");
        node.put(&url, CONTENTS.len() as u64, |out| out.write_all(&CONTENTS))
    };
    // This creates the index.
    put(&mut Connection::open(addresses[0])?, 0, count)?;
    run_clients(servers, &|client| {
        let mut node = Connection::open(addresses[client % addresses.len()])?;
        share(client, count).try_for_each(|number| put(&mut node, client, number))
    })
}

fn run_clients(servers: &Servers, client: &(dyn Fn(usize) -> Result<()> + Sync)) -> Result<Usage> {
    Usage::of(servers, &mut || {
        std::thread::scope(|scope| {
            let all = Vec::from_iter((0..CLIENTS).map(|own| scope.spawn(move || client(own))));
            all.into_iter().try_for_each(|own| own.join().expect("a client does not panic"))
        })
    })
}

fn share(client: usize, count: u32) -> impl Iterator<Item = u32> {
    (client as u32..count).step_by(CLIENTS)
}

fn commit(broker: &mut TcpStream, group: usize, offset: i64) -> Result<()> {
    let topics = ByTopic::one(TOPIC, OffsetCommitPartition { offset, ..Default::default() });
    let request = OffsetCommitRequest { group_id: group.to_string(), topics, ..Default::default() };
    let started_at = Instant::now();
    loop {
        let error = call(broker, &request)?.topics[0].partitions[0].error;
        if error == ErrorCode::NONE {
            return Ok(());
        }
        ensure!(error.is_retriable() && started_at.elapsed() < TIMEOUT, "a commit failed: {error}");
    }
}

/// Sends a Kafka request, and waits for its response.
pub fn call<R: Request>(broker: &mut TcpStream, request: &R) -> Result<R::Response> {
    let (request, mut length) = (encode_request(request, R::API.max_version, 1), [0; 4]);
    broker.write_all(&[&(request.len() as u32).to_be_bytes(), &request[..]].concat())?;
    broker.read_exact(&mut length)?;
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    broker.read_exact(&mut response)?;
    Ok(decode_response::<R>(response.into(), R::API.max_version)?)
}

const CLIENTS: usize = 128;
const CONTENTS: [u8; 100] = [b'x'; 100];
const TOPIC: &str = "t";
const TIMEOUT: Duration = Duration::from_secs(30);
