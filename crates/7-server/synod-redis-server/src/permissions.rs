//! Roles apply to the key-value store, so the Redis key or channel K is checked as `synod/redis/K`.

use std::sync::Arc;

use bytes::Bytes;
use synod_net::auth::AuthSnapshot;
use synod_node::Identity;
use synod_redis::Access;
use synod_resp::acl::Selector;
use synod_resp::partition::{NameRanges, Permissions};
use synod_state::auth::Access::{Read, Write};
use synod_state::auth::{Permission, ROOT, RangePermissions};
use synod_state::kv::KeyRange;

use crate::acl::{ranges, record, role_of, team};
use crate::client::DEFAULT_USER;

pub(super) const PREFIX: &[u8] = b"synod/redis/";

/// From one name on, and before another or to the end.
pub(super) type Span = (Bytes, Option<Bytes>);

/// A user's access to the shared Redis keys through another port. One who was deleted or has a new password
/// must log in again.
pub fn access(known: &AuthSnapshot, who: &Identity) -> Access {
    match known.team_of(who) {
        Some(_) => Access::Some(Permissions::default()),
        None => own_access(known, who),
    }
}

/// Like [`access`], but a member of a team gets its access to the team's keys.
pub(super) fn own_access(known: &AuthSnapshot, who: &Identity) -> Access {
    match who {
        _ if !known.enabled => Access::All,
        Identity::User { name, proved_at } if known.user(who).is_some() => {
            // A login that the Redis port would refuse gives no keys here either.
            let is_accepted = record::of(known, name).is_none_or(|own| {
                own.is_on
                    && (proved_at.is_of_certificate()
                        || own.accepts_any_password
                        || record::has_cluster_password(&own))
            });
            if is_accepted { of_user(known, name) } else { Access::Some(Permissions::default()) }
        }
        _ => Access::Unauthenticated,
    }
}

/// A client's access. As in Redis, a user's rules apply once it has logged in, even if others need no login,
/// and a client that `was_admitted` without one stays when the default user gets a password.
pub(super) fn client_access(known: &AuthSnapshot, who: &Identity, was_admitted: bool) -> Access {
    let (name, is_certified) = match who {
        Identity::User { name, proved_at } => (Some(&**name), proved_at.is_of_certificate()),
        _ => (None, false),
    };
    // A certificate may be meant only for TLS, or for other protocols.
    let has_rules =
        |name: &str| known.user(who).is_some_and(|user| user.roles.contains(&role_of(name)));
    let is_off = |name: &str| record::of(known, name).is_some_and(|own| !own.is_on);
    let access = match name.filter(|name| known.enabled || !is_certified || has_rules(name)) {
        Some(name) if known.user(who).is_some() && !(is_certified && is_off(name)) => {
            of_user(known, name)
        }
        None | Some(DEFAULT_USER) if !known.enabled && (was_admitted || needs_no_login(known)) => {
            of_user(known, DEFAULT_USER)
        }
        _ => Access::Unauthenticated,
    };
    // Batches are cheaper without permissions.
    let is_unrestricted = |own: &Permissions| match &own.selectors {
        Some(all) => own.commands.0.is_empty() && all.contains(&Selector::unrestricted()),
        None => !known.enabled && *own == merged(&granted(known, [&ROOT.to_owned()])),
    };
    if matches!(&access, Access::Some(own) if is_unrestricted(own)) { Access::All } else { access }
}

/// Whether a new connection is the default user's.
pub(super) fn needs_no_login(known: &AuthSnapshot) -> bool {
    !known.enabled
        && record::of(known, DEFAULT_USER).is_none_or(|own| own.is_on && own.accepts_any_password)
}

/// What the user may do once it has logged in. For a member of a team, that is in the team's Redis.
pub(super) fn of_user(known: &AuthSnapshot, name: &str) -> Access {
    let selectors =
        record::of(known, name).map(|own| Arc::new([vec![own.root], own.selectors].concat()));
    match known.users.get(name) {
        _ if !known.enabled && name == DEFAULT_USER && selectors.is_none() => Access::All,
        None => Access::Unauthenticated,
        Some(user) if user.roles.contains(ROOT) => Access::All,
        Some(_) if team::former(known, name).is_some() => Access::Some(Permissions::default()),
        Some(user)
            if team::of_user(known, name).is_some() && !user.roles.contains(&role_of(name)) =>
        {
            Access::All
        }
        Some(user) => {
            Access::Some(Permissions { selectors, ..merged(&granted(known, &user.roles)) })
        }
    }
}

/// What these roles were granted.
pub(super) fn granted<'a>(
    known: &AuthSnapshot,
    roles: impl IntoIterator<Item = &'a String>,
) -> Vec<Permission> {
    let of_role = |role: &String| match role.as_str() {
        ROOT => Vec::from(
            [Read, Write].map(|access| Permission { access, range: KeyRange::prefix(PREFIX) }),
        ),
        _ => known.roles.get(role).cloned().unwrap_or_default(),
    };
    roles.into_iter().flat_map(of_role).collect()
}

/// Spans that touch become one.
pub(super) fn merged(permissions: &[Permission]) -> Permissions {
    let ranges = RangePermissions::merged(permissions.iter()).ranges();
    let [read, write] = ranges.map(|all| NameRanges(all.iter().filter_map(span).collect()));
    Permissions { read, write, commands: ranges::command_rules(permissions), selectors: None }
}

/// Redis's names in this range of Synod's keys.
pub(super) fn span(KeyRange { key, range_end }: &KeyRange) -> Option<Span> {
    // `None` lies behind all names.
    let border = |key: &[u8]| match key.strip_prefix(PREFIX) {
        Some(name) => Some(Bytes::copy_from_slice(name)),
        None => (key < PREFIX).then(Bytes::new),
    };
    let from = border(key)?;
    let to = match &range_end[..] {
        [] => border(&[&key[..], &[0]].concat()),
        [0] => None,
        end => border(end),
    };
    to.as_ref().is_none_or(|to| from < *to).then_some((from, to))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_allowed_exactly_if_a_range_has_its_key() {
        let borders = [
            "",
            "\0",
            "a",
            "synod/redis",
            "synod/redis/",
            "synod/redis/a",
            "synod/redis/b",
            "synod/redis/c",
            "synod/redis0",
            "z",
        ];
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let mut border = || Bytes::from(borders[rng.usize(..borders.len())]);
            let ranges = [(); 3].map(|()| KeyRange { key: border(), range_end: border() });
            let rights = merged(&ranges.clone().map(|range| Permission { access: Read, range }));
            for name in ["", "\0", "a", "a\0", "ab", "b", "c", "d"].map(str::as_bytes) {
                let is_granted =
                    ranges.iter().any(|range| range.contains(&[PREFIX, name].concat()));
                assert_eq!(rights.read.has(name), is_granted, "{name:?} in {ranges:?}");
                assert!(!rights.write.has(name));
            }
        }
    }
}
