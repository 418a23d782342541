//! What is known of a command before it runs: its arity, its flags, which of its words are keys.

mod rights;
mod table;

use std::sync::LazyLock;

use bytes::Bytes;

use crate::{Reply, number};

/// One command, or one subcommand.
#[derive(Debug)]
pub struct Spec {
    /// Its place in [`all`], in this build.
    pub id: usize,
    /// In lower case; `xgroup|create` for a subcommand.
    pub name: &'static str,
    /// So many words; if negative, at least so many.
    pub arity: i32,
    /// Of the constants of this module.
    pub flags: u16,
    /// Which words are keys.
    pub keys: Keys,
    is_subcommand: bool,
}

/// It may change its keys.
pub const WRITE: u16 = 1;
/// Its reply may tell what its keys hold.
pub const READ: u16 = 2;
/// Refused where the disk is full.
pub const GROWS: u16 = 4;
/// It may wait.
pub const BLOCKS: u16 = 8;
/// Scripts may not call it.
pub const NO_SCRIPT: u16 = 16;
/// The client's node answers it.
pub const LOCAL: u16 = 32;
/// It is about all partitions.
pub const EVERYWHERE: u16 = 64;
/// Its second word names a subcommand.
pub const CONTAINER: u16 = 128;
/// It runs Lua.
pub const SCRIPT: u16 = 256;
/// It only reads the keys behind its first.
pub const STORES: u16 = 512;

/// Where a command has its keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keys {
    /// Nowhere.
    None,
    /// The first, the last (from the end if negative), and the step between them.
    Span(usize, isize, usize),
    /// Behind their number, which stands here. With [`STORES`] word 1 is a key, too.
    Counted(usize),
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

    /// Whether running it twice is as good as once: it neither writes, nor waits, nor runs a script.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        self.flags & !EVERYWHERE == READ
    }

    /// The keys among these words, as far as they make sense.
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

    /// What it says to a wrong number of words.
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

/// The one of this name, in any case.
#[must_use]
pub fn named(name: &[u8]) -> Option<&'static Spec> {
    let mut bucket = INDEX.buckets[bucket_of(name)].iter().map(|id| &INDEX.specs[*id]);
    bucket.find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name))
}

/// The one that these words call, of which there is at least one; or what Redis says.
pub fn find(words: &[Bytes]) -> Result<&'static Spec, Reply> {
    let top = named(&words[0]).filter(|spec| !spec.is_subcommand);
    let mut spec = top.ok_or_else(|| unknown(words))?;
    if spec.is(CONTAINER) && words.len() > 1 {
        spec = named(&[spec.name.as_bytes(), b"|", &words[1]].concat()).ok_or_else(|| {
            let (word, name) = (shown(&words[1]), spec.name.to_uppercase());
            Reply::error(format!("ERR unknown subcommand '{word}'. Try {name} HELP."))
        })?;
    }
    let wanted = spec.arity.unsigned_abs() as usize;
    let fits = words.len() == wanted || (spec.arity < 0 && words.len() > wanted);
    if fits { Ok(spec) } else { Err(spec.wrong_arity()) }
}

/// A user's word as it stands in an error.
#[must_use]
pub fn shown(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(SHOWN_BYTES)]).into_owned()
}

fn unknown(words: &[Bytes]) -> Reply {
    let (name, mut rest) = (shown(&words[0]), String::new());
    for word in &words[1..] {
        let Some(room @ 1..) = SHOWN_BYTES.checked_sub(rest.len()) else { break };
        rest += &format!("'{}' ", shown(&word[..word.len().min(room)]));
    }
    Reply::error(format!("ERR unknown command '{name}', with args beginning with: {rest}"))
}

struct Index {
    specs: Vec<Spec>,
    buckets: Vec<Vec<usize>>,
}

static INDEX: LazyLock<Index> = LazyLock::new(|| {
    let mut index = Index { specs: Vec::new(), buckets: vec![Vec::new(); BUCKETS] };
    for &(flags, keys, commands) in table::ROWS {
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
            });
        }
    }
    index
});

fn bucket_of(name: &[u8]) -> usize {
    name.iter().take(32).fold(0, |sum, byte| (sum * 31 + usize::from(byte | 0x20)) % BUCKETS)
}

const BUCKETS: usize = 1024;
const SHOWN_BYTES: usize = 128;
