//! On whose behalf each request and each watch stream is here, and what that means for it.
//!
//! What changes the state is judged when its entry is applied, by the users and roles that every replica has
//! there; what reads it, when it is answered, behind the barrier. So a change of rights holds from its
//! acknowledgement on, whichever node is asked.

use std::collections::BTreeMap;

use synod_base::Instant;
use synod_state::auth::{Access, AuthCommand, AuthRefusal, Identity};
use synod_state::kv::{Command, KeyRange};

use crate::frame::LeaseAsk;
use crate::item::Item;
use crate::node::Node;
use crate::request::{Request, RequestError, RequestToken};
use crate::requests::{LeaseAsker, Read};
use crate::watch::{StreamId, WatchRequest};

/// Who asks. Whoever is not here is nobody.
#[derive(Debug, Default)]
pub(crate) struct Identities {
    requests: BTreeMap<RequestToken, Identity>,
    streams: BTreeMap<StreamId, Identity>,
}

impl Identities {
    /// A request has come.
    pub fn note(&mut self, token: RequestToken, who: Identity) {
        if who != Identity::Nobody {
            self.requests.insert(token, who);
        }
    }

    /// A request is answered.
    pub fn forget(&mut self, token: RequestToken) {
        if !self.requests.is_empty() {
            self.requests.remove(&token);
        }
    }

    /// Whose request it is.
    pub fn of(&self, token: RequestToken) -> &Identity {
        self.requests.get(&token).unwrap_or(&Identity::Nobody)
    }
}

impl Node {
    /// Somebody asks; exactly one reply with this token will come.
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
                self.identities.note(token, who);
                self.take(now, token, request);
            }
        }
    }

    /// What is judged before anything is done for it.
    pub(crate) fn may_ask(
        &self,
        token: RequestToken,
        request: &Request,
    ) -> Result<(), AuthRefusal> {
        let (auth, who) = (&self.machine.auth, self.identities.of(token));
        match request {
            Request::Status => auth.check_known(who),
            Request::LeaseKeepAlive { id } => {
                auth.check_lease(who, *id, Access::Write, &self.machine.kv)
            }
            Request::LeaseTimeToLive { .. } => auth.check_known(who),
            Request::HashKv { .. } | Request::DisarmQuota => auth.check_root(who),
            // They are judged when they are applied or answered.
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
            | Request::ChangeAuth(_)
            | Request::Groups { .. }
            | Request::AskAuth(_) => Ok(()),
            // Only whoever was allowed the whole has something to ask this with.
            Request::RangePart(_) => Ok(()),
        }
    }

    /// What is judged when it could be answered.
    pub(crate) fn may_read(&self, read: &Read) -> Result<(), AuthRefusal> {
        let (auth, kv) = (&self.machine.auth, &self.machine.kv);
        if !auth.is_enabled() {
            return Ok(());
        }
        // A question of another node was judged there.
        let Some(token) = read.token() else { return Ok(()) };
        let who = self.identities.of(token);
        match read {
            Read::Range(_, request) | Read::RangeInParts(_, request) => {
                auth.check(who, Access::Read, &request.range)
            }
            Read::Txn(_, txn) => auth.check_txn(who, txn, kv),
            Read::Leases(_) => {
                auth.check_known(who)?;
                if auth.check_root(who).is_ok() {
                    return Ok(());
                }
                kv.leases().try_for_each(|(id, _)| auth.check_lease(who, id, Access::Read, kv))
            }
            Read::Members(_) => auth.check_known(who),
            Read::Change(_, Request::Write(_)) => auth.check_known(who),
            Read::Change(..) => auth.check_root(who),
            Read::Lease { asker: LeaseAsker::Here(question), .. }
            | Read::LeaseKeys(question, _) => match question.ask {
                LeaseAsk::Remaining(id) if question.keys => {
                    auth.check_lease(who, id, Access::Read, kv)
                }
                _ => auth.check_known(who),
            },
            Read::Lease { .. } | Read::Auth(..) => Ok(()),
        }
    }

    /// A change of the keys as an item. Until there are users it looks as it always did, for the sake of
    /// members of older versions.
    pub(crate) fn item_by(&self, who: &Identity, command: Command) -> Item {
        let has_users = self.machine.auth.revision().0 > 1;
        match who {
            Identity::Nobody => Item::Kv(command),
            _ if !has_users => Item::Kv(command),
            who => Item::KvBy(who.clone(), command),
        }
    }

    /// Whether a change is to wait behind the barrier until it is certain that it may be made. A write says
    /// in the log whose it is: only what nobody may do is kept from filling it. A change of members does not.
    pub(crate) fn is_doubtful(&self, token: RequestToken, request: &Request) -> bool {
        let who = self.identities.of(token);
        match request {
            Request::Write(_) => self.machine.auth.is_enabled() && *who == Identity::Nobody,
            _ => *who != Identity::Node,
        }
    }

    /// A change of users and roles.
    pub(crate) fn change_auth(
        &mut self,
        deadline: Instant,
        token: RequestToken,
        command: AuthCommand,
    ) -> Result<(), RequestError> {
        if self.is_full() {
            return Err(RequestError::DiskFull);
        }
        if !self.machine.auth.is_within_limits(&command) {
            return Err(RequestError::TooLarge);
        }
        let item = Item::Auth(self.identities.of(token).clone(), command).encode();
        self.propose_item(deadline, token, item, None)
    }

    /// A stream says whose it is, or asks for a watch that it must be allowed.
    pub(crate) fn may_watch(&mut self, request: &WatchRequest) -> Result<(), AuthRefusal> {
        match request {
            WatchRequest::Identify { stream, who } => {
                self.identities.streams.insert(*stream, who.clone());
            }
            WatchRequest::Close { stream } => drop(self.identities.streams.remove(stream)),
            WatchRequest::Create { stream, spec } => {
                return self.may_watch_range(*stream, &spec.range);
            }
            _ => {}
        }
        Ok(())
    }

    /// Users or roles are others: whoever has to hears of it, and watches that are no longer allowed end.
    pub(crate) fn on_auth_changed(&mut self) {
        self.machine.auth_changed = true;
        if !self.machine.auth.is_enabled() {
            return;
        }
        let watches: Vec<_> = self.machine.hub.watches().collect();
        let refused: Vec<_> = watches
            .into_iter()
            .filter_map(|(stream, id, range)| {
                let refusal = self.may_watch_range(stream, range).err()?;
                Some((stream, id, refusal))
            })
            .collect();
        let header = self.header();
        for (stream, id, refusal) in refused {
            self.machine.hub.end(header, (stream, id), refusal, &mut self.host.deliveries);
        }
    }

    fn may_watch_range(&self, stream: StreamId, range: &KeyRange) -> Result<(), AuthRefusal> {
        let who = self.identities.streams.get(&stream).unwrap_or(&Identity::Nobody);
        self.machine.auth.check(who, Access::Read, range)
    }
}
