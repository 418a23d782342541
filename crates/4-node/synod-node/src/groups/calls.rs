//! Calls: done here, or passed on to the node that they name, once.
//!
//! The node that was asked keeps the deadline. The one that does a call remembers its id, so a frame that
//! comes twice is done once, and a refusal is final.

use std::collections::BTreeMap;

use synod_base::limits::MAX_WAITING_PROPOSALS;
use synod_base::{GroupId, Instant, NodeId, ProposalId};
use synod_request::groups::{Call, CallError, CallResult, Duty, Outcome, Survey};

use super::message::Message;
use super::{Groups, Hosted};
use crate::effects::StopReason;
use crate::request::RequestToken;

/// The calls that have begun on this node.
#[derive(Debug, Default)]
pub(super) struct Calls {
    counter: u64,
    /// Deadlines ascend with the counter.
    waiting: BTreeMap<u64, Waiter>,
    pub finished: Vec<(RequestToken, CallResult)>,
}

#[derive(Debug)]
struct Waiter {
    token: RequestToken,
    node: NodeId,
    deadline: Instant,
}

impl Calls {
    pub fn finish(&mut self, counter: u64, result: CallResult) {
        if let Some(waiter) = self.waiting.remove(&counter) {
            self.finished.push((waiter.token, result));
        }
    }

    pub fn give_up_on(&mut self, node: NodeId) {
        let lost = self.waiting.extract_if(.., |_, waiter| waiter.node == node);
        self.finished.extend(lost.map(|(_, waiter)| (waiter.token, Err(CallError::Unknown))));
    }

    pub fn give_up_overdue(&mut self, now: Instant) {
        while let Some(first) = self.waiting.first_entry().filter(|w| w.get().deadline <= now) {
            self.finished.push((first.remove().token, Err(CallError::Unknown)));
        }
    }
}

impl<M: Hosted> Groups<M> {
    /// Somebody on this node wants `node` to do something.
    pub fn on_call(
        &mut self,
        now: Instant,
        token: RequestToken,
        node: NodeId,
        call: Call,
    ) -> Result<(), StopReason> {
        self.is_in_use = true;
        self.calls.counter += 1;
        let (counter, start_number) = (self.calls.counter, self.start_number);
        let id = ProposalId { node: self.config.node, start_number, counter };
        let deadline = now + self.config.timing.request_timeout;
        self.calls.waiting.insert(counter, Waiter { token, node, deadline });
        if self.calls.waiting.len() > MAX_WAITING_PROPOSALS {
            self.calls.finish(counter, Err(CallError::Overloaded));
        } else if self.stuck_until.is_some() {
            self.calls.finish(counter, Err(CallError::DiskFull));
        } else if node == self.config.node {
            self.serve(id, call)?;
        } else if let Some(start_number) = self.peers.callable(node) {
            self.out.send(node, Message::Call { id, start_number, call });
        } else {
            self.calls.finish(counter, Err(CallError::Unreachable));
        }
        Ok(())
    }

    pub(super) fn serve(&mut self, id: ProposalId, call: Call) -> Result<(), StopReason> {
        if let Call::Leader { group, duty: Duty::Serve(_) } = &call {
            self.replicas.get_mut(group).map(|replica| replica.open_keyspace()).transpose()?;
        }
        let result = match call {
            Call::Leader { group, duty } => self.lead(id, group, duty).transpose(),
            Call::Found(groups) => Some(self.found(groups)?),
            Call::Dismiss(groups) => Some(self.dismiss(groups)?),
            Call::Survey => Some(Ok(Outcome::Survey(self.survey()))),
            // The node answers that before it comes here.
            Call::Roster => Some(Err(CallError::Malformed)),
        };
        self.out.answers.extend(result.map(|result| (id, result)));
        Ok(())
    }

    /// Tells of all replicas, and wakes none.
    fn survey(&self) -> Survey {
        let last = [self.replicas.keys().next_back(), self.tombstones.keys().next_back()];
        let reports = self.replicas.iter().map(|(id, one)| one.report(!self.awake.contains(id)));
        Survey {
            is_full: self.is_full,
            highest: last.into_iter().flatten().max().copied().unwrap_or_default(),
            replicas: reports.collect(),
        }
    }

    /// `None`: the replica will answer.
    fn lead(
        &mut self,
        id: ProposalId,
        group: GroupId,
        duty: Duty,
    ) -> Result<Option<Outcome>, CallError> {
        // A follower, too: it finds out whether the leader that it names still is one.
        self.wake(group);
        let replica = self.replicas.get_mut(&group).ok_or(CallError::NoReplica)?;
        if !replica.leads() {
            return Err(CallError::NotLeader(replica.core.status().leader));
        }
        match duty {
            Duty::Write(command) => {
                let is_full = self.is_full || replica.lacks_space(&self.full_peers, &self.peers);
                replica.write(id, command, is_full).map(|()| None)
            }
            Duty::Read(query) => replica.read(id, query).map(|()| None),
            Duty::Serve(call) => replica.serve(id, call).map(|()| None),
            Duty::Steer(voters) if voters.is_empty() || voters.contains(&NodeId::NONE) => {
                Err(CallError::Malformed)
            }
            Duty::Steer(voters) => Ok(Some(replica.steer(&voters, &self.peers))),
        }
    }
}
