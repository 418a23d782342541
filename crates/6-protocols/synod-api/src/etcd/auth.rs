//! Users and roles: requests to the node, its answers to the client.

use synod_proto::authpb::permission::Type;
use synod_proto::{authpb, etcdserverpb as pb};
use synod_request::auth::{Access, AuthAnswer, AuthRefusal, AuthRevision, Permission};
use synod_request::kv::KeyRange;
use synod_request::{Header, Reply, RequestError, Response};

use super::Rejection;
use super::error::unexpected;

/// What a role is to be granted.
pub fn permission(given: Option<authpb::Permission>) -> Result<Permission, Rejection> {
    let given = given.ok_or(RequestError::from(AuthRefusal::PermissionNotGiven))?;
    let access = match given.perm_type() {
        Type::Read => Access::Read,
        Type::Write => Access::Write,
        Type::Readwrite => Access::ReadWrite,
    };
    Ok(Permission { access, range: KeyRange { key: given.key, range_end: given.range_end } })
}

fn permission_message(Permission { access, range }: Permission) -> authpb::Permission {
    let perm_type = match access {
        Access::Read => Type::Read,
        Access::Write => Type::Write,
        Access::ReadWrite => Type::Readwrite,
    };
    let KeyRange { key, range_end } = range;
    authpb::Permission { perm_type: perm_type.into(), key, range_end }
}

/// To a change.
pub fn done(reply: Reply) -> Result<Header, Rejection> {
    match reply {
        Ok((from, Response::Auth(AuthAnswer::Yes))) => Ok(from),
        other => unexpected(other),
    }
}

/// Names of users or roles.
pub fn names(reply: Reply) -> Result<(Header, Vec<String>), Rejection> {
    match reply {
        Ok((from, Response::Auth(AuthAnswer::Names(names)))) => Ok((from, names)),
        other => unexpected(other),
    }
}

/// What a role may do.
pub fn permissions(reply: Reply) -> Result<(Header, Vec<authpb::Permission>), Rejection> {
    match reply {
        Ok((from, Response::Auth(AuthAnswer::Permissions(permissions)))) => {
            Ok((from, permissions.into_iter().map(permission_message).collect()))
        }
        other => unexpected(other),
    }
}

/// Whether clients must say who they are.
pub fn status_response(reply: Reply) -> Result<pb::AuthStatusResponse, Rejection> {
    match reply {
        Ok((from, Response::Auth(AuthAnswer::Status { enabled, revision }))) => {
            let AuthRevision(auth_revision) = revision;
            let header = super::header::header(&from);
            Ok(pb::AuthStatusResponse { header, enabled, auth_revision })
        }
        other => unexpected(other),
    }
}
