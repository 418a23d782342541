//! `ACL SETUSER`. A user is stored as ranges while they can express it, and as a record from then on.

use bytes::Bytes;
use synod_api::etcd::service::Credentials;
use synod_base::FormatVersion;
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_node::Identity;
use synod_resp::Reply;
use synod_resp::acl::{Selector, User};
use synod_state::auth::{AuthCommand, PasswordHash, Permission, ROOT};

use super::record::{self, CLUSTER_PASSWORD};
use super::{is_caller, is_everybody, is_shared, load, make, own_role, ranges, role_of, team};
use crate::args::{Answer, not_applied};
use crate::client::DEFAULT_USER;
use crate::{RedisServer, permissions};

pub(super) struct SetUser<'a> {
    pub server: &'a RedisServer,
    pub who: &'a Identity,
    pub known: &'a AuthSnapshot,
    pub name: &'a str,
    pub rules: &'a [Bytes],
}

impl SetUser<'_> {
    pub async fn run(&self) -> Answer {
        let SetUser { server, who, known, name, .. } = *self;
        if name.is_empty() || name.contains(|sign: char| sign.is_whitespace() || sign == '\0') {
            return Err(Reply::error("ERR Usernames can't contain spaces or null characters"));
        } else if self.rules.iter().map(Bytes::len).sum::<usize>() > MAX_RULE_BYTES {
            return Err(too_long());
        }
        if let Some(former) = team::former(known, name)
            && !self.rules.first().is_some_and(|rule| rule.eq_ignore_ascii_case(b"reset"))
        {
            let why =
                format!("this user's rules are for the Redis of team {former}; begin with 'reset'");
            return Err(refusal(&why));
        }
        let role = own_role(known, name);
        let mut editable = role.to_vec();
        editable.retain(|own| ranges::is_pattern(own) || ranges::line_of(own).is_some());
        let mut old = load(known, name, &editable).unwrap_or_default();
        // A member without rules has all of its team's keys. It keeps them unless the rules name some.
        let has_pattern = |rule: &Bytes| rule.contains(&b'~') || rule.contains(&b'&');
        if team::of_user(known, name).is_some()
            && role.is_empty()
            && !self.rules.iter().any(has_pattern)
        {
            old.root = Selector::unrestricted();
        }
        let mut new = self.apply(old.clone()).await?;
        let password = self.take_cluster_password(&mut new).await?;
        let mut wanted = match self.as_ranges(&new) {
            Some(ranges) => ranges,
            None => vec![self.as_record(&new, password.as_ref()).await?],
        };
        self.check(&old, &new)?;
        // The marker is granted before the rules that it confines.
        wanted.splice(..0, team::of_user(known, name).map(team::marker));
        let record = wanted.last().filter(|own| record::version(own).is_some());
        let [taking, giving, cleanup] = self.role_steps(&wanted, record.is_some())?;
        let login = match (known.users.contains_key(name), password) {
            (false, password) => vec![AuthCommand::UserAdd { name: name.into(), password }],
            (true, Some(password)) => {
                vec![AuthCommand::UserChangePassword { name: name.into(), password }]
            }
            (true, None) => Vec::new(),
        };
        // A new password ends the caller's own authority.
        let steps = match is_caller(who, name) && known.users.contains_key(name) {
            true => [taking, giving, cleanup, login],
            false => [taking, login, giving, cleanup],
        };
        make(server, who, steps.concat()).await?;
        if record::current(own_role(&server.users.borrow(), name)) != record {
            return Err(Reply::error("UNKNOWN the user was modified concurrently"));
        }
        Ok(Reply::OK)
    }

    async fn apply(&self, mut user: User) -> Answer<User> {
        // Only a comparison tells whether `>password` or `<password` means the cluster's.
        let mut same: Vec<&[u8]> = Vec::new();
        if record::has_cluster_password(&user) && !self.has(&["reset", "resetpass", "nopass"]) {
            for rule in self.rules {
                if let [b'>' | b'<', password @ ..] = &rule[..]
                    && let Some(text) = for_cluster(password)
                    && self.server.passwords.matches(self.name, text).await.map_err(not_applied)?
                {
                    same.push(password);
                }
            }
        }
        if !self.has_record() && self.has(&["resetkeys"]) {
            user.root.channels.clear();
        }
        let hash = |password: &[u8]| match same.contains(&password) {
            true => CLUSTER_PASSWORD.to_owned(),
            false => Passwords::sha256(password),
        };
        user.apply(self.rules, &hash).map_err(|why| Reply::error(format!("ERR {why}")))?;
        Ok(user)
    }

    /// A password in clear is for all protocols if it replaces such a one, or if its user is new and needs no
    /// record.
    async fn take_cluster_password(&self, new: &mut User) -> Answer<Option<PasswordHash>> {
        let last = self.rules.iter().rev().find_map(|rule| for_cluster(rule.strip_prefix(b">")?));
        let Some(password) = last else { return Ok(None) };
        let (sha256, mut changed) = (Passwords::sha256(password.as_bytes()), new.clone());
        let Some(at) = new.hashes.iter().position(|own| *own == sha256) else { return Ok(None) };
        changed.hashes[at] = CLUSTER_PASSWORD.to_owned();
        let is_wanted = match self.known.users.get(self.name) {
            Some(user) => user.password.is_some() && self.has(&["reset", "resetpass"]),
            None => self.as_ranges(&changed).is_some(),
        };
        if !is_wanted {
            return Ok(None);
        }
        *new = changed;
        let hash = self.server.passwords.hash(password.to_owned()).await;
        hash.map(Some).map_err(|_| refusal("the password could not be hashed"))
    }

    /// `None` if the user needs a record.
    fn as_ranges(&self, user: &User) -> Option<Vec<Permission>> {
        let has_password =
            self.known.users.get(self.name).is_some_and(|own| own.password.is_some());
        let fits_password =
            user.hashes == [CLUSTER_PASSWORD] || (user.hashes.is_empty() && !has_password);
        // A range also grants the channels with its names.
        let (keys, channels) = (&user.root.keys, &user.root.channels);
        let is_channel = |rule: &Bytes| {
            rule.starts_with(b"&") || (rule.starts_with(b"%") && !rule.contains(&b'~'))
        };
        let names_channels = self.has(&["allchannels"]) || self.rules.iter().any(is_channel);
        let are_equal =
            keys.len() == channels.len() && keys.iter().all(|key| channels.contains(key));
        let fits = !self.has_record()
            && user.is_on
            && !user.accepts_any_password
            && fits_password
            && user.selectors.is_empty()
            && !self.has(&["resetchannels"])
            && (are_equal || !names_channels);
        ranges::of_selector(&user.root).filter(|_| fits)
    }

    async fn as_record(
        &self,
        user: &User,
        new_password: Option<&PasswordHash>,
    ) -> Answer<Permission> {
        let finished = self.server.tables.require_format(FormatVersion::V5, "this ACL rule").await;
        finished.map_err(|error| refusal(&error.to_string()))?;
        let password =
            new_password.or_else(|| self.known.users.get(self.name)?.original_password());
        let record = record::next(own_role(self.known, self.name), user, password);
        if record.range.range_end.len() > MAX_RULE_BYTES { Err(too_long()) } else { Ok(record) }
    }

    /// Refuses rules that would have no effect, or would undo `synod auth enable`.
    fn check(&self, old: &User, new: &User) -> Answer<()> {
        let (role, user) = (role_of(self.name), self.known.users.get(self.name));
        let others = user.iter().flat_map(|user| &user.roles).filter(|own| **own != role);
        let has_other_keys = permissions::granted(self.known, others)
            .iter()
            .any(|own| permissions::span(&own.range).is_some());
        let is_for_redis = |own: &Permission| own.range.key.starts_with(b"synod/redis");
        let has_other_rights = user.is_some_and(|user| user.roles.iter().any(|own| *own != role))
            || !own_role(self.known, self.name).iter().all(is_for_redis);
        let drops_password =
            record::has_cluster_password(old) && !record::has_cluster_password(new);
        let is_root = user.is_some_and(|user| user.roles.contains(ROOT));
        let restricts = (new.root.commands != old.root.commands && !new.root.commands.0.is_empty())
            || (new.root.databases != old.root.databases && new.root.databases.is_some());
        Err(refusal(if has_other_keys && self.has(&["reset", "resetkeys", "resetchannels"]) {
            "this user has key permissions from other roles; revoke those roles first"
        } else if drops_password && has_other_rights {
            "other protocols use this user's password; replace it with 'resetpass >password'"
        } else if is_root && new.accepts_any_password {
            "a user with the role root needs a password"
        } else if is_root && restricts {
            "a user with the role root can run all commands in all databases"
        } else if is_root && !self.has_record() && self.as_ranges(new).is_none() {
            "change a user with the role root with 'synod users'"
        } else if self.known.enabled
            && self.name == DEFAULT_USER
            && new.is_on
            && new.accepts_any_password
        {
            "authentication is enabled, so the default user needs a password"
        } else {
            return Ok(());
        }))
    }

    /// What is revoked first, what is granted, and what is revoked last.
    fn role_steps(&self, wanted: &[Permission], is_record: bool) -> Answer<[Vec<AuthCommand>; 3]> {
        let (role, before) = (role_of(self.name), own_role(self.known, self.name));
        let (mut taking, mut giving, mut cleanup) = (Vec::new(), Vec::new(), Vec::new());
        let mut markers = Vec::new();
        let resets_keys = self.has(&["reset", "resetkeys"]);
        for old in before.iter().filter(|old| wanted.iter().all(|new| new.range != old.range)) {
            let revoke =
                AuthCommand::RoleRevokePermission { role: role.clone(), range: old.range.clone() };
            if team::marked_by(old).is_some() {
                markers.push(revoke);
            } else if ranges::line_of(old).is_some() || record::version(old).is_some() {
                // These restrict, so they stay until the new ones are in place.
                cleanup.push(revoke);
            } else if resets_keys && permissions::span(&old.range).is_some() && !is_record {
                taking.push(revoke);
            } else if ranges::is_pattern(old)
                || (resets_keys && permissions::span(&old.range).is_some())
            {
                cleanup.insert(0, revoke);
            }
        }
        // A marker confines the old rules until the last of them is gone.
        cleanup.append(&mut markers);
        let added = Vec::from_iter(wanted.iter().filter(|new| !before.contains(new)).cloned());
        let has_role =
            self.known.users.get(self.name).is_some_and(|user| user.roles.contains(&role));
        if !has_role && !added.is_empty() {
            // What an earlier user of this name has left is not inherited.
            if self.known.roles.contains_key(&role) {
                giving.push(AuthCommand::RoleDelete { role: role.clone() });
            }
            giving.push(AuthCommand::RoleAdd { role: role.clone() });
            giving.push(AuthCommand::UserGrantRole { name: self.name.into(), role: role.clone() });
        }
        for permission in added {
            giving.push(AuthCommand::RoleGrantPermission { role: role.clone(), permission });
        }
        let steps = [taking, giving, cleanup];
        if is_shared(self.known, self.name) && !steps.iter().all(Vec::is_empty) {
            return Err(refusal(&format!("the role {role} is also granted to other users")));
        }
        Ok(steps)
    }

    /// The rules for clients that do not log in are never ranges. Nor are those for a team's Redis, because a
    /// range also grants keys of the key-value store.
    fn has_record(&self) -> bool {
        is_everybody(self.known, self.name)
            || team::of_user(self.known, self.name).is_some()
            || record::current(own_role(self.known, self.name)).is_some()
    }

    fn has(&self, keywords: &[&str]) -> bool {
        self.rules
            .iter()
            .any(|rule| keywords.iter().any(|own| rule.eq_ignore_ascii_case(own.as_bytes())))
    }
}

/// `None` unless the other protocols accept such a password.
fn for_cluster(password: &[u8]) -> Option<&str> {
    str::from_utf8(password)
        .ok()
        .filter(|text| (1..=MAX_CLUSTER_PASSWORD_BYTES).contains(&text.len()))
}

fn refusal(why: &str) -> Reply {
    Reply::error(format!("ERR Error in ACL SETUSER: {why}"))
}

fn too_long() -> Reply {
    refusal(&format!("the rules exceed the limit of {MAX_RULE_BYTES} bytes"))
}

const MAX_CLUSTER_PASSWORD_BYTES: usize = 72;
/// A user's rules are sent to the partition with each batch.
const MAX_RULE_BYTES: usize = 64 * 1024;
