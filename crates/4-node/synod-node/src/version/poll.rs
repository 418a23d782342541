//! Asks all members which format they support, before a change that an older release could not follow.
//!
//! The question is a clock request (`cluster_time/exchange.rs`) with a number that no clock round has. So
//! every release since 0.2.0 responds in its own way, which tells an older member from one that is down.

use std::collections::BTreeMap;

use synod_base::{ConsensusProtocol, FormatVersion, Instant, NodeId, ProposalId, Wire};

use crate::cluster_time::{READING, clock_frame};
use crate::frame::Frame;
use crate::item::{ChangeOp, Item};
use crate::node::Node;
use crate::request::{RequestError, RequestToken, Response, UnconfirmedMembers, UpgradeRefusal};

/// A request that waits for all members.
pub(crate) struct Poll {
    pub token: RequestToken,
    goal: Goal,
    /// Random, so that a response to an earlier poll does not count.
    number: u64,
    responses: BTreeMap<NodeId, FormatVersion>,
    send_at: Instant,
    deadline: Instant,
}

/// What follows once all members have responded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Goal {
    SetProtocol(ConsensusProtocol),
    /// They support the newest format, and are asked to store it.
    StoreFormat,
    /// They have stored it, and it becomes the cluster's.
    SetFormat,
}

impl Node {
    /// Called behind a read barrier, so the applied state is current.
    pub(crate) fn start_poll(
        &mut self,
        token: RequestToken,
        goal: Goal,
    ) -> Result<(), RequestError> {
        if self.versions.poll.is_some() {
            return Err(RequestError::ChangeInProgress);
        }
        let protocols = [self.protocol(), self.state.applied.membership.epoch.protocol];
        let response = match goal {
            Goal::SetProtocol(new) if protocols == [new; 2] => Response::Consensus(new),
            Goal::StoreFormat if self.format() == FormatVersion::CURRENT => {
                Response::Upgrade(Ok(FormatVersion::CURRENT))
            }
            _ => {
                let (now, timeout) = (self.io.now, self.config.timing.election_timeout());
                // Storing the format takes two syncs.
                let deadline = now + if goal == Goal::SetFormat { 3 * timeout } else { timeout };
                let (number, responses) = (self.io.rng.u64(..) | FIRST_NUMBER, BTreeMap::new());
                self.versions.poll =
                    Some(Poll { token, goal, number, responses, send_at: now, deadline });
                self.advance_poll(now);
                return Ok(());
            }
        };
        self.reply(token, Ok((self.header(), response)));
        Ok(())
    }

    pub(crate) fn advance_poll(&mut self, now: Instant) {
        let Some(mut poll) = self.versions.poll.take() else { return };
        let (me, format, number) = (self.config.node, FormatVersion::CURRENT, poll.number);
        if poll.goal != Goal::SetFormat || self.versions.stored >= format {
            poll.responses.insert(me, format);
        }
        let members = self.state.applied.members.keys().copied();
        let missing = Vec::from_iter(members.filter(|id| !poll.responses.contains_key(id)));
        if missing.is_empty() || poll.deadline <= now {
            if let Err(error) = self.end_poll(now, &poll) {
                self.reply(poll.token, Err(error));
            }
            return;
        }
        if poll.send_at <= now {
            poll.send_at = now + self.config.timing.heartbeat_interval();
            for member in missing {
                match poll.goal {
                    Goal::SetFormat if member == me => self.versions.to_store = Some(format),
                    Goal::SetFormat => {
                        self.send_frame(member, &Frame::StoreFormat { number, format });
                    }
                    _ => self.ask_format(member, number),
                }
            }
        }
        self.versions.poll = Some(poll);
    }

    fn end_poll(&mut self, now: Instant, poll: &Poll) -> Result<(), RequestError> {
        let (token, format) = (poll.token, FormatVersion::CURRENT);
        let deadline = now + self.config.timing.request_timeout;
        let (mut outdated, silent): (Vec<_>, Vec<_>) =
            self.members().into_iter().partition(|member| poll.responses.contains_key(&member.id));
        outdated.retain(|member| poll.responses[&member.id] < format);
        let refused = |why| Response::Upgrade(Err(why));
        let refusal = match poll.goal {
            Goal::SetProtocol(protocol) if silent.is_empty() => {
                return self.submit_change(deadline, token, ChangeOp::SetProtocol(protocol));
            }
            Goal::SetProtocol(_) => Response::ConsensusRefused(UnconfirmedMembers(silent)),
            _ if !outdated.is_empty() => refused(UpgradeRefusal::Outdated(outdated)),
            Goal::StoreFormat if silent.is_empty() => {
                return self.start_poll(token, Goal::SetFormat);
            }
            Goal::StoreFormat => refused(UpgradeRefusal::Unreachable(silent)),
            Goal::SetFormat if silent.is_empty() => {
                let stored_on = poll.responses.keys().copied().collect();
                let item = Item::Format { format, stored_on }.to_bytes();
                return self.consensus.proposals.push(token, deadline, item, None);
            }
            Goal::SetFormat => refused(UpgradeRefusal::NotStored(silent)),
        };
        self.reply(token, Ok((self.header(), refusal)));
        Ok(())
    }

    pub(super) fn ask_format(&mut self, peer: NodeId, number: u64) {
        self.send_frame(peer, &clock_frame(POLL, [number | FIRST_NUMBER]));
    }

    /// Returns whether the frame belongs to a poll.
    pub(crate) fn on_poll_frame(&mut self, from: NodeId, frame: &Frame) -> bool {
        let (supported, cluster) = (FormatVersion::CURRENT, self.format());
        match *frame {
            Frame::Format { number, supported, cluster } => {
                self.versions.is_format_4_reported |= cluster >= FormatVersion::V4;
                self.on_poll_response(from, number, supported);
            }
            Frame::StoreFormat { number, format } if format <= self.versions.stored => {
                self.send_frame(from, &Frame::Format { number, supported, cluster });
            }
            // The sender repeats it until it is confirmed.
            Frame::StoreFormat { format, .. } => {
                self.versions.to_store = Some(format).filter(|format| *format <= supported);
            }
            Frame::Refuse { ref items } => {
                let Some((id @ ProposalId { node: NodeId::NONE, .. }, reason)) = items.first()
                else {
                    return false;
                };
                let number = id.counter;
                match id.start_number {
                    // The poll of releases 0.2.0 and 0.3.0.
                    POLL if *reason == RequestError::ChangeInProgress => {
                        let id = ProposalId { start_number: CONFIRMATION, ..*id };
                        self.send_frame(from, &Frame::Refuse { items: vec![(id, reason.clone())] });
                    }
                    _ if number < FIRST_NUMBER => return false,
                    POLL => self.send_frame(from, &Frame::Format { number, supported, cluster }),
                    CONFIRMATION => self.on_poll_response(from, number, FormatVersion::V3),
                    READING => self.on_poll_response(from, number, FormatVersion::V4),
                    _ => return false,
                }
            }
            _ => return false,
        }
        true
    }

    fn on_poll_response(&mut self, from: NodeId, number: u64, supported: FormatVersion) {
        self.versions.with_format_4.extend((supported >= FormatVersion::V4).then_some(from));
        if let Some(poll) = self.versions.poll.as_mut().filter(|poll| poll.number == number) {
            poll.responses.insert(from, supported);
        }
    }
}

pub(crate) const POLL: u32 = 1;
pub(crate) const CONFIRMATION: u32 = 2;

/// Above the numbers of clock rounds.
const FIRST_NUMBER: u64 = 1 << 63;
