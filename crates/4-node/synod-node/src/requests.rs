//! Routes client requests, and builds their replies.
//!
//! Writes become proposals. Linearizable reads wait at the read barrier. Serializable reads are answered
//! immediately from the applied state. Lease renewals and TTL queries go to the leader.

use bytes::Bytes;
use synod_base::limits::{MAX_REQUEST_BYTES, MAX_WAITING_PROPOSALS};
use synod_base::{Instant, LeaseId, NodeId, Wire};
use synod_consensus::Role;
use synod_request::CONTROL_LEASE;
use synod_state::auth::{AuthQuestion, AuthRefusal, Identity};
use synod_state::kv::{
    Command, RangeRequest, TxnRequest, validate, validate_ops_of, validate_range, validate_txn,
};

use crate::frame::{Frame, LeaseAnswer, LeaseOp};
use crate::lease_queries::LeaseQuery;
use crate::node::Node;
use crate::proposals::granted_lease;
use crate::request::{LeaseTimeToLive, Request, RequestError, RequestToken, Response};
use crate::reserved;

/// The origin of a lease query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseRequester {
    /// A client of this node.
    Here(LeaseQuery),
    /// A client of another node.
    Peer {
        node: NodeId,
        /// That node's query number.
        query: u64,
    },
}

/// What waits at the read barrier.
#[derive(Clone, PartialEq, Debug)]
pub enum Read {
    Range(RequestToken, RangeRequest),
    /// A range whose result is fetched in parts.
    RangeInParts(RequestToken, RangeRequest),
    /// A transaction that only reads.
    Txn(RequestToken, TxnRequest),
    /// A client's change that must be authorized against current permissions before it is proposed.
    Change(RequestToken, Request),
    Auth(RequestToken, AuthQuestion),
    Leases(RequestToken),
    Members(RequestToken),
    /// A renewal or TTL query. Only a leader's barrier holds these.
    Lease {
        requester: LeaseRequester,
        op: LeaseOp,
    },
    /// The leader's answer about a lease, for a client that also wants its keys: this node must have
    /// applied what the leader had.
    LeaseKeys(LeaseQuery, LeaseAnswer),
}

impl Read {
    /// The waiting request, unless it belongs to another node.
    #[must_use]
    pub fn token(&self) -> Option<RequestToken> {
        match self {
            Read::Range(token, _)
            | Read::RangeInParts(token, _)
            | Read::Txn(token, _)
            | Read::Change(token, _)
            | Read::Auth(token, _)
            | Read::Leases(token)
            | Read::Members(token)
            | Read::Lease { requester: LeaseRequester::Here(LeaseQuery { token, .. }), .. }
            | Read::LeaseKeys(LeaseQuery { token, .. }, _) => Some(*token),
            Read::Lease { requester: LeaseRequester::Peer { .. }, .. } => None,
        }
    }
}

impl Node {
    /// Submits a request as `Identity::Node`. Exactly one reply with this token follows.
    pub fn on_request(&mut self, now: Instant, token: RequestToken, request: Request) {
        self.on_request_by(now, Identity::Node, token, request);
    }

    pub(crate) fn admit_request(&mut self, now: Instant, token: RequestToken, request: Request) {
        self.wake_coordination();
        if self.io.stopped.is_some() {
            return self.reply(token, Err(RequestError::Stopped));
        }
        if self.is_installing() && request != Request::Status {
            return self.wait_for_install(now, token, request);
        }
        let deadline = now + self.config.timing.request_timeout;
        if let Err(error) = self.take_request(deadline, token, request) {
            self.reply(token, Err(error));
        }
    }

    fn take_request(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        mut request: Request,
    ) -> Result<(), RequestError> {
        self.authorize_request(token, &request)?;
        if self.state.auth.is_enabled() {
            self.hide_earlier_owners(self.identities.of(token), &mut request);
        }
        self.count_request(&request);
        match request {
            Request::Write(_)
            | Request::MemberAdd { .. }
            | Request::MemberRemove { .. }
            | Request::MemberUpdate { .. }
            | Request::MemberPromote { .. }
            | Request::MoveLeader { .. }
                if self.needs_auth_barrier(token, &request) =>
            {
                self.read(deadline, Read::Change(token, request), true)?;
            }
            Request::Write(command) => return self.write(deadline, token, command),
            Request::ChangeAuth(command) => return self.change_auth(deadline, token, command),
            Request::AskAuth(query) => {
                // These checks precede a request to this same node, so they must work without a leader.
                let own = matches!(query, AuthQuestion::IsRoot | AuthQuestion::IsPermitted(_));
                self.read(deadline, Read::Auth(token, query), !own)?;
            }
            Request::Range { request, linearizable } => {
                validate_range(&request)?;
                self.read(deadline, Read::Range(token, request), linearizable)?;
            }
            Request::RangeInParts { request, linearizable } => {
                validate_range(&request)?;
                self.read(deadline, Read::RangeInParts(token, request), linearizable)?;
            }
            Request::RangePart(rest) => self.read_part(self.io.now, token, rest),
            Request::ReadTxn { request, linearizable } => {
                validate_txn(&request)?;
                self.read(deadline, Read::Txn(token, request), linearizable)?;
            }
            Request::LeaseList => self.read(deadline, Read::Leases(token), true)?,
            Request::MemberList { linearizable } => {
                self.read(deadline, Read::Members(token), linearizable)?;
            }
            Request::LeaseKeepAlive { id } => {
                self.query_lease(deadline, token, LeaseOp::KeepAlive(id), false)?;
            }
            Request::LeaseTimeToLive { id, keys } => {
                self.query_lease(deadline, token, LeaseOp::Remaining(id), keys)?;
            }
            // The node's own calls are handled in `on_request_by`.
            Request::Groups { .. } => return Err(AuthRefusal::PermissionDenied.into()),
            Request::HashKv { revision } => return self.start_hash(deadline, token, revision),
            Request::Status => {
                let status = Response::Status(self.status());
                self.reply(token, Ok((self.header(), status)));
            }
            Request::Consensus => {
                let protocol = Response::Consensus(self.consensus.core.protocol());
                self.reply(token, Ok((self.header(), protocol)));
            }
            Request::SetConsensus(_) | Request::FinishUpgrade | Request::Follow(_) => {
                self.read(deadline, Read::Change(token, request), true)?
            }
            Request::DisarmQuota => {
                let before = Response::Status(self.status());
                self.io.quota_alarm = false;
                self.reply(token, Ok((self.header(), before)));
            }
            Request::MemberAdd { .. }
            | Request::MemberRemove { .. }
            | Request::MemberUpdate { .. }
            | Request::MemberPromote { .. }
            | Request::MoveLeader { .. } => {
                return self.change_members(deadline, token, request);
            }
        }
        Ok(())
    }

    pub(crate) fn write(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        mut command: Command,
    ) -> Result<(), RequestError> {
        if let Command::LeaseGrant { id, ttl_seconds } = &mut command {
            if *id == LeaseId::NONE {
                *id = self.new_lease_id();
            }
            *ttl_seconds = (*ttl_seconds).max(self.config.timing.min_lease_seconds());
        }
        validate(&command)?;
        validate_ops_of(&command, self.config.rules.max_txn_ops)?;
        if let Some(rewritten) = reserved::protect(self.identities.of(token), &command)? {
            self.rewritten.insert(token, std::mem::replace(&mut command, rewritten));
        }
        let (auth, kv) = (&self.state.auth, &self.state.kv);
        reserved::check_root_only(auth, kv, self.identities.of(token), &command)?;
        let writer_is_node = *self.identities.of(token) == Identity::Node;
        self.check_team_quotas(writer_is_node, &command)?;
        self.check_room(writer_is_node, &command)?;
        if let Command::LeaseGrant { id, .. } = &mut command
            && *id == CONTROL_LEASE
        {
            *id = self.new_lease_id();
        }
        if self.state.kv.adds_to_feed_backlog(&command, self.max_feed_backlog_bytes()) {
            return Err(RequestError::DiskFull);
        }
        let grants = granted_lease(&command);
        let is_delivery = reserved::is_task_delivery(self.identities.of(token), &command);
        let item = self.item_by(self.identities.of(token), command).to_bytes();
        if is_delivery && item.len() <= MAX_REQUEST_BYTES {
            // Under a lowered limit, one committed task would block all later ones forever.
            return self.consensus.proposals.push(token, deadline, item, grants);
        }
        self.propose_item(deadline, token, item, grants)
    }

    /// Deliveries pass the node's quota, so it has to stop the puts that cause them.
    fn max_feed_backlog_bytes(&self) -> u64 {
        let share = self.config.rules.quota_bytes.map_or(u64::MAX, |quota| quota / 2);
        if self.groups.is_over_quota {
            0
        } else {
            share.min(synod_request::rows::MAX_BACKLOG_BYTES)
        }
    }

    pub(crate) fn propose_item(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        item: Bytes,
        grants: Option<LeaseId>,
    ) -> Result<(), RequestError> {
        if item.len() > self.config.rules.max_request_bytes {
            return Err(RequestError::TooLarge);
        }
        self.consensus.proposals.push(token, deadline, item, grants)
    }

    fn new_lease_id(&mut self) -> LeaseId {
        loop {
            let id = LeaseId(self.io.rng.i64(1..i64::MAX));
            if self.state.kv.lease(id).is_none() {
                return id;
            }
        }
    }

    fn read(
        &mut self,
        deadline: Instant,
        read: Read,
        linearizable: bool,
    ) -> Result<(), RequestError> {
        // Until replay is complete, a restarted node would serve older state than it did before.
        if !linearizable && self.is_replay_complete() {
            self.finish_read(self.io.now, read);
        } else if self.has_room_for_reads() {
            self.consensus.barrier.push(deadline, read);
        } else {
            return Err(RequestError::Overloaded);
        }
        Ok(())
    }

    fn query_lease(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        op: LeaseOp,
        keys: bool,
    ) -> Result<(), RequestError> {
        if self.state.kv.is_following() {
            return Err(AuthRefusal::Following.into());
        }
        if self.consensus.lease_queries.len() >= MAX_WAITING_PROPOSALS {
            return Err(RequestError::Overloaded);
        }
        self.consensus.lease_queries.push(LeaseQuery { token, op, keys, deadline });
        Ok(())
    }

    pub(crate) fn has_room_for_reads(&self) -> bool {
        self.consensus.barrier.waiting_count() < MAX_WAITING_PROPOSALS
    }

    /// Answers what has passed the barrier.
    pub(crate) fn finish_reads(&mut self, now: Instant) {
        for read in self.consensus.barrier.take_ready(self.state.applied.position.index) {
            // After a barrier, the applied state includes everything that any reply has shown.
            self.consensus.replay_until = None;
            self.finish_read(now, read);
        }
    }

    /// Whether everything that was applied before the last restart is applied again. The engine may have
    /// lost unsynced batches. Their entries are in the log, but only the leader knows which are
    /// committed. Until then a serializable read waits for a barrier, so that one node's reads stay
    /// monotonic.
    fn is_replay_complete(&mut self) -> bool {
        if self.consensus.replay_until.is_some_and(|last| self.state.applied.position.index >= last)
        {
            self.consensus.replay_until = None;
        }
        self.consensus.replay_until.is_none()
    }

    fn finish_read(&mut self, now: Instant, read: Read) {
        if let (Err(refusal), Some(token)) = (self.authorize_read(&read), read.token()) {
            return self.reply(token, Err(refusal.into()));
        }
        if self.is_hidden_by_move(&read) {
            // Another node repeats its lease query until it times out.
            let Some(token) = read.token() else { return };
            return self.reply(token, Err(AuthRefusal::Following.into()));
        }
        let (token, reply) = match read {
            Read::Change(token, request) => {
                let deadline = now.max(self.io.now) + self.config.timing.request_timeout;
                let made = match request {
                    Request::Write(command) => self.write(deadline, token, command),
                    Request::Follow(command) => self.follow(deadline, token, command),
                    change => self.change_members(deadline, token, change),
                };
                if let Err(error) = made {
                    self.reply(token, Err(error));
                }
                return;
            }
            Read::Auth(token, query) => {
                let answer = self.state.auth.ask(self.identities.of(token), &query);
                (token, answer.map(Response::Auth).map_err(RequestError::from))
            }
            Read::Range(token, request) => return self.read_range(now, token, request, false),
            Read::RangeInParts(token, request) => {
                return self.read_range(now, token, request, true);
            }
            Read::Txn(token, request) => match self.state.kv.read_txn(&request) {
                Ok(Ok(txn)) => (token, self.state.txn_reads.admit(txn).map(Response::Txn)),
                Ok(Err(refusal)) => (token, Err(refusal.into())),
                Err(error) => {
                    self.stop_on(error);
                    (token, Err(RequestError::Stopped))
                }
            },
            Read::Leases(token) => {
                (token, Ok(Response::LeaseList(self.visible_leases(self.identities.of(token)))))
            }
            Read::Members(token) => {
                (token, Ok(Response::Members { members: self.members(), subject: None }))
            }
            Read::Lease { requester, op } => return self.finish_lease_read(now, requester, op),
            Read::LeaseKeys(query, answer) => return self.answer_lease(query, answer),
        };
        let reply = reply.map(|response| (self.header(), response));
        self.reply(token, reply);
    }

    /// Answers a lease query that has passed the leader's barrier. This node led after the query arrived,
    /// so every later leader will honor the time that it grants now.
    fn finish_lease_read(&mut self, now: Instant, requester: LeaseRequester, op: LeaseOp) {
        if self.state.leading.is_none() {
            // Leadership was lost meanwhile. The query goes to the next leader.
            if let LeaseRequester::Here(query) = requester {
                self.consensus.lease_queries.push(query);
            }
            return;
        }
        let (LeaseOp::KeepAlive(id) | LeaseOp::Remaining(id)) = op;
        let granted = self.state.kv.lease(id).map(|lease| lease.ttl_seconds);
        let answer: LeaseAnswer = granted.and_then(|granted| match op {
            LeaseOp::KeepAlive(_) => {
                self.state.lease_clock.start(now, id, granted).then_some((granted, granted))
            }
            LeaseOp::Remaining(_) => {
                self.state.lease_clock.remaining_seconds(now, id).map(|left| (granted, left))
            }
        });
        match requester {
            LeaseRequester::Here(query) => self.answer_lease(query, answer),
            LeaseRequester::Peer { node, query } => {
                self.send_frame(node, &Frame::LeaseResponse { query, answer });
            }
        }
    }

    /// The leader's answer goes to the client of this node.
    pub(crate) fn answer_lease(&mut self, query: LeaseQuery, answer: LeaseAnswer) {
        let response = match query.op {
            LeaseOp::KeepAlive(_) => {
                Response::LeaseKeepAlive { ttl_seconds: answer.map_or(0, |(granted, _)| granted) }
            }
            LeaseOp::Remaining(id) => {
                let keys = self.state.kv.lease(id).filter(|_| query.keys && answer.is_some());
                Response::LeaseTimeToLive(LeaseTimeToLive {
                    remaining_seconds: answer.map_or(-1, |(_, left)| left),
                    granted_seconds: answer.map_or(0, |(granted, _)| granted),
                    keys: keys
                        .map(|lease| lease.keys.iter().cloned().collect())
                        .unwrap_or_default(),
                })
            }
        };
        self.reply(query.token, Ok((self.header(), response)));
    }

    /// Fails every request whose deadline has passed.
    pub(crate) fn answer_overdue(&mut self, now: Instant) {
        for (token, error) in self.consensus.proposals.take_overdue(now) {
            self.reply(token, Err(error));
        }
        for token in self.consensus.lease_queries.take_overdue(now) {
            self.reply(token, Err(self.no_quorum()));
        }
        for read in self.consensus.barrier.take_overdue(now) {
            if let Some(token) = read.token() {
                self.reply(token, Err(self.no_quorum()));
            }
        }
        for token in self.take_overdue_install_waiters(now) {
            self.reply(token, Err(RequestError::NoLeader));
        }
        for token in self.take_overdue_hashes(now) {
            self.reply(token, Err(RequestError::ReadTimedOut));
        }
        for token in self.take_overdue_ranges(now) {
            self.reply(token, Err(RequestError::ReadTimedOut));
        }
        for token in self.take_overdue_leader_transfers(now) {
            self.reply(token, Err(RequestError::TimedOut));
        }
    }

    fn no_quorum(&self) -> RequestError {
        let led =
            self.consensus.view.role == Role::Leader || self.consensus.view.leader != NodeId::NONE;
        if led { RequestError::ReadTimedOut } else { RequestError::NoLeader }
    }
}
