//! Asks the voters for their clocks, answers such requests, and gives the result to the partitions.
//!
//! Both messages are `Refuse` frames that refuse nothing, so they also work in a cluster without partitions.
//! The request differs from the version poll of 761868b only in its reason. So that release confirms
//! it as a poll, which shows at once that this peer has no clock to offer.

use std::time::Duration;

use synod_base::{Instant, NodeId, ProposalId};

use super::comparison::{ClockStatus, Reading};
use crate::frame::Frame;
use crate::node::Node;
use crate::request::RequestError;
use crate::version::{CONFIRMATION, POLL};

impl Node {
    /// Reports this machine's Unix time. Call it right before each turn. Without it, the time stays at 1970.
    pub fn on_wall_clock(&mut self, since_1970: Duration) {
        self.io.wall_clock = Some(since_1970);
    }

    /// The cluster time as of the last turn, continued to `now`. `None` until the clocks have been compared.
    #[must_use]
    pub fn cluster_time(&self, now: Instant) -> Option<ClockStatus> {
        self.io.clocks.status(now)
    }

    /// Returns whether the frame belongs to the comparison of clocks.
    pub(crate) fn on_clock_frame(&mut self, now: Instant, from: NodeId, frame: &Frame) -> bool {
        let clocks = &mut self.io.clocks;
        clocks.on_other_frame(from);
        let Frame::Refuse { items } = frame else { return false };
        let [
            (ProposalId { node: NodeId::NONE, start_number: kind, counter: round }, reason),
            rest @ ..,
        ] = &items[..]
        else {
            return false;
        };
        let mut times = rest.iter().map(|(id, _)| Duration::from_micros(id.counter));
        match (*kind, times.next()) {
            (POLL, None) if *reason == REASON => {
                clocks.on_version(from, true);
                self.versions.with_format_4.insert(from);
                // Only the turn has a fresh reading of the wall clock.
                self.io.clock_requests.insert(from, *round);
            }
            (CONFIRMATION, None) if clocks.start_of(*round).is_some() => {
                clocks.on_version(from, false)
            }
            (READING, Some(wall_clock)) => {
                self.versions.with_format_4.insert(from);
                clocks.on_reading(
                    now,
                    from,
                    *round,
                    Reading { wall_clock, majority_time: times.next() },
                );
            }
            _ => return false,
        }
        true
    }

    pub(crate) fn compare_clocks(&mut self, now: Instant) {
        let is_learner = self.has_rare_heartbeats(self.config.node);
        let interval = if is_learner { LEARNER_INTERVAL } else { VOTER_INTERVAL };
        self.io.clocks.confirmed_interval = self.is_in_large_cluster().then_some(interval);
        let (io, voters) = (&mut self.io, &self.state.applied.membership.voters);
        if let Some(since_1970) = io.wall_clock.take() {
            io.clocks.on_wall_clock(now, since_1970);
        }
        // For older versions any frame is a sign of life, which a member with a stuck log must not give.
        if let Some(round) = io.clocks.turn(now, voters).filter(|_| !io.log_stuck) {
            let request = clock_frame(POLL, [round]).encode();
            let others = voters.iter().filter(|node| **node != self.config.node);
            io.send.extend(others.map(|node| (*node, request.clone())));
        }
        let Some(Reading { wall_clock, majority_time }) = io.clocks.reading(now) else { return };
        while let Some((to, round)) = io.clock_requests.pop_first() {
            let times = [wall_clock].into_iter().chain(majority_time);
            let numbers = [round].into_iter().chain(times.map(|time| time.as_micros() as u64));
            io.send.push((to, clock_frame(READING, numbers).encode()));
        }
        self.groups.on_cluster_time(io.clocks.status(now).map(|status| status.time));
    }
}

pub(crate) fn clock_frame(kind: u32, numbers: impl IntoIterator<Item = u64>) -> Frame {
    let item = |counter| (ProposalId { node: NodeId::NONE, start_number: kind, counter }, REASON);
    Frame::Refuse { items: numbers.into_iter().map(item).collect() }
}

/// In a large cluster, where all members ask the same voters. A voter's samples outlast a lost round.
const VOTER_INTERVAL: Duration = Duration::from_secs(4);
const LEARNER_INTERVAL: Duration = Duration::from_secs(20);

pub(crate) const READING: u32 = 40;
const REASON: RequestError = RequestError::Overloaded;
