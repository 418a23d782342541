//! Checks commands, keys and channels against [`Permissions`].
//!
//! Unlike in Valkey, a user without a database also gets none of its keyspace events, and cannot run a
//! command that would lead to it, such as `SYNC`, `FUNCTION LOAD` or `ACL SETUSER`.

use bytes::Bytes;

use super::needs::{self, Need, Reach};
use super::{Denial, Pattern, Reason, Selector};
use crate::commands::{INVALIDATE_CHANNEL, SWITCH_MASTER_CHANNEL, Spec, printable};
use crate::limits::DATABASES;
use crate::partition::{NameRanges, Permissions, Topic};
use crate::{glob, number};

impl Permissions {
    /// Whether the command may run while `db` is selected. It must have the arity of `spec`.
    pub fn check(&self, db: u32, spec: &Spec, words: &[Bytes]) -> Result<(), Denial> {
        let mut greatest = None;
        for grant in self.grants() {
            let Err(denial) = grant.check(db, spec, words) else { return Ok(()) };
            greatest = greatest.max(Some(denial));
        }
        Err(greatest.expect("there is always a first grant"))
    }

    /// Whether the user has this access to a key, with whichever command.
    #[must_use]
    pub fn has_key(&self, db: u32, name: &[u8], need: Need) -> bool {
        self.grants().any(|own| own.has_database(db) && own.has_name(own.keys(), name, need))
    }

    /// Whether it has this access to any key.
    #[must_use]
    pub fn has_some_key(&self, need: Need) -> bool {
        self.grants().any(|own| own.has(own.keys(), need, |_| true, |ranges| !ranges.0.is_empty()))
    }

    /// Whether it has this access to all keys with a prefix, in all databases.
    #[must_use]
    pub fn has_prefix(&self, prefix: &[u8], need: Need) -> bool {
        self.grants().any(|own| own.has_all_databases() && own.has_prefix(prefix, need))
    }

    /// Whether it may run this command in `db`, and read `key` with it.
    #[must_use]
    pub fn may_read_with(&self, db: u32, spec: &Spec, key: Option<&[u8]>) -> bool {
        self.grants().any(|own| {
            own.has_database(db)
                && own.has_command(spec, None)
                && key.is_none_or(|key| own.has_name(own.keys(), key, Need::Read))
        })
    }

    /// Whether `SORT` may have patterns. Each key that they lead to is checked, too.
    #[must_use]
    pub fn may_look_up(&self, db: u32, spec: &Spec) -> bool {
        self.selectors.is_none()
            || self.grants().any(|own| {
                own.has_database(db)
                    && own.has_command(spec, None)
                    && own.has_prefix(b"", Need::Read)
            })
    }

    /// Whether it may receive the messages of this channel.
    #[must_use]
    pub fn may_receive(&self, channel: &[u8]) -> bool {
        self.grants().any(|own| own.has_channel(channel, Need::Read))
    }

    /// Whether it may keep this subscription.
    #[must_use]
    pub fn may_subscribe(&self, topic: &Topic) -> bool {
        match topic {
            Topic::Pattern(pattern) => self.grants().any(|own| own.has_pattern(pattern)),
            _ => self.may_receive(topic.name()),
        }
    }

    fn grants(&self) -> impl Iterator<Item = Grant<'_>> {
        let all = self.selectors.as_deref().map_or(&[][..], Vec::as_slice);
        let others = all.iter().skip(1).map(|own| Grant { roles: None, selector: Some(own) });
        std::iter::once(Grant { roles: Some(self), selector: all.first() }).chain(others)
    }
}

/// The first selector, if any, together with the user's roles; or a further selector.
struct Grant<'a> {
    roles: Option<&'a Permissions>,
    selector: Option<&'a Selector>,
}

impl Grant<'_> {
    fn check(&self, db: u32, spec: &Spec, words: &[Bytes]) -> Result<(), Denial> {
        let deny = |reason, position, object: &[u8]| {
            Err(Denial { reason, position, object: printable(object) })
        };
        let (reach, of_all_keys) = needs::reach(spec, self.selector.is_some());
        if self.selector.is_some_and(|own| own.databases.is_some()) {
            let has_reach = match reach {
                Reach::None => true,
                Reach::Selected => self.has_database(db),
                Reach::All => self.has_all_databases(),
            };
            let lacks = |word: &&Bytes| database(word).is_some_and(|db| !self.has_database(db));
            if let Some(named) = needs::databases(spec, words).iter().find(lacks) {
                return deny(Reason::Database, 0, named);
            } else if !has_reach {
                return deny(Reason::Database, 0, spec.name.as_bytes());
            }
        }
        if !self.has_command(spec, words.get(1))
            || !self.has_prefix(b"", of_all_keys)
            || (spec.name == "monitor" && self.selector.is_none())
        {
            return deny(Reason::Command, 0, spec.name.as_bytes());
        }
        for (position, name) in spec.keys_in(words).enumerate() {
            let need = match self.selector {
                Some(_) => needs::key_in_selector(spec, words, position),
                None => needs::key_in_role(spec, words, position),
            };
            if !self.has_name(self.keys(), name, need) {
                return deny(Reason::Key, position, name);
            }
        }
        let (channels, need) = needs::channels(spec, words);
        let lacks = |name: &Bytes| match spec.name {
            "psubscribe" => !self.has_pattern(name),
            _ => !self.has_channel(name, need),
        };
        channels
            .iter()
            .position(lacks)
            .map_or(Ok(()), |at| deny(Reason::Channel, at, &channels[at]))
    }

    fn has_command(&self, spec: &Spec, first_argument: Option<&Bytes>) -> bool {
        self.roles.is_none_or(|own| own.commands.allow(spec, first_argument))
            && self.selector.is_none_or(|own| own.commands.allow(spec, first_argument))
    }

    fn has_database(&self, db: u32) -> bool {
        self.selector.and_then(|own| own.databases.as_ref()).is_none_or(|all| all.contains(&db))
    }

    fn has_all_databases(&self) -> bool {
        (0..DATABASES).all(|db| self.has_database(db))
    }

    fn has_name(&self, patterns: &[Pattern], name: &[u8], need: Need) -> bool {
        self.has(
            patterns,
            need,
            |own| own == b"*" || glob::matches(own, name),
            |ranges| ranges.has(name),
        )
    }

    fn has_prefix(&self, prefix: &[u8], need: Need) -> bool {
        let covers = |own: &[u8]| {
            let start = literal_prefix(own);
            own[start.len()..] == *b"*" && prefix.starts_with(start)
        };
        self.has(self.keys(), need, covers, |ranges| ranges.has_prefix(prefix))
    }

    /// The channels of Sentinel and of client-side caching need no permission to subscribe.
    fn has_channel(&self, name: &[u8], need: Need) -> bool {
        let is_public =
            need == Need::Read && [SWITCH_MASTER_CHANNEL, INVALIDATE_CHANNEL].contains(&name);
        is_public
            || (self.has_name(self.channels(), name, need)
                && database_of_event(name).is_none_or(|db| self.has_database(db)))
    }

    fn has_pattern(&self, pattern: &[u8]) -> bool {
        let in_ranges = |ranges: &NameRanges| ranges.has_prefix(literal_prefix(pattern));
        self.has(self.channels(), Need::Read, |own| own == b"*" || own == pattern, in_ranges)
    }

    fn has(
        &self,
        patterns: &[Pattern],
        need: Need,
        in_glob: impl Fn(&[u8]) -> bool,
        in_ranges: impl Fn(&NameRanges) -> bool,
    ) -> bool {
        let by_pattern =
            |own: &Pattern| need.is_met(|| own.reads, || own.writes) && in_glob(&own.glob);
        let by_roles =
            |own: &Permissions| need.is_met(|| in_ranges(&own.read), || in_ranges(&own.write));
        need == Need::Nothing || self.roles.is_some_and(by_roles) || patterns.iter().any(by_pattern)
    }

    fn keys(&self) -> &[Pattern] {
        self.selector.map_or(&[][..], |own| &own.keys[..])
    }

    fn channels(&self) -> &[Pattern] {
        self.selector.map_or(&[][..], |own| &own.channels[..])
    }
}

/// The command itself rejects any other number.
fn database(word: &[u8]) -> Option<u32> {
    u32::try_from(number::int(word)?).ok().filter(|db| *db < DATABASES)
}

fn database_of_event(channel: &[u8]) -> Option<u32> {
    let rest =
        channel.strip_prefix(b"__keyspace@").or_else(|| channel.strip_prefix(b"__keyevent@"))?;
    database(rest.split(|byte| *byte == b'_').next()?)
}

/// What all names that match this pattern begin with.
fn literal_prefix(pattern: &[u8]) -> &[u8] {
    pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default()
}
