//! Size limits of users and roles. A name is part of a storage engine key, and a user or a role is
//! one value that grows with every grant.
//!
//! [`Auth::is_within_limits`] is checked before a change is proposed. It is not checked when the
//! change is applied, because older releases apply such entries and all replicas must agree.
//! Applying rejects only what no release can replicate: names that cannot be stored
//! ([`is_storable`]), and records that outgrow a snapshot's frame ([`MAX_SENDABLE_RECORD_BYTES`]).

use synod_base::Wire;
use synod_base::limits::{MAX_PEER_FRAME_BYTES, SNAPSHOT_CHUNK_BYTES};
use synod_storage::engine::Space;

use super::{Auth, AuthCommand, record};

/// Longest name of a new user or role, in bytes. It is bbolt's limit for keys, so that etcd can
/// restore every snapshot.
pub const MAX_NAME_BYTES: usize = 32 * 1024;

/// Largest stored user or role, in bytes. A snapshot sends each of them in one frame.
pub const MAX_RECORD_BYTES: usize = 4 * 1024 * 1024;

/// Grants that are in flight together each pass the first limit, so this one is checked when they
/// are applied. It must never change.
pub(super) const MAX_SENDABLE_RECORD_BYTES: usize = 12 * 1024 * 1024;

/// Longest name that an entry of the log can add, in bytes. It must never change: older releases
/// store names up to this length, and crash on longer ones before they have written anything.
const MAX_STORABLE_NAME_BYTES: usize = 65_524;

const _: () = assert!(MAX_STORABLE_NAME_BYTES + record::NAME_OFFSET <= Space::Meta.max_key_bytes());
const _: () = assert!(MAX_SENDABLE_RECORD_BYTES + SNAPSHOT_CHUNK_BYTES <= MAX_PEER_FRAME_BYTES);

impl Auth {
    /// Whether a change may be proposed. One that adds nothing always may, so a user or role that
    /// exceeds the limits can be reduced or deleted.
    #[must_use]
    pub fn is_within_limits(&self, command: &AuthCommand) -> bool {
        match command {
            AuthCommand::UserAdd { name, .. } | AuthCommand::RoleAdd { role: name } => {
                name.len() <= MAX_NAME_BYTES
            }
            _ => self.record_fits(command, MAX_RECORD_BYTES),
        }
    }

    /// False for a grant that would make its user or role larger than this.
    pub(super) fn record_fits(&self, command: &AuthCommand, max_bytes: usize) -> bool {
        match command {
            AuthCommand::UserGrantRole { name, role } => self.user(name).is_none_or(|user| {
                user.roles.contains(role) || user.to_bytes().len() + role.len() <= max_bytes
            }),
            AuthCommand::RoleGrantPermission { role, permission } => {
                let granted = self.roles().get(role).map_or(&[][..], Vec::as_slice);
                let added = permission.range.key.len() + permission.range.range_end.len();
                granted.iter().any(|old| old.range == permission.range)
                    || granted.to_vec().to_bytes().len() + added <= max_bytes
            }
            AuthCommand::Enable { .. }
            | AuthCommand::Disable
            | AuthCommand::UserAdd { .. }
            | AuthCommand::UserDelete { .. }
            | AuthCommand::UserDeleteWithCertificates { .. }
            | AuthCommand::UserChangePassword { .. }
            | AuthCommand::UserAddPassword { .. }
            | AuthCommand::UserDropOldPassword { .. }
            | AuthCommand::UserRevokeRole { .. }
            | AuthCommand::RoleAdd { .. }
            | AuthCommand::RoleDelete { .. }
            | AuthCommand::RoleRevokePermission { .. } => true,
        }
    }
}

/// Whether the storage engine accepts the key of a user or role with this name.
pub(super) fn is_storable(name: &str) -> bool {
    name.len() <= MAX_STORABLE_NAME_BYTES
}
