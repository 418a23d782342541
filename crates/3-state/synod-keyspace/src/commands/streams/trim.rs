//! [`Trim`]: `MAXLEN`, `MINID` and `LIMIT`.
//!
//! With `~` only whole blocks go. No block is stored: a stream is cut where the number of all entries that it
//! has ever lost becomes a multiple of a block, or at its end.

use super::id::Id;
use super::stream::Stream;
use super::{ALL, Args, option};
use crate::db::Db;
use crate::fail::{Result, demand};

/// Where `stream-node-max-entries` is 0.
const USUAL_BLOCK: u64 = 100;
/// What `~` takes at once without a `LIMIT`.
const MOST_BLOCKS: u64 = 100;
const MOST_ENTRIES: u64 = 1_000_000;

enum Keep {
    Newest(u64),
    From(Id),
}

#[derive(Default)]
pub(super) struct Trim {
    keep: Option<Keep>,
    is_rough: bool,
    limit: Option<u64>,
}

impl Trim {
    /// Takes the next option if it is one of these.
    pub fn take(&mut self, args: &mut Args<'_>) -> Result<bool> {
        let Some(word) = option(args, &["maxlen", "minid", "limit"]) else { return Ok(false) };
        let amount = |number: i64, refusal: &'static str| u64::try_from(number).or(Err(refusal));
        if word == "limit" {
            self.limit = Some(amount(args.int()?, "ERR The LIMIT argument must be >= 0.")?);
            return Ok(true);
        }
        let twice =
            "ERR syntax error, MAXLEN and MINID options at the same time are not compatible";
        demand(self.keep.is_none(), twice)?;
        self.is_rough = option(args, &["~", "="]) == Some("~");
        self.keep = Some(match word {
            "maxlen" => Keep::Newest(amount(args.int()?, "ERR The MAXLEN argument must be >= 0.")?),
            _ => Keep::From(Id::parse(args.word()?)?),
        });
        Ok(true)
    }

    /// When all are taken.
    pub fn check(&self, is_needed: bool) -> Result<()> {
        let refusal = match (&self.keep, self.limit) {
            (None, Some(1..)) => "LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if is_needed => "XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_rough => "LIMIT cannot be used without the special ~ option",
            _ => return Ok(()),
        };
        Err(format!("ERR syntax error, {refusal}").into())
    }

    /// How many entries went.
    pub fn apply(&self, db: &mut Db, stream: &Stream) -> Result<u64> {
        let Some(keep) = &self.keep else { return Ok(0) };
        let length = stream.entries.len(db)?;
        let mut count = match keep {
            Keep::Newest(most) => length.saturating_sub(*most),
            Keep::From(id) => stream.entries.rank(db, &id.key())?,
        };
        if self.is_rough {
            count = count.min(match self.limit {
                None => block(db).saturating_mul(MOST_BLOCKS).min(MOST_ENTRIES),
                Some(0) => ALL,
                Some(limit) => limit,
            });
            if count < length {
                let lost = stream.counters.added.saturating_sub(length - count);
                count = count.saturating_sub(lost % block(db));
            }
        }
        stream.entries.remove_ranks(db, 0..count).map(|()| count)
    }
}

/// How many entries one has.
pub(super) fn block(db: &Db) -> u64 {
    if db.head.stream_block == 0 { USUAL_BLOCK } else { db.head.stream_block }
}
