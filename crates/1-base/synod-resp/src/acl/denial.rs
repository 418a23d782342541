//! [`Denial`]: why a user may not run a command, and the texts for that.

use crate::Reply;

/// A refused command.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Denial {
    pub reason: Reason,
    /// How many keys or channels before this one were allowed. Of several denials, the greatest is reported.
    pub position: usize,
    /// The name of the command, key, channel or database.
    pub object: String,
}

/// What a user lacks, in the order of the checks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Reason {
    Auth,
    Database,
    Command,
    Key,
    Channel,
}

impl Reason {
    /// As in `ACL LOG`.
    #[must_use]
    pub fn name(self) -> &'static str {
        ["auth", "database", "command", "key", "channel"][self as usize]
    }
}

impl Denial {
    /// The reply of `ACL DRYRUN`.
    #[must_use]
    pub fn explain(&self, user: &str) -> String {
        match self.reason {
            Reason::Database => {
                format!("User {user} has no permissions to access database {}", self.object)
            }
            Reason::Command => {
                format!("User {user} has no permissions to run the '{}' command", self.object)
            }
            other => format!(
                "User {user} has no permissions to access the '{}' {}",
                self.object,
                other.name()
            ),
        }
    }

    /// The reply to the command.
    #[must_use]
    pub fn reply(&self, user: &str) -> Reply {
        Reply::error(match self.reason {
            Reason::Command => format!("NOPERM {}", self.explain(user)),
            Reason::Database => "NOPERM No permissions to access database".to_owned(),
            other => format!("NOPERM No permissions to access a {}", other.name()),
        })
    }

    /// The error of a partition, which does not know the user's name.
    #[must_use]
    pub fn in_partition(&self, is_script: bool) -> String {
        let context = if is_script { "ACL failure in script: " } else { "" };
        let verb = if self.reason == Reason::Command { "run" } else { "access" };
        format!("NOPERM {context}No permissions to {verb} {} '{}'", self.reason.name(), self.object)
    }

    /// The reverse of [`Denial::in_partition`], from an encoded reply.
    #[must_use]
    pub fn from_reply(reply: &[u8]) -> Option<Denial> {
        let text = String::from_utf8_lossy(reply.strip_prefix(b"-NOPERM ")?);
        let (head, rest) = text.lines().next()?.split_once(" '")?;
        let (object, _) = rest.rsplit_once('\'')?;
        let all = [Reason::Database, Reason::Command, Reason::Key, Reason::Channel];
        let reason = all.into_iter().find(|own| head.ends_with(own.name()))?;
        Some(Denial { reason, position: 0, object: crate::commands::printable(object.as_bytes()) })
    }
}
