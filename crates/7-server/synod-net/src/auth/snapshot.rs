//! A copy of this node's users and roles, on which protocols authorize requests without the event loop.
//!
//! The rules are those of the state machine (`synod_state::auth`). The node replaces the copy before it
//! acknowledges a change.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_client::embedded::Authorizer;
use synod_request::Identity;
use synod_state::auth::{
    Access, Auth, AuthQuestion, AuthRefusal, AuthRevision, Permission, ROOT, RangePermissions,
    TokenKey, User,
};
use synod_state::kv::KeyRange;
use tokio::sync::watch;

/// A copy, made anew at each change.
#[derive(Clone, Debug, Default)]
pub struct AuthSnapshot {
    pub enabled: bool,
    pub users: BTreeMap<String, User>,
    pub roles: BTreeMap<String, Vec<Permission>>,
    pub(super) revision: AuthRevision,
    pub(super) token_key: TokenKey,
    pub(super) auth: Auth,
}

impl AuthSnapshot {
    /// Of the node's state.
    pub fn of(auth: &Auth) -> Self {
        AuthSnapshot {
            enabled: auth.is_enabled(),
            users: auth.users().clone(),
            roles: auth.roles().clone(),
            revision: auth.revision(),
            token_key: auth.token_key().clone(),
            auth: auth.clone(),
        }
    }

    /// Increases with each change of users or roles.
    #[doc(hidden)]
    pub fn revision(&self) -> AuthRevision {
        self.revision
    }

    /// `None` if the user was deleted or got a new password after authenticating.
    pub fn user(&self, who: &Identity) -> Option<&User> {
        let Identity::User { name, proved_at } = who else { return None };
        let user = self.users.get(&**name).filter(|user| user.since <= *proved_at);
        user.filter(|_| !self.auth.is_of_other_generation(name, *proved_at))
    }

    /// The generation to put into a new certificate for this name.
    #[doc(hidden)]
    pub fn generation(&self, name: &str) -> u32 {
        self.auth.generation(name)
    }

    /// Whether the client is a current user, or need not be one.
    pub fn admits(&self, who: &Identity) -> bool {
        !self.enabled || self.user(who).is_some()
    }

    /// The team of a client that is logged in.
    #[doc(hidden)]
    pub fn team_of(&self, who: &Identity) -> Option<&str> {
        self.auth.team_of(who)
    }

    /// Whether the client has this access to the key.
    pub fn allows(&self, who: &Identity, access: Access, key: &str) -> bool {
        let range = || KeyRange::one(Bytes::copy_from_slice(key.as_bytes()));
        !self.enabled || (self.admits(who) && self.auth.check(who, access, &range()).is_ok())
    }

    /// The merged ranges that the client may read.
    pub fn readable(&self, who: &Identity) -> Vec<KeyRange> {
        if self.auth.check_root(who).is_ok() {
            return vec![KeyRange::prefix("")];
        }
        let roles = self.user(who).into_iter().flat_map(|user| &user.roles);
        let granted = roles.filter_map(|role| self.roles.get(role)).flatten();
        let [read, _] = RangePermissions::merged(granted).ranges();
        read
    }

    /// Whether one of the user's roles is root, or grants this access to the key.
    #[deprecated(note = "use `allows`")]
    pub fn permits(&self, user: &User, access: Access, key: &str) -> bool {
        let mut granted = user.roles.iter().filter_map(|role| self.roles.get(role)).flatten();
        user.roles.contains(ROOT)
            || granted.any(|own| {
                [access, Access::ReadWrite].contains(&own.access)
                    && own.range.contains(key.as_bytes())
            })
    }
}

/// Authorizes on the snapshot while the node is in step with its cluster. Otherwise only the node knows
/// whether its state may be used: it may still be replaying its log.
#[derive(Debug)]
pub struct SnapshotAuthorizer {
    pub users: watch::Receiver<AuthSnapshot>,
    pub is_ready: watch::Receiver<bool>,
    pub has_leader: watch::Receiver<bool>,
}

impl Authorizer for SnapshotAuthorizer {
    fn check(&self, who: &Identity, needs: &AuthQuestion) -> Option<Result<(), AuthRefusal>> {
        let is_current = *self.is_ready.borrow() && *self.has_leader.borrow();
        is_current.then(|| self.users.borrow().auth.ask(who, needs).map(drop))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_starting_or_has_no_leader_decides_itself() {
        let check = |(is_ready, has_leader)| {
            let authorizer = SnapshotAuthorizer {
                users: watch::channel(AuthSnapshot::default()).1,
                is_ready: watch::channel(is_ready).1,
                has_leader: watch::channel(has_leader).1,
            };
            authorizer.check(&Identity::Nobody, &AuthQuestion::IsRoot)
        };
        assert_eq!(
            [(true, true), (false, true), (true, false)].map(check),
            [Some(Ok(())), None, None]
        );
    }
}
