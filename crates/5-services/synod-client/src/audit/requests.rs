//! Audits the requests that a node gets on behalf of clients.

use bytes::Bytes;
use synod_request::auth::{AuthCommand, AuthQuestion, AuthRefusal, Permission};
use synod_request::kv::follow::FollowCommand;
use synod_request::kv::{Command, KeyRange, TxnOp, TxnRequest};
use synod_request::{Reply, Request, RequestError, Response};

use super::{Change, Outcome, denied};

/// What is kept of a request until its reply. For a data request, that is a reference to one key.
pub(crate) struct Pending {
    action: &'static str,
    object: Bytes,
    change: Option<Box<Change>>,
}

impl Pending {
    /// `None` for a question about rights, because its caller may only be filtering a list.
    pub fn of(request: &Request) -> Option<Pending> {
        let (action, key) = match request {
            Request::AskAuth(AuthQuestion::IsRoot | AuthQuestion::IsPermitted(_)) => return None,
            Request::Write(Command::Put(put)) => ("put", Some(&put.key)),
            Request::Write(Command::DeleteRange(delete)) => ("delete", Some(&delete.range.key)),
            Request::Write(Command::Txn(txn)) | Request::ReadTxn { request: txn, .. } => {
                ("txn", first_key(txn))
            }
            Request::Range { request, .. } | Request::RangeInParts { request, .. } => {
                ("get", Some(&request.range.key))
            }
            Request::Write(Command::LeaseGrant { .. } | Command::LeaseRevoke { .. })
            | Request::LeaseKeepAlive { .. }
            | Request::LeaseTimeToLive { .. }
            | Request::LeaseList => ("lease", None),
            Request::AskAuth(_) => ("read users", None),
            _ => ("read status", None),
        };
        Some(match describe_change(request) {
            None => Pending { action, object: key.cloned().unwrap_or_default(), change: None },
            Some((action, object)) => {
                let change = Some(Box::new(Change::begin(action, object.as_bytes())));
                Pending { action, object: object.into(), change }
            }
        })
    }

    pub fn finish(self, reply: &Reply) {
        use AuthRefusal::{OldRevision, PermissionDenied, UserEmpty};
        use synod_request::kv::CommandResult::Txn;
        match (reply, self.change) {
            (
                Err(RequestError::Forbidden(why @ (PermissionDenied | UserEmpty | OldRevision))),
                change,
            ) => {
                denied(self.action, &self.object, &why.to_string());
                if let Some(change) = change {
                    change.discard();
                }
            }
            (_, None) => {}
            (Ok((_, Response::Write(Txn(result)))), Some(change)) if !result.succeeded => {
                change.finish(Outcome::Ok, &"the comparison was false");
            }
            (Ok(_), Some(change)) => change.succeed(),
            (Err(error), Some(change)) => change.finish(error.happened().into(), error),
        }
    }
}

fn first_key(txn: &TxnRequest) -> Option<&Bytes> {
    match txn.success.first().or(txn.failure.first()) {
        Some(TxnOp::Put(put)) => Some(&put.key),
        Some(TxnOp::Range(read)) => Some(&read.range.key),
        Some(TxnOp::DeleteRange(delete)) => Some(&delete.range.key),
        Some(TxnOp::Txn(_)) | None => txn.compare.first().map(|compare| &compare.range.key),
    }
}

/// An action and its object.
type Description = (&'static str, String);

fn describe_change(request: &Request) -> Option<Description> {
    Some(match request {
        Request::Write(Command::Put(put)) => return put_setting(&put.key),
        Request::Write(Command::DeleteRange(delete)) => return deleted_setting(&delete.range),
        Request::Write(Command::Txn(txn)) => return changed_setting(txn),
        Request::Write(Command::Compact { revision, .. }) => ("compact", revision.0.to_string()),
        Request::ChangeAuth(command) => describe_auth(command),
        Request::DisarmQuota => ("disarm alarm", String::new()),
        Request::MemberAdd { peer_urls, .. } => ("add member", peer_urls.join(",")),
        Request::MemberRemove { id } => ("remove member", id.to_string()),
        Request::MemberUpdate { id, peer_urls } => ("update member", format!("{id} {peer_urls:?}")),
        Request::MemberPromote { id } => ("promote member", id.to_string()),
        Request::MoveLeader { to } => ("move leader", to.to_string()),
        Request::SetConsensus(protocol) => ("set consensus", protocol.name().into()),
        Request::FinishUpgrade => ("finish upgrade", String::new()),
        Request::Follow(command) => match &**command {
            FollowCommand::Begin { source, .. } => ("follow etcd", format!("{source:x}")),
            FollowCommand::Finish { revision, .. } => ("finish etcd move", revision.to_string()),
            FollowCommand::Status | FollowCommand::Apply { .. } => return None,
        },
        _ => return None,
    })
}

fn describe_auth(command: &AuthCommand) -> Description {
    use AuthCommand as C;
    match command {
        C::Enable { .. } => ("enable auth", String::new()),
        C::Disable => ("disable auth", String::new()),
        C::UserAdd { name, .. } => ("create user", name.clone()),
        C::UserDelete { name } | C::UserDeleteWithCertificates { name } => {
            ("delete user", name.clone())
        }
        C::UserChangePassword { name, .. } => ("replace password", name.clone()),
        C::UserAddPassword { name, .. } => ("add password", name.clone()),
        C::UserDropOldPassword { name } => ("drop old password", name.clone()),
        C::UserGrantRole { name, role } => ("grant role", format!("{role:?} to {name:?}")),
        C::UserRevokeRole { name, role } => ("revoke role", format!("{role:?} from {name:?}")),
        C::RoleAdd { role } => ("create role", role.clone()),
        C::RoleDelete { role } => ("delete role", role.clone()),
        C::RoleGrantPermission { role, permission: Permission { access, range } } => {
            ("grant permission", format!("{access:?} on {} to {role:?}", describe_range(range)))
        }
        C::RoleRevokePermission { role, range } => {
            ("revoke permission", format!("{} from {role:?}", describe_range(range)))
        }
    }
}

fn describe_range(KeyRange { key, range_end }: &KeyRange) -> String {
    // The range of a Redis ACL record ends with password hashes.
    match range_end.is_empty() || key.starts_with(b"synod/redis-acl/") {
        true => key.escape_ascii().to_string(),
        false => format!("[{}, {})", key.escape_ascii(), range_end.escape_ascii()),
    }
}

/// The first one, in either branch.
fn changed_setting(txn: &TxnRequest) -> Option<Description> {
    txn.success.iter().chain(&txn.failure).find_map(|op| match op {
        TxnOp::Put(put) => put_setting(&put.key),
        TxnOp::DeleteRange(delete) => deleted_setting(&delete.range),
        TxnOp::Txn(inner) => changed_setting(inner),
        TxnOp::Range(_) => None,
    })
}

fn put_setting(key: &[u8]) -> Option<Description> {
    is_setting(key).then(|| ("put", key.escape_ascii().to_string()))
}

fn deleted_setting(range: &KeyRange) -> Option<Description> {
    let covers_one = || SETTINGS.iter().any(|prefix| range.contains(prefix.as_bytes()));
    (is_setting(&range.key) || covers_one()).then(|| ("delete", describe_range(range)))
}

fn is_setting(key: &[u8]) -> bool {
    key.starts_with(b"synod/") && SETTINGS.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
}

/// The prefixes of configuration that a client can change by writing keys.
const SETTINGS: [&str; 7] = [
    "synod/alerts/",
    "synod/gateway-secrets/",
    "synod/gateway/routes",
    "synod/mesh/policy/",
    "synod/sites/",
    "synod/sql/catalog/",
    "synod/tables/",
];
