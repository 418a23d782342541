//! Users, roles and permissions (etcd's authpb) as plain types, and the identity of a request. `codec.rs`
//! has the encoding, and `synod-state` makes the authorization decisions.

mod codec;

use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

use crate::kv::KeyRange;

/// The user that cannot lose the role of the same name while authentication is enabled.
pub const ROOT: &str = "root";

/// Counts changes of users and roles, from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct AuthRevision(pub u64);

/// A login by certificate counts as proved after every real revision, so no new password ends it.
#[doc(hidden)]
impl AuthRevision {
    /// The `proved_at` of a certificate for this generation of its user. Without a generation, it is valid
    /// for any user of its name.
    #[must_use]
    pub fn of_certificate(generation: Option<u32>) -> Self {
        AuthRevision(
            generation.map_or(u64::MAX, |number| FIRST_OF_CERTIFICATES + u64::from(number)),
        )
    }

    /// Whether a certificate, and not a password, has proved the login.
    #[must_use]
    pub fn is_of_certificate(self) -> bool {
        self.0 >= FIRST_OF_CERTIFICATES
    }

    /// The generation of the user for whom the login's certificate was issued, if it names one.
    #[must_use]
    pub fn generation(self) -> Option<u32> {
        self.0.checked_sub(FIRST_OF_CERTIFICATES)?.try_into().ok()
    }
}

const FIRST_OF_CERTIFICATES: u64 = 1 << 63;

/// On whose behalf a request is made. Every protocol maps its credentials to this type.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum Identity {
    /// The node itself, or the program that holds it: may do everything.
    Node,
    /// An anonymous client. It may do everything while authentication is disabled, and otherwise nothing.
    #[default]
    Nobody,
    /// An authenticated user.
    User {
        name: Arc<str>,
        /// The auth revision at authentication. A later password change invalidates it.
        proved_at: AuthRevision,
    },
}

/// What a permission allows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// Reading and watching.
    Read,
    /// Putting and deleting.
    Write,
    ReadWrite,
}

/// A range of keys, and what is allowed there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Permission {
    pub access: Access,
    pub range: KeyRange,
}

/// A password as it is stored: bcrypt's text.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash(pub String);

impl std::fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PasswordHash(..)")
    }
}

/// The secret that tokens are signed with; the same on every node.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct TokenKey(pub Bytes);

impl std::fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TokenKey(..)")
    }
}

/// A change of users and roles, as it is replicated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthCommand {
    /// Requires clients to authenticate.
    Enable {
        /// New each time, so that earlier tokens stay invalid.
        token_key: TokenKey,
    },
    /// Everybody may do everything again.
    Disable,
    UserAdd {
        name: String,
        /// `None` for a user that authenticates only by certificate.
        password: Option<PasswordHash>,
    },
    UserDelete {
        name: String,
    },
    /// Another password. Tokens of the old one are void.
    UserChangePassword {
        name: String,
        password: PasswordHash,
    },
    UserGrantRole {
        name: String,
        role: String,
    },
    UserRevokeRole {
        name: String,
        role: String,
    },
    /// A new role, which may do nothing yet.
    RoleAdd {
        role: String,
    },
    /// Deletes a role and revokes it from all users.
    RoleDelete {
        role: String,
    },
    /// Adds a permission, or replaces the one for the same range.
    RoleGrantPermission {
        role: String,
        permission: Permission,
    },
    /// A role loses what it was granted for exactly this range.
    RoleRevokePermission {
        role: String,
        range: KeyRange,
    },
    /// Begins a rotation: the current password stays valid beside this one. Needs format 5.
    UserAddPassword {
        name: String,
        password: PasswordHash,
    },
    /// Ends a rotation, and the logins that were made with the old password. Needs format 5.
    UserDropOldPassword {
        name: String,
    },
    /// What a node proposes for `UserDelete` from format 6: a later user of this name is of another
    /// generation, for which the deleted one's certificates are not valid.
    UserDeleteWithCertificates {
        name: String,
    },
}

/// A linearizable query about users and roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthQuestion {
    /// Whether authentication is enabled.
    Status,
    /// A user's roles.
    User {
        name: String,
    },
    Users,
    /// What a role may do.
    Role {
        role: String,
    },
    Roles,
    /// What a password is checked against; only for the node itself.
    Password {
        name: String,
    },
    /// Whether the caller has the role `root`, or needs none.
    IsRoot,
    /// Whether the caller has this permission.
    IsPermitted(Permission),
}

/// The response to an [`AuthQuestion`] or an [`AuthCommand`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthAnswer {
    /// The change was applied, or the caller is permitted.
    Yes,
    Status {
        enabled: bool,
        /// The revision of users and roles.
        revision: AuthRevision,
    },
    /// Names of users or roles, sorted.
    Names(Vec<String>),
    /// What a role may do, by first key.
    Permissions(Vec<Permission>),
    /// To be checked against a password.
    Password {
        hash: PasswordHash,
        /// As of this revision.
        revision: AuthRevision,
    },
}

/// An authentication or authorization error, with etcd's message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum AuthRefusal {
    /// The client is anonymous although authentication is enabled, or a user name is empty.
    #[error("user name is empty")]
    UserEmpty,
    #[error("permission denied")]
    PermissionDenied,
    /// The credentials predate the user's password. Authenticate again.
    #[error("revision of auth store is old")]
    OldRevision,
    /// The token is unknown or expired. Authenticate again.
    #[error("invalid auth token")]
    InvalidToken,
    /// No such user, or another password.
    #[error("authentication failed, invalid user ID or password")]
    Failed,
    #[error("authentication is not enabled")]
    NotEnabled,
    /// The user `root` must exist before authentication is enabled.
    #[error("root user does not exist")]
    RootUserMissing,
    #[error("root user does not have root role")]
    RootRoleMissing,
    #[error("user name already exists")]
    UserExists,
    #[error("user name not found")]
    UserNotFound,
    #[error("role name already exists")]
    RoleExists,
    #[error("role name not found")]
    RoleNotFound,
    #[error("role name is empty")]
    RoleEmpty,
    /// The user does not have the role.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    #[error("permission not given")]
    PermissionNotGiven,
    /// The role has no permission for exactly this range.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// It would leave nobody who may change users, or the range has no keys.
    #[error("invalid auth management")]
    InvalidManagement,
    /// No client may do this until the move from etcd is finished.
    #[error("the cluster is still copying an etcd; see `synod move finish`")]
    Following,
}
