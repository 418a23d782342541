//! The coordination workloads, each measured in operations per second.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;
use synod_client::counter::Counter;
use synod_client::ids::{IdSettings, IdSource, Layout};
use synod_client::{Kv, Remote, RemoteOptions, Session, lock};
use synod_tasks::{NewTask, Queue, WorkerOptions};
use tokio::task::JoinSet;

use super::peer::Peer;

/// Each of them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// Additions to one counter, by 64 at a time.
    Counter,
    /// Locks that nobody else wants, 64 at a time.
    Lock,
    /// One lock that 100 want.
    Contended,
    /// Ids, by one caller.
    Ids,
    /// Tasks that do nothing, 64 at a time.
    Tasks,
}

impl Workload {
    pub const ALL: [Workload; 5] =
        [Workload::Counter, Workload::Lock, Workload::Contended, Workload::Ids, Workload::Tasks];

    pub fn name(self) -> &'static str {
        match self {
            Workload::Counter => "add 1 to a counter, 64 at a time",
            Workload::Lock => "take and release a lock of one's own, 64 at a time",
            Workload::Contended => "take and release a lock that 100 want",
            Workload::Ids => "ids of Snowflake's kind",
            Workload::Tasks => "tasks, 64 at a time (other: the same on etcd)",
        }
    }

    pub fn has_peer(self) -> bool {
        self != Workload::Ids
    }

    pub fn verdict(self, rate: Option<f64>, ratio: Option<f64>) -> String {
        let (is_met, target) = match self {
            Workload::Counter | Workload::Lock | Workload::Contended => {
                (ratio.map(|ratio| ratio >= 3.0), ">= 3")
            }
            Workload::Ids => (rate.map(|rate| rate >= 1e6), ">= 1000000/s"),
            Workload::Tasks => return String::new(),
        };
        match is_met {
            Some(true) => format!("{target}: met"),
            Some(false) => format!("{target}: NOT MET"),
            None => target.to_owned(),
        }
    }

    pub fn run_peer(self, peer: &Peer, endpoint: SocketAddr, seconds: f64) -> Result<f64> {
        match self {
            Workload::Counter => peer.run("counter", endpoint, CLIENTS, seconds),
            Workload::Lock => peer.run("lock", endpoint, CLIENTS, seconds),
            Workload::Contended => peer.run("contended", endpoint, CONTENDERS, seconds),
            Workload::Ids | Workload::Tasks => self.run(endpoint, seconds),
        }
    }

    /// By this process, on any server.
    pub fn run(self, endpoint: SocketAddr, seconds: f64) -> Result<f64> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let held = Duration::from_secs_f64(seconds);
        runtime.block_on(async {
            let kv = Remote::new(&[endpoint.to_string()], RemoteOptions::default())?;
            // An etcd is asked as soon as it is started.
            while kv.get("ready").await.is_err() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            let end = Instant::now() + held;
            let done = match self {
                Workload::Counter => add(&kv, end).await?,
                Workload::Lock => take_locks(endpoint, end, CLIENTS, true).await?,
                Workload::Contended => take_locks(endpoint, end, CONTENDERS, false).await?,
                Workload::Ids => give_ids(&kv, end).await?,
                Workload::Tasks => return do_tasks(&kv).await,
            };
            Ok(done as f64 / seconds)
        })
    }
}

async fn add(kv: &Remote, end: Instant) -> Result<u64> {
    let mut tasks = JoinSet::new();
    let counter = Counter::new(kv, "counter");
    for _ in 0..CLIENTS {
        let counter = counter.clone();
        tasks.spawn(async move {
            let mut done = 0;
            while Instant::now() < end {
                counter.add(1).await?;
                done += 1;
            }
            anyhow::Ok(done)
        });
    }
    sum(tasks).await
}

async fn take_locks(endpoint: SocketAddr, end: Instant, clients: u32, own: bool) -> Result<u64> {
    let mut tasks = JoinSet::new();
    // As many programs would have them.
    let connect = |_| Remote::new(&[endpoint.to_string()], RemoteOptions::default());
    let connections: Vec<Remote> = (0..CONNECTIONS).map(connect).collect::<Result<_, _>>()?;
    for number in 0..clients {
        let kv = connections[number as usize % connections.len()].clone();
        tasks.spawn(async move {
            let session = Session::open(&kv, 60).await?;
            let name = if own { format!("lock-{number}") } else { "lock".to_owned() };
            let mut done = 0;
            while Instant::now() < end {
                let held = session.lock(name.as_bytes()).await?;
                lock::release(&kv, &held).await?;
                done += u64::from(Instant::now() < end);
            }
            session.close().await?;
            anyhow::Ok(done)
        });
    }
    sum(tasks).await
}

async fn give_ids(kv: &Remote, end: Instant) -> Result<u64> {
    let settings = IdSettings { layout: Layout::SNOWFLAKE, ..IdSettings::default() };
    let source = IdSource::open(kv, "ids", settings).await?;
    let mut done = 0;
    while Instant::now() < end {
        for _ in 0..1_000 {
            std::hint::black_box(source.next().await?);
        }
        done += 1_000;
    }
    Ok(done)
}

/// Tasks a second, from the first to the last.
async fn do_tasks(kv: &Remote) -> Result<f64> {
    let queue = Queue::new(kv, "bench")?;
    queue.submit_all((0..TASKS).map(|number| NewTask::new(number.to_string()))).await?;
    let (left, mut nothing_left) = tokio::sync::watch::channel(TASKS);
    let handle = |_| {
        left.send_modify(|left| *left -= 1);
        std::future::ready(Ok(()))
    };
    let begun = Instant::now();
    let stop = async { drop(nothing_left.wait_for(|left| *left == 0).await) };
    queue.work(WorkerOptions { slots: CLIENTS as usize, lease_seconds: 60 }, handle, stop).await?;
    Ok(f64::from(TASKS) / begun.elapsed().as_secs_f64())
}

async fn sum(mut tasks: JoinSet<Result<u64>>) -> Result<u64> {
    let mut sum = 0;
    while let Some(done) = tasks.join_next().await {
        sum += done??;
    }
    Ok(sum)
}

const CLIENTS: u32 = 64;
const CONNECTIONS: usize = 16;
const CONTENDERS: u32 = 100;
const TASKS: u32 = 10_000;
