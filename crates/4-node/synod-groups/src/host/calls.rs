//! Calls are served here, or forwarded once to the node that they name.
//!
//! The caller's node keeps the deadline. The serving node remembers each call's ID, so a duplicated frame
//! has no effect and a rejection is final.
//!
//! Clients may have more in flight than the queue to a peer holds, and a dropped frame leaves the outcome of
//! all calls unknown. So large calls are forwarded only within a window, and otherwise wait here in order.
//! Calls also wait until a peer that has been idle answers a ping, because it may have failed or restarted.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use synod_base::limits::MAX_WAITING_PROPOSALS;
use synod_base::{GroupId, Instant, MemoryUse, NodeId, ProposalId};
use synod_request::RequestToken;
use synod_request::groups::{
    BackupCall, Call, CallError, CallResult, ConsensusProtocol, HostReport, LeaderCall, Outcome,
};

use super::PartitionHost;
use super::repairs::answer;
use crate::effects::StopReason;
use crate::kinds::inference;
use crate::message::Message;
use crate::replica::Replica;
use crate::throttle::SMALL_BYTES;

/// The calls that were made on this node.
#[derive(Debug, Default)]
pub(super) struct Calls {
    counter: u64,
    /// Deadlines ascend with the counter.
    waiting: BTreeMap<u64, Waiter>,
    finished: Vec<(RequestToken, CallResult)>,
    announce_delays_at: Instant,
    windows: BTreeMap<NodeId, Window>,
}

/// The large calls to one peer.
#[derive(Debug, Default)]
struct Window {
    unanswered_bytes: u64,
    /// Deadlines ascend.
    unsent: VecDeque<(Instant, RequestToken, Call)>,
}

#[derive(Debug)]
struct Waiter {
    token: RequestToken,
    node: NodeId,
    deadline: Instant,
    /// Set for `Execute` and `Commit`, which do not time out while long commands delay their group.
    group: Option<GroupId>,
    /// Set when another node reports such a delay.
    delayed_until: Instant,
    /// Its part of the window of `node`.
    window_bytes: u64,
}

impl Calls {
    pub fn finish(&mut self, counter: u64, result: CallResult) {
        if let Some(waiter) = self.waiting.remove(&counter) {
            self.finished.push((waiter.token, result));
            if let Some(window) = self.windows.get_mut(&waiter.node) {
                window.unanswered_bytes -= waiter.window_bytes;
            }
        }
    }

    /// The answer came from a leader that may have been replaced. The errors are those of a step down.
    pub fn reject_stale(&mut self, counter: u64) {
        let was_executed = self.waiting.get(&counter).is_some_and(|waiter| waiter.group.is_some());
        let error =
            if was_executed { CallError::Unknown } else { CallError::NotLeader(NodeId::NONE) };
        self.finish(counter, Err(error));
    }

    /// The nodes for which calls wait, with repetitions.
    pub fn targets(&self) -> impl Iterator<Item = NodeId> {
        let unsent = self.windows.iter().filter(|(_, window)| !window.unsent.is_empty());
        self.waiting.values().map(|waiter| waiter.node).chain(unsent.map(|(node, _)| *node))
    }

    pub fn abandon_calls_to(&mut self, node: NodeId) {
        let lost = self.waiting.extract_if(.., |_, waiter| waiter.node == node);
        self.finished.extend(lost.map(|(_, waiter)| (waiter.token, Err(CallError::Unknown))));
        self.windows.entry(node).and_modify(|window| window.unanswered_bytes = 0);
    }

    pub fn on_delayed(&mut self, now: Instant, leader: NodeId, group: GroupId) {
        for waiter in self.waiting.values_mut() {
            // The call or its answer may have been lost, so the extensions must end.
            if (waiter.node, waiter.group) == (leader, Some(group))
                && now < waiter.deadline + MAX_DELAY
            {
                waiter.delayed_until = now + 4 * DELAY_INTERVAL;
            }
        }
    }

    fn abandon_overdue(&mut self, now: Instant, is_delayed: impl Fn(GroupId) -> bool) {
        if self.waiting.first_key_value().is_none_or(|(_, waiter)| now < waiter.deadline)
            && self.windows.is_empty()
        {
            return;
        }
        let overdue = self.waiting.iter().take_while(|(_, waiter)| waiter.deadline <= now);
        let abandoned = overdue.filter(|(_, waiter)| {
            waiter.delayed_until <= now && !waiter.group.is_some_and(&is_delayed)
        });
        for counter in abandoned.map(|(counter, _)| *counter).collect::<Vec<_>>() {
            self.finish(counter, Err(CallError::Unknown));
        }
        for Window { unsent, .. } in self.windows.values_mut() {
            let overdue = unsent.drain(..unsent.partition_point(|one| one.0 <= now));
            self.finished.extend(overdue.map(|(_, token, _)| (token, Err(CallError::Overloaded))));
        }
    }

    fn take_unsent(
        &mut self,
        limit_bytes: u64,
        is_stale: impl Fn(NodeId) -> bool,
    ) -> Option<(RequestToken, NodeId, Call)> {
        self.windows.retain(|_, window| window.unanswered_bytes > 0 || !window.unsent.is_empty());
        let mut open = (self.windows.iter_mut())
            .filter(|(node, window)| window.unanswered_bytes <= limit_bytes && !is_stale(**node));
        open.find_map(|(node, window)| {
            let (_, token, call) = window.unsent.pop_front()?;
            window.unanswered_bytes += window_bytes(&call);
            Some((token, *node, call))
        })
    }
}

impl PartitionHost {
    /// A caller on this node asks `node`, which may be this one.
    pub fn on_call(
        &mut self,
        now: Instant,
        token: RequestToken,
        node: NodeId,
        call: Call,
    ) -> Result<(), StopReason> {
        self.is_in_use = true;
        let may_write = matches!(
            call,
            Call::Leader {
                call: LeaderCall::Write(_) | LeaderCall::Writes(_) | LeaderCall::Execute(_),
                ..
            }
        );
        let extra_age = if may_write { Duration::ZERO } else { READ_WITHOUT_PING };
        let max_age = self.config.timing.election_timeout() + extra_age;
        let is_stale = !self.is_stalled() && self.peers.is_stale(node, now, max_age);
        if is_stale {
            self.peers.check(node);
        }
        // Pipelined writes keep their order, so a small one does not overtake those that wait.
        let is_write =
            matches!(call, Call::Leader { call: LeaderCall::Write(_) | LeaderCall::Writes(_), .. });
        let first_unsent = self.calls.windows.get(&node).and_then(|window| window.unsent.front());
        let must_wait = is_stale
            || first_unsent
                .is_some_and(|first| is_write || (may_write && window_bytes(&first.2) == 0));
        if node == self.config.node || (window_bytes(&call) == 0 && !must_wait) {
            return self.start_call(now, token, node, call);
        }
        let deadline = now + self.config.timing.request_timeout;
        self.calls.windows.entry(node).or_default().unsent.push_back((deadline, token, call));
        self.forward_large_calls(now)
    }

    /// Sends those that fit in their windows.
    pub(super) fn forward_large_calls(&mut self, now: Instant) -> Result<(), StopReason> {
        if self.calls.windows.is_empty() {
            return Ok(());
        }
        let limit_bytes = (self.memory.limit_bytes(MemoryUse::Peers) / 2).min(MAX_WINDOW_BYTES);
        let max_age = self.config.timing.election_timeout();
        while let Some((token, node, call)) =
            self.calls.take_unsent(limit_bytes, |node| self.peers.is_stale(node, now, max_age))
        {
            self.start_call(now, token, node, call)?;
        }
        Ok(())
    }

    fn start_call(
        &mut self,
        now: Instant,
        token: RequestToken,
        node: NodeId,
        call: Call,
    ) -> Result<(), StopReason> {
        self.calls.counter += 1;
        let (counter, start_number) = (self.calls.counter, self.config.start_number);
        let id = ProposalId { node: self.config.node, start_number, counter };
        let deadline = now + self.config.timing.request_timeout;
        let group = match call {
            Call::Leader { group, call: LeaderCall::Execute(_) | LeaderCall::Commit(_) } => {
                Some(group)
            }
            _ => None,
        };
        let (delayed_until, window_bytes) = (Instant::ZERO, window_bytes(&call));
        let waiter = Waiter { token, node, deadline, group, delayed_until, window_bytes };
        self.calls.waiting.insert(counter, waiter);
        if self.calls.waiting.len() > MAX_WAITING_PROPOSALS {
            self.calls.finish(counter, Err(CallError::Overloaded));
        } else if self.is_stalled() {
            self.calls.finish(counter, Err(CallError::DiskFull));
        } else if node == self.config.node {
            self.serve(now, id, call)?;
        } else if let Some(start_number) = self.peers.callable(node) {
            self.count_call(id.node, &call);
            match self.for_version_of(node, call) {
                Ok(Call::Protocols) if !self.peers.knows_paxos(node) => {
                    self.calls.finish(counter, Ok(Outcome::Protocols(Vec::new())));
                }
                // Before version 4, only a peer that answers probes is certain to know this call.
                Ok(Call::PreferredLeaders)
                    if !self.round_trips.0.contains_key(&node)
                        && self.peers.quiet_since(node).is_none() =>
                {
                    self.calls.finish(counter, Ok(Outcome::PreferredLeaders(Vec::new())));
                }
                Ok(call @ Call::Repair { .. }) => {
                    self.out.send_state(now, node, Message::Call { id, start_number, call });
                }
                Ok(call) => self.out.send(node, Message::Call { id, start_number, call }),
                Err(error) => self.calls.finish(counter, Err(error)),
            }
        } else {
            self.peers.check(node);
            self.calls.finish(counter, Err(CallError::Unreachable));
        }
        Ok(())
    }

    /// The calls that have been answered, or have timed out by `now`.
    pub fn finished(&mut self, now: Instant) -> impl Iterator<Item = (RequestToken, CallResult)> {
        let is_delayed = |group| self.replicas.get(&group).is_some_and(|own| own.is_delayed(now));
        self.calls.abandon_overdue(now, is_delayed);
        self.calls.finished.drain(..)
    }

    /// Tells the peers which groups are busy with long commands.
    pub(super) fn announce_delays(&mut self, now: Instant) {
        if now < self.calls.announce_delays_at {
            return;
        }
        self.calls.announce_delays_at = now + DELAY_INTERVAL;
        for (group, _) in self.replicas.iter().filter(|(_, replica)| replica.is_delayed(now)) {
            let peers = self.peers.alive_nodes().filter(|peer| self.peers.knows_kinds(*peer));
            // A peer with a call in progress sends pings.
            let peers = peers.filter(|peer| !self.peers.is_stale(*peer, now, 4 * DELAY_INTERVAL));
            peers.for_each(|peer| self.out.send(peer, Message::Delayed(*group)));
        }
    }

    /// The node has stopped, so no call will be answered.
    pub fn abandon_calls(&mut self) {
        self.calls.abandon_overdue(Instant::from_nanos(u64::MAX), |_| false);
    }

    /// The call in a form that the peer understands.
    fn for_version_of(&self, peer: NodeId, call: Call) -> Result<Call, CallError> {
        match call {
            Call::Create { protocol: ConsensusProtocol::Paxos, .. }
            | Call::Leader {
                call:
                    LeaderCall::SetConsensus(_)
                    | LeaderCall::Pause(_)
                    | LeaderCall::Confirm { .. }
                    | LeaderCall::Interrupt,
                ..
            }
            | Call::Backup { .. }
                if !self.peers.knows_paxos(peer) =>
            {
                Err(CallError::OutdatedNode(peer))
            }
            Call::Quarantines | Call::Repair { .. } if !self.peers.knows_repairs(peer) => {
                Err(CallError::OutdatedNode(peer))
            }
            Call::Backup { call: BackupCall::ReadFile { .. }, .. }
                if !self.peers.knows_repairs(peer) =>
            {
                Err(CallError::OutdatedNode(peer))
            }
            Call::Progress
            | Call::Leader { call: LeaderCall::Progress | LeaderCall::IsBusy, .. }
                if !self.peers.reports_progress(peer) =>
            {
                Err(CallError::OutdatedNode(peer))
            }
            Call::Create { kind, groups, .. } if !self.peers.knows_kinds(peer) => {
                let is_inferable = inference::is_inferable(Some(kind));
                is_inferable.then_some(Call::CreateUntyped(groups)).ok_or(CallError::Malformed)
            }
            call => Ok(call),
        }
    }

    pub(super) fn serve(
        &mut self,
        now: Instant,
        id: ProposalId,
        call: Call,
    ) -> Result<(), StopReason> {
        self.count_call(id.node, &call);
        // Clients wait for `ReportOn`, and nobody relies on the durability of what it shows.
        let reveals_records =
            !matches!(call, Call::Leader { .. } | Call::Backup { .. } | Call::ReportOn(_));
        let result = match call {
            Call::Leader { group, call } => self.serve_as_leader(now, id, group, call).transpose(),
            Call::Create { kind, protocol, groups } => {
                Some(self.create(Some(kind), protocol, groups)?)
            }
            Call::CreateUntyped(groups) => {
                Some(self.create(None, ConsensusProtocol::Raft, groups)?)
            }
            Call::Quarantines => Some(Ok(answer(&self.quarantines()))),
            Call::Repair { group, call } => self.serve_repair(id, group, call)?,
            Call::Remove(groups) => return self.remove((id, groups)),
            Call::Protocols => {
                let all = self.replicas.iter().map(|(id, one)| (*id, one.core.protocol()));
                let others = all.filter(|(_, protocol)| *protocol != ConsensusProtocol::Raft);
                Some(Ok(Outcome::Protocols(others.collect())))
            }
            Call::Backup { backup, call } => self.serve_backup(now, id, backup, call)?,
            Call::PreferredLeaders => Some(Ok(self.preferred_leaders())),
            Call::Progress => {
                let led = self.replicas.iter_mut().filter(|(_, one)| one.leads_topic());
                let all = led.map(|(group, one)| (*group, one.progress(&self.peers)));
                Some(Ok(answer(&Vec::from_iter(all))))
            }
            Call::ReportOn(groups) => Some(Ok(self.report_on(&groups))),
            Call::Logs(call) => {
                self.log_reader.calls.push((id, call));
                None
            }
            Call::Room => Some(Ok(answer(&self.room_bytes()))),
            Call::HostReport => Some(Ok(Outcome::HostReport(self.host_report()))),
            // The node answers that before it comes here.
            Call::ClusterView
            | Call::KeyChanges(_)
            | Call::SlowMembers
            | Call::TeamKeyBytes(_)
            | Call::LimitTeamKeys(_)
            | Call::CatalogChanges(_) => Some(Err(CallError::Malformed)),
        };
        match result {
            Some(result) if reveals_records => self.answer_when_durable(id, result),
            _ => self.out.answers.extend(result.map(|result| (id, result))),
        }
        Ok(())
    }

    /// Reports all replicas without waking them.
    pub(crate) fn host_report(&self) -> HostReport {
        self.report_of(self.replicas.iter())
    }

    fn report_on(&mut self, groups: &[GroupId]) -> Outcome {
        let mut progress = Vec::new();
        for group in groups {
            if let Some(replica) = self.replicas.get_mut(group).filter(|one| one.leads_topic()) {
                progress.push((*group, replica.progress(&self.peers)));
            }
        }
        let replicas = groups.iter().filter_map(|group| self.replicas.get_key_value(group));
        answer(&(self.report_of(replicas), progress))
    }

    fn report_of<'a>(
        &self,
        replicas: impl Iterator<Item = (&'a GroupId, &'a Box<Replica>)>,
    ) -> HostReport {
        let last = [
            self.replicas.keys().next_back(),
            self.unreadable.keys().next_back(),
            self.tombstones.keys().next_back(),
        ];
        let reports = replicas.map(|(id, one)| {
            let mut report = one.report(!self.awake.contains(id));
            report.remembers &= !self.storage.has_damaged_files(one.prefix);
            report
        });
        HostReport {
            is_full: self.lacks_room(),
            highest: last.into_iter().flatten().max().copied().unwrap_or_default(),
            replicas: reports.collect(),
        }
    }
}

/// For so long the connection stays open, and its end shows that the peer has restarted.
const READ_WITHOUT_PING: Duration = Duration::from_secs(20);

const DELAY_INTERVAL: Duration = Duration::from_millis(500);
const MAX_DELAY: Duration = Duration::from_mins(5);

/// Half of the longest queue to a peer.
const MAX_WINDOW_BYTES: u64 = 32 * 1024 * 1024;

/// 0 for a call that need not wait.
fn window_bytes(call: &Call) -> u64 {
    let bytes = match call {
        Call::Leader { call: LeaderCall::Write(body) | LeaderCall::Execute(body), .. } => {
            body.len()
        }
        Call::Leader { call: LeaderCall::Writes(all), .. } => all.iter().map(|one| one.len()).sum(),
        _ => 0,
    };
    if bytes > SMALL_BYTES { bytes as u64 } else { 0 }
}
