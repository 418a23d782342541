//! A copy of this node's users and roles, for code that cannot query the node on every request.

use std::collections::{BTreeMap, BTreeSet};

use synod_state::auth::{Auth, AuthRevision, PasswordHash, Permission, TokenKey};

/// A copy, made anew at each change.
#[derive(Clone, Debug, Default)]
pub struct AuthSnapshot {
    pub enabled: bool,
    pub users: BTreeMap<String, User>,
    pub roles: BTreeMap<String, Vec<Permission>>,
    pub(super) revision: AuthRevision,
    pub(super) token_key: TokenKey,
}

/// One of its users.
#[derive(Clone, Debug)]
pub struct User {
    pub password: Option<PasswordHash>,
    pub roles: BTreeSet<String>,
    /// What was proved before is void.
    pub since: AuthRevision,
}

impl AuthSnapshot {
    /// Of the node's state.
    pub fn of(auth: &Auth) -> Self {
        let users = auth.users().iter().map(|(name, user)| {
            let (password, roles) = (user.password.clone(), user.roles.clone());
            (name.clone(), User { password, roles, since: user.since })
        });
        AuthSnapshot {
            enabled: auth.is_enabled(),
            users: users.collect(),
            roles: auth.roles().clone(),
            revision: auth.revision(),
            token_key: auth.token_key().clone(),
        }
    }
}
