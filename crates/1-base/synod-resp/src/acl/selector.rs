//! [`Selector`]: commands, with the keys, channels and databases on which they are allowed.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_base::wire;

use crate::commands::CommandRules;
use crate::number;

/// A command runs if one of its user's selectors allows all of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Selector {
    pub keys: Vec<Pattern>,
    pub channels: Vec<Pattern>,
    /// `None`: all of them.
    pub databases: Option<BTreeSet<u32>>,
    pub commands: CommandRules,
}

/// Access to the keys or channels that match a glob.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pattern {
    pub glob: Bytes,
    pub reads: bool,
    pub writes: bool,
}

wire!(struct Selector { keys, channels, databases, commands });
wire!(struct Pattern { glob, reads, writes });

impl Default for Selector {
    fn default() -> Self {
        let commands = CommandRules(Bytes::from_static(b"-@all"));
        Selector { keys: Vec::new(), channels: Vec::new(), databases: None, commands }
    }
}

impl Selector {
    /// `~* &* alldbs +@all`.
    #[must_use]
    pub fn unrestricted() -> Self {
        Selector {
            keys: vec![ALL],
            channels: vec![ALL],
            databases: None,
            commands: CommandRules::default(),
        }
    }

    /// The rules for commands, keys, channels and databases, as `ACL GETUSER` shows them.
    #[must_use]
    pub fn fields(&self) -> [(&'static str, Vec<u8>); 4] {
        let rules = |all: &[Pattern], sign: u8| {
            Vec::from_iter(all.iter().map(|own| own.rule(sign))).join(&b' ')
        };
        let databases = match &self.databases {
            None => "alldbs".to_owned(),
            Some(all) if all.is_empty() => String::new(),
            Some(all) => format!("db={}", Vec::from_iter(all.iter().map(u32::to_string)).join(",")),
        };
        let commands = String::from_utf8_lossy(self.commands.text()).replace('\n', " and ");
        [
            ("commands", commands.into_bytes()),
            ("keys", rules(&self.keys, b'~')),
            ("channels", rules(&self.channels, b'&')),
            ("databases", databases.into_bytes()),
        ]
    }

    /// It omits `alldbs`, which is the default, and which only Valkey 9.1 and later accept.
    pub(super) fn text(&self) -> Vec<u8> {
        let [commands, keys, channels, databases] = self.fields().map(|field| field.1);
        let reset = if self.channels == [ALL] { "" } else { "resetchannels" };
        let databases: &[u8] = match &self.databases {
            None => b"",
            Some(all) if all.is_empty() => b"resetdbs",
            Some(_) => &databases,
        };
        let mut parts = vec![&keys[..], reset.as_bytes(), &channels[..], databases, &commands[..]];
        parts.retain(|part| !part.is_empty());
        parts.join(&b' ')
    }

    pub(super) fn apply(&mut self, rule: &[u8]) -> Result<(), &'static str> {
        match &rule.to_ascii_lowercase()[..] {
            b"allkeys" => self.keys = vec![ALL],
            b"resetkeys" => self.keys.clear(),
            b"allchannels" => self.channels = vec![ALL],
            b"resetchannels" => self.channels.clear(),
            b"alldbs" => self.databases = None,
            b"resetdbs" => self.databases = Some(BTreeSet::new()),
            b"allcommands" => self.commands.push(b"+@all")?,
            b"nocommands" => self.commands.push(b"-@all")?,
            b"%r" | b"%w" | b"%rw" | b"%wr" => self.apply(&[rule, b"~"].concat())?,
            lower @ [b'+' | b'-', ..] => self.commands.push(lower)?,
            [b'd', b'b', b'=', list @ ..] => {
                self.databases =
                    Some(list.split(|byte| *byte == b',').map(database).collect::<Result<_, _>>()?);
            }
            lower => {
                let at = lower.iter().position(|byte| b"~&".contains(byte)).ok_or(SYNTAX)?;
                let (reads, writes) = match &lower[..at] {
                    b"" | b"%rw" | b"%wr" => (true, true),
                    b"%r" => (true, false),
                    b"%w" => (false, true),
                    _ => return Err(SYNTAX),
                };
                let new = Pattern { glob: Bytes::copy_from_slice(&rule[at + 1..]), reads, writes };
                if rule[at] == b'~' {
                    new.add_to(&mut self.keys);
                } else if self.channels == [ALL] && new != ALL {
                    return Err(HAS_ALL_CHANNELS);
                } else {
                    new.add_to(&mut self.channels);
                }
            }
        }
        Ok(())
    }
}

impl Pattern {
    /// Keeps each glob in the list once.
    pub fn add_to(self, all: &mut Vec<Pattern>) {
        if self == ALL {
            all.clear();
        }
        match all.iter_mut().find(|old| old.glob == self.glob) {
            Some(old) => {
                (old.reads, old.writes) = (old.reads || self.reads, old.writes || self.writes)
            }
            None => all.push(self),
        }
    }

    fn rule(&self, sign: u8) -> Vec<u8> {
        let access = match (self.reads, self.writes) {
            (true, true) => "",
            (true, false) => "%R",
            (false, _) => "%W",
        };
        [access.as_bytes(), &[sign], &self.glob[..]].concat()
    }
}

fn database(digits: &[u8]) -> Result<u32, &'static str> {
    match number::int(digits).ok_or(SYNTAX)? {
        number @ 0..=0x7fff_ffff => Ok(number as u32),
        _ => Err("The provided database ID is out of range"),
    }
}

const ALL: Pattern = Pattern { glob: Bytes::from_static(b"*"), reads: true, writes: true };
const SYNTAX: &str = "Syntax error";
const HAS_ALL_CHANNELS: &str =
    "Adding a pattern after the * pattern has no effect; put 'resetchannels' before it";
