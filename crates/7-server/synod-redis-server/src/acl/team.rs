//! Ties the rules of a team's member to that team's Redis. Otherwise they would apply to the shared Redis
//! once the member has left the team.

use synod_net::auth::AuthSnapshot;
use synod_node::Identity;
use synod_state::auth::{Access, Permission};
use synod_state::kv::KeyRange;

use super::own_role;

/// The team whose Redis the user's login selects.
pub(crate) fn of_user<'a>(known: &'a AuthSnapshot, name: &str) -> Option<&'a str> {
    known.team_of(&Identity::User { name: name.into(), proved_at: known.revision() })
}

/// The permission that says whose Redis the other rules of its role are for.
pub(super) fn marker(team: &str) -> Permission {
    Permission { access: Access::Read, range: KeyRange::one(format!("{MARKER_PREFIX}{team}")) }
}

pub(super) fn marked_by(permission: &Permission) -> Option<&str> {
    str::from_utf8(&permission.range.key).ok()?.strip_prefix(MARKER_PREFIX)
}

/// The team that the user's rules were written for, if it is not the user's team now.
pub(crate) fn former<'a>(known: &'a AuthSnapshot, name: &str) -> Option<&'a str> {
    let mut marked = own_role(known, name).iter().filter_map(marked_by);
    marked.find(|team| of_user(known, name) != Some(team))
}

/// The word with which `ACL LIST` and `ACL GETUSER` say that a user's rules are for a team's Redis. It is no
/// valid rule, so every server refuses a copy of the user, which would apply to that server's keys.
pub(super) fn label(known: &AuthSnapshot, name: &str) -> Option<String> {
    former(known, name).or_else(|| of_user(known, name)).map(|team| format!("team={team}"))
}

const MARKER_PREFIX: &str = "synod/redis-team/";
