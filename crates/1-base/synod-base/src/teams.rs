//! The names that a team has. A team owns every object whose name starts with its own and `--`.
//!
//! A team's name has no hyphen, so no team's prefix starts with another's.

mod kinds;

pub use kinds::{KINDS, Kind, Storage, owner_of_key};

/// Followed by a team's name: its record in the catalog. Older versions skip these keys.
pub const RECORD_PREFIX: &str = "synod/tables/.team/";

/// Followed by a team's prefix: the key that tells the workers of jobs about the team.
pub const JOB_SHARE_PREFIX: &str = "synod/jobs/team/";

/// Ends a team's name in the names of its objects.
pub const SEPARATOR: &str = "--";

/// Followed by a team's name: the role of its members.
pub const ROLE_PREFIX: &str = "team:";

/// Followed by a team's name: the key on which its role has a permission. That tells the role from one
/// which only has a similar name.
pub const MEMBER_KEY_PREFIX: &str = "synod/teams/";

/// Followed by a team's name: the table with its Redis keys.
pub const REDIS_TABLE_PREFIX: &str = "redis:";

/// What [`is_valid_name`] accepts, for error messages.
pub const NAME_RULE: &str = "3 to 32 characters from a-z and 0-9, and start with a letter";

/// Whether a team can have this name. It fits into the name of an S3 bucket and into a DNS label.
#[must_use]
pub fn is_valid_name(name: &str) -> bool {
    (3..=32).contains(&name.len())
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}

/// The start of the names of a team's objects.
#[must_use]
pub fn prefix(team: &str) -> String {
    format!("{team}{SEPARATOR}")
}

/// The role of a team's members.
#[must_use]
pub fn role(team: &str) -> String {
    format!("{ROLE_PREFIX}{team}")
}

/// The key that a team's members may read.
#[must_use]
pub fn member_key(team: &str) -> String {
    format!("{MEMBER_KEY_PREFIX}{team}")
}

/// The table with a team's Redis keys.
#[must_use]
pub fn redis_table(team: &str) -> String {
    format!("{REDIS_TABLE_PREFIX}{team}")
}

/// The team that owns an object with this name, if such a team exists.
#[must_use]
pub fn owner(name: &[u8]) -> Option<&str> {
    let (team, rest) = name.split_at(name.iter().take(33).position(|byte| *byte == b'-')?);
    let team = std::str::from_utf8(team).ok()?;
    (rest.starts_with(SEPARATOR.as_bytes()) && is_valid_name(team)).then_some(team)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_an_owner_only_after_a_valid_name_and_two_hyphens() {
        for name in ["shop--", "shop--orders", "shop---a", "shop--a--b"] {
            assert_eq!(owner(name.as_bytes()), Some("shop"), "{name}");
        }
        for name in ["shop", "shop-a", "shop-a--b", "ab--c", "Shop--a", "1up--a", "--a", "a/b--c"] {
            assert_eq!(owner(name.as_bytes()), None, "{name}");
        }
        let longest = "a".repeat(32);
        assert_eq!(owner(prefix(&longest).as_bytes()), Some(longest.as_str()));
        assert_eq!(owner(format!("a{longest}--").as_bytes()), None);
    }
}
