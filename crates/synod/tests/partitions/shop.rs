//! More attempts to buy than there are items, on three nodes, while nodes are killed and clients give up.
//! `full/orders.rs` includes this file, and runs it at ten thousand items.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use synod::client::Remote;
use synod::tables::{
    Key, Scheme, Span, TableError, Tables, Transaction, TransactionResult, TxnRecord, TxnTask,
};
use synod::tasks::{Queue, TaskState};
use synod::topics::{Record, TopicClient, TopicSettings};
use synod_testkit::cluster::Cluster;
use synod_testkit::load::{remote, runtime};
use synod_testkit::{TIMEOUT, wait_for};
use tokio::time::{sleep, timeout};

#[derive(Default)]
struct Progress {
    begun: AtomicU64,
    /// Clients wait here, so that they do not finish during one restart.
    allowed: AtomicU64,
    results: Mutex<Vec<(u64, TransactionResult)>>,
}

pub fn sell_out(items: u64, attempts: u64, kills: u64) {
    let mut cluster = Cluster::start_with(3, &["--jobs=false"]);
    let runtime = runtime();
    let _entered = runtime.enter();
    let client = remote(&cluster.clients());
    runtime.block_on(open(&client, items));
    let progress = Arc::new(Progress::default());
    let buyers = Vec::from_iter((0..CLIENTS).map(|number| {
        let mut endpoints = cluster.clients();
        endpoints.rotate_left(number % 3);
        runtime.spawn(buy(endpoints, progress.clone(), attempts))
    }));
    for kill in 0..kills {
        let reach = |quarters: u64| {
            let count = (attempts * (4 * kill + quarters) / (4 * kills)) as usize;
            let reached = async {
                while progress.results.lock().unwrap().len() < count {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            runtime.block_on(timeout(3 * TIMEOUT, reached)).unwrap();
        };
        progress.allowed.store(attempts * (kill + 1) / kills, SeqCst);
        reach(1);
        let node = &mut cluster.nodes[kill as usize % 3];
        node.kill();
        reach(3);
        node.start();
        node.wait_ready();
    }
    buyers.into_iter().for_each(|buyer| runtime.block_on(buyer).unwrap());

    let mut results = std::mem::take(&mut *progress.results.lock().unwrap());
    assert_eq!(results.len() as u64, attempts);
    results.retain(|(_, result)| result.succeeded);
    let left = BTreeSet::from_iter(results.iter().map(|(_, result)| result.sums[0] as u64));
    assert_eq!((results.len() as u64, left), (items, (0..items).collect()));
    let sold = sorted(results.iter().map(|(id, _)| id.to_string()));
    let stock =
        wait_for("stock", TIMEOUT, || runtime.block_on(client.get_row("stock", "lamp")).ok());
    assert_eq!(stock.unwrap(), "0");
    assert_eq!(sorted(wait_for("rows", TIMEOUT, || runtime.block_on(orders(&client)))), sold);
    let events = wait_for("events", TIMEOUT, || runtime.block_on(events(&client, sold.len())));
    assert_eq!(sorted(events.into_iter().map(|record| record.value.unwrap())), sold);
    let queue = Queue::new(&client, "payments").unwrap();
    let tasks = wait_for("tasks", TIMEOUT, || {
        let listed = runtime.block_on(queue.list(TaskState::Ready, 2 * sold.len()));
        listed.ok().filter(|tasks| tasks.len() >= sold.len())
    });
    assert_eq!(sorted(tasks.into_iter().map(|task| task.payload)), sold);
}

/// Creates the tables `orders` and `stock`, the topic `events`, and so many lamps.
pub async fn open(client: &Remote, items: u64) {
    let (topics, started_at) = (TopicClient::new(client.clone()), Instant::now());
    loop {
        let settings = TopicSettings { partitions: Some(2), ..TopicSettings::default() };
        let created = tokio::join!(
            client.create_table("orders", Scheme::Hash(2)),
            client.create_table("stock", Scheme::Hash(1)),
            topics.create_topic("events", settings),
        );
        let fill = Transaction::default().request_id("fill").add("stock", "lamp", items as i64, ..);
        let filled = client.commit_transaction(fill.get("orders", 0)).await;
        if filled.is_ok() && topics.find_topic("events").await.is_ok() {
            return;
        }
        assert!(started_at.elapsed() < TIMEOUT, "{created:?} {filled:?}");
        sleep(PAUSE).await;
    }
}

/// All records of the topic `events`, once there are so many.
pub async fn events(client: &Remote, count: usize) -> Option<Vec<Record>> {
    let (topics, mut all) = (TopicClient::new(client.clone()), Vec::new());
    let partitions = [0, 1].map(|index| ("events".into(), index));
    for ((topic, index), end) in topics.high_watermarks(&partitions).await.ok()? {
        let mut reader = topics.reader(&topic, index, 0..end);
        while let Some(records) = reader.next_batch().await.ok()? {
            all.extend(records);
        }
    }
    (all.len() >= count).then_some(all)
}

async fn buy(mut endpoints: Vec<String>, progress: Arc<Progress>, attempts: u64) {
    let mut client = remote(&endpoints);
    while let Some(id) = Some(progress.begun.fetch_add(1, SeqCst)).filter(|id| *id < attempts) {
        while id >= progress.allowed.load(SeqCst) {
            sleep(PAUSE).await;
        }
        let order = Transaction::default()
            .request_id(format!("order-{id}"))
            .put("orders", id, id.to_string())
            .add("stock", "lamp", -1, 0..)
            .publish("events", TxnRecord::new(id.to_string()).key(id.to_string()))
            .enqueue("payments", TxnTask::new(id.to_string()));
        if id % 23 == 0 {
            // The client dies in the middle of its request, and its successor asks another node.
            let lifetime = Duration::from_millis(id % 10);
            drop(timeout(lifetime, client.commit_transaction(order.clone())).await);
            endpoints.rotate_left(1);
            client = remote(&endpoints);
        }
        let started_at = Instant::now();
        let result = loop {
            match client.commit_transaction(order.clone()).await {
                Err(TableError::Unavailable(_) | TableError::Unknown(_))
                    if started_at.elapsed() < 2 * TIMEOUT =>
                {
                    sleep(PAUSE).await
                }
                result => break result.unwrap(),
            }
        };
        progress.results.lock().unwrap().push((id, result));
    }
}

async fn orders(client: &Remote) -> Option<Vec<bytes::Bytes>> {
    let (mut values, mut next) = (Vec::new(), Some(Key::default()));
    while let Some(from) = next {
        let page = client.scan("orders", Span { from, to: None }, 1000).await.ok()?;
        values.extend(page.rows.into_iter().map(|(_, value)| value));
        next = page.next;
    }
    Some(values)
}

fn sorted(ids: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u64> {
    let ids = ids.into_iter().map(|id| str::from_utf8(id.as_ref()).unwrap().parse().unwrap());
    let mut ids = Vec::from_iter(ids);
    ids.sort_unstable();
    ids
}

const CLIENTS: usize = 16;
const PAUSE: Duration = Duration::from_millis(20);
