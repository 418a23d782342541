//! The second tree of a sorted set: its keys, and the ranks that lie between two bounds.

use std::ops::Range;

use bytes::Bytes;
use synod_resp::number;

use crate::commands::args::{lax_float, ranks};
use crate::db::Db;
use crate::error::{NOT_INT, Result};
use crate::inline_vec::InlineBytes;
use crate::tree::{Item, Tree};

/// A member and its score.
pub(crate) type Scored = (Bytes, f64);

const SIGN: u64 = 1 << 63;

/// Ascends with the score; both zeros have the same.
fn ordinal(score: f64) -> u64 {
    if score < 0.0 { !score.to_bits() } else { score.to_bits() | SIGN }
}

pub(super) fn score_key(score: f64, member: &[u8]) -> InlineBytes {
    InlineBytes::from_parts(&[&ordinal(score).to_be_bytes(), member])
}

pub(crate) fn scored(item: &Item) -> Scored {
    let ordinal = u64::from_be_bytes(*item.key.first_chunk().expect("it begins with its score"));
    let bits = if ordinal < SIGN { !ordinal } else { ordinal - SIGN };
    (item.key.slice(size_of::<u64>()..), f64::from_bits(bits))
}

pub(super) fn sort(members: &mut [Scored]) {
    members.sort_unstable_by(|a, b| (ordinal(a.1), &a.0).cmp(&(ordinal(b.1), &b.0)));
}

/// How many have a lower score.
pub(crate) fn rank_from(db: &mut Db, tree: Tree, score: f64) -> Result<u64> {
    tree.rank(db, &ordinal(score).to_be_bytes())
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Up,
    Down,
}

impl Direction {
    /// At most `count` of these ranks, after skipping `skipped`.
    pub fn part(self, ranks: Range<u64>, skipped: u64, count: u64) -> Range<u64> {
        let length = ranks.end - ranks.start;
        let (near, far) = (skipped.min(length), skipped.saturating_add(count).min(length));
        match self {
            Direction::Up => ranks.start + near..ranks.start + far,
            Direction::Down => ranks.end - far..ranks.end - near,
        }
    }

    pub fn arrange(self, mut ascending: Vec<Scored>) -> Vec<Scored> {
        if self == Direction::Down {
            ascending.reverse();
        }
        ascending
    }
}

/// What the bounds of a range refer to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Member,
}

pub(super) enum Span {
    /// Both included, negative ones from the end.
    Indexes(i64, i64),
    /// A half-open range of scores.
    Ordinals(u64, u64),
    /// A half-open range of members; `None` sorts after all.
    Members(Option<Vec<u8>>, Option<Vec<u8>>),
}

impl Span {
    /// Of bounds as they are met in this direction.
    pub fn read(by: By, direction: Direction, first: &[u8], last: &[u8]) -> Result<Span> {
        let (low, high) = if direction == Direction::Up { (first, last) } else { (last, first) };
        let index = |word| number::int(word).ok_or(NOT_INT);
        Ok(match by {
            By::Rank if direction == Direction::Up => Span::Indexes(index(low)?, index(high)?),
            By::Rank => Span::Indexes(-1 - index(low)?, -1 - index(high)?),
            By::Score => Span::Ordinals(score_bound(low, false)?, score_bound(high, true)?),
            By::Member => Span::Members(member_bound(low, false)?, member_bound(high, true)?),
        })
    }

    pub fn ranks(&self, db: &mut Db, tree: Tree) -> Result<Range<u64>> {
        let [start, end] = match self {
            Span::Indexes(first, last) => return Ok(ranks(*first, *last, tree.len(db)?)),
            Span::Ordinals(from, to) => [from, to].map(|at| tree.rank(db, &at.to_be_bytes())),
            Span::Members(from, to) => [from, to].map(|at| members_before(db, tree, at.as_deref())),
        };
        let end = end?;
        Ok(start?.min(end)..end)
    }
}

fn score_bound(word: &[u8], is_high: bool) -> Result<u64> {
    let is_open = word.starts_with(b"(");
    let score = lax_float(&word[usize::from(is_open)..]).ok_or("ERR min or max is not a float")?;
    Ok(ordinal(score) + u64::from(is_open != is_high))
}

fn member_bound(word: &[u8], is_high: bool) -> Result<Option<Vec<u8>>> {
    match (word, is_high) {
        (b"-", _) => Ok(Some(Vec::new())),
        (b"+", _) => Ok(None),
        ([b'[', member @ ..], false) | ([b'(', member @ ..], true) => Ok(Some(member.to_vec())),
        ([b'[' | b'(', member @ ..], _) => Ok(Some([member, &[0]].concat())),
        _ => Err("ERR min or max not valid string range item".into()),
    }
}

fn members_before(db: &mut Db, tree: Tree, bound: Option<&[u8]>) -> Result<u64> {
    let (mut low, mut high) = (0, tree.len(db)?);
    let (Some(bound), Some(first)) = (bound, tree.at(db, 0)?) else { return Ok(high) };
    let score = scored(&first).1;
    if tree.at(db, high - 1)?.is_some_and(|last| scored(&last).1 == score) {
        return tree.rank(db, &score_key(score, bound));
    }
    // All should have one score, but programs get by with members that ascend with their scores.
    while low < high {
        let middle = low.midpoint(high);
        if tree.at(db, middle)?.is_some_and(|item| scored(&item).0 < bound) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}
