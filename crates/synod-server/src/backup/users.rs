//! Users and roles on their way into a snapshot and out of one.

use synod_backup::records::{self, AuthPermission, AuthRole, AuthUser, PermissionKind};
use synod_state::auth::{
    Access, Auth, AuthCommand, AuthRefusal, PasswordHash, Permission, TokenKey,
};
use synod_state::kv::KeyRange;
use synod_storage::engine::{Engine, EngineError, EngineRead, WriteBatch};

/// As etcd writes them.
pub(super) fn export(engine: &dyn EngineRead) -> Result<records::Auth, EngineError> {
    let auth = Auth::open(engine)?;
    let users = auth.users().iter().map(|(name, user)| {
        let password = user.password.as_ref().map(|hash| hash.0.clone());
        AuthUser {
            name: name.clone().into(),
            no_password: password.is_none(),
            password_hash: password.unwrap_or_default().into(),
            roles: user.roles.iter().cloned().collect(),
        }
    });
    let roles = auth.roles().iter().map(|(name, permissions)| AuthRole {
        name: name.clone().into(),
        permissions: permissions.iter().map(exported).collect(),
    });
    Ok(records::Auth {
        enabled: auth.is_enabled(),
        revision: auth.revision().0,
        users: users.collect(),
        roles: roles.collect(),
    })
}

fn exported(permission: &Permission) -> AuthPermission {
    let kind = match permission.access {
        Access::Read => PermissionKind::Read,
        Access::Write => PermissionKind::Write,
        Access::ReadWrite => PermissionKind::ReadWrite,
    };
    let KeyRange { key, range_end } = permission.range.clone();
    AuthPermission { kind, key, range_end }
}

/// Puts a snapshot's users and roles into a new store, each by the command that would make it. The key that
/// signs tokens is not in a snapshot: the first user who logs in has the cluster make one.
pub(super) fn import(from: &records::Auth, engine: &dyn Engine) -> Result<(), EngineError> {
    let mut auth = Auth::open(engine)?;
    let mut batch = WriteBatch::default();
    for command in commands(from) {
        let what = match auth.apply(&command, &mut batch) {
            // What is twice in a snapshot is there once.
            Ok(_) | Err(AuthRefusal::RoleExists | AuthRefusal::UserExists) => continue,
            Err(refusal) => refusal,
        };
        return Err(EngineError::Damaged(format!(
            "cannot restore the snapshot's users and roles: {what}"
        )));
    }
    engine.write(batch)
}

fn commands(from: &records::Auth) -> Vec<AuthCommand> {
    let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
    let mut commands = Vec::new();
    for AuthRole { name, permissions } in &from.roles {
        commands.push(AuthCommand::RoleAdd { role: text(name) });
        commands.extend(permissions.iter().map(|permission| {
            let AuthPermission { kind, key, range_end } = permission.clone();
            let access = match kind {
                PermissionKind::Read => Access::Read,
                PermissionKind::Write => Access::Write,
                PermissionKind::ReadWrite => Access::ReadWrite,
            };
            let permission = Permission { access, range: KeyRange { key, range_end } };
            AuthCommand::RoleGrantPermission { role: text(name), permission }
        }));
    }
    for AuthUser { name, password_hash, roles, no_password } in &from.users {
        let password = (!no_password).then(|| PasswordHash(text(password_hash)));
        commands.push(AuthCommand::UserAdd { name: text(name), password });
        let grant =
            |role: &String| AuthCommand::UserGrantRole { name: text(name), role: role.clone() };
        commands.extend(roles.iter().map(grant));
    }
    if from.enabled {
        commands.push(AuthCommand::Enable { token_key: TokenKey::default() });
    }
    commands
}
