//! Forwards lease renewals and TTL queries to the leader, which alone tracks expiry.
//!
//! Both are safe to repeat, so a query is resent until it is answered or times out.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::{Instant, NodeId};
use synod_consensus::Role;

use crate::frame::{Frame, LeaseAnswer, LeaseOp};
use crate::node::Node;
use crate::request::RequestToken;
use crate::requests::{LeaseRequester, Read};

/// How long to wait for an answer before asking again.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// A local client's renewal or TTL query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseQuery {
    pub token: RequestToken,
    pub op: LeaseOp,
    /// The client wants the lease's keys, too.
    pub keys: bool,
    pub deadline: Instant,
}

#[derive(Debug)]
struct Pending {
    query: LeaseQuery,
    retry_at: Instant,
}

/// The unanswered queries, by number.
#[derive(Debug)]
pub struct LeaseQueries {
    counter: u64,
    pending: BTreeMap<u64, Pending>,
}

impl LeaseQueries {
    /// Query numbers include `start_number`, so that a response from before a restart matches no query.
    #[must_use]
    pub fn new(start_number: u32) -> Self {
        LeaseQueries { counter: u64::from(start_number) << 32, pending: BTreeMap::new() }
    }

    pub fn push(&mut self, query: LeaseQuery) {
        self.counter += 1;
        let pending = Pending { query, retry_at: Instant::ZERO };
        self.pending.insert(self.counter, pending);
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.pending.len()
    }

    pub fn finish(&mut self, query: u64) -> Option<LeaseQuery> {
        self.pending.remove(&query).map(|pending| pending.query)
    }

    /// Makes all queries due, so that the new leader gets them immediately.
    pub fn on_leadership_change(&mut self) {
        for pending in self.pending.values_mut() {
            pending.retry_at = Instant::ZERO;
        }
    }

    pub fn take_overdue(&mut self, now: Instant) -> Vec<RequestToken> {
        self.pending
            .extract_if(.., |_, pending| pending.query.deadline <= now)
            .map(|(_, pending)| pending.query.token)
            .collect()
    }

    /// Removes all queries when the node stops.
    pub fn take_all(&mut self) -> Vec<RequestToken> {
        let all = std::mem::take(&mut self.pending);
        all.into_values().map(|pending| pending.query.token).collect()
    }
}

impl Node {
    /// Sends the queries that are due. A leader passes its own to the read barrier instead.
    pub(crate) fn send_lease_queries(&mut self, now: Instant) {
        if self.consensus.lease_queries.pending.is_empty()
            || self.consensus.view.leader == NodeId::NONE
        {
            return;
        }
        if self.consensus.view.role == Role::Leader {
            let all = std::mem::take(&mut self.consensus.lease_queries.pending);
            for pending in all.into_values() {
                let requester = LeaseRequester::Here(pending.query);
                let read = Read::Lease { requester, op: pending.query.op };
                self.consensus.barrier.push(pending.query.deadline, read);
            }
            return;
        }
        let leader = self.consensus.view.leader;
        let mut frames = Vec::new();
        for (query, pending) in &mut self.consensus.lease_queries.pending {
            if pending.retry_at <= now {
                pending.retry_at = now + RETRY_INTERVAL;
                frames.push(Frame::LeaseRequest { query: *query, op: pending.query.op });
            }
        }
        for frame in frames {
            self.send_frame(leader, &frame);
        }
    }

    /// Handles a follower's query. It is answered only after a read barrier.
    pub(crate) fn on_lease_request(&mut self, now: Instant, from: NodeId, query: u64, op: LeaseOp) {
        if self.consensus.view.role == Role::Leader && self.has_room_for_reads() {
            let deadline = now + self.config.timing.request_timeout;
            let requester = LeaseRequester::Peer { node: from, query };
            self.consensus.barrier.push(deadline, Read::Lease { requester, op });
        }
    }

    /// The leader answered.
    pub(crate) fn on_lease_response(&mut self, query: u64, answer: LeaseAnswer) {
        let Some(query) = self.consensus.lease_queries.finish(query) else { return };
        if query.keys && answer.is_some() {
            self.consensus.barrier.push(query.deadline, Read::LeaseKeys(query, answer));
        } else {
            self.answer_lease(query, answer);
        }
    }
}
