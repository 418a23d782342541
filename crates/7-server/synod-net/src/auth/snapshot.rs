//! A copy of this node's users and roles, for code that cannot query the node on every request.

use std::collections::{BTreeMap, BTreeSet};

use synod_request::Identity;
use synod_state::auth::{Access, Auth, AuthRevision, PasswordHash, Permission, ROOT, TokenKey};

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

    /// `None` if the user was deleted or got a new password after authenticating.
    pub fn user(&self, who: &Identity) -> Option<&User> {
        let Identity::User { name, proved_at } = who else { return None };
        self.users.get(&**name).filter(|user| user.since <= *proved_at)
    }

    /// Whether one of the user's roles is root, or grants this access to the key.
    pub fn permits(&self, user: &User, access: Access, key: &str) -> bool {
        let mut granted = user.roles.iter().filter_map(|role| self.roles.get(role)).flatten();
        user.roles.contains(ROOT)
            || granted.any(|own| {
                [access, Access::ReadWrite].contains(&own.access)
                    && own.range.contains(key.as_bytes())
            })
    }
}
