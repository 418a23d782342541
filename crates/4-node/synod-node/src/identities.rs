//! Tracks the identity behind each request and watch stream, and authorizes them.
//!
//! A write is authorized when its entry is applied, against the users and roles that every replica has at
//! that index. A read is authorized when it is answered, after the read barrier. A permission change
//! therefore holds on every node once it is acknowledged.

use std::collections::BTreeMap;

use synod_base::{FormatVersion, Instant, Wire};
use synod_state::auth::{Access, AuthCommand, AuthRefusal, Identity};
use synod_state::kv::{Command, KeyRange};

use crate::frame::LeaseOp;
use crate::item::Item;
use crate::node::Node;
use crate::request::{Request, RequestError, RequestToken};
use crate::requests::{LeaseRequester, Read};
use crate::watch::{StreamId, WatchRequest};

/// The identities of pending requests and open streams. A missing entry means `Identity::Nobody`.
#[derive(Debug, Default)]
pub(crate) struct Identities {
    requests: BTreeMap<RequestToken, Identity>,
    streams: BTreeMap<StreamId, Identity>,
}

impl Identities {
    pub fn insert(&mut self, token: RequestToken, who: Identity) {
        if who != Identity::Nobody {
            self.requests.insert(token, who);
        }
    }

    pub fn remove(&mut self, token: RequestToken) {
        if !self.requests.is_empty() {
            self.requests.remove(&token);
        }
    }

    pub fn of(&self, token: RequestToken) -> &Identity {
        self.requests.get(&token).unwrap_or(&Identity::Nobody)
    }
}

impl Node {
    /// Submits a request on behalf of `who`. Exactly one reply with this token follows.
    pub fn on_request_by(
        &mut self,
        now: Instant,
        who: Identity,
        token: RequestToken,
        request: Request,
    ) {
        match request {
            Request::Groups { node, call } if who == Identity::Node => {
                self.on_call(now, token, node, call);
            }
            request => {
                self.identities.insert(token, who);
                self.admit_request(now, token, request);
            }
        }
    }

    /// The permission checks made when a request arrives.
    pub(crate) fn authorize_request(
        &self,
        token: RequestToken,
        request: &Request,
    ) -> Result<(), AuthRefusal> {
        let (auth, who) = (&self.state.auth, self.identities.of(token));
        match request {
            Request::Status | Request::Consensus => auth.check_known(who),
            Request::LeaseKeepAlive { id } => {
                auth.check_lease(who, *id, Access::Write, &self.state.kv)
            }
            Request::LeaseTimeToLive { .. } => auth.check_known(who),
            Request::HashKv { .. } | Request::DisarmQuota => auth.check_root(who),
            // These are authorized when they are applied or answered.
            Request::Write(_)
            | Request::Range { .. }
            | Request::RangeInParts { .. }
            | Request::ReadTxn { .. }
            | Request::LeaseList
            | Request::MemberList { .. }
            | Request::MemberAdd { .. }
            | Request::MemberRemove { .. }
            | Request::MemberUpdate { .. }
            | Request::MemberPromote { .. }
            | Request::MoveLeader { .. }
            | Request::SetConsensus(_)
            | Request::Follow(_)
            | Request::FinishUpgrade
            | Request::ChangeAuth(_)
            | Request::Groups { .. }
            | Request::AskAuth(_) => Ok(()),
            // Only a client that was authorized for the whole range has a continuation.
            Request::RangePart(_) => Ok(()),
        }
    }

    /// The permission checks made just before a read is answered.
    pub(crate) fn authorize_read(&self, read: &Read) -> Result<(), AuthRefusal> {
        let (auth, kv) = (&self.state.auth, &self.state.kv);
        if !auth.is_enabled() {
            return Ok(());
        }
        // A forwarded lease query was authorized by the node that sent it.
        let Some(token) = read.token() else { return Ok(()) };
        let who = self.identities.of(token);
        match read {
            Read::Range(_, request) | Read::RangeInParts(_, request) => {
                auth.check(who, Access::Read, &request.range)
            }
            Read::Txn(_, txn) => auth.check_txn(who, txn, kv),
            Read::Leases(_) => {
                auth.check_known(who)?;
                // A team's list is filtered instead.
                if auth.check_root(who).is_ok() || auth.team_of(who).is_some() {
                    return Ok(());
                }
                kv.leases().try_for_each(|(id, _)| auth.check_lease(who, id, Access::Read, kv))
            }
            Read::Members(_) => auth.check_known(who),
            Read::Change(_, Request::Write(_)) => auth.check_known(who),
            Read::Change(..) => auth.check_root(who),
            Read::Lease { requester: LeaseRequester::Here(query), .. }
            | Read::LeaseKeys(query, _) => match query.op {
                LeaseOp::Remaining(id) if query.keys => auth.check_lease(who, id, Access::Read, kv),
                _ => auth.check_known(who),
            },
            Read::Lease { .. } | Read::Auth(..) => Ok(()),
        }
    }

    /// Wraps a command as an item. Until users exist it omits the identity, so that members of older
    /// versions can decode it.
    pub(crate) fn item_by(&self, who: &Identity, command: Command) -> Item {
        let has_users = self.state.auth.revision().0 > 1;
        match who {
            Identity::Nobody => Item::Kv(command),
            _ if !has_users => Item::Kv(command),
            who => Item::KvBy(who.clone(), command),
        }
    }

    /// Whether a change must pass a read barrier and be authorized before it is proposed. A write carries
    /// its identity in the log, so only anonymous ones are checked early, to keep them from filling it. A
    /// membership change carries no identity.
    pub(crate) fn needs_auth_barrier(&self, token: RequestToken, request: &Request) -> bool {
        let who = self.identities.of(token);
        match request {
            Request::Write(_) => self.state.auth.is_enabled() && *who == Identity::Nobody,
            _ => *who != Identity::Node,
        }
    }

    /// Proposes a change of users or roles.
    pub(crate) fn change_auth(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        command: AuthCommand,
    ) -> Result<(), RequestError> {
        // A full disk must not keep anyone from withdrawing access.
        let is_removal = matches!(
            command,
            AuthCommand::UserDelete { .. }
                | AuthCommand::UserRevokeRole { .. }
                | AuthCommand::UserDropOldPassword { .. }
                | AuthCommand::RoleDelete { .. }
                | AuthCommand::RoleRevokePermission { .. }
        );
        if self.is_full() && !is_removal {
            return Err(RequestError::DiskFull);
        }
        if !self.state.auth.is_within_limits(&command) {
            return Err(RequestError::TooLarge);
        }
        let command = match command {
            AuthCommand::UserDelete { name } if self.format() >= FormatVersion::V6 => {
                AuthCommand::UserDeleteWithCertificates { name }
            }
            other => other,
        };
        let item = Item::Auth(self.identities.of(token).clone(), command).to_bytes();
        self.propose_item(deadline, token, item, None)
    }

    /// Tracks the stream's identity, and authorizes the creation of a watch.
    pub(crate) fn authorize_watch(
        &mut self,
        request: &mut WatchRequest,
    ) -> Result<(), AuthRefusal> {
        match request {
            WatchRequest::Identify { stream, who } => {
                self.identities.streams.insert(*stream, who.clone());
            }
            WatchRequest::Close { stream } => drop(self.identities.streams.remove(stream)),
            WatchRequest::Create { stream, spec } => {
                let who = self.identities.streams.get(stream).unwrap_or(&Identity::Nobody);
                self.raise_revision(who, &spec.range, &mut spec.start_revision);
                return self.authorize_watch_range(*stream, &spec.range);
            }
            _ => {}
        }
        Ok(())
    }

    /// Notifies the executor, and cancels the watches that are no longer permitted.
    pub(crate) fn on_auth_changed(&mut self) {
        self.state.auth_changed = true;
        if !self.state.auth.is_enabled() {
            return;
        }
        let watches: Vec<_> = self.state.hub.watches().collect();
        let refused: Vec<_> = watches
            .into_iter()
            .filter_map(|(stream, id, range)| {
                let refusal = self.authorize_watch_range(stream, range).err()?;
                Some((stream, id, refusal))
            })
            .collect();
        let header = self.header();
        for (stream, id, refusal) in refused {
            self.state.hub.end(header, (stream, id), refusal, &mut self.io.deliveries);
        }
    }

    fn authorize_watch_range(&self, stream: StreamId, range: &KeyRange) -> Result<(), AuthRefusal> {
        let who = self.identities.streams.get(&stream).unwrap_or(&Identity::Nobody);
        self.state.auth.check(who, Access::Read, range)
    }
}
