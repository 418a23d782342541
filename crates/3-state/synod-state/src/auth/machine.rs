//! The auth state machine: loading, changing and querying users and roles.
//!
//! As in etcd, the user `root` must have the role `root` before authentication is enabled, and cannot lose
//! it while it is. A no-op change does not raise the revision.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use synod_base::Wire;
use synod_storage::engine::{EngineError, EngineRead, Space, WriteBatch};

use super::generations::Generations;
use super::limits::{MAX_SENDABLE_RECORD_BYTES, is_storable};
use super::permissions::RangePermissions;
use super::{
    Access, AuthAnswer, AuthCommand, AuthQuestion, AuthRefusal, AuthRevision, PasswordHash,
    Permission, ROOT, Rotation, TokenKey, record,
};
use crate::kv::KeyRange;

/// Users and roles.
#[derive(Clone, Debug, Default)]
pub struct Auth {
    state: State,
    users: BTreeMap<String, User>,
    /// Permissions by first key.
    roles: BTreeMap<String, Vec<Permission>>,
    /// The merged permissions of each user, rebuilt when its roles or their permissions change.
    pub(super) range_permissions: BTreeMap<String, RangePermissions>,
    pub(super) generations: Generations,
}

/// The cluster-wide authentication state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct State {
    /// Whether clients must authenticate.
    pub enabled: bool,
    /// Raised by each change.
    pub revision: AuthRevision,
    /// Signs tokens; empty while nobody needs one.
    pub token_key: TokenKey,
}

/// A user's credentials and roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct User {
    /// `None` if the user authenticates only by certificate.
    pub password: Option<PasswordHash>,
    pub roles: BTreeSet<String>,
    /// The revision that created the user or set its password. Earlier authentications are invalid.
    pub since: AuthRevision,
    /// `None` unless the password has been rotated since it was last replaced.
    pub rotation: Option<Rotation>,
}

impl Auth {
    /// Reads what an engine holds; an empty one has no users.
    pub fn open(engine: &dyn EngineRead) -> Result<Self, EngineError> {
        let state =
            State { enabled: false, revision: AuthRevision(1), token_key: TokenKey::default() };
        let mut auth = Auth { state, ..Auth::default() };
        let mut damage = None;
        let end = [record::PREFIX, &[0xff]].concat();
        engine.scan(Space::Meta, record::PREFIX, Some(&end), &mut |key, value| {
            match record::decode(key, value) {
                Ok(record::Record::State(state)) => auth.state = state,
                Ok(record::Record::User(name, user)) => drop(auth.users.insert(name, user)),
                Ok(record::Record::Role(name, role)) => drop(auth.roles.insert(name, role)),
                Ok(record::Record::Generation(name, generation)) => {
                    auth.generations.of_users.insert(name, generation);
                }
                Ok(record::Record::NextGeneration(next)) => auth.generations.next = next,
                Err(error) => {
                    damage = Some(error);
                    return ControlFlow::Break(());
                }
            }
            ControlFlow::Continue(())
        })?;
        match damage {
            Some(error) => Err(error),
            None => {
                let everybody: Vec<String> = auth.users.keys().cloned().collect();
                everybody.iter().for_each(|name| auth.merge_permissions(name));
                Ok(auth)
            }
        }
    }

    /// Whether clients must authenticate.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.state.enabled
    }

    /// Raised by each change of users and roles.
    #[must_use]
    pub fn revision(&self) -> AuthRevision {
        self.state.revision
    }

    /// What tokens are signed with.
    #[must_use]
    pub fn token_key(&self) -> &TokenKey {
        &self.state.token_key
    }

    /// All users, by name.
    #[must_use]
    pub fn users(&self) -> &BTreeMap<String, User> {
        &self.users
    }

    /// All roles, by name, and what they may do.
    #[must_use]
    pub fn roles(&self) -> &BTreeMap<String, Vec<Permission>> {
        &self.roles
    }

    /// Looks up a user by name.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// Applies a committed change; its records go to `batch`. A refused one changes nothing.
    pub fn apply(
        &mut self,
        command: &AuthCommand,
        batch: &mut WriteBatch,
    ) -> Result<AuthAnswer, AuthRefusal> {
        if !self.record_fits(command, MAX_SENDABLE_RECORD_BYTES) {
            return Err(AuthRefusal::InvalidManagement);
        }
        let revision = AuthRevision(self.state.revision.0 + 1);
        let is_change = match command {
            AuthCommand::Enable { token_key } => self.enable(token_key)?,
            AuthCommand::Disable => {
                std::mem::take(&mut self.state.enabled) && {
                    self.state.token_key = TokenKey::default();
                    true
                }
            }
            AuthCommand::UserAdd { name, password } => {
                self.add_user(name, password.clone(), revision)?;
                self.set_generation(name, self.next_generation(), batch);
                true
            }
            AuthCommand::UserDelete { name } => self.delete_user(name, batch)?,
            AuthCommand::UserDeleteWithCertificates { name } => {
                self.delete_user(name, batch)?;
                self.raise_next_generation(self.next_generation().saturating_add(1), batch);
                true
            }
            AuthCommand::UserChangePassword { name, password } => {
                let user = self.users.get_mut(name).ok_or(AuthRefusal::UserNotFound)?;
                // A certificate-only user has no password to change.
                if user.password.is_some() {
                    user.password = Some(password.clone());
                }
                user.rotation = None;
                user.since = revision;
                true
            }
            AuthCommand::UserAddPassword { name, password } => {
                let user = self.users.get_mut(name).ok_or(AuthRefusal::UserNotFound)?;
                user.add_password(password.clone(), revision)?;
                true
            }
            AuthCommand::UserDropOldPassword { name } => {
                self.users.get_mut(name).ok_or(AuthRefusal::UserNotFound)?.drop_old_password()
            }
            AuthCommand::UserGrantRole { name, role } => self.grant_role(name, role)?,
            AuthCommand::UserRevokeRole { name, role } => self.revoke_role(name, role)?,
            AuthCommand::RoleAdd { role } => self.add_role(role)?,
            AuthCommand::RoleDelete { role } => self.delete_role(role, batch)?,
            AuthCommand::RoleGrantPermission { role, permission } => {
                self.grant_permission(role, permission)?
            }
            AuthCommand::RoleRevokePermission { role, range } => {
                let permissions = self.roles.get_mut(role).ok_or(AuthRefusal::RoleNotFound)?;
                let before = permissions.len();
                permissions.retain(|permission| permission.range != *range);
                if permissions.len() == before {
                    return Err(AuthRefusal::PermissionNotGranted);
                }
                true
            }
        };
        if is_change {
            self.state.revision = revision;
            self.merge_permissions_after(command);
            self.save(command, batch);
        }
        Ok(AuthAnswer::Yes)
    }

    /// Creates users and roles in place of those with the same names: all of them, or none.
    pub(crate) fn replace(
        &mut self,
        commands: &[AuthCommand],
        batch: &mut WriteBatch,
    ) -> Result<(), AuthRefusal> {
        let (mut next, mut changes) = (self.clone(), WriteBatch::default());
        for command in commands {
            match command {
                AuthCommand::UserAdd { name, .. } => drop(next.users.remove(name)),
                AuthCommand::RoleAdd { role } => drop(next.roles.remove(role)),
                AuthCommand::Enable { .. } | AuthCommand::Disable => {
                    return Err(AuthRefusal::InvalidManagement);
                }
                _ => {}
            }
            next.apply(command, &mut changes)?;
            // A user who is replaced keeps its certificates, as with a new password.
            if let AuthCommand::UserAdd { name, .. } = command {
                next.set_generation(name, self.generation(name), &mut changes);
            }
        }
        if next.is_enabled() && !next.user(ROOT).is_some_and(|root| root.roles.contains(ROOT)) {
            return Err(AuthRefusal::RootRoleMissing);
        }
        *self = next;
        batch.ops.append(&mut changes.ops);
        Ok(())
    }

    /// Answers the queries that do not depend on the caller.
    pub fn answer(&self, question: &AuthQuestion) -> Result<AuthAnswer, AuthRefusal> {
        Ok(match question {
            AuthQuestion::Status => {
                let State { enabled, revision, .. } = self.state;
                AuthAnswer::Status { enabled, revision }
            }
            AuthQuestion::User { name } => {
                let user = self.users.get(name).ok_or(AuthRefusal::UserNotFound)?;
                AuthAnswer::Names(user.roles.iter().cloned().collect())
            }
            AuthQuestion::Users => AuthAnswer::Names(self.users.keys().cloned().collect()),
            AuthQuestion::Role { role } => {
                let permissions = self.roles.get(role).ok_or(AuthRefusal::RoleNotFound)?;
                AuthAnswer::Permissions(match role == ROOT {
                    // It may do everything, whatever it was granted.
                    true => vec![Permission {
                        access: Access::ReadWrite,
                        range: KeyRange { key: "".into(), range_end: "\0".into() },
                    }],
                    false => permissions.clone(),
                })
            }
            AuthQuestion::Roles => AuthAnswer::Names(self.roles.keys().cloned().collect()),
            AuthQuestion::Password { name } => {
                if !self.state.enabled {
                    return Err(AuthRefusal::NotEnabled);
                }
                let password = self.users.get(name).and_then(|user| user.password.clone());
                let hash = password.ok_or(AuthRefusal::Failed)?;
                AuthAnswer::Password { hash, revision: self.state.revision }
            }
            AuthQuestion::IsRoot | AuthQuestion::IsPermitted(_) => AuthAnswer::Yes,
        })
    }

    fn enable(&mut self, token_key: &TokenKey) -> Result<bool, AuthRefusal> {
        if self.state.enabled {
            // A restored cluster has its users and no key yet.
            let is_first = self.state.token_key.0.is_empty() && !token_key.0.is_empty();
            if is_first {
                self.state.token_key = token_key.clone();
            }
            return Ok(is_first);
        }
        let root = self.users.get(ROOT).ok_or(AuthRefusal::RootUserMissing)?;
        if !root.roles.contains(ROOT) {
            return Err(AuthRefusal::RootRoleMissing);
        }
        self.state.enabled = true;
        self.state.token_key = token_key.clone();
        Ok(true)
    }

    fn add_user(
        &mut self,
        name: &str,
        password: Option<PasswordHash>,
        since: AuthRevision,
    ) -> Result<bool, AuthRefusal> {
        if name.is_empty() {
            return Err(AuthRefusal::UserEmpty);
        }
        if !is_storable(name) {
            return Err(AuthRefusal::InvalidManagement);
        }
        if self.users.contains_key(name) {
            return Err(AuthRefusal::UserExists);
        }
        let user = User { password, roles: BTreeSet::new(), since, rotation: None };
        self.users.insert(name.to_owned(), user);
        Ok(true)
    }

    fn delete_user(&mut self, name: &str, batch: &mut WriteBatch) -> Result<bool, AuthRefusal> {
        if self.state.enabled && name == ROOT {
            return Err(AuthRefusal::InvalidManagement);
        }
        self.users.remove(name).ok_or(AuthRefusal::UserNotFound)?;
        self.set_generation(name, 0, batch);
        Ok(true)
    }

    fn grant_role(&mut self, name: &str, role: &str) -> Result<bool, AuthRefusal> {
        let user = self.users.get_mut(name).ok_or(AuthRefusal::UserNotFound)?;
        // The role `root` need not be added before.
        if role != ROOT && !self.roles.contains_key(role) {
            return Err(AuthRefusal::RoleNotFound);
        }
        Ok(user.roles.insert(role.to_owned()))
    }

    fn revoke_role(&mut self, name: &str, role: &str) -> Result<bool, AuthRefusal> {
        if self.state.enabled && name == ROOT && role == ROOT {
            return Err(AuthRefusal::InvalidManagement);
        }
        let user = self.users.get_mut(name).ok_or(AuthRefusal::UserNotFound)?;
        if !user.roles.remove(role) {
            return Err(AuthRefusal::RoleNotGranted);
        }
        Ok(true)
    }

    fn add_role(&mut self, role: &str) -> Result<bool, AuthRefusal> {
        if role.is_empty() {
            return Err(AuthRefusal::RoleEmpty);
        }
        if !is_storable(role) {
            return Err(AuthRefusal::InvalidManagement);
        }
        if self.roles.contains_key(role) {
            return Err(AuthRefusal::RoleExists);
        }
        self.roles.insert(role.to_owned(), Vec::new());
        Ok(true)
    }

    fn delete_role(&mut self, role: &str, batch: &mut WriteBatch) -> Result<bool, AuthRefusal> {
        if self.state.enabled && role == ROOT {
            return Err(AuthRefusal::InvalidManagement);
        }
        self.roles.remove(role).ok_or(AuthRefusal::RoleNotFound)?;
        let mut had_it = Vec::new();
        for (name, user) in &mut self.users {
            if user.roles.remove(role) {
                batch.put(Space::Meta, record::user_key(name), user.to_bytes());
                had_it.push(name.clone());
            }
        }
        had_it.iter().for_each(|name| self.merge_permissions(name));
        Ok(true)
    }

    fn grant_permission(
        &mut self,
        role: &str,
        permission: &Permission,
    ) -> Result<bool, AuthRefusal> {
        let KeyRange { key, range_end } = &permission.range;
        let has_keys = range_end.is_empty() || range_end[..] == [0] || key < range_end;
        if key.is_empty() || !has_keys {
            return Err(AuthRefusal::InvalidManagement);
        }
        let permissions = self.roles.get_mut(role).ok_or(AuthRefusal::RoleNotFound)?;
        match permissions.iter_mut().find(|granted| granted.range == permission.range) {
            Some(granted) => granted.access = permission.access,
            None => {
                let at = permissions.partition_point(|granted| granted.range.key <= *key);
                permissions.insert(at, permission.clone());
            }
        }
        Ok(true)
    }

    /// Rebuilds the permissions of the affected users. `delete_role` handles the holders of a deleted role.
    fn merge_permissions_after(&mut self, command: &AuthCommand) {
        match command {
            AuthCommand::UserAdd { name, .. }
            | AuthCommand::UserDelete { name }
            | AuthCommand::UserDeleteWithCertificates { name }
            | AuthCommand::UserGrantRole { name, .. }
            | AuthCommand::UserRevokeRole { name, .. } => self.merge_permissions(name),
            AuthCommand::RoleAdd { role }
            | AuthCommand::RoleGrantPermission { role, .. }
            | AuthCommand::RoleRevokePermission { role, .. } => {
                let has_it = |(_, user): &(&String, &User)| user.roles.contains(role);
                let identity = self.users.iter().filter(has_it).map(|(name, _)| name.clone());
                let identity: Vec<String> = identity.collect();
                identity.iter().for_each(|name| self.merge_permissions(name));
            }
            AuthCommand::RoleDelete { .. }
            | AuthCommand::UserChangePassword { .. }
            | AuthCommand::UserAddPassword { .. }
            | AuthCommand::UserDropOldPassword { .. }
            | AuthCommand::Enable { .. }
            | AuthCommand::Disable => {}
        }
    }

    fn merge_permissions(&mut self, name: &str) {
        let Some(user) = self.users.get(name) else {
            self.range_permissions.remove(name);
            return;
        };
        let roles = user.roles.iter().filter_map(|role| self.roles.get(role));
        self.range_permissions.insert(name.to_owned(), RangePermissions::merged(roles.flatten()));
    }

    /// The records that a change has touched; of a deleted role's users `delete_role` takes care.
    fn save(&self, command: &AuthCommand, batch: &mut WriteBatch) {
        let (key, value) = record::state(&self.state);
        batch.put(Space::Meta, key, value);
        match command {
            AuthCommand::Enable { .. } | AuthCommand::Disable => {}
            AuthCommand::UserAdd { name, .. }
            | AuthCommand::UserDelete { name }
            | AuthCommand::UserDeleteWithCertificates { name }
            | AuthCommand::UserChangePassword { name, .. }
            | AuthCommand::UserAddPassword { name, .. }
            | AuthCommand::UserDropOldPassword { name }
            | AuthCommand::UserGrantRole { name, .. }
            | AuthCommand::UserRevokeRole { name, .. } => match self.users.get(name) {
                Some(user) => batch.put(Space::Meta, record::user_key(name), user.to_bytes()),
                None => batch.delete(Space::Meta, record::user_key(name)),
            },
            AuthCommand::RoleAdd { role }
            | AuthCommand::RoleDelete { role }
            | AuthCommand::RoleGrantPermission { role, .. }
            | AuthCommand::RoleRevokePermission { role, .. } => match self.roles.get(role) {
                Some(granted) => {
                    batch.put(Space::Meta, record::role_key(role), granted.to_bytes());
                }
                None => batch.delete(Space::Meta, record::role_key(role)),
            },
        }
    }
}

#[cfg(test)]
mod tests;
