//! Exports users and roles to a snapshot, and imports them from one.

use std::collections::BTreeMap;

use synod_backup::records::{
    self, AuthPermission, AuthRole, AuthUser, PermissionKind, RecordError,
};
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
        let earlier = user.rotation.iter().map(|own| &own.original).chain(user.old_password());
        AuthUser {
            name: name.clone().into(),
            no_password: password.is_none(),
            password_hash: password.unwrap_or_default().into(),
            roles: user.roles.iter().cloned().collect(),
            earlier_hashes: earlier.map(|hash| hash.0.clone()).collect(),
            generation: auth.generation(name),
        }
    });
    let roles = auth.roles().iter().map(|(name, permissions)| AuthRole {
        name: name.clone().into(),
        permissions: permissions.iter().map(exported).collect(),
    });
    Ok(records::Auth {
        enabled: auth.is_enabled(),
        revision: auth.revision().0,
        next_generation: auth.next_generation(),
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
///
/// etcd stores grants that Synod rejects. They allow nothing, so they are left out with a warning.
pub(super) fn import(from: &records::Auth, engine: &dyn Engine) -> Result<(), ImportError> {
    let mut auth = Auth::open(engine)?;
    let mut batch = WriteBatch::default();
    for command in commands(from) {
        let Err(refusal) = auth.apply(&command, &mut batch) else { continue };
        match (command, refusal) {
            // What is twice in a snapshot is there once.
            (_, AuthRefusal::RoleExists | AuthRefusal::UserExists) => {}
            (
                AuthCommand::RoleGrantPermission { role, permission },
                AuthRefusal::InvalidManagement,
            ) => {
                let KeyRange { key, range_end } = permission.range;
                tracing::warn!(
                    "role {role:?}: skipped the permission for [\"{}\", \"{}\"), which covers \
                     no key",
                    key.escape_ascii(),
                    range_end.escape_ascii()
                );
            }
            (AuthCommand::UserGrantRole { name, role }, AuthRefusal::RoleNotFound) => {
                tracing::warn!("user {name:?}: skipped the role {role:?}, which does not exist");
            }
            (command, refusal) => return Err(ImportError::Record(rejected(&command, refusal))),
        }
    }
    for user in &from.users {
        auth.set_generation(&String::from_utf8_lossy(&user.name), user.generation, &mut batch);
    }
    auth.raise_next_generation(from.next_generation, &mut batch);
    Ok(engine.write(batch)?)
}

/// The original cluster may have created and deleted users after the backup. This keeps their certificates
/// from being valid for new users of the restored one. All members that restore one backup skip alike.
pub(super) fn skip_generations(engine: &dyn Engine) -> Result<(), EngineError> {
    let (mut auth, mut batch) = (Auth::open(engine)?, WriteBatch::default());
    if auth.is_enabled() {
        let next = auth.next_generation().saturating_add(SKIPPED_GENERATIONS);
        auth.raise_next_generation(next, &mut batch);
    }
    engine.write(batch)
}

/// A generation ends with each deletion of a user.
const SKIPPED_GENERATIONS: u32 = 1 << 16;

/// Why users and roles were not imported.
#[derive(Debug, thiserror::Error)]
pub(super) enum ImportError {
    /// The new store failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The snapshot has a user or a role that Synod cannot store.
    #[error(transparent)]
    Record(RecordError),
}

fn rejected(command: &AuthCommand, refusal: AuthRefusal) -> RecordError {
    let (bucket, what) = match command {
        AuthCommand::RoleAdd { role } | AuthCommand::RoleGrantPermission { role, .. } => {
            ("authRoles", format!("restore role {role:?}"))
        }
        AuthCommand::UserAdd { name, .. } | AuthCommand::UserGrantRole { name, .. } => {
            ("authUsers", format!("restore user {name:?}"))
        }
        _ => ("auth", "enable authentication".to_owned()),
    };
    let why = format!("cannot {what}: {refusal}; use --without-auth to restore only the keys");
    RecordError { bucket, why }
}

pub(super) fn commands(from: &records::Auth) -> Vec<AuthCommand> {
    let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
    let mut commands = Vec::new();
    for AuthRole { name, permissions } in &from.roles {
        commands.push(AuthCommand::RoleAdd { role: text(name) });
        // A role in etcd can list one range twice and then has both kinds of access, whereas a
        // second grant replaces the first.
        let mut granted = BTreeMap::new();
        commands.extend(permissions.iter().map(|permission| {
            let AuthPermission { kind, key, range_end } = permission.clone();
            let access = match kind {
                PermissionKind::Read => Access::Read,
                PermissionKind::Write => Access::Write,
                PermissionKind::ReadWrite => Access::ReadWrite,
            };
            let merged = granted.entry((key.clone(), range_end.clone())).or_insert(access);
            if *merged != access {
                *merged = Access::ReadWrite;
            }
            let permission = Permission { access: *merged, range: KeyRange { key, range_end } };
            AuthCommand::RoleGrantPermission { role: text(name), permission }
        }));
    }
    for AuthUser { name, password_hash, roles, no_password, earlier_hashes, .. } in &from.users {
        let mut hashes =
            earlier_hashes.iter().cloned().chain([text(password_hash)]).map(PasswordHash);
        let password = hashes.next().filter(|_| !no_password);
        commands.push(AuthCommand::UserAdd { name: text(name), password });
        for (index, password) in hashes.enumerate() {
            commands.push(AuthCommand::UserAddPassword { name: text(name), password });
            if index == 0 {
                commands.push(AuthCommand::UserDropOldPassword { name: text(name) });
            }
        }
        let grant =
            |role: &String| AuthCommand::UserGrantRole { name: text(name), role: role.clone() };
        commands.extend(roles.iter().map(grant));
    }
    if from.enabled {
        commands.push(AuthCommand::Enable { token_key: TokenKey::default() });
    }
    commands
}

#[cfg(test)]
mod tests {
    use synod_storage::engine::MemoryEngine;

    use super::*;

    fn permission(kind: PermissionKind, key: &'static str, end: &'static str) -> AuthPermission {
        AuthPermission { kind, key: key.into(), range_end: end.into() }
    }

    fn snapshot(permissions: Vec<AuthPermission>, roles: &[&str]) -> records::Auth {
        let user = AuthUser {
            name: "ann".into(),
            password_hash: "hash".into(),
            earlier_hashes: Vec::new(),
            generation: 0,
            roles: roles.iter().map(|&role| role.to_owned()).collect(),
            no_password: false,
        };
        let role = AuthRole { name: "app".into(), permissions };
        records::Auth { users: vec![user], roles: vec![role], ..records::Auth::default() }
    }

    #[test]
    fn a_rotation_is_restored_at_each_stage() {
        for earlier in [&["first"][..], &["first", "first"], &["first", "old"]] {
            let (mut saved, engine) = (snapshot(Vec::new(), &[]), MemoryEngine::new());
            saved.users[0].earlier_hashes = earlier.iter().map(|&hash| hash.to_owned()).collect();
            import(&saved, &engine).unwrap();
            assert_eq!(export(&engine).unwrap().users, saved.users);
        }
    }

    #[test]
    fn generations_are_restored() {
        for generation in [0, 2] {
            let (mut saved, engine) = (snapshot(Vec::new(), &[]), MemoryEngine::new());
            (saved.users[0].generation, saved.next_generation) = (generation, 5);
            import(&saved, &engine).unwrap();
            let restored = export(&engine).unwrap();
            assert_eq!((restored.users, restored.next_generation), (saved.users, 5));
        }
    }

    #[test]
    fn grants_that_allow_nothing_are_left_out_and_duplicates_are_merged() {
        use PermissionKind::{Read, ReadWrite, Write};
        let permissions = vec![
            permission(Read, "", ""),
            permission(Read, "a", "a"),
            permission(Read, "a", "c"),
            permission(Write, "a", "c"),
            permission(Write, "z", "a"),
        ];
        let engine = MemoryEngine::new();
        import(&snapshot(permissions, &["app", "deleted"]), &engine).unwrap();
        let restored = export(&engine).unwrap();
        let expected = snapshot(vec![permission(ReadWrite, "a", "c")], &["app"]);
        assert_eq!((restored.users, restored.roles), (expected.users, expected.roles));
    }

    #[test]
    fn what_cannot_be_restored_is_blamed_on_the_snapshot_with_a_way_out() {
        let without_root = records::Auth { enabled: true, ..snapshot(Vec::new(), &[]) };
        let error = import(&without_root, &MemoryEngine::new()).unwrap_err().to_string();
        assert!(error.contains("enable authentication") && error.contains("--without-auth"));
    }
}
