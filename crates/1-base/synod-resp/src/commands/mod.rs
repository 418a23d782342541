//! Static command metadata: arity, flags and key positions.

mod categories;
mod rules;
mod table;

use std::sync::LazyLock;

use bytes::Bytes;

use crate::{Reply, number};

pub use rules::CommandRules;

/// The channel on which a node, as a Sentinel, announces a new master.
pub const SWITCH_MASTER_CHANNEL: &[u8] = b"+switch-master";

/// The channel to which a RESP2 client subscribes for invalidations.
pub const INVALIDATE_CHANNEL: &[u8] = b"__redis__:invalidate";

/// One command, or one subcommand.
#[derive(Debug)]
pub struct Spec {
    /// The index in [`all`]. Not stable across versions.
    pub id: usize,
    /// In lower case; `xgroup|create` for a subcommand.
    pub name: &'static str,
    /// The number of words including the name; if negative, the minimum.
    pub arity: i32,
    /// A combination of this module's flag constants.
    pub flags: u16,
    /// Which words are keys.
    pub keys: Keys,
    is_subcommand: bool,
    /// A bit for each ACL category of its row.
    categories: u32,
}

/// The command may modify its keys.
pub const WRITE: u16 = 1;
/// The reply may reveal the contents of the keys.
pub const READ: u16 = 2;
/// The command is rejected when the disk is full.
pub const GROWS: u16 = 4;
/// The command may block.
pub const BLOCKS: u16 = 8;
/// Scripts may not call it.
pub const NO_SCRIPT: u16 = 16;
/// The client's node answers it.
pub const LOCAL: u16 = 32;
/// The command applies to every partition.
pub const ALL_PARTITIONS: u16 = 64;
/// Its second word names a subcommand.
pub const CONTAINER: u16 = 128;
/// It runs Lua.
pub const SCRIPT: u16 = 256;
/// The first key is a destination, and the others are only read.
pub const STORES: u16 = 512;

/// Where a command has its keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keys {
    None,
    /// The first, the last (from the end if negative), and the step between them.
    Span(usize, isize, usize),
    /// The position of `numkeys`, which the keys follow. With [`STORES`], word 1 is a key too.
    Counted(usize),
    /// Word 1 is `numkeys`, and each key is followed by its value.
    CountedPairs,
    /// The first half of what follows `STREAMS`, which is looked for from here.
    Streams(usize),
    /// Word 1, and what follows `STORE` or `STOREDIST`, which are looked for from here.
    Stored(usize),
}

impl Spec {
    /// Whether it has any of these flags.
    #[must_use]
    pub fn is(&self, flags: u16) -> bool {
        self.flags & flags != 0
    }

    /// Whether the command is safe to repeat: it does not write, block or run a script.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        self.flags & !ALL_PARTITIONS == READ
    }

    /// Whether it belongs to this ACL category. Synod's own commands belong to none, because a rule that was
    /// written for Redis must not grant more here.
    #[must_use]
    pub fn is_in(&self, category: &[u8]) -> bool {
        self.is_denied_with(category) && !self.name.starts_with("synod.")
    }

    /// Whether the rule `-@category` denies it.
    fn is_denied_with(&self, category: &[u8]) -> bool {
        categories::bit(category).is_some_and(|bit| self.categories & bit != 0)
    }

    /// Whether it is one of the commands with which a move erases or freezes all keys.
    fn controls_move(&self) -> bool {
        self.name.starts_with("synod.")
            && self.is_denied_with(b"admin")
            && self.is_denied_with(b"write")
    }

    /// Whether its arguments must be kept out of logs.
    #[must_use]
    pub fn may_have_password(&self) -> bool {
        matches!(self.name, "auth" | "hello" | "acl|setuser")
    }

    /// The key arguments. Malformed commands may yield fewer.
    pub fn keys_in<'a>(&self, words: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        let is = |at: &usize, word: &str| words[*at].eq_ignore_ascii_case(word.as_bytes());
        let (first, from, count, step) = match self.keys {
            Keys::None => (None, 0, 0, 1),
            Keys::Span(from, last, step) => {
                let last = if last < 0 { words.len() as isize + last } else { last };
                (None, from, (last + 1 - from as isize).max(0) as usize, step)
            }
            Keys::Counted(at) => {
                let count = words.get(at).and_then(|word| number::int(word)).unwrap_or(0);
                (words.get(1).filter(|_| self.is(STORES)), at + 1, count.max(0) as usize, 1)
            }
            Keys::CountedPairs => {
                let count = words.get(1).and_then(|word| number::int(word)).unwrap_or(0);
                (None, 2, (count.max(0) as usize).saturating_mul(2), 2)
            }
            Keys::Streams(from) => match (from..words.len()).find(|at| is(at, "streams")) {
                Some(at) => (None, at + 1, (words.len() - at - 1) / 2, 1),
                None => (None, 0, 0, 1),
            },
            Keys::Stored(from) => {
                let at = (from..words.len() - 1).rfind(|at| is(at, "store") || is(at, "storedist"));
                (words.get(1), at.map_or(words.len(), |at| at + 1), 1, 1)
            }
        };
        first.into_iter().chain(words.iter().skip(from).take(count).step_by(step))
    }

    /// The error reply for a wrong number of arguments.
    #[must_use]
    pub fn wrong_arity(&self) -> Reply {
        Reply::error(format!("ERR wrong number of arguments for '{}' command", self.name))
    }
}

/// Every command and subcommand.
#[must_use]
pub fn all() -> &'static [Spec] {
    &INDEX.specs
}

/// The names of the ACL categories.
pub fn category_names() -> impl Iterator<Item = &'static str> {
    categories::CATEGORIES.into_iter()
}

/// Looks up a command by name, ignoring case.
#[must_use]
pub fn named(name: &[u8]) -> Option<&'static Spec> {
    let mut bucket = INDEX.buckets[bucket_of(name)].iter().map(|id| &INDEX.specs[*id]);
    bucket.find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name))
}

/// Looks up the command in `words`, which must not be empty, and checks its arity.
pub fn find(words: &[Bytes]) -> Result<&'static Spec, Reply> {
    let top = named(&words[0]).filter(|spec| !spec.is_subcommand);
    let mut spec = top.ok_or_else(|| unknown(words))?;
    if spec.is(CONTAINER) && words.len() > 1 {
        spec = named(&[spec.name.as_bytes(), b"|", &words[1]].concat()).ok_or_else(|| {
            let (word, name) = (printable(&words[1]), spec.name.to_uppercase());
            Reply::error(format!("ERR unknown subcommand '{word}'. Try {name} HELP."))
        })?;
    }
    let wanted = spec.arity.unsigned_abs() as usize;
    let fits = words.len() == wanted || (spec.arity < 0 && words.len() > wanted);
    if fits { Ok(spec) } else { Err(spec.wrong_arity()) }
}

/// An argument as truncated text, for error messages.
#[must_use]
pub fn printable(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(MAX_PRINTED_BYTES)]).into_owned()
}

fn unknown(words: &[Bytes]) -> Reply {
    let (name, mut rest) = (printable(&words[0]), String::new());
    for word in &words[1..] {
        let Some(room @ 1..) = MAX_PRINTED_BYTES.checked_sub(rest.len()) else { break };
        rest += &format!("'{}' ", printable(&word[..word.len().min(room)]));
    }
    Reply::error(format!("ERR unknown command '{name}', with args beginning with: {rest}"))
}

struct Index {
    specs: Vec<Spec>,
    buckets: Vec<Vec<usize>>,
}

static INDEX: LazyLock<Index> = LazyLock::new(|| {
    let mut index = Index { specs: Vec::new(), buckets: vec![Vec::new(); BUCKETS] };
    for &(flags, keys, categories, commands) in table::ROWS {
        let categories = categories::bits(categories);
        for command in commands.split_whitespace() {
            let (name, arity) = command.split_once(':').expect("each has its arity");
            let (id, arity) = (index.specs.len(), arity.parse().expect("it is a number"));
            index.buckets[bucket_of(name.as_bytes())].push(id);
            index.specs.push(Spec {
                id,
                name,
                arity,
                flags,
                keys,
                is_subcommand: name.contains('|'),
                categories,
            });
        }
    }
    index
});

fn bucket_of(name: &[u8]) -> usize {
    name.iter().take(32).fold(0, |sum, byte| (sum * 31 + usize::from(byte | 0x20)) % BUCKETS)
}

const BUCKETS: usize = 1024;
const MAX_PRINTED_BYTES: usize = 128;
