//! Clients' requests: what each one needs before it can be answered, and the answers.
//!
//! Writes become proposals; linearizable reads wait at the barrier; serializable reads are answered at
//! once from what this node has applied; questions about leases go to the leader's clock.

use bytes::Bytes;
use synod_base::limits::MAX_WAITING_PROPOSALS;
use synod_base::{Instant, LeaseId, NodeId};
use synod_consensus::Role;
use synod_state::Machine;
use synod_state::auth::{AuthQuestion, AuthRefusal, Identity};
use synod_state::kv::{
    Command, Kv, RangeRequest, TxnRequest, validate, validate_ops_of, validate_range, validate_txn,
};

use crate::frame::{Frame, LeaseAnswer, LeaseAsk};
use crate::node::Node;
use crate::proposals::granted_lease;
use crate::questions::LeaseQuestion;
use crate::request::{LeaseTimeToLive, Request, RequestError, RequestToken, Response};
use crate::reserved;

/// Who wants to know about a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseAsker {
    /// A client of this node.
    Here(LeaseQuestion),
    /// A client of another node.
    Peer {
        /// Which node.
        node: NodeId,
        /// Its number for the question.
        question: u64,
    },
}

/// What waits at the read barrier.
#[derive(Clone, PartialEq, Debug)]
pub enum Read {
    /// A range.
    Range(RequestToken, RangeRequest),
    /// A range whose reader takes parts.
    RangeInParts(RequestToken, RangeRequest),
    /// A transaction that only reads.
    Txn(RequestToken, TxnRequest),
    /// A change that somebody else than the node itself wants, and of whom it is not certain here whether it
    /// may.
    Change(RequestToken, Request),
    /// Users and roles.
    Auth(RequestToken, AuthQuestion),
    /// All leases.
    Leases(RequestToken),
    /// The member table.
    Members(RequestToken),
    /// A renewal of, or a look at, a lease; only a leader's barrier holds these.
    Lease {
        /// Who asks.
        asker: LeaseAsker,
        /// What.
        ask: LeaseAsk,
    },
    /// The leader's answer about a lease, for a client that also wants its keys: this node must have
    /// applied what the leader had.
    LeaseKeys(LeaseQuestion, LeaseAnswer),
}

impl Read {
    /// The client of this node that waits, if it is one.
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
            | Read::Lease { asker: LeaseAsker::Here(LeaseQuestion { token, .. }), .. }
            | Read::LeaseKeys(LeaseQuestion { token, .. }, _) => Some(*token),
            Read::Lease { asker: LeaseAsker::Peer { .. }, .. } => None,
        }
    }
}

impl Node {
    /// The program that holds this node asks; exactly one reply with this token will come.
    pub fn on_request(&mut self, now: Instant, token: RequestToken, request: Request) {
        self.on_request_by(now, Identity::Node, token, request);
    }

    pub(crate) fn take(&mut self, now: Instant, token: RequestToken, request: Request) {
        if self.host.stopped.is_some() {
            return self.reply(token, Err(RequestError::Stopped));
        }
        if self.is_moving_in() && request != Request::Status {
            // Others may have room, and lead.
            let is_write = matches!(request, Request::Write(_));
            let error = if is_write { RequestError::DiskFull } else { RequestError::NoLeader };
            return self.reply(token, Err(error));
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
        request: Request,
    ) -> Result<(), RequestError> {
        self.may_ask(token, &request)?;
        match request {
            Request::Write(_)
            | Request::MemberAdd { .. }
            | Request::MemberRemove { .. }
            | Request::MemberUpdate { .. }
            | Request::MemberPromote { .. }
            | Request::MoveLeader { .. }
                if self.is_doubtful(token, &request) =>
            {
                self.read(deadline, Read::Change(token, request), true)?;
            }
            Request::Write(command) => return self.write(deadline, token, command),
            Request::ChangeAuth(command) => return self.change_auth(deadline, token, command),
            Request::AskAuth(question) => {
                // Who asks for itself is about to ask this very node, which may have no leader.
                let own = matches!(question, AuthQuestion::IsRoot | AuthQuestion::IsPermitted(_));
                self.read(deadline, Read::Auth(token, question), !own)?;
            }
            Request::Range { request, linearizable } => {
                validate_range(&request)?;
                self.read(deadline, Read::Range(token, request), linearizable)?;
            }
            Request::RangeInParts { request, linearizable } => {
                validate_range(&request)?;
                self.read(deadline, Read::RangeInParts(token, request), linearizable)?;
            }
            Request::RangePart(rest) => self.read_part(self.host.latest, token, rest),
            Request::ReadTxn { request, linearizable } => {
                validate_txn(&request)?;
                self.read(deadline, Read::Txn(token, request), linearizable)?;
            }
            Request::LeaseList => self.read(deadline, Read::Leases(token), true)?,
            Request::MemberList { linearizable } => {
                self.read(deadline, Read::Members(token), linearizable)?;
            }
            Request::LeaseKeepAlive { id } => {
                self.ask_lease(deadline, token, LeaseAsk::KeepAlive(id), false)?;
            }
            Request::LeaseTimeToLive { id, keys } => {
                self.ask_lease(deadline, token, LeaseAsk::Remaining(id), keys)?;
            }
            // Those of the node itself do not come here.
            Request::Groups { .. } => return Err(AuthRefusal::PermissionDenied.into()),
            Request::HashKv { revision } => return self.start_hash(deadline, token, revision),
            Request::Status => {
                let status = Response::Status(self.status());
                self.reply(token, Ok((self.header(), status)));
            }
            Request::DisarmQuota => {
                let before = Response::Status(self.status());
                self.host.quota_alarm = false;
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
        if Kv::needs_room(&command) {
            self.host.quota_alarm = self.is_over_quota();
            if self.lacks_space() || self.host.quota_alarm {
                return Err(RequestError::DiskFull);
            }
        }
        let grants = granted_lease(&command);
        let item = self.item_by(self.identities.of(token), command).encode();
        self.propose_item(deadline, token, item, grants)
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
        self.replica.proposals.push(token, deadline, item, grants)
    }

    fn new_lease_id(&mut self) -> LeaseId {
        loop {
            let id = LeaseId(self.host.rng.i64(1..i64::MAX));
            if self.machine.kv.lease(id).is_none() {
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
        // A restarted node that has not caught up with itself would show an older state than it did before.
        if !linearizable && self.caught_up_with_itself() {
            self.finish_read(self.host.latest, read);
        } else if self.has_room_for_reads() {
            self.replica.barrier.push(deadline, read);
        } else {
            return Err(RequestError::Overloaded);
        }
        Ok(())
    }

    fn ask_lease(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        ask: LeaseAsk,
        keys: bool,
    ) -> Result<(), RequestError> {
        if self.replica.questions.len() >= MAX_WAITING_PROPOSALS {
            return Err(RequestError::Overloaded);
        }
        self.replica.questions.push(LeaseQuestion { token, ask, keys, deadline });
        Ok(())
    }

    pub(crate) fn has_room_for_reads(&self) -> bool {
        self.replica.barrier.waiting_count() < MAX_WAITING_PROPOSALS
    }

    /// Answers what has passed the barrier.
    pub(crate) fn finish_reads(&mut self, now: Instant) {
        for read in self.replica.barrier.take_ready(self.machine.applied.position.index) {
            // Whoever has passed a barrier here has seen everything that was ever answered.
            self.replica.behind_itself = None;
            self.finish_read(now, read);
        }
    }

    /// Whether everything that was applied before the last restart is applied again. The engine may have
    /// lost batches that were not durable; their entries stand in the log, but which of those are
    /// committed only the leader knows. Until then a serializable read waits for a barrier, so that
    /// what one node shows never goes back.
    fn caught_up_with_itself(&mut self) -> bool {
        if self
            .replica
            .behind_itself
            .is_some_and(|last| self.machine.applied.position.index >= last)
        {
            self.replica.behind_itself = None;
        }
        self.replica.behind_itself.is_none()
    }

    fn finish_read(&mut self, now: Instant, read: Read) {
        if let (Err(refusal), Some(token)) = (self.may_read(&read), read.token()) {
            return self.reply(token, Err(refusal.into()));
        }
        let (token, reply) = match read {
            Read::Change(token, request) => {
                let deadline = now.max(self.host.latest) + self.config.timing.request_timeout;
                let made = match request {
                    Request::Write(command) => self.write(deadline, token, command),
                    change => self.change_members(deadline, token, change),
                };
                if let Err(error) = made {
                    self.reply(token, Err(error));
                }
                return;
            }
            Read::Auth(token, question) => {
                let answer = self.machine.auth.ask(self.identities.of(token), &question);
                (token, answer.map(Response::Auth).map_err(RequestError::from))
            }
            Read::Range(token, request) => return self.read_range(now, token, request, false),
            Read::RangeInParts(token, request) => {
                return self.read_range(now, token, request, true);
            }
            Read::Txn(token, request) => match self.machine.kv.read_txn(&request) {
                Ok(Ok(txn)) => (token, Ok(Response::Txn(txn))),
                Ok(Err(refusal)) => (token, Err(refusal.into())),
                Err(error) => {
                    self.stop_on(error);
                    (token, Err(RequestError::Stopped))
                }
            },
            Read::Leases(token) => {
                let ids = self.machine.kv.leases().map(|(id, _)| id).collect();
                (token, Ok(Response::LeaseList(ids)))
            }
            Read::Members(token) => {
                (token, Ok(Response::Members { members: self.members(), subject: None }))
            }
            Read::Lease { asker, ask } => return self.finish_lease_read(now, asker, ask),
            Read::LeaseKeys(question, answer) => return self.answer_lease(question, answer),
        };
        let reply = reply.map(|response| (self.header(), response));
        self.reply(token, reply);
    }

    /// A question about a lease has passed the leader's barrier: it led after the question came, so the
    /// time it grants now will be respected by every later leader.
    fn finish_lease_read(&mut self, now: Instant, asker: LeaseAsker, ask: LeaseAsk) {
        if self.machine.leading.is_none() {
            // Leadership went meanwhile: the question goes to the next leader.
            if let LeaseAsker::Here(question) = asker {
                self.replica.questions.push(question);
            }
            return;
        }
        let (LeaseAsk::KeepAlive(id) | LeaseAsk::Remaining(id)) = ask;
        let granted = self.machine.kv.lease(id).map(|lease| lease.ttl_seconds);
        let answer: LeaseAnswer = granted.and_then(|granted| match ask {
            LeaseAsk::KeepAlive(_) => {
                self.machine.lease_clock.start(now, id, granted).then_some((granted, granted))
            }
            LeaseAsk::Remaining(_) => {
                self.machine.lease_clock.remaining_seconds(now, id).map(|left| (granted, left))
            }
        });
        match asker {
            LeaseAsker::Here(question) => self.answer_lease(question, answer),
            LeaseAsker::Peer { node, question } => {
                self.send_frame(node, &Frame::AnswerLease { question, answer });
            }
        }
    }

    /// The leader's answer goes to the client of this node.
    pub(crate) fn answer_lease(&mut self, question: LeaseQuestion, answer: LeaseAnswer) {
        let response = match question.ask {
            LeaseAsk::KeepAlive(_) => {
                Response::LeaseKeepAlive { ttl_seconds: answer.map_or(0, |(granted, _)| granted) }
            }
            LeaseAsk::Remaining(id) => {
                let keys = self.machine.kv.lease(id).filter(|_| question.keys && answer.is_some());
                Response::LeaseTimeToLive(LeaseTimeToLive {
                    remaining_seconds: answer.map_or(-1, |(_, left)| left),
                    granted_seconds: answer.map_or(0, |(granted, _)| granted),
                    keys: keys
                        .map(|lease| lease.keys.iter().cloned().collect())
                        .unwrap_or_default(),
                })
            }
        };
        self.reply(question.token, Ok((self.header(), response)));
    }

    /// Errors for everything whose time is over.
    pub(crate) fn answer_overdue(&mut self, now: Instant) {
        for (token, error) in self.replica.proposals.take_overdue(now) {
            self.reply(token, Err(error));
        }
        for token in self.replica.questions.take_overdue(now) {
            self.reply(token, Err(self.no_quorum()));
        }
        for read in self.replica.barrier.take_overdue(now) {
            if let Some(token) = read.token() {
                self.reply(token, Err(self.no_quorum()));
            }
        }
        for token in self.take_overdue_hashes(now) {
            self.reply(token, Err(RequestError::ReadTimedOut));
        }
        for token in self.take_overdue_ranges(now) {
            self.reply(token, Err(RequestError::ReadTimedOut));
        }
        for token in self.take_overdue_moves(now) {
            self.reply(token, Err(RequestError::TimedOut));
        }
    }

    fn no_quorum(&self) -> RequestError {
        let led =
            self.replica.view.role == Role::Leader || self.replica.view.leader != NodeId::NONE;
        if led { RequestError::ReadTimedOut } else { RequestError::NoLeader }
    }
}
