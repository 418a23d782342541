//! The shop workload: each transaction stores an order, takes stock, publishes an event and enqueues a task.
//!
//! Any host may repeat any order that has a request ID, also while it runs elsewhere, and with other keys,
//! tables or order of steps. Meanwhile the tables split, merge and move, and are read from backups.
//! `history.rs` is the checker, and `shipping.rs` has the workers.

mod history;
mod shipping;

use bytes::Bytes;
use fastrand::Rng;
use synod_client::{Embedded, NodeHandle};
use synod_request::groups::StateChunk;
use synod_state::rows::TableExport;
use synod_tables::{
    Capture, Key, Router, Scheme, Section, Settings, Splitting, TRANSACTIONS_TABLE, TableError,
    Tables, Transaction, TxnRecord, TxnTask,
};
use synod_tasks::{Queue, TaskState};
use synod_topics::{TopicClient, TopicError, TopicSettings};
use tokio::task::JoinSet;

use super::checker::Shared;
use super::work::{alter, change_site, pause};
use history::Contents;
pub(super) use history::Order;

/// Coverage counters: each event must occur in some seed.
pub(super) const COUNTED: &str = "orders sold_out repeats unknown_orders splits merges moves \
    audits removals reused_ids shipments lost_attempts";

#[derive(Clone)]
pub(super) struct Shop {
    pub router: Router,
    pub topics: TopicClient,
    pub checker: Shared,
}

impl Shop {
    pub fn start(&self, tasks: &mut JoinSet<()>, rng: &mut Rng, nodes: u64) {
        tasks.spawn(self.clone().operate(rng.fork(), nodes));
        tasks.spawn(self.clone().ship(rng.fork()));
        for _ in 0..2 {
            tasks.spawn(self.clone().buy(rng.fork()));
        }
    }

    /// Checks everything once the clients have stopped. Returns what has not settled yet.
    pub async fn inspect(&self, node: &NodeHandle) -> Result<Option<String>, String> {
        let events = self.events().await.map_err(|error| error.to_string())?;
        let queue = Queue::new(&Embedded::new(node.clone()), PAYMENTS).expect("the name is valid");
        let mut tasks = Vec::new();
        for state in [TaskState::Ready, TaskState::Later] {
            let listed = queue.list(state, 100_000).await.map_err(|error| error.to_string())?;
            tasks.extend(listed.iter().map(|task| number(task.payload.as_bytes()) as usize));
        }
        let id = self.checker.open().number() << 16;
        let found = self.audit(id).await.map_err(|error| error.to_string())?;
        let unshipped = self.inspect_shipments(&found).await?;
        Ok(self.checker.open().check_shop_messages(&found, &events, &tasks).or(unshipped))
    }

    async fn buy(self, mut rng: Rng) {
        while !self.checker.open().is_closed {
            let (index, order) = self.choose_order(&mut rng);
            let may_vary = order.has_request_id && !has_retry_id(index);
            let variant = if may_vary { [0, 0, 0, 1, 2][rng.usize(..5)] } else { 0 };
            let is_reversed = may_vary && rng.bool();
            let txn = transaction(index, &order, variant, is_reversed);
            let result = self.router.commit_transaction(txn).await;
            {
                let mut checker = self.checker.open();
                match result {
                    Ok(mut result) => {
                        checker.count(match (result.repeated, result.succeeded) {
                            (true, _) => "repeats",
                            (false, true) => "orders",
                            (false, false) => "sold_out",
                        });
                        result.sums.truncate(order.items.len());
                        if is_reversed {
                            result.sums.reverse();
                        }
                        checker.on_order_result(index, result.sums);
                    }
                    Err(TableError::Invalid(_)) if may_vary => checker.count("reused_ids"),
                    Err(TableError::Unknown(_)) => checker.count("unknown_orders"),
                    Err(_) if order.has_request_id => {}
                    Err(_) => checker.on_order_result(index, Vec::new()),
                }
            }
            pause(&mut rng, 300).await;
        }
    }

    fn choose_order(&self, rng: &mut Rng) -> (usize, Order) {
        let orders = &mut self.checker.open().orders;
        let open = orders.iter().rposition(|order| order.has_request_id && order.sums.is_none());
        let old = [open, rng.choice(0..orders.len()), None, None][rng.usize(..4)];
        let index = old.filter(|index| orders[*index].has_request_id).unwrap_or(orders.len());
        if index == orders.len() {
            let mut items = ITEMS.to_vec();
            rng.shuffle(&mut items);
            items.truncate([1, 1, 1, 2, 3][rng.usize(..5)]);
            let key = ITEMS[rng.usize(..ITEMS.len())] + 1 + index as u64;
            orders.push(Order { key, items, has_request_id: rng.u32(..4) > 0, sums: None });
        }
        (index, orders[index].clone())
    }

    async fn operate(self, mut rng: Rng, nodes: u64) {
        let mut tables = [ORDERS, STOCK, TOTALS];
        rng.shuffle(&mut tables);
        for table in tables {
            let replicas = self.checker.open().allowed_replicas([3, 3, 3, 2, 1][rng.usize(..5)]);
            let settings = Settings { replicas, ..Scheme::Range(Splitting::default()).into() };
            let create = || self.router.create_table(table, settings);
            while !matches!(create().await, Ok(_) | Err(TableError::Exists(_))) {
                pause(&mut rng, 300).await;
            }
        }
        while self.router.describe_table(&format!("topic:{EVENTS}")).await.is_err() {
            let settings = TopicSettings { partitions: Some(2), ..TopicSettings::default() };
            let _created_or_not = self.topics.create_topic(EVENTS, settings).await;
            pause(&mut rng, 100).await;
        }
        while !self.checker.open().is_healed {
            let _done_or_not = self.reconfigure(&mut rng, nodes).await;
            pause(&mut rng, 400 * nodes).await;
        }
    }

    async fn reconfigure(&self, rng: &mut Rng, nodes: u64) -> Result<(), TableError> {
        let Shop { router, checker, .. } = self;
        let (table, at) = match rng.usize(..5) {
            0 => (TRANSACTIONS_TABLE, rng.u64(1..4) << 62),
            other => ([ORDERS, STOCK][other % 2], ITEMS[rng.usize(..ITEMS.len())]),
        };
        let counted = match rng.u32(..12) {
            0..3 => router.split(table, at).await.and(Ok("splits"))?,
            3..6 => router.merge(table, at).await.and(Ok("merges"))?,
            6..8 => self.audit(rng.u64(..)).await.and(Ok("audits"))?,
            8 => router.create_table(VOUCHERS, Scheme::Hash(1)).await.and(Ok("creations"))?,
            9 => router.remove_table(VOUCHERS).await.and(Ok("removals"))?,
            10 => return alter(router, checker, rng, &[table]).await,
            _ => return change_site(router, checker, rng, nodes).await,
        };
        checker.open().count(counted);
        Ok(())
    }

    /// Exports each table by itself from one backup, and checks that they agree.
    async fn audit(&self, id: u64) -> Result<Contents, TableError> {
        let known = self.checker.open().orders.clone();
        let (capture, ()) = self.router.capture(id, |_| ()).await?;
        let (orders, stock) =
            (self.export(&capture, ORDERS).await, self.export(&capture, STOCK).await);
        self.router.release(&capture).await;
        let found = Contents {
            orders: orders?.iter().map(|(_, index)| number(index) as usize).collect(),
            stock: stock?.iter().filter_map(|(key, sum)| Some((key.id()?, number(sum)))).collect(),
        };
        self.checker.open().check_shop_tables(&known, &found);
        Ok(found)
    }

    async fn export(&self, capture: &Capture, name: &str) -> Result<Vec<(Key, Bytes)>, TableError> {
        let (mut export, mut rows) = (TableExport::default(), Vec::new());
        let tables = capture.catalog.tables.iter().filter(|table| !table.is_internal());
        let mut sections = Vec::from_iter(tables.map(|table| (table, Section::Metadata)));
        sections.push((capture.catalog.table(name)?, Section::Data));
        for (table, section) in sections {
            for partition in table.all_partitions() {
                let own = capture.partition(partition.group).expect("all are captured");
                let mut next = Some(section.start());
                while let Some(from) = next {
                    let pairs;
                    (pairs, next) =
                        self.router.read_captured(capture.id, own, section, from).await?;
                    for (key, value) in StateChunk::decode_pairs(pairs).expect("it has pairs") {
                        match table.name == name {
                            true => rows.extend(export.add(own.group, &key, value).expect(INTACT)),
                            false => export.add_decision(&key, value).expect(INTACT),
                        }
                    }
                }
            }
        }
        rows.extend(export.finish());
        Ok(rows)
    }

    async fn events(&self) -> Result<Vec<usize>, TopicError> {
        let (partitions, mut events) = ([0, 1].map(|index| (EVENTS.into(), index)), Vec::new());
        for ((_, index), end) in self.topics.high_watermarks(&partitions).await? {
            let mut reader = self.topics.reader(EVENTS, index, 0..end);
            while let Some(records) = reader.next_batch().await? {
                events
                    .extend(records.iter().flat_map(|own| &own.value).map(|v| number(v) as usize));
            }
        }
        Ok(events)
    }
}

/// Variants above 0 have another key, and are decided by a row of another table.
fn transaction(index: usize, order: &Order, variant: u64, is_reversed: bool) -> Transaction {
    let name = index.to_string();
    // There is no condition on the order's row, so that a second commit shows.
    let mut txn = Transaction::default()
        .put(ORDERS, order.key + variant * 300_000, name.clone())
        .publish(EVENTS, TxnRecord::new(name.clone()).key(format!("item-{}", order.items[0])))
        .enqueue(PAYMENTS, TxnTask::new(&name));
    let mut items = order.items.clone();
    if is_reversed {
        items.reverse();
    }
    for item in &items {
        let limit = STOCK_LIMITS[ITEMS.partition_point(|other| other < item)];
        txn = txn.add(STOCK, *item, -1, -limit..);
    }
    if variant > 0 {
        txn = txn.add(TOTALS, format!("tips-{variant}"), 1, ..);
    }
    let txn = shipping::with_shipment(txn, index);
    match order.has_request_id {
        true if has_retry_id(index) => txn.retry_id(name),
        true => txn.request_id(name),
        false if index.is_multiple_of(2) => txn.add(VOUCHERS, 0, 1, ..),
        false => txn,
    }
}

fn has_retry_id(index: usize) -> bool {
    index.is_multiple_of(3)
}

fn number(text: &[u8]) -> i64 {
    String::from_utf8_lossy(text).parse().expect("all values are numbers")
}

const ORDERS: &str = "orders";
const STOCK: &str = "stock";
/// Tips under texts, and under an order's index how often it was shipped.
const TOTALS: &str = "totals";
/// It decides the orders that use it, because its name is the greatest, and is removed at any time.
const VOUCHERS: &str = "vouchers";
const EVENTS: &str = "order-events";
const PAYMENTS: &str = "payments";

/// Both tables are split at these keys.
const ITEMS: [u64; 4] = [1_000_000, 2_000_000, 3_000_000, 4_000_000];
const STOCK_LIMITS: [i64; 4] = [1000, 10, 1000, 30];

const INTACT: &str = "the backup is intact";
