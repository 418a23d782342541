//! [`Id`]: what names an entry, in commands and in the keys of trees.

use std::ops::Range;

use synod_base::wire;
use synod_resp::Reply;

use crate::error::{CommandError, Result, error};
use crate::store::Store;
use crate::tree::Tree;

const INVALID: CommandError = error("ERR Invalid stream ID specified as stream command argument");
const MAX_TEXT_BYTES: usize = 127;

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Id {
    pub ms: u64,
    pub seq: u64,
}

wire!(struct Id { ms, seq });

impl Id {
    pub const ZERO: Id = Id { ms: 0, seq: 0 };
    pub const MAX: Id = Id { ms: u64::MAX, seq: u64::MAX };

    /// `ms-seq`, or `ms` for its first.
    pub fn parse(word: &[u8]) -> Result<Id> {
        Id::parse_or(word, 0)
    }

    /// The same with another default, or `-` or `+`.
    pub fn parse_bound(word: &[u8], seq: u64) -> Result<Id> {
        match word {
            b"-" => Ok(Id::ZERO),
            b"+" => Ok(Id::MAX),
            _ => Id::parse_or(word, seq),
        }
    }

    /// The first id of an interval.
    pub fn parse_start(word: &[u8]) -> Result<Id> {
        let Some(open) = word.strip_prefix(b"(") else { return Id::parse_bound(word, 0) };
        Ok(Id::parse(open)?.next().ok_or("ERR invalid start ID for the interval")?)
    }

    /// The last ID of an interval.
    pub fn parse_end(word: &[u8]) -> Result<Id> {
        let Some(open) = word.strip_prefix(b"(") else { return Id::parse_bound(word, u64::MAX) };
        let before = Id::parse_or(open, u64::MAX)?.number().checked_sub(1);
        Ok(Id::of_number(before.ok_or("ERR invalid end ID for the interval")?))
    }

    fn parse_or(word: &[u8], seq: u64) -> Result<Id> {
        let text = str::from_utf8(word).ok().filter(|text| text.len() <= MAX_TEXT_BYTES);
        let text = text.ok_or(INVALID)?;
        let half = |digits: &str| digits.trim_ascii_start().parse().map_err(|_| INVALID);
        Ok(match text.split_once('-') {
            Some((ms, seq)) => Id { ms: half(ms)?, seq: half(seq)? },
            None => Id { ms: half(text)?, seq },
        })
    }

    pub fn next(self) -> Option<Id> {
        self.number().checked_add(1).map(Id::of_number)
    }

    pub fn key(self) -> [u8; 16] {
        self.number().to_be_bytes()
    }

    /// The one that a key ends with.
    pub fn of_key(key: &[u8]) -> Id {
        key.last_chunk().map_or(Id::ZERO, |bytes| Id::of_number(u128::from_be_bytes(*bytes)))
    }

    pub fn text(self) -> String {
        format!("{}-{}", self.ms, self.seq)
    }

    fn number(self) -> u128 {
        u128::from(self.ms) << 64 | u128::from(self.seq)
    }

    fn of_number(number: u128) -> Id {
        Id { ms: (number >> 64) as u64, seq: number as u64 }
    }
}

impl From<Id> for Reply {
    fn from(id: Id) -> Reply {
        id.text().into()
    }
}

/// The first and the last, both included.
pub(super) type Interval = (Id, Id);

pub(super) const EVERY_ID: Interval = (Id::ZERO, Id::MAX);

/// The ranks of the keys that are this prefix and one of these ids.
pub(super) fn ranks_of(
    store: &mut Store,
    tree: Tree,
    prefix: &[u8],
    (first, last): Interval,
) -> Result<Range<u64>> {
    let start = tree.rank(store, &[prefix, &first.key()].concat())?;
    let end = tree.rank(store, &[prefix, &last.key(), &[0]].concat())?;
    Ok(start..end.max(start))
}

/// The first `count` ranks.
pub(super) fn first_of(ranks: Range<u64>, count: u64) -> Range<u64> {
    ranks.start..ranks.end.min(ranks.start.saturating_add(count))
}
