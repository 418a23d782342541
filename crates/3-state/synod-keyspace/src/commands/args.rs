//! The signature of command handlers, and [`Args`], a cursor over a command's arguments.

use std::ops::Range;

use bytes::Bytes;
use synod_resp::acl::Need;
use synod_resp::commands::Spec;
use synod_resp::{Reply, number};

use crate::db::{Db, Refusal};
use crate::error::{Halt, NO_PERMISSION, NOT_FLOAT, NOT_INT, Result, SYNTAX, ensure};
use crate::kind::Kind;

/// Called after the arity check. If it fails, its changes are rolled back.
pub(super) type Handler = fn(&mut Db, &mut Args<'_>) -> Result<Reply>;

pub(super) type Family = &'static [(&'static str, Handler)];

/// A word that is missing is a syntax error.
#[derive(Clone)]
pub(super) struct Args<'a> {
    pub spec: &'static Spec,
    /// The whole command, including its name.
    pub words: &'a [Bytes],
    /// Those that were not read yet.
    pub rest: &'a [Bytes],
}

impl<'a> Args<'a> {
    pub fn new(spec: &'static Spec, words: &'a [Bytes]) -> Self {
        let is_subcommand = spec.name.len() != words[0].len();
        Args { spec, words, rest: &words[1 + usize::from(is_subcommand)..] }
    }

    pub fn word(&mut self) -> Result<&'a Bytes> {
        self.rest.split_off_first().ok_or(SYNTAX)
    }

    /// Reads the key after `STORE` and checks its permission, because a key or pattern named `store`
    /// misleads the generic check.
    pub fn target(&mut self, db: &Db) -> Result<&'a Bytes> {
        let name = self.word()?;
        ensure(db.may_access(name, Need::Write), NO_PERMISSION)?;
        db.refuse_merging(name, "STORE", Refusal::NoMergeRule).map(|()| name)
    }

    pub fn some(&mut self, count: usize) -> Result<&'a [Bytes]> {
        self.rest.split_off(..count).ok_or(SYNTAX)
    }

    /// The rest, two by two.
    pub fn pairs(&self) -> Result<&'a [[Bytes; 2]]> {
        match self.rest.as_chunks() {
            (pairs, []) => Ok(pairs),
            _ => Err(self.spec.wrong_arity().into()),
        }
    }

    pub fn int(&mut self) -> Result<i64> {
        number::int(self.word()?).ok_or(NOT_INT)
    }

    /// Reads an integer of at least `least`, or fails with `refusal`.
    pub fn at_least(&mut self, least: i64, refusal: &'static str) -> Result<u64> {
        Ok(number::int(self.word()?).filter(|number| *number >= least).ok_or(refusal)? as u64)
    }

    /// Reads an integer that can be negated.
    pub fn signed(&mut self) -> Result<i64> {
        let refusal = "ERR value is out of range, value must between -9223372036854775807 and \
            9223372036854775807";
        Ok(Some(self.int()?).filter(|number| *number != i64::MIN).ok_or(refusal)?)
    }

    /// The count of a pop, if there is one.
    pub fn count(&mut self) -> Result<Option<u64>> {
        let refusal = "ERR value is out of range, must be positive";
        self.has_more().then(|| self.at_least(0, refusal)).transpose()
    }

    pub fn float(&mut self) -> Result<f64> {
        number::float(self.word()?).ok_or(NOT_FLOAT)
    }

    /// Consumes the next argument if it equals `flag`, ignoring case.
    pub fn flag(&mut self, flag: &str) -> bool {
        let is_next = self.rest.first().is_some_and(|w| w.eq_ignore_ascii_case(flag.as_bytes()));
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    /// Like `flag`, for several alternatives.
    pub fn one_of(&mut self, flags: &[&'static str]) -> Option<&'static str> {
        flags.iter().copied().find(|flag| self.flag(flag))
    }

    pub fn has_more(&self) -> bool {
        !self.rest.is_empty()
    }

    pub fn end(&self) -> Result<()> {
        ensure(self.rest.is_empty(), SYNTAX)
    }

    /// `numkeys key.. END [COUNT n]` of `LMPOP` and `ZMPOP`: the keys, whether it is the second end, the
    /// count.
    pub fn multi_pop(&mut self, ends: [&'static str; 2]) -> Result<(&'a [Bytes], bool, u64)> {
        let count = self.at_least(1, "ERR numkeys should be greater than 0")?;
        let (keys, end) = (self.some(count as usize)?, self.one_of(&ends).ok_or(SYNTAX)?);
        let refusal = "ERR count should be greater than 0";
        let count = if self.flag("count") { self.at_least(1, refusal)? } else { 1 };
        self.end().map(|()| (keys, end == ends[1], count))
    }
}

/// Converts inclusive indexes, negative ones counting from the end, to a range of ranks within `length`.
pub(super) fn ranks(first: i64, last: i64, length: u64) -> Range<u64> {
    let place = |index: i64| if index < 0 { index.saturating_add(length as i64) } else { index };
    let end = place(last).saturating_add(1).clamp(0, length as i64);
    place(first).clamp(0, end) as u64..end as u64
}

/// Seconds with decimals, in milliseconds.
pub(super) fn timeout(word: &[u8]) -> Result<u64> {
    Ok(number::timeout(word).map_err(|error| error.to_string())?)
}

/// After a wake-up, only the key that caused it.
pub(super) fn keys_to_try(db: &Db, keys: &[Bytes]) -> Vec<Bytes> {
    db.caller.woken_by.clone().map_or_else(|| keys.to_vec(), |key| vec![key])
}

/// For a command that found no data: blocks if it has a timeout and may block, and otherwise returns `nil`.
pub(super) fn wait(db: &Db, kind: Kind, timeout: Option<u64>, nil: Reply) -> Result<Reply> {
    match timeout.filter(|_| db.caller.may_wait) {
        Some(timeout) => Err(Halt::Wait { kind, timeout, words: None }.into()),
        None => Ok(nil),
    }
}

/// Parses a float as range bounds and `SORT` do: leading spaces are allowed, empty is 0, overflow is
/// infinite.
pub(super) fn lax_float(word: &[u8]) -> Option<f64> {
    let text = if word.is_empty() { b"0" } else { word.trim_ascii_start() };
    std::str::from_utf8(text).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}
