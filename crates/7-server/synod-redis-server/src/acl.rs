//! The `ACL` command, on Synod's users. The keys granted to user U are those of the role `redis:U`.
//!
//! Every change is made with the caller's permissions. A command is validated as a whole and then applied
//! in steps, revoking before granting: if it is interrupted, the user has no permission that was neither
//! held before nor requested.

use synod_api::etcd::Rejection;
use synod_api::etcd::service::Credentials;
use synod_net::auth::{AuthSnapshot, User};
use synod_node::{Identity, Request, RequestError};
use synod_resp::Reply;
use synod_state::auth::{Access, AuthCommand, AuthQuestion, AuthRefusal, Permission, ROOT};

use super::args::{Answer, Args, failed, not_applied, outcome_unknown, syntax};
use super::client::DEFAULT_USER;
use super::rules::{self, CHANNELS, ONE_PASSWORD, Rules, refusal};
use super::{RedisServer, command_rules, permissions};

pub(super) async fn run(
    server: &RedisServer,
    who: &Identity,
    command: &str,
    mut args: Args<'_>,
) -> Answer {
    // Only root is answered, and linearizably: what this node knows afterwards is current.
    match server.node.request_by(who.clone(), Request::AskAuth(AuthQuestion::Users)).await {
        Ok(_) => {}
        Err(RequestError::Forbidden(_)) => {
            return Err(Reply::error(format!(
                "NOPERM this user has no permissions to run the 'acl|{command}' command"
            )));
        }
        Err(error) => return Err(not_applied(error)),
    }
    let mut known = server.users.borrow().clone();
    if !known.enabled {
        let roles = [ROOT.to_owned()].into();
        let everybody = User { password: None, roles, since: Default::default(), rotation: None };
        known.users.insert(DEFAULT_USER.to_owned(), everybody);
    }
    let known = &known;
    match command {
        "users" => Ok(Reply::array(known.users.keys().cloned())),
        "list" => Ok(Reply::array(known.users.iter().map(|(name, user)| line(known, name, user)))),
        "getuser" => {
            let name = args.text()?;
            Ok(known.users.get(name).map(|user| fields(known, name, user)).into())
        }
        "setuser" => set(server, who, known, args).await,
        "deluser" => delete(server, who, known, args).await,
        _ => Err(syntax()),
    }
}

fn is_everybody(known: &AuthSnapshot, name: &str) -> bool {
    !known.enabled && name == DEFAULT_USER
}

fn flags(known: &AuthSnapshot, name: &str) -> &'static str {
    if is_everybody(known, name) { "on nopass" } else { "on" }
}

fn line(known: &AuthSnapshot, name: &str, user: &User) -> Vec<u8> {
    let [keys, channels] = rules::written(&permissions::granted(known, &user.roles));
    let commands = command_rules::written(&permissions::granted(known, &user.roles));
    let head = format!("user {name} {}", flags(known, name));
    let mut parts = vec![head.as_bytes(), &keys, &channels, commands.as_bytes()];
    parts.retain(|part| !part.is_empty());
    parts.join(&b' ')
}

fn fields(known: &AuthSnapshot, name: &str, user: &User) -> Reply {
    let [keys, channels] = rules::written(&permissions::granted(known, &user.roles));
    Reply::fields([
        ("flags", Reply::Set(flags(known, name).split(' ').map(Reply::from).collect())),
        ("passwords", Reply::Array(Vec::new())),
        ("commands", command_rules::written(&permissions::granted(known, &user.roles)).into()),
        ("keys", keys.into()),
        ("channels", channels.into()),
        ("selectors", Reply::Array(Vec::new())),
    ])
}

async fn set(
    server: &RedisServer,
    who: &Identity,
    known: &AuthSnapshot,
    mut args: Args<'_>,
) -> Answer {
    let name = args.text()?;
    if name.is_empty() || name.contains(|sign: char| sign.is_whitespace() || sign == '\0') {
        return Err(Reply::error("ERR Usernames can't contain spaces or null characters"));
    }
    if is_everybody(known, name) {
        return Err(refusal(
            "authentication is disabled, so the default user has full access until you run \
             'etcdctl auth enable'",
        ));
    }
    let user = known.users.get(name);
    let rules = Rules::read(args.0, user.is_none())?;
    let [taking, giving] = key_steps(known, name, &rules)?;
    let password = Vec::from_iter(password_step(server, name, user, rules).await?);
    // A new password ends the asker's own authority.
    let steps = if is_caller(who, name) && user.is_some() {
        [taking, giving, password]
    } else {
        [taking, password, giving]
    };
    make(server, who, steps.concat()).await.map(|()| Reply::OK)
}

/// For a new user it is the step that adds it.
async fn password_step(
    server: &RedisServer,
    name: &str,
    user: Option<&User>,
    rules: Rules,
) -> Answer<Option<AuthCommand>> {
    let name = name.to_owned();
    let has_one = user.map(|user| user.password.is_some());
    let password = match (rules.password, has_one) {
        (None, None) => return Ok(Some(AuthCommand::UserAdd { name, password: None })),
        (None, Some(true)) if rules.resets_password => return Err(refusal(ONE_PASSWORD)),
        (None, _) => return Ok(None),
        (_, Some(false)) => {
            return Err(refusal(
                "this user was created without a password and can authenticate only with a \
                 certificate",
            ));
        }
        // Redis would keep the old one beside it, which is the same only if they are equal.
        (Some(password), Some(true)) if !rules.resets_password => {
            return match server.passwords.check(&name, &password).await {
                Ok(_) => Ok(None),
                Err(RequestError::Forbidden(_)) => Err(refusal(ONE_PASSWORD)),
                Err(error) => Err(not_applied(error)),
            };
        }
        (Some(password), _) => password,
    };
    let password = server.passwords.hash(password).await.map_err(|error| match error {
        Rejection::PasswordTooLong => refusal("the password exceeds the limit of 72 bytes"),
        _ => refusal("the password could not be hashed"),
    })?;
    Ok(Some(match user {
        Some(_) => AuthCommand::UserChangePassword { name, password },
        None => AuthCommand::UserAdd { name, password: Some(password) },
    }))
}

/// Those that take rights, and those that give.
fn key_steps(known: &AuthSnapshot, name: &str, rules: &Rules) -> Answer<[Vec<AuthCommand>; 2]> {
    let role = role_of(name);
    let roles = known.users.get(name).into_iter().flat_map(|user| &user.roles);
    let (own, others): (Vec<_>, Vec<_>) = roles.partition(|held| **held == role);
    let has_role = !own.is_empty();
    let (before, others) = (permissions::granted(known, own), permissions::granted(known, others));
    let after = wanted(&before, &others, rules)?;
    let (mut taking, mut giving) = (Vec::new(), Vec::new());
    if after.iter().any(|new| command_rules::line_of(new).is_some())
        && known.users.get(name).is_some_and(|user| user.roles.contains(ROOT))
        && !rules.commands.is_empty()
    {
        return Err(refusal("a user with the role root can run all commands"));
    } else if after.len() == before.len() && after.iter().all(|new| before.contains(new)) {
        return Ok([taking, giving]);
    }
    if is_shared(known, name) {
        return Err(refusal(&format!("the role {role} is also granted to other users")));
    }
    if !has_role {
        // What an earlier user of this name has left is not inherited.
        if known.roles.contains_key(&role) {
            giving.push(AuthCommand::RoleDelete { role: role.clone() });
        }
        giving.push(AuthCommand::RoleAdd { role: role.clone() });
        giving.push(AuthCommand::UserGrantRole { name: name.to_owned(), role: role.clone() });
    }
    // Command rules restrict, so the old ones are revoked last, when the new ones are in place.
    for new in after.iter().filter(|new| !before.contains(new)) {
        giving
            .push(AuthCommand::RoleGrantPermission { role: role.clone(), permission: new.clone() });
    }
    for old in before.iter().filter(|old| after.iter().all(|new| new.range != old.range)) {
        let steps = if command_rules::line_of(old).is_some() { &mut giving } else { &mut taking };
        steps.push(AuthCommand::RoleRevokePermission {
            role: role.clone(),
            range: old.range.clone(),
        });
    }
    Ok([taking, giving])
}

/// What the user's own role is to have, given what it has and what its other roles have.
fn wanted(before: &[Permission], others: &[Permission], rules: &Rules) -> Answer<Vec<Permission>> {
    let mut after = before.to_vec();
    if rules.resets_keys {
        if others.iter().any(|other| permissions::span(&other.range).is_some()) {
            return Err(refusal(
                "this user has key permissions from other roles; revoke them with 'etcdctl user \
                 revoke-role'",
            ));
        }
        after.retain(|old| permissions::span(&old.range).is_none());
    }
    command_rules::extend(&mut after, &rules.commands);
    for new in &rules.keys {
        match after.iter_mut().find(|old| old.range == new.range) {
            Some(old) => old.access = rules::both(old.access, new.access),
            None => after.push(new.clone()),
        }
    }
    let channels = rules.channels.iter().cloned();
    let channels =
        Vec::from_iter(channels.map(|range| Permission { access: Access::ReadWrite, range }));
    let names = |granted: &[Permission]| {
        let merged = permissions::merged(granted);
        (merged.read, merged.write)
    };
    // Keys grant their channels, so channel rules that allow more or fewer names would have no effect.
    let keys = [names(&rules.keys), names(&[&after, others].concat())];
    if channels.is_empty() || keys.contains(&names(&channels)) {
        Ok(after)
    } else {
        Err(refusal(CHANNELS))
    }
}

async fn delete(
    server: &RedisServer,
    who: &Identity,
    known: &AuthSnapshot,
    args: Args<'_>,
) -> Answer {
    let named = args.0.iter().filter_map(|word| str::from_utf8(word).ok());
    let mut names: Vec<&str> = named.filter(|name| known.users.contains_key(*name)).collect();
    // The asker goes last, and its authority with it.
    names.sort_by_key(|name| (is_caller(who, name), *name));
    names.dedup();
    let mut steps = Vec::new();
    for &name in &names {
        if is_everybody(known, name) || (known.enabled && name == ROOT) {
            return Err(Reply::error(format!("ERR The '{name}' user cannot be removed")));
        }
        let role = role_of(name);
        if known.roles.contains_key(&role) && !is_shared(known, name) {
            steps.push(AuthCommand::RoleDelete { role });
        }
        steps.push(AuthCommand::UserDelete { name: name.to_owned() });
    }
    make(server, who, steps).await.map(|()| names.len().into())
}

async fn make(server: &RedisServer, who: &Identity, steps: Vec<AuthCommand>) -> Answer<()> {
    for (done, step) in steps.into_iter().enumerate() {
        match server.node.request_by(who.clone(), Request::ChangeAuth(step)).await {
            Ok(_) => {}
            Err(RequestError::Forbidden(why))
                if done > 0 || why != AuthRefusal::PermissionDenied =>
            {
                let code = if done == 0 { "ERR" } else { "UNKNOWN partially applied:" };
                return Err(Reply::error(format!(
                    "{code} users were modified concurrently ({why})"
                )));
            }
            Err(error) if done == 0 => return Err(failed(error)),
            Err(error) => return Err(outcome_unknown(error)),
        }
    }
    Ok(())
}

pub(super) fn role_of(name: &str) -> String {
    format!("redis:{name}")
}

/// Whether somebody else was given this user's role.
fn is_shared(known: &AuthSnapshot, name: &str) -> bool {
    let role = role_of(name);
    known.users.iter().any(|(other, user)| other != name && user.roles.contains(&role))
}

fn is_caller(who: &Identity, wanted: &str) -> bool {
    matches!(who, Identity::User { name, .. } if **name == *wanted)
}
