//! The `ACL` command, on Synod's users. The rules of user U are stored in the role `redis:U`.
//!
//! Every change is made with the caller's permissions. A command is validated as a whole and then applied
//! in steps: if it is interrupted, the user has no rule that was neither held before nor requested.

pub(crate) mod ranges;
pub(crate) mod record;
mod set_user;
pub(crate) mod team;

use std::collections::BTreeSet;

use synod_api::etcd::service::Credentials;
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_node::{Identity, Request, RequestError};
use synod_resp::acl::{Selector, User};
use synod_resp::{Reply, commands};
use synod_state::auth::{AuthCommand, AuthQuestion, AuthRefusal, Permission, ROOT};

use super::args::{Answer, Args, failed, not_applied, outcome_unknown, syntax};
use super::client::DEFAULT_USER;
use super::{RedisServer, permissions};
use record::CLUSTER_PASSWORD;
use set_user::SetUser;

pub(super) async fn run(
    server: &RedisServer,
    who: &Identity,
    db: u32,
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
    let known = server.users.borrow().clone();
    let known = &known;
    let mut names = BTreeSet::from_iter(known.users.keys().cloned());
    names.extend((!known.enabled).then(|| DEFAULT_USER.to_owned()));
    match command {
        "users" => Ok(Reply::array(names)),
        "list" => Ok(Reply::array(names.iter().filter_map(|name| line(known, name)))),
        "getuser" => Ok(fields(known, args.text()?).into()),
        "setuser" => SetUser { server, who, known, name: args.text()?, rules: args.0 }.run().await,
        "deluser" => delete(server, who, known, args).await,
        "dryrun" => dry_run(known, db, args),
        // Users are always durable, and the connection's node has the log.
        "save" | "log" => Ok(Reply::OK),
        "load" => Err(Reply::error(
            "ERR This instance is not configured to use an ACL file; see 'synod import redis --users'",
        )),
        _ => Err(syntax()),
    }
}

/// `ACL GENPASS`.
pub(super) fn generate_password(passwords: &Passwords, mut args: Args<'_>) -> Answer {
    let bits: i64 = if args.0.is_empty() { 256 } else { args.number()? };
    if !(1..=4096).contains(&bits) || !args.0.is_empty() {
        return Err(Reply::error(
            "ERR ACL GENPASS argument must be the number of bits, from 1 to 4096",
        ));
    }
    let (mut digits, length) = (String::new(), (bits as usize).div_ceil(4));
    while digits.len() < length {
        let random = passwords
            .new_token_key()
            .map_err(|_| Reply::error("ERR the system has no random numbers"))?;
        digits += &Passwords::sha256(&random.0);
    }
    Ok(Reply::bulk(&digits[..length]))
}

/// Whether this is the user of the clients that do not log in.
fn is_everybody(known: &AuthSnapshot, name: &str) -> bool {
    !known.enabled && name == DEFAULT_USER
}

/// The user's record, if it has one, together with these permissions of its roles.
fn load(known: &AuthSnapshot, name: &str, granted: &[Permission]) -> Option<User> {
    let mut user = User { is_on: true, ..User::default() };
    if let Some(record) = record::of(known, name) {
        user = record;
    } else if is_everybody(known, name) {
        return Some(User { accepts_any_password: true, root: Selector::unrestricted(), ..user });
    } else {
        user.hashes
            .extend(known.users.get(name)?.password.as_ref().map(|_| CLUSTER_PASSWORD.to_owned()));
        user.root.commands = ranges::command_rules(granted);
    }
    granted.iter().for_each(|own| ranges::add(&mut user.root, own));
    Some(user)
}

/// Redis has no notation for the bcrypt hash of a cluster password.
fn shown(known: &AuthSnapshot, name: &str) -> Option<User> {
    let roles = known.users.get(name).into_iter().flat_map(|user| &user.roles);
    let mut user = load(known, name, &permissions::granted(known, roles))?;
    user.hashes.retain(|hash| hash != CLUSTER_PASSWORD);
    if team::of_user(known, name).is_some() && own_role(known, name).is_empty() {
        user.root = Selector::unrestricted();
    }
    Some(user)
}

fn line(known: &AuthSnapshot, name: &str) -> Option<Vec<u8>> {
    let mut parts = vec![shown(known, name)?.line(name)];
    parts.extend(team::label(known, name).map(String::into_bytes));
    Some(parts.join(&b' '))
}

fn fields(known: &AuthSnapshot, name: &str) -> Option<Reply> {
    let user = shown(known, name)?;
    let flags = user.flags().into_iter().map(Reply::from);
    let flags = flags.chain(team::label(known, name).map(Reply::from));
    let of =
        |selector: &Selector| selector.fields().map(|(name, rules)| (name, Reply::from(rules)));
    let mut all = vec![("flags", Reply::Set(flags.collect()))];
    all.push(("passwords", Reply::array(user.hashes)));
    all.extend(of(&user.root));
    all.push(("selectors", Reply::array(user.selectors.iter().map(|own| Reply::fields(of(own))))));
    Some(Reply::fields(all))
}

fn dry_run(known: &AuthSnapshot, db: u32, mut args: Args<'_>) -> Answer {
    let (name, words) = (args.text()?, args.0);
    let missing = |what: &str, name: &[u8]| {
        Reply::error(format!("ERR {what} '{}' not found", commands::printable(name)))
    };
    shown(known, name).ok_or_else(|| missing("User", name.as_bytes()))?;
    commands::named(&words[0]).ok_or_else(|| missing("Command", &words[0]))?;
    let spec = commands::find(words)?;
    let denial = permissions::of_user(known, name)
        .permissions()
        .and_then(|own| own.check(db, spec, words).err());
    Ok(denial.map_or(Reply::OK, |denial| denial.explain(name).into()))
}

async fn delete(
    server: &RedisServer,
    who: &Identity,
    known: &AuthSnapshot,
    args: Args<'_>,
) -> Answer {
    let named = args.0.iter().filter_map(|word| str::from_utf8(word).ok());
    let mut names: Vec<&str> =
        named.filter(|name| known.users.contains_key(*name) || is_everybody(known, name)).collect();
    // The asker goes last, and its authority with it.
    names.sort_by_key(|name| (is_caller(who, name), *name));
    names.dedup();
    let mut steps = Vec::new();
    for &name in &names {
        if is_everybody(known, name) || (known.enabled && name == ROOT) {
            return Err(Reply::error(format!("ERR The '{name}' user cannot be removed")));
        }
        let role = role_of(name);
        steps.push(AuthCommand::UserDelete { name: name.to_owned() });
        if known.roles.contains_key(&role) && !is_shared(known, name) {
            // The role restricts its user, so it goes last, unless that user must delete it.
            steps.insert(
                steps.len() - usize::from(is_caller(who, name)),
                AuthCommand::RoleDelete { role },
            );
        }
    }
    make(server, who, steps).await.map(|()| names.len().into())
}

async fn make(server: &RedisServer, who: &Identity, steps: Vec<AuthCommand>) -> Answer<()> {
    for (done, step) in steps.into_iter().enumerate() {
        match server.node.request_by(who.clone(), Request::ChangeAuth(step)).await {
            // A concurrent command may have revoked the same permission.
            Ok(_) | Err(RequestError::Forbidden(AuthRefusal::PermissionNotGranted)) => {}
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

/// The permissions of the role `redis:U`, if the user has it.
fn own_role<'a>(known: &'a AuthSnapshot, name: &str) -> &'a [Permission] {
    let role = known.users.get(name).and_then(|user| user.roles.get(&role_of(name)));
    role.and_then(|role| known.roles.get(role)).map_or(&[][..], Vec::as_slice)
}

/// Whether somebody else was given this user's role.
fn is_shared(known: &AuthSnapshot, name: &str) -> bool {
    let role = role_of(name);
    known.users.iter().any(|(other, user)| other != name && user.roles.contains(&role))
}

fn is_caller(who: &Identity, wanted: &str) -> bool {
    matches!(who, Identity::User { name, .. } if **name == *wanted)
}
