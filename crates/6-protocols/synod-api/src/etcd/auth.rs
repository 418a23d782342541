//! Conversions for the Auth service: users, roles and permissions.

use synod_proto::authpb::permission::Type;
use synod_proto::{authpb, etcdserverpb as pb};
use synod_request::auth::{Access, AuthAnswer, AuthRefusal, AuthRevision, Permission};
use synod_request::kv::KeyRange;
use synod_request::{Header, Reply, RequestError, Response};

use super::Rejection;
use super::error::unexpected;

/// Converts the permission in a `RoleGrantPermission` request.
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

/// Converts a reply that has no content except its header.
pub fn done(reply: Reply) -> Result<Header, Rejection> {
    match reply {
        Ok((from, Response::Auth(AuthAnswer::Yes))) => Ok(from),
        other => unexpected(other),
    }
}

/// Converts a reply that lists user or role names.
pub fn names(reply: Reply) -> Result<(Header, Vec<String>), Rejection> {
    match reply {
        Ok((from, Response::Auth(AuthAnswer::Names(names)))) => Ok((from, names)),
        other => unexpected(other),
    }
}

/// Converts a reply that lists a role's permissions.
pub fn permissions(reply: Reply) -> Result<(Header, Vec<authpb::Permission>), Rejection> {
    match reply {
        Ok((from, Response::Auth(AuthAnswer::Permissions(permissions)))) => {
            Ok((from, permissions.into_iter().map(permission_message).collect()))
        }
        other => unexpected(other),
    }
}

/// Builds the response of `Auth.AuthStatus`.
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
