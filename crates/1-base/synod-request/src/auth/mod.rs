//! Users, roles and what they may do: etcd's vocabulary (authpb) as plain types, and the identity that a
//! request is made under. Stored and replicated bytes are in `codec.rs`, what is allowed is decided in
//! `synod-state`.

mod codec;

use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

use crate::kv::KeyRange;

/// The user who cannot lose the role of the same name while users are asked for.
pub const ROOT: &str = "root";

/// Counts changes of users and roles, from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct AuthRevision(pub u64);

/// On whose behalf a request is made. Every protocol maps its own way of saying so on this.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum Identity {
    /// The node itself, or the program that holds it: may do everything.
    Node,
    /// A client that has not said who it is. It may do everything until users are asked for, then nothing.
    #[default]
    Nobody,
    /// A user who has proved it.
    User {
        /// The name.
        name: Arc<str>,
        /// The revision at which the proof was good. A later change of the password makes it void.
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
    /// Both.
    ReadWrite,
}

/// A range of keys, and what is allowed there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Permission {
    /// What.
    pub access: Access,
    /// Where.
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
    /// From now on clients must say who they are.
    Enable {
        /// New each time, so that no token of before is good again.
        token_key: TokenKey,
    },
    /// Everybody may do everything again.
    Disable,
    /// A new user.
    UserAdd {
        /// The name.
        name: String,
        /// `None` for one who proves it by a certificate alone.
        password: Option<PasswordHash>,
    },
    /// A user goes.
    UserDelete {
        /// Who.
        name: String,
    },
    /// Another password. Tokens of the old one are void.
    UserChangePassword {
        /// Whose.
        name: String,
        /// The new one.
        password: PasswordHash,
    },
    /// A user gets a role.
    UserGrantRole {
        /// Who.
        name: String,
        /// Which.
        role: String,
    },
    /// A user loses a role.
    UserRevokeRole {
        /// Who.
        name: String,
        /// Which.
        role: String,
    },
    /// A new role, which may do nothing yet.
    RoleAdd {
        /// Its name.
        role: String,
    },
    /// A role goes, and everybody loses it.
    RoleDelete {
        /// Which.
        role: String,
    },
    /// A role may do more, or something else with the same range.
    RoleGrantPermission {
        /// Which.
        role: String,
        /// What.
        permission: Permission,
    },
    /// A role loses what it was granted for exactly this range.
    RoleRevokePermission {
        /// Which.
        role: String,
        /// Where.
        range: KeyRange,
    },
}

/// What can be asked about users and roles; linearizable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthQuestion {
    /// Whether clients must say who they are.
    Status,
    /// A user's roles.
    User {
        /// Who.
        name: String,
    },
    /// All users.
    Users,
    /// What a role may do.
    Role {
        /// Which.
        role: String,
    },
    /// All roles.
    Roles,
    /// What a password is checked against; only for the node itself.
    Password {
        /// Whose.
        name: String,
    },
    /// Whether the asker has the role `root`, or needs none.
    IsRoot,
    /// Whether the asker may do this.
    IsPermitted(Permission),
}

/// To an [`AuthQuestion`], or to an [`AuthCommand`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthAnswer {
    /// The change is made, or the asker may.
    Yes,
    /// Whether clients must say who they are.
    Status {
        /// They must.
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
        /// It.
        hash: PasswordHash,
        /// As of this revision.
        revision: AuthRevision,
    },
}

/// Why a request is not allowed, or users and roles cannot be changed like that; in etcd's words.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum AuthRefusal {
    /// Clients must say who they are, and this one has not; or a user without a name.
    #[error("user name is empty")]
    UserEmpty,
    /// Not to this user.
    #[error("permission denied")]
    PermissionDenied,
    /// The proof is older than the user's password. Prove it again.
    #[error("revision of auth store is old")]
    OldRevision,
    /// A token that nobody here has given, or whose time is over. Prove it again.
    #[error("invalid auth token")]
    InvalidToken,
    /// No such user, or another password.
    #[error("authentication failed, invalid user ID or password")]
    Failed,
    /// Nobody needs a token.
    #[error("authentication is not enabled")]
    NotEnabled,
    /// `root` must be there before users are asked for.
    #[error("root user does not exist")]
    RootUserMissing,
    /// And have the role `root`.
    #[error("root user does not have root role")]
    RootRoleMissing,
    /// A user of that name is there.
    #[error("user name already exists")]
    UserExists,
    /// No user of that name.
    #[error("user name not found")]
    UserNotFound,
    /// A role of that name is there.
    #[error("role name already exists")]
    RoleExists,
    /// No role of that name.
    #[error("role name not found")]
    RoleNotFound,
    /// A role without a name.
    #[error("role name is empty")]
    RoleEmpty,
    /// The user does not have the role.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    /// Nothing was said of what to permit.
    #[error("permission not given")]
    PermissionNotGiven,
    /// The role has no permission for exactly this range.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// It would leave nobody who may change users, or the range has no keys.
    #[error("invalid auth management")]
    InvalidManagement,
}
