//! Small writes of random keys, over gRPC and Redis's protocol. Any error fails the load.

use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use synod_client::{Remote, RemoteOptions};
use synod_tables::{Scheme, TableError, Tables};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use crate::kv::generator::{self, Concurrency};
use crate::kv::grpc::{Endpoint, Transport};
use crate::kv::requests::{self, Requests};
use crate::partitions::settled;
use crate::redis::cases::{KEYS, benchmark_for};
use crate::redis::servers::Servers;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Load {
    Rows,
    #[value(name = "rows-16")]
    Rows16,
    Redis,
    #[value(name = "redis-8")]
    Redis8,
    Etcd,
}

/// Writes for about this long, and returns the number of writes.
pub type Writer = Box<dyn FnMut(Duration) -> Result<u64>>;

impl Load {
    /// As in the tables.
    pub fn name(self) -> &'static str {
        match self {
            Load::Rows => "row, 1 partition",
            Load::Rows16 => "row, 16 partitions",
            Load::Redis => "Redis SET, 1 partition",
            Load::Redis8 => "Redis SET, 8 partitions",
            Load::Etcd => "etcd put",
        }
    }

    pub fn partitions(self) -> u32 {
        match self {
            Load::Rows | Load::Redis => 1,
            Load::Rows16 => 16,
            Load::Redis8 => 8,
            Load::Etcd => 0,
        }
    }

    /// Creates the load's table on a node that has none.
    pub fn prepare(self, node: &Servers) -> Result<Writer> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(match self {
            Load::Rows | Load::Rows16 => {
                let remotes = create(&runtime, node, TABLE, Scheme::Hash(self.partitions()))?;
                Box::new(move |time| runtime.block_on(put_rows(&remotes, time)))
            }
            Load::Redis | Load::Redis8 => {
                create(&runtime, node, "redis", Scheme::Slots(self.partitions()))?;
                let port = node.ports[0];
                let command = format!("SET key:__rand_int__ {}", "x".repeat(VALUE_BYTES));
                Box::new(move |time| Ok(benchmark_for(port, CLIENTS as u64, &command, time)?.0))
            }
            Load::Etcd => {
                let address = node.etcd_addresses[0];
                let endpoint = Endpoint { address, transport: Transport::Plain };
                let requests = Rc::new(Requests::new(u32::try_from(KEYS)?, VALUE_BYTES));
                Box::new(move |time| runtime.block_on(put_keys(endpoint, &requests, time)))
            }
        })
    }
}

/// Returns a client for each connection.
fn create(runtime: &Runtime, node: &Servers, table: &str, scheme: Scheme) -> Result<Vec<Remote>> {
    runtime.block_on(Box::pin(async {
        let mut remotes = Vec::new();
        for _ in 0..CONNECTIONS {
            let endpoints = [node.etcd_addresses[0].to_string()];
            remotes.push(Remote::new(&endpoints, RemoteOptions::default())?);
        }
        settled(&remotes[0], 1).await?;
        remotes[0].create_table(table, scheme).await.context("cannot create the table")?;
        settled(&remotes[0], 1).await?;
        anyhow::Ok(remotes)
    }))
}

async fn put_rows(remotes: &[Remote], time: Duration) -> Result<u64> {
    let (end, mut clients) = (Instant::now() + time, JoinSet::new());
    for remote in remotes.iter().cycle().take(CLIENTS) {
        clients.spawn(put_rows_until(remote.clone(), end));
    }
    Ok(clients.join_all().await.into_iter().sum::<Result<u64, TableError>>()?)
}

async fn put_rows_until(remote: Remote, end: Instant) -> Result<u64, TableError> {
    let mut count = 0;
    while Instant::now() < end {
        let mut value = vec![0; VALUE_BYTES];
        fastrand::fill(&mut value);
        remote.put_row(TABLE, fastrand::u64(..KEYS), Bytes::from(value)).await?;
        count += 1;
    }
    Ok(count)
}

async fn put_keys(endpoint: Endpoint, requests: &Rc<Requests>, time: Duration) -> Result<u64> {
    let concurrency = Concurrency { clients: CLIENTS, connections: CONNECTIONS };
    let (load, times) = (requests::Load::Put, (Duration::ZERO, time));
    let outcome = generator::run(&[endpoint], concurrency, requests, load, times).await?;
    match outcome.first_error {
        Some(error) => bail!("{} puts failed, the first with: {error}", outcome.errors),
        None => Ok(outcome.succeeded),
    }
}

/// Each has one write under way.
pub const CLIENTS: usize = 64;
pub const VALUE_BYTES: usize = 100;
/// gRPC's clients share them. A connection uses one network thread.
const CONNECTIONS: usize = 16;
const TABLE: &str = "bench";
