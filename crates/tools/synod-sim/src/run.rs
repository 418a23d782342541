//! One seed: a world, clients, watchers, lease holders, an operator and faults; then healing, and the
//! checks.
//!
//! This file has the event loop. Each kind of actor has a module in `run/`.

mod consensus;
mod jobs;
mod kv_clients;
mod lease_holders;
mod operator;
mod programs;
mod report;
mod tables;
mod upgrade;
mod voters;
mod watchers;

use std::collections::BTreeMap;

use fastrand::Rng;
use synod_base::NodeId;
use synod_node::meta::MetaError;
use synod_node::{BootError, RequestToken, Start, StopReason, StreamId};
use synod_state::kv::OpenError;
use synod_storage::engine::EngineError;
use synod_storage::wal::WalError;

use crate::etcd::WireAnswer;
use crate::faults::{FaultPlan, MILLIS, Recovery};
use crate::history::{Applied, Operation, TrueTime, Violation};
use crate::host::{Clock, Host, members};
use crate::network::LinkQuality;
use crate::world::{World, WorldOutput};

pub use consensus::Consensus;
use consensus::ProtocolChanges;
use jobs::{JobAlarm, Jobs};
use kv_clients::KvClient;
use lease_holders::LeaseHolder;
use operator::Operator;
use programs::{ProgramAlarm, Programs};
use tables::Tables;
use watchers::Watcher;

/// How long after healing everything must work again and be equal.
const RECOVERY_TIMEOUT: u64 = 15_000 * MILLIS;

/// Extra time for a run with jobs. After each of a task's at most four failures, the worker leaves it to
/// other workers for two minutes, if the records show that they have free slots.
const TASK_RETRY_WINDOW: u64 = 500_000 * MILLIS;

/// Clients send nothing for this long at the end, so that all requests in flight complete.
const DRAIN_TIME: u64 = 9_000 * MILLIS;

/// A change of members whose answer got lost happens within this time after healing, or never: leaders keep
/// their own removal for the next leader, and frames were in flight.
const LATE_CHANGES: u64 = 10_000 * MILLIS;

/// After healing there is an undisturbed leader within this time.
const ELECTION: u64 = 5_000 * MILLIS;

/// A lease may stay this long after its time.
const LEASE_BOUND: u64 = 2_000 * MILLIS;

/// What one seed gave.
#[derive(Debug)]
pub struct Report {
    pub seed: u64,
    /// Checksum of everything that happened.
    pub trace: u32,
    /// Simulated time, nanoseconds.
    pub simulated: TrueTime,
    /// How often each fault struck, by name, and what the network did.
    pub counters: BTreeMap<&'static str, u64>,
    /// Empty if the seed passed.
    pub violations: Vec<Violation>,
}

/// A timer of the driver.
#[derive(Clone, Copy, Debug)]
enum Alarm {
    Client(usize),
    Timeout(usize, RequestToken),
    Watcher(usize),
    Drained(usize, StreamId, usize),
    Lease(usize),
    Operator,
    OperatorRefresh,
    OperatorTimeout(RequestToken),
    Jobs(JobAlarm),
    Programs(ProgramAlarm),
    Tables,
    PeerRead(u64),
    RemoveHost(NodeId),
    ProtocolChange,
    FinishUpgrade,
    Fault,
    Recovery(Recovery),
}

/// The driver of one seed.
struct Run {
    seed: u64,
    world: World,
    rng: Rng,
    plan: FaultPlan,
    clients: Vec<KvClient>,
    watchers: Vec<Watcher>,
    leases: Vec<LeaseHolder>,
    operator: Operator,
    jobs: Jobs,
    programs: Programs,
    tables: Tables,
    kind: Kind,
    consensus: Consensus,
    protocol_changes: ProtocolChanges,
    /// Each host's log is compacted above so many bytes.
    retention: usize,
    operations: Vec<Operation>,
    applied: Applied,
    alarms: BTreeMap<u64, Alarm>,
    next_number: u64,
    next_stream: u64,
    heal_at: TrueTime,
    stop_at: TrueTime,
    answered_after_healing: u64,
}

/// The workload of a simulation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Clients of keys, watchers, lease holders, an operator.
    Keys,
    /// Workers, and clients that submit jobs.
    Jobs,
    /// Programs that coordinate: counters, locks, channels, ids.
    Programs,
    /// Clients and operators of tables.
    Tables,
    /// Redis's clients.
    Redis,
    /// Kafka's clients.
    Topics,
    /// Clients that write, read, rename and remove files.
    Files,
    /// Submitters and workers of a queue with partitions.
    Tasks,
    /// Transactions with orders, stock, events and tasks.
    Shop,
    /// Runs of workflows with signals, timeouts, children and cancellations.
    Workflows,
    /// SQL routers and their shards.
    Sql,
    /// Sites that replicate merging keys. It simulates no cluster.
    Sites,
    /// Redis's clients, and a link to a second site.
    RedisSites,
    /// Followers of a Redis server.
    RedisMove,
    /// Redis clients with asynchronous commit, and writers of rows.
    RedisAsync,
}

/// Runs one seed from beginning to end.
#[must_use]
pub fn run(kind: Kind, consensus: Consensus, seed: u64) -> Report {
    if kind == Kind::Sites {
        return crate::sites::run(seed);
    }
    let mut run = Run::new(kind, consensus, seed);
    run.start();
    run.until(run.heal_at);
    run.heal();
    run.settle()
}

impl Run {
    fn new(kind: Kind, consensus: Consensus, seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let mut world = World::new(&mut rng, LinkQuality::HEALTHY);
        // Partitions need nodes to move to.
        let moves = matches!(
            kind,
            Kind::Tables
                | Kind::Redis
                | Kind::RedisSites
                | Kind::RedisMove
                | Kind::RedisAsync
                | Kind::Topics
                | Kind::Files
                | Kind::Shop
                | Kind::Workflows
                | Kind::Tasks
        );
        let counts = if moves { [3, 3, 4, 4, 5, 5, 1] } else { [3, 3, 3, 3, 3, 5, 1] };
        let count = counts[rng.usize(..7)];
        let retention = [2_000, 20_000, 1 << 30][rng.usize(..3)];
        for member in members(count) {
            let clock = random_clock(&mut rng);
            let first_start = Start::Bootstrap(
                members(count),
                consensus.initial(seed),
                upgrade::first_format(kind, seed),
            );
            let mut host = Host::new(member.id, rng.u64(..), clock, first_start, retention);
            // Some clusters behave as large ones, and some do while they have more members than now.
            match seed % 7 {
                0 | 1 => host.tuning.small_cluster_members = 0,
                2 => host.tuning.small_cluster_members = count as usize,
                _ => {}
            }
            // A third of the clusters with partitions use leases, but not on all hosts.
            host.has_leader_leases = moves && (seed / 4).is_multiple_of(3) && member.id.0 != 3;
            world.hosts.insert(member.id, host);
        }
        let heal_at = rng.u64(10_000..30_000) * MILLIS;
        let plan = FaultPlan::new(rng.fork(), consensus.faults());
        let left = match kind {
            Kind::Keys | Kind::Sites => 0,
            Kind::Jobs => TASK_RETRY_WINDOW,
            Kind::Programs | Kind::Sql => programs::COMPLETION_TIMEOUT,
            Kind::Tables
            | Kind::Redis
            | Kind::RedisSites
            | Kind::RedisMove
            | Kind::RedisAsync
            | Kind::Topics
            | Kind::Files
            | Kind::Shop
            | Kind::Workflows
            | Kind::Tasks => tables::SETTLING,
        };
        Run {
            seed,
            world,
            plan,
            clients: Vec::new(),
            watchers: Vec::new(),
            leases: Vec::new(),
            operator: Operator::default(),
            jobs: Jobs::default(),
            programs: Programs::default(),
            tables: Tables::default(),
            kind,
            consensus,
            protocol_changes: ProtocolChanges::default(),
            retention,
            operations: Vec::new(),
            applied: Applied::default(),
            alarms: BTreeMap::new(),
            next_number: 0,
            next_stream: 0,
            heal_at,
            stop_at: heal_at + RECOVERY_TIMEOUT + left,
            answered_after_healing: 0,
            rng,
        }
    }

    fn start(&mut self) {
        let ids: Vec<NodeId> = self.world.hosts.keys().copied().collect();
        for id in ids {
            self.start_host(id);
        }
        match self.kind {
            Kind::Keys => {
                self.add_clients();
                self.add_watchers();
                self.add_lease_holders();
                self.add_operator();
            }
            Kind::Sites => unreachable!("this workload has no cluster"),
            Kind::Jobs => self.add_jobs(),
            Kind::Programs | Kind::Sql => self.add_programs(),
            Kind::Tables
            | Kind::Redis
            | Kind::RedisSites
            | Kind::RedisMove
            | Kind::RedisAsync
            | Kind::Topics
            | Kind::Files
            | Kind::Shop
            | Kind::Workflows
            | Kind::Tasks => self.tables_tick(),
        }
        self.change_protocol();
        self.plan_upgrade();
        let at = self.plan.next_at(0);
        self.alarm_at(at, Alarm::Fault);
    }

    fn until(&mut self, end: TrueTime) {
        loop {
            // A run may find that it can stop early.
            let end = end.min(self.stop_at + DRAIN_TIME);
            let more = self.world.step(end);
            for output in self.world.take_outputs() {
                self.on_output(output);
            }
            if !more || self.world.violations.len() > 20 {
                self.world.now = self.world.now.max(end);
                return;
            }
        }
    }

    fn heal(&mut self) {
        Recovery::HealNetwork.apply(&mut self.world);
        for host in self.world.hosts.values_mut() {
            host.vote_crashes = 0;
        }
        let ids: Vec<NodeId> = self.world.hosts.keys().copied().collect();
        for id in ids {
            for recovery in [Recovery::FreeSpace(id), Recovery::RestoreDiskSpeed(id)] {
                recovery.apply(&mut self.world);
            }
            self.world.pause(id, 0);
            self.start_host(id);
        }
        self.alarm_at(self.world.now + LATE_CHANGES, Alarm::OperatorRefresh);
    }

    /// Runs a healed cluster to its end, and checks it.
    fn settle(mut self) -> Report {
        self.until(self.stop_at);
        self.until(self.stop_at + DRAIN_TIME);
        // A lease may expire in the last moment, and followers learn of the commit with the next heartbeat.
        for _ in 0..4 {
            if self.is_commit_in_flight() {
                self.stop_at += 500 * MILLIS;
                self.until(self.stop_at + DRAIN_TIME);
            }
        }
        self.finish()
    }

    fn on_output(&mut self, output: WorldOutput) {
        match output {
            WorldOutput::Alarm(number) => {
                if let Some(alarm) = self.alarms.remove(&number) {
                    self.on_alarm(alarm);
                }
            }
            WorldOutput::Answer(host, token, answer) => self.on_answer(host, token, answer),
            WorldOutput::Reply(host, token, reply) => {
                self.protocol_changes.on_reply(token, &reply);
                self.on_table_reply(host, token, *reply);
            }
            WorldOutput::Watch { host, stream, message, bytes } => {
                if !self.on_program_watch(host, stream, &message, bytes)
                    && !self.on_job_watch(host, stream, &message, bytes)
                {
                    self.on_watch_message(host, stream, message, bytes);
                }
            }
            WorldOutput::Applied(host, events) => self.on_applied(host, events),
            WorldOutput::Ended(host, reason) => self.on_end(host, &reason),
            WorldOutput::LostPower(host) => {
                self.disconnect_all(host);
                self.alarm_in(30, Alarm::Recovery(Recovery::Start(host)));
            }
        }
    }

    fn on_alarm(&mut self, alarm: Alarm) {
        match alarm {
            Alarm::Client(number) => self.step_client(number),
            Alarm::Timeout(number, token) => self.on_client_timeout(number, token),
            Alarm::Watcher(number) => self.open_watch(number),
            Alarm::Drained(number, stream, bytes) => self.drain_watcher(number, stream, bytes),
            Alarm::Lease(number) => self.step_lease_holder(number),
            Alarm::Operator => self.step_operator(),
            Alarm::OperatorRefresh => self.refresh_operator(),
            Alarm::OperatorTimeout(token) => self.on_operator_timeout(token),
            Alarm::Jobs(alarm) => self.on_job_alarm(alarm),
            Alarm::Programs(alarm) => self.on_program_alarm(alarm),
            Alarm::Tables => self.tables_tick(),
            Alarm::PeerRead(number) => self.deliver_peer_read(number),
            Alarm::RemoveHost(host) => {
                self.world.remove_host(host);
                self.disconnect_all(host);
            }
            Alarm::FinishUpgrade => self.finish_upgrade(),
            Alarm::ProtocolChange => self.change_protocol(),
            Alarm::Fault => self.inject_fault(),
            Alarm::Recovery(recovery) => {
                if let Some(host) = recovery.apply(&mut self.world) {
                    self.start_host(host);
                }
            }
        }
    }

    fn inject_fault(&mut self) {
        if self.world.now >= self.heal_at {
            return;
        }
        let (crashed, recoveries) = self.plan.inject_fault(&mut self.world);
        for host in crashed {
            self.disconnect_all(host);
        }
        for (at, recovery) in recoveries {
            self.alarm_at(at, Alarm::Recovery(recovery));
        }
        let at = self.plan.next_at(self.world.now);
        self.alarm_at(at, Alarm::Fault);
    }

    fn on_answer(&mut self, host: NodeId, token: RequestToken, answer: WireAnswer) {
        if let Some(number) = self.client_of(host, token) {
            self.on_client_answer(number, answer);
        } else if let Some(number) = self.lease_holder_of(host, token) {
            self.on_lease_answer(number, answer);
        } else if self.operator_waits_for(host, token) {
            self.on_operator_answer(answer);
        } else if let Some(number) = self.program_of(host, token) {
            self.on_program_answer(number, token, answer);
        } else {
            self.on_job_answer(token, answer);
        }
    }

    /// A process ended by itself: fine for a removed member, never otherwise.
    fn on_end(&mut self, host: NodeId, reason: &StopReason) {
        self.disconnect_all(host);
        if *reason == StopReason::Removed && self.removal_was_asked(host) {
            return self.retire(host);
        }
        let what = format!("{host} stopped: {reason}");
        self.world.violations.push(Violation { promise: "stopped", what });
        self.alarm_in(500, Alarm::Recovery(Recovery::Start(host)));
    }

    /// Breaks all client connections to this host.
    fn disconnect_all(&mut self, host: NodeId) {
        self.disconnect_clients(host);
        self.disconnect_watchers(host);
        self.disconnect_lease_holders(host);
        self.disconnect_operator(host);
        self.disconnect_workers(host);
        self.disconnect_programs(host);
        self.disconnect_tables(host);
    }

    /// Starts a host. One without room on its disk says so and is started again later.
    fn start_host(&mut self, id: NodeId) {
        self.set_voter_policy(id);
        match self.world.start(id) {
            Ok(()) => {}
            Err(error) if is_no_space(&error) => {
                self.alarm_in(500, Alarm::Recovery(Recovery::Start(id)));
            }
            Err(error) => {
                let what = format!("{id} does not start: {error}");
                self.world.violations.push(Violation { promise: "start", what });
            }
        }
    }

    fn random_host(&mut self) -> NodeId {
        let ids: Vec<NodeId> = self.world.hosts.keys().copied().collect();
        ids[self.rng.usize(..ids.len())]
    }

    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    fn alarm_in(&mut self, most_millis: u64, alarm: Alarm) {
        let at = self.world.now + self.rng.u64(..=most_millis * MILLIS);
        self.alarm_at(at, alarm);
    }

    fn alarm_at(&mut self, at: TrueTime, alarm: Alarm) {
        let number = self.number();
        self.alarms.insert(number, alarm);
        self.world.set_alarm(at, number);
    }
}

fn is_no_space(error: &BootError) -> bool {
    let full = |error: &EngineError| matches!(error, EngineError::NoSpace(_));
    match error {
        BootError::Log(error) => matches!(error, WalError::NoSpace),
        BootError::Engine(error)
        | BootError::Meta(MetaError::Engine(error))
        | BootError::State(OpenError::Engine(error)) => full(error),
        _ => false,
    }
}

/// A clock that runs a little slow: true time is the fastest clock's, because a lease is promised in
/// the leader's seconds.
fn random_clock(rng: &mut Rng) -> Clock {
    Clock::new(rng.u64(1..1 << 40), rng.i64(-200..=0))
}
