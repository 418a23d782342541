//! Tables while their partitions move, split and merge, and everything else goes wrong.
//!
//! Each host runs the real router and reconciler, with clients beside them (`work.rs`), on a runtime whose
//! clock follows true time; they die with its process. What they see is judged in `book.rs`, and how the
//! cluster stands at the end in `inspector.rs`. Redis's clients (`redis/`) can take the place of those of
//! rows.

mod book;
mod inspector;
mod redis;
mod work;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::NodeId;
use synod_client::{Inbound, NodeHandle};
use synod_node::{Reply, RequestToken};
use synod_tables::{Router, reconcile};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinError, JoinSet};

use super::{Alarm, Kind, Run};
use crate::faults::MILLIS;
use crate::history::{TrueTime, Violation};
use book::Shared;
use redis::Door;

/// Everything about tables in one run.
pub(super) struct Tables {
    runtime: Runtime,
    /// Up to when the runtime's clock has come.
    shown: TrueTime,
    sites: BTreeMap<NodeId, Site>,
    book: Shared,
}

/// What runs in one process beside its node.
struct Site {
    inbox: mpsc::Receiver<Inbound>,
    waiting: BTreeMap<RequestToken, oneshot::Sender<Reply>>,
    tasks: JoinSet<()>,
}

impl Default for Tables {
    fn default() -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without sockets needs nothing");
        Tables { runtime, shown: 0, sites: BTreeMap::new(), book: Shared::default() }
    }
}

impl Run {
    /// Time moves on, and a process that has started gets its programs.
    pub(super) fn tables_tick(&mut self) {
        let now = self.world.now;
        let is_inspected = {
            let mut book = self.tables.book.open();
            book.is_healed = now >= self.heal_at;
            book.is_closed = now >= self.heal_at + WORK_AFTER_HEALING;
            book.flaws.as_ref().is_some_and(Vec::is_empty)
        };
        if is_inspected || now >= self.stop_at {
            self.stop_at = now;
            return self.tables.sites.clear();
        }
        let nodes = self.world.hosts.len() as u64;
        for host in self.world.hosts.values().filter(|host| host.is_up()) {
            let _entered = self.tables.runtime.enter();
            let site = self.tables.sites.entry(host.id).or_insert_with(|| {
                let (node, inbox) = NodeHandle::new(INBOX);
                let (router, book) = (Router::new(node), &self.tables.book);
                let mut tasks = JoinSet::new();
                tasks.spawn(reconcile(router.clone()));
                let door = (self.kind == Kind::Redis)
                    .then(|| Door::new(router.clone(), host.id, book.clone()));
                let rng = &mut self.rng;
                if let Some(door) = &door {
                    door.open(&mut tasks, rng, nodes);
                } else {
                    tasks.spawn(work::bank(router.clone(), book.clone(), rng.fork()));
                    tasks.spawn(work::scribble(router.clone(), book.clone(), rng.fork()));
                    tasks.spawn(work::operate(router.clone(), book.clone(), rng.fork(), nodes));
                }
                if host.id == NodeId(1) {
                    tasks.spawn(inspector::inspect(router, book.clone(), door));
                }
                Site { inbox, waiting: BTreeMap::new(), tasks }
            });
            if let Some(Err(panic)) = site.tasks.try_join_next() {
                std::panic::resume_unwind(JoinError::into_panic(panic));
            }
        }
        self.alarm_at(now + TICK, Alarm::Tables);
        self.tables_go_on();
    }

    pub(super) fn on_table_reply(&mut self, host: NodeId, token: RequestToken, reply: Reply) {
        let site = self.tables.sites.get_mut(&host);
        if let Some(waiting) = site.and_then(|site| site.waiting.remove(&token)) {
            self.answered_after_healing += u64::from(self.world.now > self.heal_at);
            drop(waiting.send(reply));
            self.tables_go_on();
        }
    }

    pub(super) fn tables_lose(&mut self, host: NodeId) {
        self.tables.sites.remove(&host);
    }

    pub(super) fn judge_tables(&mut self) -> BTreeMap<&'static str, u64> {
        let mut book = self.tables.book.open();
        let flaws = book.flaws.take().unwrap_or_else(|| vec!["nobody could look".into()]);
        let flaws = flaws.into_iter().map(|what| Violation::new("tables-settle", what));
        self.world.violations.extend(book.close().into_iter().chain(flaws));
        let counted = if self.kind == Kind::Redis { redis::COUNTED } else { work::COUNTED };
        let mut counts = BTreeMap::from_iter(counted.split(' ').map(|name| (name, 0)));
        counts.extend(&book.counts);
        counts
    }

    /// Runs whoever has something to do, and hands their requests to their nodes.
    fn tables_go_on(&mut self) {
        let passed = self.world.now - std::mem::replace(&mut self.tables.shown, self.world.now);
        self.tables.runtime.block_on(async {
            tokio::time::advance(Duration::from_nanos(passed)).await;
            tokio::task::yield_now().await;
        });
        for (host, site) in &mut self.tables.sites {
            while let Ok(Inbound::Request(request, reply)) = site.inbox.try_recv() {
                self.next_number += 1;
                let token = RequestToken(self.next_number);
                if self.world.ask(*host, token, request) {
                    site.waiting.insert(token, reply);
                }
            }
        }
    }
}

const TICK: u64 = 5 * MILLIS;
const WORK_AFTER_HEALING: u64 = 4_000 * MILLIS;
/// So long the cluster may take to come to rest; the run ends when it has.
pub(super) const SETTLING: u64 = 90_000 * MILLIS;
const INBOX: usize = 10_000;
