//! [`CommandRules`]: which commands a user may run, as the ACL rules `+get`, `-@dangerous` and so on.

use bytes::Bytes;

use super::categories::{self, UNSUPPORTED};
use super::{Spec, named};

/// Lines of rules, all of which must allow a command. In a line, the last rule that matches decides.
/// Without a line, all commands are allowed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommandRules(pub Bytes);

impl CommandRules {
    /// As in Redis, a client can always log in as another user.
    #[must_use]
    pub fn allow(&self, spec: &Spec) -> bool {
        let line_allows = |line: &[u8]| {
            let mut rules = line.rsplit(|byte| *byte == b' ').filter_map(<[u8]>::split_first);
            rules.find(|(_, subject)| covers(subject, spec)).is_some_and(|(sign, _)| *sign == b'+')
        };
        self.0.is_empty()
            || matches!(spec.name, "auth" | "hello" | "quit" | "reset")
            || self.0.split(|byte| *byte == b'\n').all(line_allows)
    }

    /// Whether this names a command, or a category after `@`. It must be in lower case.
    #[must_use]
    pub fn is_subject(subject: &str) -> bool {
        match subject.strip_prefix('@') {
            Some(category) => category == "all" || categories::bit(category.as_bytes()).is_some(),
            None => {
                named(subject.as_bytes()).is_some()
                    || UNSUPPORTED.split_whitespace().any(|name| name == subject)
            }
        }
    }
}

fn covers(subject: &[u8], spec: &Spec) -> bool {
    match subject {
        b"@all" => true,
        [b'@', category @ ..] => spec.is_in(category),
        _ => matches!(spec.name.as_bytes().strip_prefix(subject), Some([] | [b'|', ..])),
    }
}
