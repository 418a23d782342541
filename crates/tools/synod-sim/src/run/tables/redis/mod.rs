//! Redis's clients, while the partitions of their keys move and everything else goes wrong.
//!
//! Each process has the real [`RedisService`], and clients (`work.rs`) that speak RESP to it
//! (`connection.rs`). Their accounts are judged as those of tables are, the rest in `registers.rs`,
//! `ledger.rs` and `pairs.rs`.

mod connection;
mod ledger;
mod pairs;
mod registers;
mod work;

use std::sync::Arc;

use fastrand::Rng;
use synod_base::NodeId;
use synod_redis::RedisService;
use synod_tables::{REDIS_TABLE, Router, Scheme, Settings, Tables};
use tokio::task::JoinSet;

use super::book::Shared;
use super::work::{change_site, rest};
use connection::Connection;
pub(super) use ledger::Ledger;
pub(super) use registers::Registers;
use work::Work;

/// What must happen in some seeds, or nothing was learnt about it.
pub(super) const COUNTED: &str = "gets sets swaps increments pops transfers audits fences \
    pairs listings moves tryagains unknowns";

/// What the clients of one process share.
#[derive(Clone)]
pub(super) struct Door {
    router: Router,
    front: Arc<RedisService>,
    book: Shared,
}

impl Door {
    pub fn new(router: Router, node: NodeId, book: Shared) -> Self {
        Door { front: RedisService::new(router.clone(), node, MAX_CLIENTS), router, book }
    }

    /// Starts the clients, and an operator.
    pub fn open(&self, tasks: &mut JoinSet<()>, rng: &mut Rng, nodes: u64) {
        tasks.spawn(self.clone().operate(rng.fork(), nodes));
        tasks.spawn(self.clone().send_visitors(rng.fork()));
        for work in Work::ALL {
            let (door, mut rng) = (self.clone(), rng.fork());
            tasks.spawn(async move {
                door.wait_for_table(&mut rng).await;
                work.run(Connection::new(&door), rng).await;
            });
        }
        let (door, mut rng) = (self.clone(), rng.fork());
        tasks.spawn(async move {
            door.wait_for_table(&mut rng).await;
            work::count_together([(); 3].map(|()| Connection::new(&door)), rng).await;
        });
    }

    /// Reads everything once the clients have left; else says why not.
    pub async fn inspect(&self) -> Option<String> {
        let open = self.book.open().ledger.connections;
        if open > 0 {
            return Some(format!("{open} clients still wait for a reply"));
        }
        let read = work::read_all(&mut Connection::new(self)).await;
        read.err().map(|failure| format!("the last look ends so: {failure:?}"))
    }

    /// A command would make it, always with one partition.
    async fn wait_for_table(&self, rng: &mut Rng) {
        while self.router.keyspace(false).await.is_err() {
            rest(rng, 200).await;
        }
    }

    async fn operate(self, mut rng: Rng, nodes: u64) {
        let scheme = Scheme::Slots([1, 3, 8][rng.usize(..3)]);
        let settings = Settings { replicas: [3, 3, 3, 3, 2, 1][rng.usize(..6)], ..scheme.into() };
        while self.router.keyspace(false).await.is_err() {
            let _made_or_not = self.router.create_table(REDIS_TABLE, settings).await;
            rest(&mut rng, 300).await;
        }
        while !self.book.open().is_healed {
            let _done_or_not = change_site(&self.router, &self.book, &mut rng, nodes).await;
            rest(&mut rng, 2_000 * nodes).await;
        }
    }

    /// They connect for one read, also while all other clients wait for a leader that was deposed.
    async fn send_visitors(self, mut rng: Rng) {
        self.wait_for_table(&mut rng).await;
        let mut visitors = JoinSet::new();
        while !self.book.open().is_closed {
            let (mut connection, register) = (Connection::new(&self), rng.u64(..work::LASTING));
            visitors.spawn(async move { work::get(&mut connection, register).await });
            rest(&mut rng, 300).await;
            while let Some(ended) = visitors.try_join_next() {
                let _answered_or_not = ended.expect("a session does not panic");
            }
        }
        visitors.join_all().await;
    }
}

const MAX_CLIENTS: usize = 1_000;
