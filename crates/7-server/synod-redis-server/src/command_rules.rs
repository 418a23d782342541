//! Stores a user's command rules in its role, as read permission on a key that ends with them. They are
//! thereby replicated, backed up and revoked together with its other permissions.

use synod_resp::commands::CommandRules;
use synod_state::auth::{Access, Permission};
use synod_state::kv::KeyRange;

const PREFIX: &[u8] = b"synod/redis-commands/";

/// The rules that a permission stands for.
pub(super) fn line_of(permission: &Permission) -> Option<&str> {
    let line = permission.range.key.strip_prefix(PREFIX)?;
    str::from_utf8(line).ok().filter(|line| line.starts_with(['+', '-']))
}

pub(super) fn of(permissions: &[Permission]) -> CommandRules {
    CommandRules(Vec::from_iter(permissions.iter().filter_map(line_of)).join("\n").into())
}

/// As `ACL LIST` shows them.
pub(super) fn written(permissions: &[Permission]) -> String {
    let lines = Vec::from_iter(permissions.iter().filter_map(line_of));
    if lines.is_empty() { ALL.into() } else { lines.join(" and ") }
}

/// Appends rules to those of a role. They come first in it, so that they are granted before any key.
pub(super) fn extend(role: &mut Vec<Permission>, new: &[String]) {
    let old = Vec::from_iter(role.extract_if(.., |own| line_of(own).is_some()));
    let lines = old.iter().filter_map(line_of).chain(old.is_empty().then_some(ALL));
    for line in lines {
        let mut rules = Vec::from_iter(line.split(' '));
        for rule in new {
            rules.retain(|old| !rule.ends_with("@all") && old.get(1..) != rule.get(1..));
            rules.push(rule);
        }
        let range = KeyRange::one([PREFIX, rules.join(" ").as_bytes()].concat());
        let permission = Permission { access: Access::Read, range };
        if rules != [ALL] && !role.contains(&permission) {
            role.insert(0, permission);
        }
    }
}

const ALL: &str = "+@all";
