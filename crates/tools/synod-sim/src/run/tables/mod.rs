//! The tables workload: partitions move, split and merge during faults.
//!
//! Each host runs the real router and reconciler, and clients (`work.rs`), on a runtime whose clock follows
//! simulated time. They crash with the host's process. `checker.rs` checks what they observe, and
//! `convergence.rs` the final state. Redis clients (`redis/`), Kafka clients (`topics/`) or clients of files
//! (`files/`) can replace the row clients. `recovery/` adds a continuous backup.

mod backups;
mod checker;
mod convergence;
mod corruption;
mod damage;
mod deletions;
mod expiry;
mod feeds;
mod files;
mod indexes;
mod peer_reads;
mod phantoms;
mod queue;
mod recovery;
mod redis;
mod shop;
mod topics;
mod work;
mod workflows;
mod wrong_clocks;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_base::{Instant, NodeId, lock};
use synod_client::{ClusterClock, Inbound, NodeHandle};
use synod_node::{Reply, RequestToken};
use synod_tables::{Healing, Router, reconcile_with};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinError, JoinSet};

use super::{Alarm, Consensus, Kind, Run};
use crate::faults::MILLIS;
use crate::history::{TrueTime, Violation};
use checker::Shared;
use convergence::Workload;
use recovery::Recovery;
use redis::Endpoint;

/// Everything about tables in one run.
pub(super) struct Tables {
    runtime: Runtime,
    /// Up to when the runtime's clock has come.
    advanced_to: TrueTime,
    sites: BTreeMap<NodeId, Site>,
    /// The clients that run outside the hosts.
    clients: JoinSet<()>,
    checker: Shared,
    peer: redis::sites::Peer,
    peer_reads: peer_reads::PeerReads,
    recovery: Option<Recovery>,
}

/// What runs in one process beside its node.
struct Site {
    node: NodeHandle,
    clock: ClusterClock,
    /// The host's monotonic clock and wall clock during the current step, also if its node is paused.
    host_clocks: Arc<Mutex<(Instant, Duration)>>,
    inbox: mpsc::Receiver<Inbound>,
    waiting: BTreeMap<RequestToken, oneshot::Sender<Reply>>,
    tasks: JoinSet<()>,
}

impl Default for Tables {
    fn default() -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without sockets needs nothing");
        Tables {
            runtime,
            advanced_to: 0,
            sites: BTreeMap::new(),
            clients: JoinSet::new(),
            checker: Shared::default(),
            peer: redis::sites::Peer::default(),
            peer_reads: peer_reads::PeerReads::default(),
            recovery: None,
        }
    }
}

impl Run {
    /// Time moves on, and a process that has started gets its programs.
    pub(super) fn tables_tick(&mut self) {
        let now = self.world.now;
        let is_inspected = {
            let mut checker = self.tables.checker.open();
            checker.is_healed = now >= self.heal_at;
            checker.is_closed = now >= self.heal_at + WORK_AFTER_HEALING;
            checker.problems.as_ref().is_some_and(Vec::is_empty)
        };
        if now == 0 && Recovery::is_in(self.seed) {
            self.tables.recovery = Some(Recovery::new(&self.tables.checker, &mut self.rng));
        }
        if (is_inspected && self.has_backup_caught_up()) || now >= self.stop_at {
            self.stop_at = now;
            return self.tables.sites.clear();
        }
        if let Some(recovery) = &self.tables.recovery {
            recovery.tick(&self.world);
        }
        self.maybe_damage_a_replica();
        let nodes = self.world.hosts.len() as u64;
        let has_feeds = self.kind == Kind::Tables && self.seed % 2 == 1;
        self.tables.checker.open().changes_protocols = self.consensus == Consensus::Changing;
        for host in self.world.hosts.values().filter(|host| host.is_up()) {
            let _entered = self.tables.runtime.enter();
            let site = self.tables.sites.entry(host.id).or_insert_with(|| {
                let (node, inbox) = NodeHandle::new(INBOX);
                let clock = ClusterClock::unset();
                let node = node.with_clock(clock.clone());
                let (router, checker) = (Router::new(node.clone()), &self.tables.checker);
                let mut tasks = JoinSet::new();
                let counts = checker.clone();
                tasks.spawn(reconcile_with(router.clone(), HEALING, move |event| {
                    corruption::on_event(&mut counts.open(), &event);
                }));
                let readers = host.process.as_ref().expect("the host is up").node.readers();
                let host_clocks = Arc::new(Mutex::new((Instant::ZERO, Duration::ZERO)));
                let (own, clocks, counts) = (readers.clone(), host_clocks.clone(), checker.clone());
                let router = router.with_direct_reads(move |group, request| {
                    let answer = own.read_directly(group, request, || *lock(&clocks));
                    answer.inspect(|_| counts.open().count("direct-reads"))
                });
                let (slots, clocks, counts) =
                    (readers.clone(), host_clocks.clone(), checker.clone());
                let router = router.with_direct_writes(move |group, request| {
                    let reply_time = slots.execute_directly(group, request, || *lock(&clocks));
                    reply_time.inspect(|_| counts.open().count("direct-writes"))
                });
                let router =
                    self.tables.peer_reads.attach(router, host.id, &readers, &host_clocks, checker);
                tasks.spawn(
                    router
                        .clone()
                        .expire_rows(host.id, move |now_ms| readers.with_expired_rows(now_ms)),
                );
                let rng = &mut self.rng;
                let workload = if matches!(self.kind, Kind::Redis | Kind::RedisSites) {
                    let endpoint = Endpoint::new(router.clone(), host.id, checker.clone());
                    endpoint.open(&mut tasks, rng, nodes);
                    if self.kind == Kind::RedisSites {
                        let (endpoint, peer) = (endpoint.clone(), self.tables.peer.clone());
                        tasks.spawn(redis::sites::start(endpoint, host.id, peer, rng.fork()));
                    }
                    Workload::Redis(endpoint)
                } else if self.kind == Kind::RedisMove {
                    let endpoint = Endpoint::new(router.clone(), host.id, checker.clone());
                    endpoint.follow(&mut tasks, rng, nodes);
                    Workload::RedisMove(endpoint)
                } else if self.kind == Kind::RedisAsync {
                    let endpoint = Endpoint::new(router.clone(), host.id, checker.clone());
                    endpoint.open_async(&mut tasks, rng, host.id, nodes);
                    Workload::RedisAsync(endpoint)
                } else if self.kind == Kind::Topics {
                    topics::start_broker(&mut tasks, host, router.clone(), checker);
                    tasks.spawn(topics::move_replicas(
                        router.clone(),
                        checker.clone(),
                        rng.fork(),
                        nodes,
                    ));
                    Workload::Topics
                } else if self.kind == Kind::Shop {
                    let topics =
                        feeds::start_relay(&mut tasks, host, router.clone()).broker().client();
                    let shop =
                        shop::Shop { router: router.clone(), topics, checker: checker.clone() };
                    shop.start(&mut tasks, rng, nodes);
                    Workload::Shop(shop)
                } else if self.kind == Kind::Files {
                    Workload::Files(files::start(&mut tasks, host, &router, checker, rng, nodes))
                } else if self.kind == Kind::Workflows {
                    let host = (&node, &router);
                    Workload::Workflows(workflows::start(&mut tasks, host, checker, rng, nodes))
                } else if self.kind == Kind::Tasks {
                    Workload::Tasks(queue::start(&mut tasks, &node, checker, rng, nodes))
                } else {
                    tasks.spawn(work::bank(router.clone(), checker.clone(), rng.fork()));
                    tasks.spawn(work::write_own_rows(router.clone(), checker.clone(), rng.fork()));
                    tasks.spawn(expiry::write(router.clone(), checker.clone(), rng.fork()));
                    tasks.spawn(phantoms::book(router.clone(), checker.clone(), rng.fork()));
                    tasks.spawn(indexes::write_and_scan(
                        router.clone(),
                        checker.clone(),
                        rng.fork(),
                    ));
                    tasks.spawn(indexes::operate(
                        router.clone(),
                        checker.clone(),
                        rng.fork(),
                        nodes,
                    ));
                    tasks.spawn(work::operate(router.clone(), checker.clone(), rng.fork(), nodes));
                    if !has_feeds {
                        let (router, checker) = (router.clone(), checker.clone());
                        tasks.spawn(deletions::write(router.clone(), checker.clone(), rng.fork()));
                        tasks.spawn(deletions::operate(router, checker, rng.fork(), nodes));
                    }
                    Workload::Rows(has_feeds.then(|| {
                        let relay = feeds::start_relay(&mut tasks, host, router.clone());
                        let (router, checker) = (router.clone(), checker.clone());
                        tasks.spawn(feeds::write_keys(router.clone(), checker.clone(), rng.fork()));
                        tasks.spawn(feeds::operate(relay.clone(), router, checker, rng.fork()));
                        relay
                    }))
                };
                tasks.spawn(backups::take_backups(router.clone(), checker.clone(), rng.fork()));
                if let Some(recovery) = &self.tables.recovery {
                    recovery.start(&mut tasks, (host, &node, &router), checker, rng);
                }
                if host.id == NodeId(1) {
                    tasks.spawn(convergence::inspect(
                        node.clone(),
                        router,
                        checker.clone(),
                        workload,
                    ));
                }
                Site { node, clock, host_clocks, inbox, waiting: BTreeMap::new(), tasks }
            });
            if let Some((at, time)) = host.process.as_ref().and_then(|own| own.cluster_time) {
                site.clock.set(
                    time + Duration::from_nanos(self.tables.advanced_to) - Duration::from_nanos(at),
                );
            }
            if let Some(Err(panic)) = site.tasks.try_join_next() {
                std::panic::resume_unwind(JoinError::into_panic(panic));
            }
        }
        if self.kind == Kind::Topics {
            self.topics_tick();
        } else if matches!(self.kind, Kind::Files | Kind::Shop) || has_feeds {
            self.maybe_sync_files();
        } else if !matches!(self.kind, Kind::Tasks | Kind::Workflows) {
            self.maybe_corrupt_a_replica();
        }
        if self.kind == Kind::Tables && (now / TICK).is_multiple_of(INDEX_CHECK_TICKS) {
            for host in self.world.hosts.values().filter(|host| host.is_up()) {
                indexes::check_replicas(&host.engine, &self.tables.checker);
            }
        }
        self.maybe_set_a_clock();
        self.alarm_at(now + TICK, Alarm::Tables);
        self.step_tables();
    }

    fn topics_tick(&mut self) {
        let Tables { runtime, clients, checker, .. } = &mut self.tables;
        if self.world.now == 0 {
            clients
                .spawn_on(topics::run_clients(checker.clone(), self.rng.fork()), runtime.handle());
        }
        if let Some(Err(panic)) = clients.try_join_next() {
            std::panic::resume_unwind(panic.into_panic());
        }
        self.maybe_sync_files();
    }

    /// At most once in a run, and in many runs never.
    fn maybe_corrupt_a_replica(&mut self) {
        let mut checker = self.tables.checker.open();
        if !checker.is_corrupted && !checker.is_healed && self.rng.u32(..CORRUPTION_TICKS) == 0 {
            let host = self.world.hosts.values().nth(self.rng.usize(..self.world.hosts.len()));
            checker.is_corrupted =
                host.is_some_and(|host| corruption::corrupt(&host.engine, &mut self.rng));
        }
    }

    pub(super) fn on_table_reply(&mut self, host: NodeId, token: RequestToken, reply: Reply) {
        let site = self.tables.sites.get_mut(&host);
        if let Some(waiting) = site.and_then(|site| site.waiting.remove(&token)) {
            self.answered_after_healing += u64::from(self.world.now > self.heal_at);
            drop(waiting.send(reply));
            self.step_tables();
        }
    }

    pub(super) fn disconnect_tables(&mut self, host: NodeId) {
        self.tables.sites.remove(&host);
    }

    pub(super) fn check_tables(&mut self) -> BTreeMap<&'static str, u64> {
        for id in Vec::from_iter(self.world.hosts.keys().copied()) {
            self.check_files_at_end(id);
        }
        self.check_recovery();
        let mut checker = self.tables.checker.open();
        let problems = checker.problems.take().unwrap_or_else(|| vec!["nobody could look".into()]);
        let problems = problems.into_iter().map(|what| Violation::new("tables-settle", what));
        self.world.violations.extend(checker.close().into_iter().chain(problems));
        let counted = match self.kind {
            Kind::Redis => redis::COUNTED,
            Kind::RedisSites => redis::sites::COUNTED,
            Kind::RedisMove => redis::moving::COUNTED,
            Kind::RedisAsync => redis::tail::COUNTED,
            Kind::Topics => topics::COUNTED,
            Kind::Files => files::COUNTED,
            Kind::Tasks => queue::COUNTED,
            Kind::Shop => shop::COUNTED,
            Kind::Workflows => workflows::COUNTED,
            _ => work::COUNTED,
        };
        let names = counted.split(' ').chain(recovery::COUNTED.split(' '));
        let mut counts = BTreeMap::from_iter(names.map(|name| (name, 0)));
        counts.extend(&checker.counts);
        counts
    }

    /// Runs whoever has something to do, and hands their requests to their nodes.
    fn step_tables(&mut self) {
        let passed =
            self.world.now - std::mem::replace(&mut self.tables.advanced_to, self.world.now);
        for (id, site) in &self.tables.sites {
            let (host, now) = (&self.world.hosts[id], self.world.now);
            *lock(&site.host_clocks) = (host.clock.at(now), host.read_wall_clock(now));
        }
        let Tables { runtime, recovery, sites, .. } = &mut self.tables;
        recovery.iter().for_each(|recovery| recovery.set_time(&self.world));
        runtime.block_on(async {
            tokio::time::advance(Duration::from_nanos(passed)).await;
            tokio::task::yield_now().await;
        });
        if let Some(recovery) = recovery {
            recovery.record_moments(&self.world, sites, runtime.handle());
        }
        self.send_peer_reads();
        for (host, site) in &mut self.tables.sites {
            while let Ok(Inbound::Request(request, reply)) = site.inbox.try_recv() {
                self.protocol_changes.on_request(&request);
                self.next_number += 1;
                let token = RequestToken(self.next_number);
                if self.world.ask(*host, token, request) {
                    site.waiting.insert(token, reply);
                }
            }
        }
    }
}

/// Shorter than many faults, so that members are replaced and return, and comparisons are interrupted.
const HEALING: Healing = Healing {
    replace_after: Some(Duration::from_secs(1)),
    scrub_every: Some(Duration::from_nanos(1)),
};
/// The mean time until a replica is corrupted.
const CORRUPTION_TICKS: u32 = 5_000;
const TICK: u64 = 5 * MILLIS;
/// A wrong entry stays until its row changes, which takes longer than this on average.
const INDEX_CHECK_TICKS: u64 = 20;
const WORK_AFTER_HEALING: u64 = 4_000 * MILLIS;
/// The time limit for convergence. The run ends as soon as the cluster has converged.
pub(super) const SETTLING: u64 = 90_000 * MILLIS;
const INBOX: usize = 10_000;
