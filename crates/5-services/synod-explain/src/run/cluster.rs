//! [`Cluster`]: the hosts, and the virtual time in which their ticks, messages and writes are due.
//!
//! Messages between two nodes arrive in order, and are lost only through a fault. Which faults happen, and
//! when, is decided in `script`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use synod_base::NodeId;
use synod_consensus::{Core, Membership, Role};

use super::host::{Effects, Host};
use super::recorder::{Recorder, decode};
use crate::scenario::{Scenario, Value};
use crate::trace::{Event, MessageId, NodeState, Step, Trace};

pub(super) struct Cluster {
    now_ms: u64,
    rng: fastrand::Rng,
    hosts: BTreeMap<NodeId, Host>,
    /// Ordered by time, and then by the order of scheduling.
    queue: Vec<Scheduled>,
    recorder: Recorder,
}

struct Scheduled {
    at_ms: u64,
    node: NodeId,
    input: Input,
}

enum Input {
    Tick,
    Sync,
    Message { id: MessageId, from: NodeId, body: Bytes },
}

impl Cluster {
    pub fn new(scenario: &Scenario, mut rng: fastrand::Rng) -> Self {
        let mut membership =
            Membership::of_voters(VOTERS.to_vec()).with_protocol(scenario.protocol);
        membership.learners.extend(scenario.has_observer.then_some(OBSERVER));
        let new_host = |id| (id, Host::new(id, membership.clone(), rng.u64(..)));
        let hosts = membership.all().into_iter().map(new_host).collect();
        let recorder = Recorder::new(scenario.clone());
        let mut cluster = Cluster { now_ms: 0, rng, hosts, queue: Vec::new(), recorder };
        for node in membership.all() {
            let at_ms = cluster.rng.u64(1..=TICK_MS);
            cluster.schedule(at_ms, node, Input::Tick);
        }
        cluster.record(NodeId::NONE, Event::Start, Effects::default(), Vec::new());
        cluster
    }

    /// Runs until all reachable nodes have committed the whole log of one leader, which it returns.
    pub fn run_until_agreed(&mut self) -> NodeId {
        loop {
            if let Some(leader) = self.agreed_leader() {
                return leader;
            }
            assert!(self.now_ms < MAX_RUN_MS, "a connected majority did not agree");
            let Scheduled { at_ms, node, input } = self.queue.remove(0);
            self.now_ms = at_ms;
            match input {
                Input::Tick => {
                    self.schedule(at_ms + TICK_MS, node, Input::Tick);
                    self.turn(node, Event::Tick, |core| core.tick());
                }
                Input::Sync => {
                    let effects = self.host(node).sync();
                    self.record(node, Event::Sync, effects, Vec::new());
                }
                Input::Message { id, from, body } => self.turn(node, Event::Receive(id), |core| {
                    core.step(from, body).expect("cores send only valid messages");
                }),
            }
        }
    }

    pub fn propose(&mut self, leader: NodeId, value: &Value) {
        self.turn(leader, Event::Propose, |core| {
            core.propose(vec![value.payload()]).expect("an idle leader takes a proposal");
        });
    }

    pub fn campaign(&mut self, node: NodeId) {
        self.turn(node, Event::Campaign, |core| core.campaign());
    }

    /// Of the node's messages that are under way, only those to `reached` still arrive.
    pub fn crash(&mut self, node: NodeId, reached: NodeId) {
        self.host(node).crash();
        self.queue.retain(|due| !(due.node == node && matches!(due.input, Input::Sync)));
        let lost = self.drop_messages(|from, to| to == node || from == node && to != reached);
        self.record(node, Event::Crash, Effects::default(), lost);
    }

    pub fn restart(&mut self, node: NodeId) {
        let seed = self.rng.u64(..);
        self.host(node).start(seed);
        self.turn(node, Event::Restart, |_| {});
    }

    pub fn cut_off(&mut self, node: NodeId) {
        self.host(node).is_cut_off = true;
        let lost = self.drop_messages(|from, to| from == node || to == node);
        self.record(node, Event::CutOff, Effects::default(), lost);
    }

    pub fn reconnect(&mut self, node: NodeId) {
        self.host(node).is_cut_off = false;
        self.record(node, Event::Reconnect, Effects::default(), Vec::new());
    }

    pub fn into_trace(self) -> Trace {
        self.recorder.trace
    }

    fn agreed_leader(&self) -> Option<NodeId> {
        let is_routine = |due: &Scheduled| match due.input {
            Input::Tick => true,
            Input::Sync => false,
            Input::Message { id, .. } => self.recorder.is_routine(id),
        };
        if !self.queue.iter().all(is_routine) {
            return None;
        }
        let reachable = self.hosts.values().filter(|host| host.is_reachable());
        let states: Vec<NodeState> = reachable.map(Host::state).collect();
        let leader = states.iter().find(|state| state.role == Some(Role::Leader))?;
        let agrees = |state: &NodeState| {
            (state.leader, state.commit_index) == (leader.id, leader.memory.last().index)
        };
        states.iter().all(agrees).then_some(leader.id)
    }

    fn turn(&mut self, node: NodeId, event: Event, input: impl FnOnce(&mut dyn Core)) {
        let effects = self.host(node).turn(input);
        self.record(node, event, effects, Vec::new());
    }

    /// Schedules the effects of a step, and records it.
    fn record(&mut self, node: NodeId, event: Event, effects: Effects, mut lost: Vec<MessageId>) {
        for _ in 0..effects.write_count {
            let at_ms = self.now_ms + self.rng.u64(SYNC_MS);
            self.schedule(at_ms, node, Input::Sync);
        }
        let mut sent = Vec::new();
        for message in effects.sent {
            let id = self.recorder.on_message(node, &message);
            sent.push(id);
            if self.hosts[&node].is_reachable() && self.hosts[&message.to].is_reachable() {
                let at_ms = self.arrival_ms(node, message.to);
                let input = Input::Message { id, from: node, body: message.body };
                self.schedule(at_ms, message.to, input);
            } else {
                lost.push(id);
            }
        }
        self.recorder.on_step(Step {
            at_ms: self.now_ms,
            node,
            event,
            sent,
            lost,
            held: effects.held.iter().map(|message| decode(message).name).collect(),
            progress: self.hosts.get(&node).map(Host::progress).unwrap_or_default(),
            nodes: self.hosts.values().map(Host::state).collect(),
        });
    }

    /// A message never arrives before an earlier one on the same link.
    fn arrival_ms(&mut self, sender: NodeId, to: NodeId) -> u64 {
        let on_link = self.queue.iter().filter(|due| {
            due.node == to && matches!(due.input, Input::Message { from, .. } if from == sender)
        });
        on_link.map(|due| due.at_ms).fold(self.now_ms + self.rng.u64(NETWORK_MS), u64::max)
    }

    fn drop_messages(&mut self, is_lost: impl Fn(NodeId, NodeId) -> bool) -> Vec<MessageId> {
        let mut lost = Vec::new();
        self.queue.retain(|due| match due.input {
            Input::Message { id, from, .. } if is_lost(from, due.node) => {
                lost.push(id);
                false
            }
            _ => true,
        });
        lost
    }

    fn schedule(&mut self, at_ms: u64, node: NodeId, input: Input) {
        let position = self.queue.partition_point(|due| due.at_ms <= at_ms);
        self.queue.insert(position, Scheduled { at_ms, node, input });
    }

    fn host(&mut self, node: NodeId) -> &mut Host {
        self.hosts.get_mut(&node).expect("the node is a member")
    }
}

pub(super) const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const OBSERVER: NodeId = NodeId(4);

const TICK_MS: u64 = 10;
const NETWORK_MS: RangeInclusive<u64> = 4..=6;
const SYNC_MS: RangeInclusive<u64> = 2..=3;

// In a duel, both nodes must have raised their term before either receives the other's vote request.
const _: () = assert!(2 * *NETWORK_MS.end() < 3 * *NETWORK_MS.start() + *SYNC_MS.start());

/// Enough for hundreds of elections. A run needs one or two, unless votes are split.
const MAX_RUN_MS: u64 = 60_000;
