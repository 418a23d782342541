//! The Redis workload: clients run while partitions move and faults occur.
//!
//! Each process has the real [`RedisService`], and clients (`work.rs`) that speak RESP to it
//! (`connection.rs`). Their accounts are checked as those of tables are, the rest in `registers.rs`,
//! `observations.rs`, `cache.rs` and `pairs.rs`.

mod cache;
mod connection;
pub(super) mod moving;
mod observations;
mod pairs;
mod registers;
pub(super) mod sites;
pub(super) mod tail;
mod work;

use std::sync::Arc;

use fastrand::Rng;
use synod_base::NodeId;
use synod_redis::RedisService;
use synod_tables::{REDIS_TABLE, Router, Scheme, Settings, Tables};
use tokio::task::JoinSet;

use super::checker::Shared;
use super::work::{alter, change_site, pause};
use connection::Connection;
pub(super) use observations::Observations;
pub(super) use registers::Registers;
use work::Work;

/// Coverage counters: each event must occur in some seed.
pub(super) const COUNTED: &str = "gets sets swaps increments pops transfers audits fences \
    pairs listings invalidations moves alterations backups replacements tryagains unknowns \
    direct-writes";

/// What the clients of one process share.
#[derive(Clone)]
pub(super) struct Endpoint {
    router: Router,
    front: Arc<RedisService>,
    checker: Shared,
}

impl Endpoint {
    pub fn new(router: Router, node: NodeId, checker: Shared) -> Self {
        Endpoint { front: RedisService::new(router.clone(), node, MAX_CLIENTS), router, checker }
    }

    /// Starts the clients, and an operator.
    pub fn open(&self, tasks: &mut JoinSet<()>, rng: &mut Rng, nodes: u64) {
        tasks.spawn(self.clone().operate(rng.fork(), nodes, &[1, 3, 8]));
        tasks.spawn(self.clone().spawn_one_shot_clients(rng.fork()));
        for work in Work::ALL {
            let (endpoint, mut rng) = (self.clone(), rng.fork());
            tasks.spawn(async move {
                endpoint.wait_for_table(&mut rng).await;
                work.run(Connection::new(&endpoint), rng).await;
            });
        }
        let (endpoint, mut own) = (self.clone(), rng.fork());
        tasks.spawn(async move {
            endpoint.wait_for_table(&mut own).await;
            work::count_together([(); 3].map(|()| Connection::new(&endpoint)), own).await;
        });
        let (endpoint, mut rng) = (self.clone(), rng.fork());
        tasks.spawn(async move {
            endpoint.wait_for_table(&mut rng).await;
            cache::run([(); 2].map(|()| Connection::new(&endpoint)), rng).await;
        });
    }

    /// Starts a follower of another server in place of the clients.
    pub fn follow(&self, tasks: &mut JoinSet<()>, rng: &mut Rng, nodes: u64) {
        tasks.spawn(self.clone().operate(rng.fork(), nodes, &[1]));
        let (endpoint, mut rng) = (self.clone(), rng.fork());
        tasks.spawn(async move {
            endpoint.wait_for_table(&mut rng).await;
            moving::run(Connection::new(&endpoint), rng).await;
        });
    }

    /// Checks the last position, or says why it cannot.
    pub async fn inspect_move(&self) -> Option<String> {
        let read = moving::status(&mut Connection::new(self)).await;
        read.err().map(|failure| format!("cannot read the state of the move: {failure:?}"))
    }

    /// Reads everything once the clients have left; else says why not.
    pub async fn inspect(&self) -> Option<String> {
        let open = self.checker.open().observations.connections;
        if open > 0 {
            return Some(format!("{open} clients still wait for a reply"));
        }
        let read = work::read_all(&mut Connection::new(self)).await;
        read.err().map(|failure| format!("the last look ends so: {failure:?}"))
    }

    /// A command would make it, always with one partition.
    async fn wait_for_table(&self, rng: &mut Rng) {
        while self.router.keyspace(false).await.is_err() {
            pause(rng, 200).await;
        }
    }

    async fn operate(self, mut rng: Rng, nodes: u64, partitions: &'static [u32]) {
        let scheme = Scheme::Slots(partitions[rng.usize(..partitions.len())]);
        let replicas = self.checker.open().allowed_replicas([3, 3, 3, 3, 2, 1][rng.usize(..6)]);
        let settings = Settings { replicas, ..scheme.into() };
        while self.router.keyspace(false).await.is_err() {
            let _made_or_not = self.router.create_table(REDIS_TABLE, settings).await;
            pause(&mut rng, 300).await;
        }
        while !self.checker.open().is_healed {
            let _done_or_not = match rng.u32(..4) {
                0 => alter(&self.router, &self.checker, &mut rng, &[REDIS_TABLE]).await,
                _ => change_site(&self.router, &self.checker, &mut rng, nodes).await,
            };
            pause(&mut rng, 2_000 * nodes).await;
        }
    }

    /// They connect for one read, also while all other clients wait for a leader that was deposed.
    async fn spawn_one_shot_clients(self, mut rng: Rng) {
        self.wait_for_table(&mut rng).await;
        let mut visitors = JoinSet::new();
        while !self.checker.open().is_closed {
            let (mut connection, register) =
                (Connection::new(&self), rng.u64(..work::PERMANENT_REGISTERS));
            visitors.spawn(async move { work::get(&mut connection, register).await });
            pause(&mut rng, 300).await;
            while let Some(ended) = visitors.try_join_next() {
                let _answered_or_not = ended.expect("a session does not panic");
            }
        }
        visitors.join_all().await;
    }
}

const MAX_CLIENTS: usize = 1_000;
