//! Rules that a role can express: names and prefixes as ranges, and command rules as read permission on a
//! key that ends with them. Every release reads this form, and `synod roles` can edit it.

use synod_resp::acl::{Pattern, Selector};
use synod_resp::commands::CommandRules;
use synod_state::auth::{Access, Permission};
use synod_state::kv::KeyRange;

use crate::permissions::{self, PREFIX, Span};

/// `None` unless a role can express the commands, keys and databases. The command rules come first.
pub(super) fn of_selector(selector: &Selector) -> Option<Vec<Permission>> {
    if selector.databases.is_some() || selector.commands.has_first_argument() {
        return None;
    }
    let lines = selector.commands.0.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    let mut all = Vec::from_iter(lines.map(|line| Permission {
        access: Access::Read,
        range: KeyRange::one([COMMANDS, line].concat()),
    }));
    for Pattern { glob, reads, writes } in &selector.keys {
        let access = match (reads, writes) {
            (true, true) => Access::ReadWrite,
            (true, false) => Access::Read,
            (false, _) => Access::Write,
        };
        all.push(Permission { access, range: range(glob)? });
    }
    Some(all)
}

/// Adds the keys of a permission, and the channels with the same names.
pub(super) fn add(selector: &mut Selector, Permission { access, range }: &Permission) {
    if let Some(span) = permissions::span(range) {
        let new = Pattern {
            glob: pattern(&span).into(),
            reads: *access != Access::Write,
            writes: *access != Access::Read,
        };
        new.clone().add_to(&mut selector.keys);
        new.add_to(&mut selector.channels);
    }
}

/// Whether a key rule stands for exactly this permission.
pub(super) fn is_pattern(permission: &Permission) -> bool {
    let same = permissions::span(&permission.range).and_then(|span| range(&pattern(&span)));
    same.as_ref() == Some(&permission.range)
}

pub(crate) fn command_rules(permissions: &[Permission]) -> CommandRules {
    CommandRules(Vec::from_iter(permissions.iter().filter_map(line_of)).join("\n").into())
}

/// The command rules that a permission stands for.
pub(super) fn line_of(permission: &Permission) -> Option<&str> {
    let line = permission.range.key.strip_prefix(COMMANDS)?;
    str::from_utf8(line).ok().filter(|line| line.starts_with(['+', '-']))
}

/// `None` unless it is an exact name, or a prefix followed by `*`.
fn range(mut pattern: &[u8]) -> Option<KeyRange> {
    let mut key = PREFIX.to_vec();
    loop {
        match pattern {
            [] => return Some(KeyRange::one(key)),
            [b'*'] => return Some(KeyRange::prefix(key)),
            [b'*' | b'?' | b'[', ..] => return None,
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => {
                key.push(*byte);
                pattern = rest;
            }
        }
    }
}

/// A span that is no pattern is shown as `[from,to)`.
fn pattern(span @ (from, to): &Span) -> Vec<u8> {
    let escaped = |byte: &u8| br"*?[\".contains(byte).then_some(b'\\').into_iter().chain([*byte]);
    let name: Vec<u8> = from.iter().flat_map(escaped).collect();
    let fits = |own: &Vec<u8>| {
        range(own).is_some_and(|own| permissions::span(&own).as_ref() == Some(span))
    };
    let found = [[&name[..], b"*"].concat(), name].into_iter().find(fits);
    found.unwrap_or_else(|| {
        [b"[", &from[..], b",", to.as_deref().unwrap_or_default(), b")"].concat()
    })
}

const COMMANDS: &[u8] = b"synod/redis-commands/";
