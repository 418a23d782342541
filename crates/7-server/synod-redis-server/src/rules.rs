//! Parses and formats Redis ACL rules. A rule that roles cannot express is an error.

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::commands::{CommandRules, printable};
use synod_state::auth::{Access, Permission};
use synod_state::kv::KeyRange;

use super::args::Answer;
use super::permissions::{self, PREFIX, Span};

/// What the rules of one `ACL SETUSER` come to.
#[derive(Default)]
pub(super) struct Rules {
    pub resets_password: bool,
    pub password: Option<String>,
    pub resets_keys: bool,
    pub keys: Vec<Permission>,
    pub channels: Vec<KeyRange>,
    is_on: bool,
    pub commands: Vec<String>,
}

impl Rules {
    /// As in Redis a new user is off and has no commands. Here the rules must turn it on.
    pub fn read(args: &[Bytes], is_new: bool) -> Answer<Rules> {
        if args.len() > MAX_RULES {
            return Err(refusal(&format!("the command exceeds the limit of {MAX_RULES} rules")));
        }
        let mut rules = Rules {
            is_on: !is_new,
            commands: Vec::from_iter(is_new.then(|| NO_COMMANDS.into())),
            ..Rules::default()
        };
        for word in args {
            rules.add(word).map_err(|why| {
                // Errors end up in logs.
                let is_secret = matches!(word.first(), Some(b'>' | b'<' | b'#' | b'!'));
                let rule = printable(if is_secret { &word[..1] } else { word });
                Reply::error(format!("ERR Error in ACL SETUSER modifier '{rule}': {why}"))
            })?;
        }
        match rules.is_on {
            true => Ok(rules),
            false => Err(refusal("Synod users must be enabled; specify 'on'")),
        }
    }

    fn add(&mut self, word: &[u8]) -> Result<(), &'static str> {
        let mut grant = |access, pattern| {
            range(pattern).map(|range| self.keys.push(Permission { access, range }))
        };
        match &word.to_ascii_lowercase()[..] {
            b"on" => self.is_on = true,
            b"allcommands" => self.commands.push("+@all".into()),
            b"reset" => {
                *self = Rules {
                    resets_password: true,
                    resets_keys: true,
                    commands: vec![NO_COMMANDS.into()],
                    ..Rules::default()
                }
            }
            b"resetpass" => (self.resets_password, self.password) = (true, None),
            b"resetkeys" => (self.resets_keys, self.keys) = (true, Vec::new()),
            b"allkeys" => grant(Access::ReadWrite, b"*")?,
            [b'~', ..] => grant(Access::ReadWrite, &word[1..])?,
            [b'%', b'r', b'~', ..] => grant(Access::Read, &word[3..])?,
            [b'%', b'w', b'~', ..] => grant(Access::Write, &word[3..])?,
            [b'%', b'r', b'w', b'~', ..] | [b'%', b'w', b'r', b'~', ..] => {
                grant(Access::ReadWrite, &word[4..])?
            }
            b"allchannels" => self.channels.push(range(b"*")?),
            [b'&', ..] => self.channels.push(range(&word[1..])?),
            [b'>', _, ..] if self.password.is_none() => {
                let password =
                    str::from_utf8(&word[1..]).map_err(|_| "the password must be valid UTF-8")?;
                self.password = Some(password.to_owned());
            }
            b"nopass" | [b'>' | b'<' | b'#' | b'!', ..] => return Err(ONE_PASSWORD),
            b"off" => return Err("Synod users cannot be disabled; use ACL DELUSER"),
            b"resetchannels" => return Err(CHANNELS),
            b"nocommands" => self.commands.push(NO_COMMANDS.into()),
            rule @ [b'+' | b'-', ..] => {
                let known =
                    str::from_utf8(rule).ok().filter(|rule| CommandRules::is_subject(&rule[1..]));
                self.commands.push(known.ok_or("Unknown command or category name in ACL")?.into());
            }
            [b'(', ..] => return Err("Synod does not support selectors"),
            _ => return Err("Syntax error"),
        }
        Ok(())
    }
}

/// Of the rules as a whole.
pub(super) fn refusal(why: &str) -> Reply {
    Reply::error(format!("ERR Error in ACL SETUSER: {why}"))
}

fn range(mut pattern: &[u8]) -> Result<KeyRange, &'static str> {
    let mut key = PREFIX.to_vec();
    loop {
        match pattern {
            [] => return Ok(KeyRange::one(key)),
            [b'*'] => return Ok(KeyRange::prefix(key)),
            [b'*' | b'?' | b'[', ..] => {
                return Err("a pattern must be an exact name, or a prefix followed by *");
            }
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => {
                key.push(*byte);
                pattern = rest;
            }
        }
    }
}

/// The rules for keys, and those for channels, that tell of these permissions.
pub(super) fn written(permissions: &[Permission]) -> [Vec<u8>; 2] {
    let mut spans = std::collections::BTreeMap::new();
    for Permission { access, range } in permissions {
        let Some(span) = permissions::span(range) else { continue };
        let known = spans.entry(span).or_insert(*access);
        *known = both(*known, *access);
    }
    [b"~", b"&"].map(|sign| {
        let rules = spans.iter().map(|(span, access)| {
            let only = match access {
                Access::Read => "%R",
                Access::Write => "%W",
                Access::ReadWrite => "",
            };
            [only.as_bytes(), sign, &pattern(span)].concat()
        });
        rules.collect::<Vec<_>>().join(&b' ')
    })
}

/// What two grants for one range allow together.
pub(super) fn both(one: Access, other: Access) -> Access {
    if one == other { one } else { Access::ReadWrite }
}

/// A span that is no pattern is shown as `[from,to)`, which is refused as a rule.
fn pattern(span @ (from, to): &Span) -> Vec<u8> {
    let escaped = |byte: &u8| br"*?[\".contains(byte).then_some(b'\\').into_iter().chain([*byte]);
    let name: Vec<u8> = from.iter().flat_map(escaped).collect();
    let fits =
        |own: &Vec<u8>| range(own).is_ok_and(|own| permissions::span(&own).as_ref() == Some(span));
    let found = [[&name[..], b"*"].concat(), name].into_iter().find(fits);
    found.unwrap_or_else(|| {
        [b"[", &from[..], b",", to.as_deref().unwrap_or_default(), b")"].concat()
    })
}

pub(super) const ONE_PASSWORD: &str = "ACL sets exactly one password; replace it with \
    'resetpass >password', or see 'synod users alter'";
pub(super) const CHANNELS: &str =
    "a Synod user's channel permissions are always the same as its key permissions";

const NO_COMMANDS: &str = "-@all";

/// Each may be a write of its own.
const MAX_RULES: usize = 256;
