//! Takes a sample once a second, and exchanges it with the peers. Their answers also give the round trips.
//!
//! A node compares itself with all members, or in a large cluster with the next few by ID. There it takes
//! samples only while it is busy, or a delay is over its limit. An idle node writes nothing, so in that case
//! the nodes time a record that changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_base::{FormatVersion, Instant, LogIndex, NodeId, wire};
use synod_consensus::Role;
use synod_storage::wal::LogRecord;

use super::meter::Meter;
use super::verdict::{Delays, SlowPart, Verdict, nth_shortest};
use crate::effects::{Effects, LogBatch};
use crate::frame::{COORDINATION, Frame};
use crate::node::Node;

/// A request or its answer. All fields except `asked_at_nanos` describe the sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SpeedReport {
    is_answer: bool,
    /// By the clock of the node that asks.
    asked_at_nanos: u64,
    /// The longest of its delays. `None` unless it has measured all of them lately.
    delay_micros: Option<u64>,
    is_over_limit: bool,
    is_handing_over: bool,
    /// It has space and intact replicas, so it would not pass leadership on.
    can_lead: bool,
}

wire!(struct SpeedReport {
    is_answer, asked_at_nanos, delay_micros, is_over_limit, is_handing_over, can_lead
});

#[derive(Debug, Default)]
pub(crate) struct Slowness {
    meter: Meter,
    verdict: Verdict,
    next_sample: Instant,
    /// `None` while no samples are taken.
    last_sample: Option<Sample>,
    /// A peer needs this node's figures for so many more samples.
    requested_samples: u32,
    must_time_write: bool,
    /// Of the coordination group, when the last sample was due.
    applied: LogIndex,
    peers: BTreeMap<NodeId, Peer>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    delays: Delays,
    has_round_trips: bool,
    can_lead: bool,
}

#[derive(Debug, Default)]
struct Peer {
    report: SpeedReport,
    /// `None` after `MAX_SILENT_SAMPLES` samples without an answer. Silence is not slowness.
    round_trip: Option<Duration>,
    /// Counted in samples, so that a paused node does not forget its peers.
    silent_samples: u32,
}

impl Slowness {
    /// Whether samples are being taken. The node must then wake for every tick.
    pub fn is_active(&self) -> bool {
        self.last_sample.is_some()
    }

    pub fn slow_part(&self) -> Option<SlowPart> {
        self.verdict.slow_part()
    }

    /// `now` may be as old as the last turn.
    pub fn on_log_durable(&mut self, now: Instant, number: u64) {
        self.meter.on_durable(now, number);
    }

    /// The peers whose last report said that they hand over. They are asked until one says otherwise.
    pub fn slow_peers(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.report.is_handing_over).map(|(id, _)| *id)
    }

    /// The peers that answer, and would keep a leadership.
    pub(super) fn successors(&self) -> Vec<NodeId> {
        let is_fit = |peer: &Peer| {
            peer.round_trip.is_some() && peer.report.can_lead && !peer.report.is_handing_over
        };
        self.peers.iter().filter(|(_, peer)| is_fit(peer)).map(|(id, _)| *id).collect()
    }

    fn judge(&mut self, now: Instant, compared: &[NodeId]) -> (Delays, bool) {
        let peers = Vec::from_iter(compared.iter().map(|id| self.peers.get(id)));
        let round_trips = Vec::from_iter(peers.iter().map(|peer| (*peer)?.round_trip));
        let network = nth_shortest(&round_trips, compared.len().div_ceil(2));
        let delays = self.meter.take(now, network.unwrap_or_default());
        let of_peers = peers.iter().map(|peer| {
            let peer = peer.filter(|peer| peer.round_trip.is_some());
            peer?.report.delay_micros.map(Duration::from_micros)
        });
        self.verdict.on_sample(delays, &Vec::from_iter(of_peers));
        (delays, network.is_some())
    }
}

impl Node {
    /// Whether this node gives up the groups that it leads, and takes no others.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.tuner.rules.slow_handover && self.slowness.verdict.avoids_leading()
    }

    /// Call it before the ticks of a turn.
    pub(crate) fn measure_stall(&mut self, now: Instant) {
        if self.slowness.is_active() {
            self.slowness.meter.on_stall(now.saturating_since(self.io.next_tick));
        }
    }

    /// Call it when the batches of a turn, which start at `first`, are complete.
    pub(crate) fn measure_writes(&mut self, now: Instant, effects: &mut Effects, first: usize) {
        let mut written = effects.log[first..].iter().filter(|batch| !batch.records.is_empty());
        let is_needed = std::mem::take(&mut self.slowness.must_time_write);
        if self.io.stopped.is_some() {
            return;
        }
        if let Some(batch) = written.next() {
            self.slowness.meter.on_write(now, batch.number);
        } else if is_needed && self.slowness.meter.write_age(now).is_none() && !self.is_full() {
            let number = self.next_log_number();
            let records = vec![LogRecord::Committed { group: COORDINATION, index: LogIndex(0) }];
            effects.log.push(LogBatch { number, records, send_after: Vec::new() });
            self.slowness.meter.on_write(now, number);
        }
    }

    pub(crate) fn on_speed_report(&mut self, now: Instant, from: NodeId, report: SpeedReport) {
        if self.is_installing() || !self.state.applied.members.contains_key(&from) {
            return;
        }
        let peer = self.slowness.peers.entry(from).or_default();
        peer.report = report;
        if report.is_answer {
            let round_trip = now.saturating_since(Instant::from_nanos(report.asked_at_nanos));
            (peer.round_trip, peer.silent_samples) = (Some(round_trip), 0);
            return;
        }
        if report.is_over_limit {
            self.slowness.requested_samples = MAX_SILENT_SAMPLES;
            self.slowness.must_time_write = true;
        }
        let SpeedReport { asked_at_nanos, .. } = report;
        let answer = SpeedReport { is_answer: true, asked_at_nanos, ..self.speed_report(now) };
        self.send_frame(from, &Frame::Speed(answer));
    }

    pub(crate) fn sample_speed(&mut self, now: Instant) {
        if now < self.slowness.next_sample {
            return;
        }
        self.slowness.next_sample = now + self.sample_interval();
        self.age_peers();
        let is_needed = self.needs_samples();
        self.slowness.applied = self.state.applied.position.index;
        self.slowness.requested_samples = self.slowness.requested_samples.saturating_sub(1);
        if !is_needed {
            self.slowness.last_sample = None;
            return;
        }
        let compared = self.compared_members();
        // A write that waits for space says nothing about speed, and has its own handover.
        let (delays, has_round_trips) = match self.is_full() {
            true => (Delays::default(), false),
            false => self.slowness.judge(now, &compared),
        };
        let can_lead = !self.is_full() && self.groups.can_take_leaders();
        self.slowness.last_sample = Some(Sample { delays, has_round_trips, can_lead });
        self.slowness.must_time_write |= delays.disk >= SlowPart::Disk.limit() / 2;

        let mut asked = BTreeSet::from_iter(compared.into_iter().chain(self.slowness.slow_peers()));
        if self.is_handing_over() {
            // One of the voters runs the reconciler.
            asked.extend(&self.state.applied.membership.voters);
            asked.extend(self.groups.followers());
        }
        asked.remove(&self.config.node);
        let request = Frame::Speed(self.speed_report(now)).encode();
        self.io.send.extend(asked.into_iter().map(|to| (to, request.clone())));
    }

    fn sample_interval(&self) -> Duration {
        self.tuner.rules.window / SAMPLES_PER_WINDOW
    }

    fn age_peers(&mut self) {
        self.slowness.peers.retain(|id, peer| {
            peer.silent_samples = peer.silent_samples.saturating_add(1);
            peer.round_trip.take_if(|_| peer.silent_samples > MAX_SILENT_SAMPLES);
            self.state.applied.members.contains_key(id)
        });
    }

    fn needs_samples(&self) -> bool {
        let slowness = &self.slowness;
        let leads_writes = self.consensus.view.role == Role::Leader
            && self.state.applied.position.index > slowness.applied;
        self.format() >= FormatVersion::V6
            && (!self.is_in_large_cluster()
                || leads_writes
                || self.groups.has_awake_groups()
                || slowness.requested_samples > 0
                || slowness.verdict.avoids_leading()
                || slowness.slow_peers().next().is_some()
                || slowness.last_sample.is_some_and(|last| last.delays.is_over_limit()))
    }

    fn compared_members(&self) -> Vec<NodeId> {
        let (members, me) = (&self.state.applied.members, self.config.node);
        let ring = members.range(me..).chain(members.range(..me)).map(|(id, _)| *id);
        let count = if self.is_in_large_cluster() { COMPARED_IN_LARGE_CLUSTER } else { usize::MAX };
        ring.filter(|id| *id != me).take(count).collect()
    }

    fn speed_report(&self, now: Instant) -> SpeedReport {
        let slowness = &self.slowness;
        let is_current = now < slowness.next_sample + self.sample_interval();
        let sample = slowness.last_sample.filter(|_| is_current);
        let write_age = slowness.meter.write_age(now).unwrap_or_default();
        let measured = sample.filter(|last| last.has_round_trips);
        SpeedReport {
            is_answer: false,
            asked_at_nanos: now.as_nanos(),
            delay_micros: measured
                .map(|last| last.delays.longest().max(write_age).as_micros() as u64),
            is_over_limit: sample.is_some_and(|last| last.delays.is_over_limit()),
            is_handing_over: self.is_handing_over(),
            can_lead: sample.is_some_and(|last| last.can_lead),
        }
    }
}

const SAMPLES_PER_WINDOW: u32 = 10;
const MAX_SILENT_SAMPLES: u32 = 4;
const COMPARED_IN_LARGE_CLUSTER: usize = 4;
