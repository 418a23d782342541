//! The record of a user whose rules a role cannot express. Since format 5.
//!
//! It is one permission of the role `redis:U`, and is thereby replicated and backed up with the user. The
//! range starts with a version, and its end has the encoded rules. A role keeps permissions with equal starts
//! in the order of their grants, so one grant replaces the record, and the first of concurrent ones wins.

use synod_base::Wire;
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_resp::acl::User;
use synod_state::auth::{Access, PasswordHash, Permission};
use synod_state::kv::KeyRange;

use super::own_role;

/// Among a record's hashes, it stands for the password that the user has for all protocols.
pub(crate) const CLUSTER_PASSWORD: &str = "cluster";

/// A record that cannot be decoded allows nothing. Replacing the cluster password ends all other passwords.
pub(crate) fn of(known: &AuthSnapshot, name: &str) -> Option<User> {
    let KeyRange { key, range_end } = &current(own_role(known, name))?.range;
    let encoded = range_end.slice(key.len().min(range_end.len())..);
    let (mut user, bound_to) = <(User, String)>::from_bytes(encoded).unwrap_or_default();
    if bound_to != fingerprint(known.users.get(name)?.original_password()) {
        (user.accepts_any_password, user.hashes) = (false, vec![CLUSTER_PASSWORD.to_owned()]);
    }
    Some(user)
}

pub(crate) fn has_cluster_password(user: &User) -> bool {
    user.hashes.iter().any(|hash| hash == CLUSTER_PASSWORD)
}

pub(super) fn current(role: &[Permission]) -> Option<&Permission> {
    let latest = role.iter().filter_map(version).max()?;
    role.iter().find(|own| version(own) == Some(latest))
}

/// The permission that replaces the role's record, for a user with this cluster password.
pub(super) fn next(
    role: &[Permission],
    user: &User,
    password: Option<&PasswordHash>,
) -> Permission {
    let version = current(role).and_then(version).unwrap_or(0).saturating_add(1);
    let key = format!("{PREFIX}{version}");
    let encoded = (user.clone(), fingerprint(password)).to_bytes();
    let range_end = [key.as_bytes(), &encoded[..]].concat().into();
    Permission { access: Access::Read, range: KeyRange { key: key.into(), range_end } }
}

pub(super) fn version(permission: &Permission) -> Option<u64> {
    str::from_utf8(permission.range.key.strip_prefix(PREFIX.as_bytes())?).ok()?.parse().ok()
}

fn fingerprint(password: Option<&PasswordHash>) -> String {
    password.map(|hash| Passwords::sha256(hash.0.as_bytes())).unwrap_or_default()
}

const PREFIX: &str = "synod/redis-acl/";
