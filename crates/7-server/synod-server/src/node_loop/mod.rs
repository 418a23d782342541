//! The node's loop: the one place that drives a `Node` on real sockets, disk and clock.
//!
//! ```text
//! wait      for a request, a peer's frame, a timer, a finished task, log write or persist
//! take      everything else that is waiting, up to a bound
//! turn      turn the node; start partition tasks; send; answer;
//!           start a write of the log; until quiet
//! ```
//!
//! Requests that arrive while the disk syncs share the next sync: that is all
//! there is to group commit. The loop shares its thread with the sockets, so before it turns the node
//! it lets the connections' tasks run once.

mod ballast;
mod batching;
mod clock;
mod conditional_write;
mod deferred_reads;
mod disk_space;
mod format;
mod idle_delay;
mod inodes;
mod inputs;
mod log_writer;
mod partition_tasks;
mod peer_traffic;
mod periodic;
mod reclaimer;
mod replies;
mod request_kind;
mod route_authors;
mod shutdown;
mod storage;
mod streams;
mod waiting;

pub(crate) use clock::Clock;
pub(crate) use request_kind::RequestKind;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use synod_base::{Instant, MemoryBudget, NodeId};
use synod_client::Inbound;
use synod_client::background::{LoopStatus, essential_thread};
use synod_net::auth::AuthSnapshot;
use synod_net::log_limit::LogLimit;
use synod_net::threads::Dispatcher;
use synod_node::{Effects, Node, TuningStatus};
use synod_request::groups::NodeSummary;
use synod_storage::engine::{Engine, EngineError};
use synod_storage::wal::Wal;
use tokio::sync::{mpsc, watch};

use crate::cluster_time::ClusterTime;
use crate::error::ServerError;
use crate::metrics::Metrics;
use crate::peer::{Directories, PeerEvent, Transport};
use crate::threads::{Takeover, poll_when_woken};
use deferred_reads::DeferredReads;
use disk_space::DiskMonitor;
use idle_delay::IdleDelay;
use log_writer::LogWriter;
use partition_tasks::{Finished, PartitionTasks};
use peer_traffic::PeerTraffic;
use reclaimer::Reclaimer;
use streams::Streams;
use waiting::Waiting;

/// What the loop is made of.
pub(crate) struct LoopParts {
    pub(crate) node: Node,
    /// Of the node's turns so far.
    pub(crate) effects: Effects,
    pub(crate) wal: Wal,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) transport: Transport,
    pub(crate) directories: Arc<Directories>,
    pub(crate) inbox: mpsc::Receiver<Inbound>,
    pub(crate) peer_events: mpsc::Receiver<PeerEvent>,
    pub(crate) metrics: Arc<Metrics>,
    /// Whose file system must have room, and how many bytes of it.
    pub(crate) data: PathBuf,
    pub(crate) disk_reserve_bytes: u64,
    /// Turns true when the server is to stop.
    pub(crate) stop: watch::Receiver<bool>,
    /// Told of changes of users.
    pub(crate) users: watch::Sender<AuthSnapshot>,
    pub(crate) clock: Clock,
    pub(crate) partition_threads: NonZeroUsize,
    pub(crate) network_threads: Dispatcher,
    pub(crate) memory: MemoryBudget,
}

/// Drives one node.
pub(crate) struct NodeLoop {
    node: Node,
    engine: Arc<dyn Engine>,
    log: LogWriter,
    transport: Transport,
    directories: Arc<Directories>,
    data: PathBuf,
    inbox: mpsc::Receiver<Inbound>,
    peer_events: mpsc::Receiver<PeerEvent>,
    engine_events: mpsc::UnboundedReceiver<EngineEvent>,
    /// At most one persist is under way, and a failed read ends the loop, so few events ever wait.
    on_engine_event: mpsc::UnboundedSender<EngineEvent>,
    stop: watch::Receiver<bool>,
    waiting: Waiting,
    /// Of the last turn that had replies.
    last_reply_count: usize,
    /// How many requests in a row have woken the loop and had their turn alone.
    lone_requests: u64,
    tasks: PartitionTasks,
    network_threads: Dispatcher,
    deferred_reads: DeferredReads,
    streams: Streams,
    disk: DiskMonitor,
    reclaimer: Reclaimer,
    metrics: Arc<Metrics>,
    traffic: PeerTraffic,
    clock: Clock,
    effects: Effects,
    leader: NodeId,
    /// Read by requests that require a leader.
    has_leader: watch::Sender<bool>,
    tuning: watch::Sender<TuningStatus>,
    pub(crate) cluster_time: ClusterTime,
    pub(crate) summary: watch::Sender<NodeSummary>,
    /// Read by the listeners to authenticate clients.
    users: watch::Sender<AuthSnapshot>,
    /// When a write of the log next includes the commit records.
    commits_due: Instant,
    is_disk_hung: bool,
    engine_status: LoopStatus,
    memory: MemoryBudget,
    bad_frames: LogLimit,
}

/// What other threads report about the engine.
enum EngineEvent {
    Persisted {
        ticket: u64,
        result: Result<(), EngineError>,
    },
    /// Values could not be read: the store is damaged, or cannot be reached.
    Unreadable(EngineError),
}

/// What ended a wait.
enum Wake {
    Inbound(Inbound),
    /// The connections have handed in their requests.
    Gathered,
    Peer(PeerEvent),
    Engine(EngineEvent),
    TasksFinished(Finished),
    Logged(log_writer::Finished),
    Timer,
    Stop,
}

impl NodeLoop {
    /// Ready to run.
    pub(crate) fn new(parts: LoopParts) -> Self {
        let (on_engine_event, engine_events) = mpsc::unbounded_channel();
        let has_network_threads = parts.network_threads.thread_count() > 0;
        let mut transport = parts.transport;
        let members = parts.node.members();
        transport.add_members(&members);
        for member in &members {
            parts.metrics.peer_failures(member);
        }
        let now = parts.clock.now();
        NodeLoop {
            tuning: watch::Sender::new(parts.node.tuning_status()),
            cluster_time: ClusterTime::new(),
            summary: watch::Sender::new(parts.node.summary()),
            node: parts.node,
            reclaimer: Reclaimer::new(parts.engine.clone()),
            engine: parts.engine,
            log: LogWriter::new(parts.wal, &parts.data, has_network_threads),
            transport,
            directories: parts.directories,
            data: parts.data.clone(),
            inbox: parts.inbox,
            peer_events: parts.peer_events,
            engine_events,
            on_engine_event: on_engine_event.clone(),
            stop: parts.stop,
            waiting: Waiting::default(),
            last_reply_count: 0,
            lone_requests: 0,
            tasks: PartitionTasks::new(parts.partition_threads, has_network_threads),
            network_threads: parts.network_threads,
            deferred_reads: DeferredReads::new(parts.metrics.clone(), on_engine_event),
            streams: Streams::new(parts.metrics.watch_streams.clone()),
            disk: DiskMonitor::new(parts.data, parts.disk_reserve_bytes, now)
                .register(&parts.metrics.registry),
            traffic: PeerTraffic::new(parts.metrics.clone()),
            metrics: parts.metrics,
            clock: parts.clock,
            effects: parts.effects,
            leader: NodeId::NONE,
            has_leader: watch::Sender::new(false),
            users: parts.users,
            commits_due: now,
            is_disk_hung: false,
            engine_status: LoopStatus::new("storage-engine"),
            memory: parts.memory,
            bad_frames: LogLimit::new(),
        }
    }

    /// Tells whether the node has a leader, as long as the loop runs.
    pub(crate) fn has_leader(&self) -> watch::Receiver<bool> {
        self.has_leader.subscribe()
    }

    pub(crate) fn tuning(&self) -> watch::Receiver<TuningStatus> {
        self.tuning.subscribe()
    }

    /// Run the loop inside its `block_on`. Otherwise even short tasks go to the partition threads.
    pub(crate) fn takeover(&self) -> Arc<Takeover> {
        self.tasks.takeover.clone()
    }

    /// Runs until told to stop, or until the node cannot go on.
    pub(crate) async fn run(mut self) -> Result<(), ServerError> {
        let mut stop = self.stop.clone();
        let mut stop = pin!(poll_when_woken(async { drop(stop.wait_for(|stop| *stop).await) }));
        let mut timer = pin!(tokio::time::sleep(Duration::ZERO));
        let (mut was_busy, mut idle_at, mut idle_delay) = (true, None, IdleDelay::default());
        self.run_periodic_checks(self.clock.now());
        loop {
            let deadline = self.run_turns().await?.min(self.disk.next_check());
            let now = self.clock.now();
            // A check that was due has made the deadline due too, so the next turn sees its results at once.
            self.run_periodic_checks(now);
            let must_prepare = !self.log.is_prepared() && !self.disk.is_full();
            if was_busy || (idle_at.is_none() && must_prepare) {
                let has_idle_work = must_prepare || self.node.may_have_commit_records();
                idle_at = has_idle_work.then(|| idle_delay.restart(now));
            }
            if deadline <= now {
                // More to do at once; but everybody else gets a turn first.
                tokio::task::yield_now().await;
                if *self.stop.borrow() {
                    break;
                }
                self.drain_inputs()?;
                was_busy = true;
                continue;
            }
            let idle_work_at = idle_at.filter(|_| self.log.is_idle());
            let deadline = self.clock.at(idle_work_at.map_or(deadline, |at| at.min(deadline)));
            // Under load, setting a timer costs more than one that comes too early.
            let is_far_too_early = timer.deadline() + MAX_EARLY_TIMER < deadline;
            if deadline < timer.deadline() || timer.is_elapsed() || is_far_too_early {
                // After a `reset`, the thread would still wake at the earlier deadline.
                timer.set(tokio::time::sleep_until(deadline));
            }
            let mut wake = self.wait(stop.as_mut(), timer.as_mut(), true).await;
            was_busy = !matches!(wake, Wake::Timer);
            if let Wake::Inbound(inbound) = wake {
                self.on_inbound(inbound);
                wake = self.gather_requests(stop.as_mut(), timer.as_mut()).await;
            }
            match wake {
                Wake::Stop => break,
                Wake::Timer if idle_work_at.is_some_and(|at| at <= self.clock.now()) => {
                    idle_at = None;
                    self.do_idle_work().await?;
                }
                Wake::Timer | Wake::Gathered => {}
                Wake::Logged(finished) => self.on_logged(finished)?,
                Wake::Engine(event) => self.on_engine(event)?,
                Wake::TasksFinished(job) => {
                    self.tasks.finish(&mut self.node, self.clock.now(), job)
                }
                Wake::Peer(event) => self.on_peer(event),
                Wake::Inbound(inbound) => self.on_inbound(inbound),
            }
            self.drain_inputs()?;
        }
        self.transfer_leadership().await?;
        self.reclaimer.stop().await;
        self.finish_log().await?;
        self.log.close(&self.node.take_commit_records())?;
        // A restart is quicker from here; what was acknowledged is in the log anyway.
        match self.engine.persist() {
            Err(EngineError::NoSpace(_)) => Ok(()),
            other => Ok(other?),
        }
    }

    /// The next thing to do.
    async fn wait(&mut self, stop: impl Future, timer: impl Future, takes_requests: bool) -> Wake {
        // A channel keeps its waker, with which a later job on this thread would wake it by a system call.
        let (is_logging, has_tasks) = (self.log.is_running(), self.tasks.are_running());
        tokio::select! {
            biased;
            _ = stop => Wake::Stop,
            finished = self.log.next(), if is_logging => Wake::Logged(finished),
            Some(event) = self.peer_events.recv() => Wake::Peer(event),
            job = self.tasks.next(), if has_tasks => Wake::TasksFinished(job),
            Some(inbound) = self.inbox.recv(), if takes_requests => Wake::Inbound(inbound),
            Some(event) = self.engine_events.recv() => Wake::Engine(event),
            _ = timer => Wake::Timer,
        }
    }

    /// Runs turns and their effects for a limited time. Returns when the next turn is due.
    async fn run_turns(&mut self) -> Result<Instant, ServerError> {
        let mut began = None;
        let is_idle = loop {
            self.node.on_wall_clock(std::time::UNIX_EPOCH.elapsed().unwrap_or_default());
            let now = self.clock.now();
            let began = *began.get_or_insert(now);
            self.node.turn(now, &mut self.effects);
            let has_replied = self.should_reply_before_tasks();
            if has_replied {
                self.flush_effects().await?;
                tokio::task::yield_now().await;
            }
            let has_bulk_data = self.log.has_recent_bulk_data();
            if self
                .tasks
                .run(&mut self.node, now, has_bulk_data)
                .await
                .map_err(ServerError::Runtime)?
            {
                // Their entries and replies join the output of this turn.
                self.node.turn(self.clock.now(), &mut self.effects);
            }
            if self.effects.is_empty() {
                match self.write_log().await? || (has_replied && !self.node.is_idle(now)) {
                    true => continue,
                    false => break true,
                }
            }
            let has_large_reply = replies::has_large_reply(&self.effects);
            self.flush_effects().await?;
            // Long work, such as a batch of many entries, must not hold up other input.
            if has_large_reply || self.clock.now() > began + TURN_TIME_BUDGET {
                break false;
            } else if self.node.is_idle(now) && !self.log.has_work() {
                break true;
            }
        };
        self.metrics.requests_waiting.set(i64::try_from(self.waiting.len()).unwrap_or(i64::MAX));
        self.cluster_time.publish(self.node.cluster_time(self.clock.now()));
        let summary = self.node.summary();
        self.summary.send_if_modified(|old| std::mem::replace(old, summary) != summary);
        let has_leader = self.node.has_leader();
        self.has_leader.send_if_modified(|old| std::mem::replace(old, has_leader) != has_leader);
        Ok(if is_idle { self.node.next_deadline() } else { Instant::ZERO })
    }

    /// In the order that `Effects` demands.
    async fn flush_effects(&mut self) -> Result<(), ServerError> {
        self.metrics.turns.inc();
        if std::mem::take(&mut self.effects.auth_changed) {
            self.users.send_replace(AuthSnapshot::of(self.node.auth()));
        }
        let members_changed = std::mem::take(&mut self.effects.members_changed);
        if members_changed {
            self.transport.add_members(&self.node.members());
        }
        if !self.effects.send.is_empty() {
            let mut frames = std::mem::take(&mut self.effects.send);
            self.send(frames.drain(..));
            // Its buffer is used again.
            self.effects.send = frames;
        }
        if !self.effects.log.is_empty() {
            if !self.effects.replies.is_empty() && self.log.is_idle() {
                // These replies are for earlier writes, so they need not wait for this sync.
                self.answer();
                tokio::task::yield_now().await;
            }
            self.log.push(self.effects.log.drain(..));
        }
        if !self.log.is_idle() {
            self.write_log().await?;
        }
        if self.effects.stopped.is_some() {
            self.finish_log().await?;
        }
        if members_changed {
            // Only now: the last frames to a removed member are on their way.
            self.transport.drop_removed(&self.node.members());
        }
        self.answer();
        for read in self.effects.deferred_reads.drain(..) {
            let request = self.waiting.take(read.token);
            self.deferred_reads.start(read, request.expect("the node answers each request once"));
        }
        for delivery in self.effects.watch.drain(..) {
            if let Some(close) = self.streams.deliver(delivery) {
                self.node.on_watch(self.clock.now(), close);
            }
        }
        if let Some(ticket) = self.effects.persist_engine.take() {
            self.persist(ticket);
        }
        if let Some(format) = self.effects.store_format.take() {
            self.store_format(format);
        }
        match self.effects.stopped.take() {
            Some(reason) => Err(reason.into()),
            None => Ok(()),
        }
    }

    fn send(&mut self, frames: impl ExactSizeIterator<Item = (NodeId, bytes::Bytes)>) {
        if frames.len() == 0 {
            return;
        }
        self.metrics.peer_frames_sent.inc_by(frames.len() as u64);
        let traffic = &mut self.traffic;
        for peer in self.transport.send(frames.inspect(|(to, frame)| traffic.sent(*to, frame))) {
            self.metrics.peer_frames_dropped.inc();
            self.traffic.lost(peer);
            self.node.on_peer_unreachable(peer);
        }
    }

    fn persist(&mut self, ticket: u64) {
        let engine = self.engine.clone();
        let done = self.on_engine_event.clone();
        tokio::task::spawn_blocking(essential_thread("engine-sync", move || {
            let result = engine.persist();
            // Nobody listens when the loop has ended.
            drop(done.send(EngineEvent::Persisted { ticket, result }));
        }));
    }
}

const TURN_TIME_BUDGET: Duration = Duration::from_millis(10);

const MAX_EARLY_TIMER: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests;
