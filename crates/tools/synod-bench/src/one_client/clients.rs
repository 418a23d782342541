//! A write and a read of one small value in each protocol. Synod and its peer get the same requests.

use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use synod_kafka_wire::batch::BatchEncoder;
use synod_kafka_wire::messages::{
    ByTopic, CreatableTopic, CreateTopicsRequest, FetchPartition, FetchRequest, ProducePartition,
    ProduceRequest,
};
use synod_kafka_wire::{ErrorCode, Record};
use synod_proto::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use synod_resp::Reply;

use super::{Protocol, mysql};
use crate::ceilings::calls::call;
use crate::files::http;
use crate::kv::generator::{PUT, RANGE};
use crate::kv::grpc::{self, Endpoint, Transport, frame};
use crate::redis::client::Client as RedisClient;

#[derive(Clone, Copy, PartialEq)]
pub enum Access {
    Write,
    Read,
}

/// Sends one request, and checks its reply.
pub type Client = Box<dyn FnMut(Access) -> Result<()>>;

/// A protocol's requests, with their labels.
pub(super) fn requests(protocol: Protocol) -> &'static [(Access, &'static str)] {
    use Access::{Read, Write};
    match protocol {
        Protocol::Redis => &[(Read, "Redis GET"), (Write, "Redis SET")],
        Protocol::Etcd => &[(Read, "etcd get"), (Write, "etcd put")],
        Protocol::Kafka => &[(Read, "Kafka fetch"), (Write, "Kafka produce")],
        Protocol::S3 => &[(Read, "S3 GET"), (Write, "S3 PUT")],
        Protocol::Sql => &[(Read, "SQL SELECT"), (Write, "SQL UPDATE")],
        Protocol::Gateway => &[(Read, "gateway GET")],
    }
}

/// Returns once the value is written. A server that has just started may refuse that at first.
pub fn connect(protocol: Protocol, address: SocketAddr) -> Result<Client> {
    let started_at = Instant::now();
    loop {
        let client = match protocol {
            Protocol::Redis => redis(address),
            Protocol::Etcd => etcd(address),
            Protocol::Kafka => kafka(address),
            Protocol::S3 => s3(address),
            Protocol::Sql => sql(address),
            Protocol::Gateway => gateway(address),
        };
        let client = client.and_then(|mut client| client(Access::Write).map(|()| client));
        if client.is_ok() || started_at.elapsed() > TIMEOUT {
            return client;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn redis(address: SocketAddr) -> Result<Client> {
    let mut client = RedisClient::connect(address.port())?;
    Ok(Box::new(move |access| {
        if access == Access::Write {
            return client.call(&[b"SET".as_slice(), NAME.as_bytes(), VALUE]).map(drop);
        }
        let reply = client.call(&["GET", NAME])?;
        found(matches!(reply, Reply::Bulk(value) if value.len() == VALUE.len()))
    }))
}

fn etcd(address: SocketAddr) -> Result<Client> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let endpoint = Endpoint { address, transport: Transport::Plain };
    let mut connection = runtime.block_on(grpc::Connection::open(endpoint))?;
    let (put, range) = (connection.method(PUT), connection.method(RANGE));
    let write = frame(&PutRequest { key: NAME.into(), value: VALUE.into(), ..Default::default() });
    let read = frame(&RangeRequest { key: NAME.into(), ..Default::default() });
    Ok(Box::new(move |access| {
        if access == Access::Write {
            runtime.block_on(connection.call::<PutResponse>(&put, write.clone()))?;
            return Ok(());
        }
        found(runtime.block_on(connection.call::<RangeResponse>(&range, read.clone()))?.count == 1)
    }))
}

fn kafka(address: SocketAddr) -> Result<Client> {
    let (mut broker, timeout_ms) = (socket(address)?, TIMEOUT.as_millis() as i32);
    let topic = CreatableTopic { name: NAME.into(), partition_count: 1, ..Default::default() };
    let create = CreateTopicsRequest { topics: vec![topic], timeout_ms, ..Default::default() };
    let error = call(&mut broker, &create)?.topics[0].error;
    ensure!([ErrorCode::NONE, ErrorCode::TOPIC_ALREADY_EXISTS].contains(&error), "{error}");
    let timestamp = std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    let record = Record { timestamp, value: Some(Bytes::from_static(VALUE)), ..Record::default() };
    let records = BatchEncoder::default().encode(&[record]);
    let topics = ByTopic::one(NAME, ProducePartition { index: 0, records });
    let produce = ProduceRequest { topics, timeout_ms, ..Default::default() };
    let topics = ByTopic::one(NAME, FetchPartition { max_bytes: 1 << 20, ..Default::default() });
    let mut fetch = FetchRequest { topics, max_bytes: 1 << 20, ..Default::default() };
    Ok(Box::new(move |access| {
        if access == Access::Read {
            return found(!call(&mut broker, &fetch)?.topics[0].partitions[0].records.is_empty());
        }
        let response = call(&mut broker, &produce)?;
        let produced = &response.topics[0].partitions[0];
        ensure!(produced.error == ErrorCode::NONE, "{}", produced.error);
        fetch.topics[0].partitions[0].fetch_offset = produced.base_offset;
        Ok(())
    }))
}

fn s3(address: SocketAddr) -> Result<Client> {
    // It may exist already. If it is missing, the first write fails.
    drop(http::Connection::open(address)?.put_bytes("/bench", &[]));
    let mut connection = http::Connection::open(address)?;
    Ok(Box::new(move |access| match access {
        Access::Write => connection.put_bytes("/bench/one", VALUE),
        Access::Read => connection.get("/bench/one", &mut std::io::sink()),
    }))
}

fn sql(address: SocketAddr) -> Result<Client> {
    let mut connection = mysql::Connection::log_in(socket(address)?)?;
    connection.query("CREATE TABLE IF NOT EXISTS bench (id INT PRIMARY KEY, n INT, v TEXT)")?;
    connection.query("DELETE FROM bench WHERE id = 1")?;
    let value = str::from_utf8(VALUE)?;
    connection.query(&format!("INSERT INTO bench (id, n, v) VALUES (1, 0, '{value}')"))?;
    Ok(Box::new(move |access| match access {
        Access::Write => connection.query("UPDATE bench SET n = n + 1 WHERE id = 1").map(drop),
        Access::Read => found(connection.query("SELECT v FROM bench WHERE id = 1")? == 1),
    }))
}

fn gateway(address: SocketAddr) -> Result<Client> {
    let mut connection = http::Connection::open(address)?;
    Ok(Box::new(move |_| connection.get("/", &mut std::io::sink())))
}

fn socket(address: SocketAddr) -> Result<TcpStream> {
    let socket = TcpStream::connect(address)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

/// A read that finds nothing would be cheap.
fn found(is_found: bool) -> Result<()> {
    is_found.then_some(()).context("a read did not return the value")
}

/// The arguments of `synod sql` after which statements are routed by their key.
pub const SHARD_TABLE: [&str; 4] = ["shard", "bench", "--by", "id % 1"];

const NAME: &str = "bench";
const VALUE: &[u8] = &[b'x'; 100];
const TIMEOUT: Duration = Duration::from_secs(60);
