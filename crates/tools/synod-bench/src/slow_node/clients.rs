//! One kind of request for each API. Their keys vary, so that they reach all partitions.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use synod_client::{Kv, Remote, RemoteOptions};
use synod_kafka_wire::batch::BatchEncoder;
use synod_kafka_wire::messages::{
    ByTopic, MetadataRequest, MetadataRequestTopic, OffsetCommitPartition, OffsetCommitRequest,
    ProducePartition, ProduceRequest,
};
use synod_kafka_wire::{ErrorCode, Record};
use synod_request::kv::PutRequest;
use synod_tables::{Tables, Transaction, TxnRecord};
use synod_tasks::{NewTask, Queue};

use super::nodes::{Nodes, Port};
use crate::ceilings::calls::call;
use crate::files::http::Connection;
use crate::one_client::mysql;
use crate::redis::client::Client as RedisClient;
use crate::sql::endpoint::Endpoint;

/// Sends the request with this number once.
pub(super) type Client = Box<dyn FnMut(u64) -> Result<()> + Send>;

#[derive(Clone, Copy)]
pub(super) struct Api {
    pub name: &'static str,
    port: Port,
    open: fn(SocketAddr) -> Result<Client>,
}

impl Api {
    /// Returns once a request has succeeded. The client connects again after a failure.
    pub fn connect(self, nodes: &Nodes, node: usize) -> Result<Client> {
        let (address, mut connection) = (nodes.address(self.port, node), None);
        let mut client: Client = Box::new(move |number| {
            let mut open = connection.take().map_or_else(|| (self.open)(address), Ok)?;
            open(number)?;
            connection = Some(open);
            Ok(())
        });
        let started_at = Instant::now();
        while let Err(error) = client(0) {
            ensure!(started_at.elapsed() < TIMEOUT, error);
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(client)
    }
}

/// Creates what the clients need, and returns the APIs that this machine can run.
pub(super) fn prepare(nodes: &Nodes) -> Result<Vec<Api>> {
    nodes.run("tables create redis --slots 6")?;
    nodes.run("tables create rows --partitions 6")?;
    nodes.run(&format!("topics create {TOPIC} --partitions {TOPIC_PARTITIONS}"))?;
    nodes.run("tasks partitions mails 3")?;
    Connection::open(nodes.address(Port::S3, 0))?.put_bytes("/bench", &[])?;
    let mut apis = APIS.to_vec();
    match &nodes.database {
        Some(server) => {
            for database in ["app", "plain"] {
                let shard = Endpoint { database, ..server.endpoint };
                nodes.run(&format!("sql add-shard {}", shard.url()))?;
            }
            nodes.run("sql shard pairs --by id%2")?;
            let router = Endpoint { address: nodes.address(Port::Mysql, 0), ..server.endpoint };
            router.query("CREATE TABLE pairs (id BIGINT PRIMARY KEY)")?;
            apis.push(Api { name: "SQL commit on two shards", port: Port::Mysql, open: sql });
        }
        None => println!("bench: SQL is not measured: MariaDB is not installed"),
    }
    // The first request of an API may create partitions.
    apis.iter().try_for_each(|api| api.connect(nodes, 0).map(drop).context(api.name))?;
    Ok(apis)
}

const APIS: [Api; 10] = [
    Api { name: "etcd put and get", port: Port::Client, open: etcd },
    Api { name: "Consul put", port: Port::Client, open: |at| http_put(at, "/v1/kv/") },
    Api { name: "row put and get", port: Port::Client, open: rows },
    Api { name: "transaction with an event", port: Port::Client, open: transactions },
    Api { name: "task submission", port: Port::Client, open: tasks },
    Api { name: "Redis SET and GET", port: Port::Redis, open: redis },
    Api { name: "Kafka produce", port: Port::Kafka, open: produce },
    Api { name: "Kafka offset commit", port: Port::Kafka, open: commit_offset },
    Api { name: "file put", port: Port::Client, open: |at| http_put(at, "/synod/v1/files/") },
    Api { name: "S3 PUT", port: Port::S3, open: |at| http_put(at, "/bench/") },
];

fn etcd(address: SocketAddr) -> Result<Client> {
    with_sdk(address, async |node, number| {
        let key = Bytes::from(format!("key{number}"));
        node.put(PutRequest { key: key.clone(), value: VALUE.into(), ..PutRequest::default() })
            .await?;
        node.get(key).await?.1.map(drop).context("the key is missing")
    })
}

fn rows(address: SocketAddr) -> Result<Client> {
    with_sdk(address, async |node, number| {
        node.put_row("rows", number, VALUE).await?;
        node.get_row("rows", number).await?.map(drop).context("the row is missing")
    })
}

fn transactions(address: SocketAddr) -> Result<Client> {
    with_sdk(address, async |node, _| {
        let id = fastrand::u64(1 << 32..1 << 62);
        let rows = Transaction::default().put("rows", id, VALUE).put("rows", id + 1, VALUE);
        let event = TxnRecord::new(VALUE).key(id.to_string());
        node.commit_transaction(rows.publish(TOPIC, event).request_id(id.to_string())).await?;
        Ok(())
    })
}

fn tasks(address: SocketAddr) -> Result<Client> {
    with_sdk(address, async |node, _| {
        Queue::new(node, "mails")?.submit(NewTask::new(VALUE)).await?;
        Ok(())
    })
}

fn with_sdk(
    address: SocketAddr,
    request: impl AsyncFn(&Remote, u64) -> Result<()> + Send + 'static,
) -> Result<Client> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let node = runtime
        .block_on(async { Remote::new(&[address.to_string()], RemoteOptions::default()) })?;
    Ok(Box::new(move |number| runtime.block_on(request(&node, number))))
}

fn http_put(address: SocketAddr, prefix: &'static str) -> Result<Client> {
    let mut connection = Connection::open(address)?;
    Ok(Box::new(move |number| {
        connection.put_bytes(&format!("{prefix}{}-{number}", address.port()), VALUE.as_bytes())
    }))
}

fn redis(address: SocketAddr) -> Result<Client> {
    let mut client = RedisClient::connect(address.port())?;
    Ok(Box::new(move |number| {
        let key = format!("key{number}");
        client.call(&["SET", &key, VALUE])?;
        client.call(&["GET", &key]).map(drop)
    }))
}

/// Like every Kafka client, it sends to each partition's leader, also if that is the slow node.
fn produce(address: SocketAddr) -> Result<Client> {
    let topics = Some(vec![MetadataRequestTopic { name: Some(TOPIC.into()), topic_id: 0 }]);
    let metadata = call(&mut socket(address)?, &MetadataRequest { topics, ..Default::default() })?;
    let mut brokers = BTreeMap::new();
    for broker in &metadata.brokers {
        brokers
            .insert(broker.node_id, socket(format!("{}:{}", broker.host, broker.port).parse()?)?);
    }
    Ok(Box::new(move |number| {
        let index = number % TOPIC_PARTITIONS;
        let partition =
            metadata.topics[0].partitions.get(index as usize).context("no partition")?;
        let leader = brokers.get_mut(&partition.leader_id).context("no leader")?;
        let timestamp = std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64;
        let record = Record { timestamp, value: Some(VALUE.into()), ..Record::default() };
        let records = BatchEncoder::default().encode(&[record]);
        let topics = ByTopic::one(TOPIC, ProducePartition { index: index as i32, records });
        let timeout_ms = TIMEOUT.as_millis() as i32;
        let response = call(leader, &ProduceRequest { topics, timeout_ms, ..Default::default() })?;
        check(response.topics[0].partitions[0].error)
    }))
}

fn commit_offset(address: SocketAddr) -> Result<Client> {
    let mut broker = socket(address)?;
    Ok(Box::new(move |number| {
        let partition = OffsetCommitPartition { offset: number as i64, ..Default::default() };
        let (group_id, topics) = (address.port().to_string(), ByTopic::one(TOPIC, partition));
        let request = OffsetCommitRequest { group_id, topics, ..Default::default() };
        check(call(&mut broker, &request)?.topics[0].partitions[0].error)
    }))
}

fn sql(address: SocketAddr) -> Result<Client> {
    let mut connection = mysql::Connection::log_in(socket(address)?)?;
    Ok(Box::new(move |_| {
        let id = fastrand::u64(..1 << 62);
        connection.query(&format!("INSERT INTO pairs (id) VALUES ({id}), ({})", id + 1)).map(drop)
    }))
}

fn check(error: ErrorCode) -> Result<()> {
    ensure!(error == ErrorCode::NONE, "{error}");
    Ok(())
}

fn socket(address: SocketAddr) -> Result<TcpStream> {
    let socket = TcpStream::connect(address)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

const TOPIC: &str = "events";
const TOPIC_PARTITIONS: u64 = 6;
const VALUE: &str = "a small value";
const TIMEOUT: Duration = Duration::from_secs(30);
