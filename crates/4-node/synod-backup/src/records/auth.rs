//! The buckets `auth`, `authUsers` and `authRoles`: users, roles and permissions as plain types.

use bytes::Bytes;
use prost::Message;

use super::{RecordError, bucket};

/// A store's authentication state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Auth {
    /// Whether clients must authenticate.
    pub enabled: bool,
    /// Incremented by each change of users or roles.
    pub revision: u64,
    /// The generation of new users. etcd ignores it.
    pub next_generation: u32,
    /// Sorted by name.
    pub users: Vec<AuthUser>,
    /// Sorted by name.
    pub roles: Vec<AuthRole>,
}

/// A record of the bucket `authUsers`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthUser {
    pub name: Bytes,
    /// Its password's hash, as bcrypt writes it; empty if it has none.
    pub password_hash: Bytes,
    /// Its roles, by name.
    pub roles: Vec<String>,
    /// The user can authenticate only with a certificate.
    pub no_password: bool,
    /// After a rotation: the original hash, and then the old one if it is still valid. etcd ignores them.
    pub earlier_hashes: Vec<String>,
    /// Which certificates are valid for it. etcd ignores it.
    pub generation: u32,
}

/// A record of the bucket `authRoles`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthRole {
    pub name: Bytes,
    /// Excludes stored permissions of an unknown type.
    pub permissions: Vec<AuthPermission>,
}

/// A role's access to a key range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthPermission {
    pub kind: PermissionKind,
    /// The first key.
    pub key: Bytes,
    /// Exclusive, with the same conventions as in a range request.
    pub range_end: Bytes,
}

/// The type of access, with etcd's numbering.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum PermissionKind {
    Read = 0,
    Write = 1,
    ReadWrite = 2,
}

#[derive(Clone, PartialEq, Message)]
struct User {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    password: Bytes,
    #[prost(string, repeated, tag = "3")]
    roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    options: Option<UserOptions>,
    #[prost(string, repeated, tag = "1000")]
    earlier_hashes: Vec<String>,
    #[prost(uint32, tag = "1001")]
    generation: u32,
}

#[derive(Clone, PartialEq, Message)]
struct UserOptions {
    #[prost(bool, tag = "1")]
    no_password: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Role {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<Permission>,
}

#[derive(Clone, PartialEq, Message)]
struct Permission {
    #[prost(enumeration = "PermissionKind", tag = "1")]
    kind: i32,
    #[prost(bytes = "bytes", tag = "2")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    range_end: Bytes,
}

impl AuthUser {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let options = Some(UserOptions { no_password: self.no_password });
        let (name, password) = (self.name.clone(), self.password_hash.clone());
        let (roles, earlier_hashes) = (self.roles.clone(), self.earlier_hashes.clone());
        User { name, password, roles, options, earlier_hashes, generation: self.generation }
            .encode_to_vec()
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, RecordError> {
        let user = User::decode(value)
            .map_err(|error| RecordError { bucket: bucket::AUTH_USERS, why: error.to_string() })?;
        Ok(AuthUser {
            name: user.name,
            password_hash: user.password,
            roles: user.roles,
            earlier_hashes: user.earlier_hashes,
            generation: user.generation,
            no_password: user.options.is_some_and(|options| options.no_password),
        })
    }
}

impl AuthRole {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let permission = |permission: &AuthPermission| Permission {
            kind: permission.kind as i32,
            key: permission.key.clone(),
            range_end: permission.range_end.clone(),
        };
        let permissions = self.permissions.iter().map(permission).collect();
        Role { name: self.name.clone(), permissions }.encode_to_vec()
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, RecordError> {
        let corrupt = |why: String| RecordError { bucket: bucket::AUTH_ROLES, why };
        let role = Role::decode(value).map_err(|error| corrupt(error.to_string()))?;
        let permission = |permission: Permission| {
            // etcd stores any number as the type, and an unknown one allows nothing.
            let kind = PermissionKind::try_from(permission.kind).ok()?;
            Some(AuthPermission { kind, key: permission.key, range_end: permission.range_end })
        };
        let permissions = role.permissions.into_iter().filter_map(permission).collect();
        Ok(AuthRole { name: role.name, permissions })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_and_roles_come_back() {
        let user = AuthUser {
            name: "ann".into(),
            password_hash: "$2a$10$abc".into(),
            roles: vec!["root".into(), "reader".into()],
            no_password: false,
            earlier_hashes: Vec::new(),
            generation: 2,
        };
        assert_eq!(AuthUser::decode(&user.encode()), Ok(user.clone()));
        let without = AuthUser { password_hash: Bytes::new(), no_password: true, ..user };
        assert_eq!(AuthUser::decode(&without.encode()), Ok(without));
        let kinds = [PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite];
        let permissions = kinds.map(|kind| AuthPermission {
            kind,
            key: "a".into(),
            range_end: Bytes::from_static(b"\0"),
        });
        let role = AuthRole { name: "reader".into(), permissions: permissions.to_vec() };
        assert_eq!(AuthRole::decode(&role.encode()), Ok(role));
        assert!(AuthRole::decode(b"\xff").is_err());
    }

    #[test]
    fn a_permission_of_an_unknown_type_is_left_out() {
        let permission = Permission { kind: 7, key: "a".into(), range_end: Bytes::new() };
        let role = Role { name: "app".into(), permissions: vec![permission] };
        assert_eq!(AuthRole::decode(&role.encode_to_vec()).unwrap().permissions, []);
    }
}
