//! One run on a new cluster of Synod, with a consumer that follows the events.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use synod_client::{Remote, RemoteOptions};
use synod_tables::{Expect, Scheme, Tables, Transaction, TxnRecord, TxnTask};
use synod_tasks::Queue;
use synod_topics::{TopicClient, TopicSettings};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{OrderOptions, VALUE_BYTES};
use crate::kv::cluster::{Cluster, System};
use crate::kv::grpc::Transport;
use crate::partitions::settled;
use crate::work_dir::WorkDir;

#[derive(Clone, Copy, PartialEq)]
pub enum Load {
    Put,
    PutWithEvent,
    Order {
        items: u64,
    },
    /// With a retry ID and a record without a key, which do not need the table that transactions share.
    UnorderedOrder {
        items: u64,
    },
    /// Each adds to three of eight accounts, which are in eight partitions.
    Transfer {
        clients: u64,
    },
}

pub struct Run {
    pub per_second: f64,
    /// Of all nodes, per transaction.
    pub cpu_us: f64,
    pub commit_p99_ms: Option<f64>,
    /// From sending a transaction until the consumer has its event.
    pub visible_p99_ms: Option<f64>,
}

pub fn measure(options: &OrderOptions, program: &Path, work: &WorkDir, load: Load) -> Result<Run> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let nodes = options.nodes.into();
    let mut cluster = Cluster::start(System::Synod, program, nodes, Transport::Plain, work)?;
    let run = runtime.block_on(Box::pin(run(options, &cluster, load)));
    cluster.check().and(run)
}

async fn run(options: &OrderOptions, cluster: &Cluster, load: Load) -> Result<Run> {
    let mut nodes = Vec::new();
    for node in &cluster.endpoints {
        nodes.push(Remote::new(&[node.address.to_string()], RemoteOptions::default())?);
    }
    let topics = TopicClient::new(nodes[0].clone());
    settled(&nodes[0], nodes.len()).await?;
    for table in ["stock", "orders"] {
        nodes[0].create_table(table, Scheme::Hash(1)).await?;
    }
    let settings = TopicSettings { partitions: Some(1), ..TopicSettings::default() };
    topics.create_topic("events", settings).await?;
    let has_events = !matches!(load, Load::Put | Load::Transfer { .. });
    if has_events {
        // The first request ID creates the table that transactions share.
        let first = Transaction::default().request_id("first").delete("orders", 0);
        nodes[0].commit_transaction(first).await?;
    }
    let mut client_count = options.clients;
    if let Load::Transfer { clients } = load {
        nodes[0].create_table("accounts", Scheme::Modulo(8)).await?;
        client_count = clients;
    }
    settled(&nodes[0], nodes.len()).await?;

    let cpu = || cluster.cpu().iter().sum::<Duration>();
    let (cpu_before, started_at, length) =
        (cpu(), Instant::now(), Duration::from_secs(options.seconds));
    let (begun, mut clients) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
    for node in nodes.iter().cycle().take(client_count as usize) {
        let (node, begun) = (node.clone(), begun.clone());
        clients.spawn(async move {
            let mut latencies = Vec::new();
            while started_at.elapsed() < length {
                let sent = started_at.elapsed();
                let txn = transaction(load, begun.fetch_add(1, Relaxed), sent);
                ensure!(node.commit_transaction(txn).await?.succeeded, "an order was refused");
                latencies.push(started_at.elapsed() - sent);
            }
            anyhow::Ok(latencies)
        });
    }
    let mut waits = Vec::new();
    let consume = async {
        let mut reader = topics.reader("events", 0, 0..i64::MAX);
        while has_events
            && (started_at.elapsed() < length || (waits.len() as u64) < begun.load(Relaxed))
        {
            let polled = reader.poll(|record| {
                let sent = record.value.and_then(|value| value.first_chunk()).copied();
                let sent = Duration::from_micros(sent.map_or(0, u64::from_be_bytes));
                waits.push(started_at.elapsed() - sent);
            });
            polled.await?;
        }
        anyhow::Ok(())
    };
    let produce = async { clients.join_all().await.into_iter().collect::<Result<Vec<_>>>() };
    let (latencies, ()) =
        timeout(length + DELIVERY_TIMEOUT, async { tokio::try_join!(produce, consume) }).await??;
    let count = begun.load(Relaxed);
    ensure!(waits.len() as u64 <= count, "{} events for {count} transactions", waits.len());
    if let Load::Order { .. } | Load::UnorderedOrder { .. } = load {
        let queue = Queue::new(&nodes[0], "payments")?;
        loop {
            let ready = queue.counts().await?.ready;
            if ready == count {
                break;
            }
            let has_time = started_at.elapsed() < length + DELIVERY_TIMEOUT;
            ensure!(has_time, "{ready} tasks for {count} orders");
            // MariaDB's outbox is polled as often.
            sleep(Duration::from_millis(20)).await;
        }
    }
    let per_second = count as f64 / started_at.elapsed().as_secs_f64();
    let cpu_us = (cpu() - cpu_before).as_secs_f64() * 1e6 / count as f64;
    let (commit_p99_ms, visible_p99_ms) = (p99_ms(latencies.concat()), p99_ms(waits));
    Ok(Run { per_second, cpu_us, commit_p99_ms, visible_p99_ms })
}

fn p99_ms(mut times: Vec<Duration>) -> Option<f64> {
    times.sort_unstable();
    times.get(times.len() * 99 / 100).map(|time| time.as_secs_f64() * 1e3)
}

/// Its value starts with the time, and does not compress.
fn transaction(load: Load, id: u64, now: Duration) -> Transaction {
    let mut value = vec![0; VALUE_BYTES];
    fastrand::fill(&mut value);
    value[..8].copy_from_slice(&(now.as_micros() as u64).to_be_bytes());
    let value = Bytes::from(value);
    let put = Transaction::default().put("orders", id, value.clone());
    let event = TxnRecord::new(value);
    let order = |put: Transaction, items: u64, event: TxnRecord| {
        put.when("orders", id, Expect::Absent)
            .add("stock", fastrand::u64(..items), -1, -STOCK..)
            .publish("events", event)
            .enqueue("payments", TxnTask::new(id.to_string()))
    };
    match load {
        Load::Put => put,
        Load::PutWithEvent => put.publish("events", event.key(id.to_string())),
        Load::Order { items } => {
            order(put, items, event.key(id.to_string())).request_id(format!("order-{id}"))
        }
        Load::UnorderedOrder { items } => order(put, items, event).retry_id(format!("order-{id}")),
        Load::Transfer { .. } => {
            let mut accounts = Vec::from_iter(0..8u64);
            fastrand::shuffle(&mut accounts);
            let steps = accounts.into_iter().zip([-10, 9, 1]);
            steps.fold(Transaction::default(), |txn, (row, sum)| txn.add("accounts", row, sum, ..))
        }
    }
}

const STOCK: i64 = 1_000_000_000;
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);
