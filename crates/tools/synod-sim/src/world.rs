//! The discrete-event simulation of hosts, network and time, determined by one seed.
//!
//! `world/turns.rs` runs a process at an event. The world knows nothing of clients or checkers: it
//! injects the faults it is given, and returns replies, watch messages and applied events from
//! [`World::take_outputs`].

mod formats;
pub(crate) mod hardware;
mod tasks;
mod turns;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use synod_base::disk::Crash;
use synod_base::{NodeId, checksum};
use synod_node::{
    BootError, DeferredRead, Reply, Request, RequestToken, StopReason, StreamId, Task, WatchRequest,
};
use synod_state::kv::Event;

use crate::etcd::{Call, WireAnswer, server};
use crate::history::{TrueTime, Violation};
use crate::host::{Host, Process};
use crate::network::{LinkQuality, Network};
use hardware::Direction;

/// How long the server waits before it dials a peer whose connection has closed.
const REDIAL_NANOS: u64 = 20_000_000;

/// An entry of the event queue.
#[derive(Debug)]
enum SimEvent {
    Frame { from: NodeId, to: NodeId, frame: Bytes },
    Received { from: NodeId, to: NodeId, frame: Bytes },
    Refused { by: NodeId, to: NodeId },
    Wake { host: NodeId, generation: u32 },
    Synced { host: NodeId, generation: u32 },
    Persisted { host: NodeId, generation: u32, ticket: u64 },
    RetryLog { host: NodeId, generation: u32 },
    Read { host: NodeId, generation: u32, read: Box<DeferredRead> },
    Task { host: NodeId, generation: u32, task: Task, has_run: bool },
    Throttle { host: NodeId, pause_nanos: u64, until: TrueTime },
    Alarm { number: u64 },
}

/// An output of the simulation, for its driver.
#[derive(Debug)]
pub enum WorldOutput {
    /// An answer to a client's call.
    Answer(NodeId, RequestToken, WireAnswer),
    /// An answer to a request from within a process.
    Reply(NodeId, RequestToken, Box<Reply>),
    /// A message to a watch stream.
    Watch {
        host: NodeId,
        stream: StreamId,
        /// The encoded message.
        message: Bytes,
        /// Its size as the node counts it; for [`World::drained`].
        bytes: usize,
    },
    /// A replica applied these events; whole revisions.
    Applied(NodeId, Vec<Event>),
    /// An alarm that the driver set.
    Alarm(u64),
    /// A host lost power by [`Host::vote_crashes`].
    LostPower(NodeId),
    /// A process ended by itself.
    Ended(NodeId, StopReason),
}

/// Counts of faults and events in a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct WorldCounts {
    pub crashes: u64,
    /// Starts after the first.
    pub restarts: u64,
    pub pauses: u64,
    pub clock_jumps: u64,
    /// Writes to a full log.
    pub disk_full: u64,
    pub events: u64,
}

/// All hosts, the network and the event queue.
pub struct World {
    pub now: TrueTime,
    pub hosts: BTreeMap<NodeId, Host>,
    pub network: Network,
    pub counts: WorldCounts,
    /// The guarantees violated so far.
    pub violations: Vec<Violation>,
    /// Some node has used the newest format.
    pub has_finished_upgrade: bool,
    rng: Rng,
    queue: BTreeMap<(TrueTime, u64), SimEvent>,
    sequence: u64,
    outputs: Vec<WorldOutput>,
    trace: u32,
}

impl World {
    /// A world without hosts.
    #[must_use]
    pub fn new(rng: &mut Rng, quality: LinkQuality) -> Self {
        World {
            now: 0,
            hosts: BTreeMap::new(),
            network: Network::new(rng.fork(), quality),
            counts: WorldCounts::default(),
            violations: Vec::new(),
            has_finished_upgrade: false,
            rng: rng.fork(),
            queue: BTreeMap::new(),
            sequence: 0,
            outputs: Vec::new(),
            trace: 0,
        }
    }

    /// A checksum over everything that has happened, in order: equal for equal seeds.
    #[must_use]
    pub fn trace(&self) -> u32 {
        self.trace
    }

    /// Returns the outputs since the last call.
    pub fn take_outputs(&mut self) -> Vec<WorldOutput> {
        std::mem::take(&mut self.outputs)
    }

    /// Runs the next event. If none is due by `end`, advances to `end` and returns false.
    pub fn step(&mut self, end: TrueTime) -> bool {
        match self.queue.first_key_value() {
            Some((&(at, _), _)) if at <= end => {}
            _ => {
                self.now = end;
                return false;
            }
        }
        if let Some(((at, _), event)) = self.queue.pop_first() {
            self.now = self.now.max(at);
            self.counts.events += 1;
            self.dispatch(event);
        }
        true
    }

    /// Asks for a [`WorldOutput::Alarm`] at a later time.
    pub fn set_alarm(&mut self, at: TrueTime, number: u64) {
        self.schedule(at, SimEvent::Alarm { number });
    }

    /// Starts a host's node.
    pub fn start(&mut self, id: NodeId) -> Result<(), BootError> {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&id) else { return Ok(()) };
        if host.is_up() || host.retired {
            return Ok(());
        }
        if host.started {
            self.counts.restarts += 1;
        }
        host.start(now)?;
        self.record_trace(b"start", id.0);
        self.drive(id);
        Ok(())
    }

    /// Crashes a host, if it is up.
    pub fn crash(&mut self, id: NodeId, crash: Crash) {
        if let Some(host) = self.hosts.get_mut(&id)
            && host.is_up()
        {
            host.crash(crash, &mut self.rng);
            self.counts.crashes += 1;
            self.record_trace(b"crash", id.0);
            // Only the process has died, so its machine refuses connections.
            if matches!(crash, Crash::KeepEverything) {
                self.refuse_connections(id);
            }
        }
    }

    /// Pauses a host. Its events are deferred until the pause ends.
    pub fn pause(&mut self, id: NodeId, nanos: u64) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.paused_until = self.now + nanos;
            self.counts.pauses += 1;
        }
    }

    /// Pauses a host again and again until that time. It runs for a tenth of a pause in between.
    pub fn throttle(&mut self, host: NodeId, pause_nanos: u64, until: TrueTime) {
        if self.now + pause_nanos <= until {
            self.pause(host, pause_nanos);
            let at = self.now + pause_nanos + pause_nanos / 10;
            self.schedule(at, SimEvent::Throttle { host, pause_nanos, until });
        }
    }

    /// Moves a host's clock ahead.
    pub fn jump_clock(&mut self, id: NodeId, by: Duration) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.clock.jump(self.now, by);
            self.counts.clock_jumps += 1;
            self.wake_soon(id);
        }
    }

    /// Delivers a client's call. Returns false if the host is down.
    pub fn call(&mut self, id: NodeId, token: RequestToken, call: Call) -> bool {
        let mut refused = None;
        let reached =
            self.with_process(id, |process, now| match process.front.accept(token, call) {
                Ok(request) => process.node.on_request(now, token, request),
                Err(error) => refused = Some(error),
            });
        self.outputs.extend(refused.map(|error| WorldOutput::Answer(id, token, Err(error))));
        reached
    }

    /// Submits a request from within a host's process. Returns false if the host is down.
    pub fn ask(&mut self, id: NodeId, token: RequestToken, request: Request) -> bool {
        self.with_process(id, |process, now| {
            process.own_requests.insert(token);
            process.node.on_request(now, token, request);
        })
    }

    /// Delivers a watch stream's message. Returns false if the host is down.
    pub fn watch(&mut self, id: NodeId, stream: StreamId, message: Bytes) -> bool {
        let mut refused = None;
        let reached =
            self.with_process(id, |process, now| match server::watch_request(stream, message) {
                Ok(request) => process.node.on_watch(now, request),
                Err(error) => refused = Some(error),
            });
        if let Some(error) = refused {
            let what = format!("{id} refuses a watch: {error}");
            self.violations.push(Violation { promise: "etcd-api", what });
        }
        reached
    }

    /// A client has taken messages of its watch stream.
    pub fn drained(&mut self, id: NodeId, stream: StreamId, bytes: usize) {
        self.with_process(id, |process, now| {
            process.node.on_watch(now, WatchRequest::Drained { stream, bytes });
        });
    }

    /// A client has closed its watch stream.
    pub fn close_watch(&mut self, id: NodeId, stream: StreamId) {
        self.with_process(id, |process, now| {
            process.node.on_watch(now, WatchRequest::Close { stream });
        });
    }

    /// Removes a host permanently.
    pub fn remove_host(&mut self, id: NodeId) {
        self.crash(id, Crash::LoseUnsynced);
        self.hosts.remove(&id);
    }

    /// A refusal may be lost, or arrive when the process runs again.
    fn refuse_connections(&mut self, by: NodeId) {
        for to in Vec::from_iter(self.hosts.keys().copied().filter(|to| *to != by)) {
            for at in self.network.arrivals(self.now, by, to) {
                self.schedule(at + REDIAL_NANOS, SimEvent::Refused { by, to });
            }
        }
    }

    fn with_process(
        &mut self,
        id: NodeId,
        act: impl FnOnce(&mut Process, synod_base::Instant),
    ) -> bool {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&id) else { return false };
        let local = host.clock.at(now);
        let Some(process) = &mut host.process else { return false };
        act(process, local);
        self.wake_soon(id);
        true
    }

    fn dispatch(&mut self, event: SimEvent) {
        match event {
            SimEvent::Frame { from, to, frame } => match self.transmit(to, Direction::In, &frame) {
                Some(at) => self.schedule(at, SimEvent::Received { from, to, frame }),
                None => self.deliver(from, to, frame),
            },
            SimEvent::Received { from, to, frame } => self.deliver(from, to, frame),
            SimEvent::Refused { by, to } => {
                self.with_process(to, |process, _| {
                    process.node.on_peer_unreachable(by);
                    process.node.on_peer_refused(by);
                });
            }
            SimEvent::Wake { host: id, generation } => {
                // An earlier wake-up may have taken this one's place.
                if self.is_current(id, generation)
                    && let Some(host) = self.hosts.get_mut(&id)
                    && host.wake_at == Some(self.now)
                {
                    host.wake_at = None;
                    self.drive(id);
                }
            }
            SimEvent::Synced { host, generation } => {
                if self.is_current(host, generation) {
                    self.synced(host);
                }
            }
            SimEvent::Persisted { host, generation, ticket } => {
                if self.is_current(host, generation) {
                    self.persisted(host, ticket);
                }
            }
            SimEvent::RetryLog { host, generation } => {
                if self.is_current(host, generation) {
                    self.retry_log(host);
                }
            }
            SimEvent::Read { host, generation, read } => {
                if self.is_current(host, generation) {
                    self.read(host, generation, read);
                }
            }
            SimEvent::Task { host, generation, task, has_run } => {
                if self.is_current(host, generation) {
                    self.continue_task(host, generation, task, has_run);
                }
            }
            SimEvent::Throttle { host, pause_nanos, until } => {
                self.throttle(host, pause_nanos, until)
            }
            SimEvent::Alarm { number } => self.outputs.push(WorldOutput::Alarm(number)),
        }
    }

    /// Reschedules the event for the end of its host's pause, and returns whether it did.
    fn defer_if_paused(&mut self, id: NodeId, event: &mut Option<SimEvent>) -> bool {
        let until = self.hosts.get(&id).map_or(0, |host| host.paused_until);
        if until <= self.now {
            return false;
        }
        if let Some(event) = event.take() {
            self.schedule(until, event);
        }
        true
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, frame: Bytes) {
        let mut again = Some(SimEvent::Received { from, to, frame: frame.clone() });
        if self.defer_if_paused(to, &mut again) {
            return;
        }
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&to) else { return };
        let local = host.clock.at(now);
        let Some(process) = &mut host.process else { return };
        let length = frame.len() as u64;
        if let Err(error) = process.node.on_frame(local, from, frame) {
            let what = format!("{to} does not take a frame of {from}: {error}");
            self.violations.push(Violation { promise: "frames", what });
        }
        self.network.counts.delivered += 1;
        self.record_trace(b"frame", from.0 ^ (to.0 << 16) ^ (length << 32));
        self.drive(to);
    }

    fn send(&mut self, from: NodeId, frames: Vec<(NodeId, Bytes)>) {
        for (to, frame) in frames {
            if let Some(process) = self.hosts.get(&from).and_then(|host| host.process.as_ref()) {
                self.violations.extend(process.votes.check(from, to, &frame));
            }
            let sent_at = self.transmit(from, Direction::Out, &frame).unwrap_or(self.now);
            for at in self.network.arrivals(sent_at, from, to) {
                self.schedule(at, SimEvent::Frame { from, to, frame: frame.clone() });
            }
        }
    }

    fn schedule_wake(&mut self, id: NodeId) {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&id) else { return };
        let Some(process) = &host.process else { return };
        let at = host.clock.when(now, process.node.next_deadline());
        self.wake_at(id, at);
    }

    fn wake_soon(&mut self, id: NodeId) {
        self.wake_at(id, self.now);
    }

    /// Wakes a host then, unless it is woken earlier anyway.
    fn wake_at(&mut self, id: NodeId, at: TrueTime) {
        let Some(host) = self.hosts.get_mut(&id) else { return };
        if host.wake_at.is_none_or(|wake| at < wake) {
            host.wake_at = Some(at);
            let generation = host.generation;
            self.schedule(at, SimEvent::Wake { host: id, generation });
        }
    }

    fn is_current(&self, id: NodeId, generation: u32) -> bool {
        self.hosts.get(&id).is_some_and(|host| host.is_up() && host.generation == generation)
    }

    fn schedule(&mut self, at: TrueTime, event: SimEvent) {
        self.sequence += 1;
        self.queue.insert((at.max(self.now), self.sequence), event);
    }

    pub(crate) fn record_trace(&mut self, what: &[u8], number: u64) {
        self.trace = checksum::crc32c_append(self.trace, what);
        self.trace = checksum::crc32c_append(self.trace, &number.to_le_bytes());
        self.trace = checksum::crc32c_append(self.trace, &self.now.to_le_bytes());
    }
}
