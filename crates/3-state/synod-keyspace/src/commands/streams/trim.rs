//! [`Trim`]: `MAXLEN`, `MINID` and `LIMIT`.
//!
//! With `~` only whole blocks go. No block is stored: a stream is cut where the number of all entries that it
//! has ever lost becomes a multiple of a block, or at its end.

use super::deletion::Policy;
use super::id::Id;
use super::stream::Stream;
use super::syntax::{ALL, option};
use crate::commands::args::Args;
use crate::db::Db;
use crate::error::{Result, ensure};

/// Where `stream-node-max-entries` is 0.
const DEFAULT_BLOCK: u64 = 100;
/// What `~` takes at once without a `LIMIT`.
const MAX_BLOCKS: u64 = 100;
const MAX_ENTRIES: u64 = 1_000_000;

enum Keep {
    Newest(u64),
    From(Id),
}

#[derive(Default)]
pub(super) struct Trim {
    keep: Option<Keep>,
    is_approximate: bool,
    limit: Option<u64>,
    policy: Option<Policy>,
}

impl Trim {
    /// Takes the next option if it is one of these.
    pub fn take(&mut self, args: &mut Args<'_>) -> Result<bool> {
        if self.policy.is_none()
            && let Some(policy) = Policy::read(args)
        {
            self.policy = Some(policy);
            return Ok(true);
        }
        let Some(word) = option(args, &["maxlen", "minid", "limit"]) else { return Ok(false) };
        let amount = |number: i64, refusal: &'static str| u64::try_from(number).or(Err(refusal));
        if word == "limit" {
            self.limit = Some(amount(args.int()?, "ERR The LIMIT argument must be >= 0.")?);
            return Ok(true);
        }
        let twice =
            "ERR syntax error, MAXLEN and MINID options at the same time are not compatible";
        ensure(self.keep.is_none(), twice)?;
        self.is_approximate = option(args, &["~", "="]) == Some("~");
        self.keep = Some(match word {
            "maxlen" => Keep::Newest(amount(args.int()?, "ERR The MAXLEN argument must be >= 0.")?),
            _ => Keep::From(Id::parse(args.word()?)?),
        });
        Ok(true)
    }

    /// Validates the combination after all options are parsed.
    pub fn check(&self, db: &Db, is_needed: bool) -> Result<()> {
        let refusal = match (&self.keep, self.limit) {
            (None, Some(1..)) => "LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if is_needed => "XTRIM must be called with a trimming strategy",
            // A source that is followed replaces `~` with `=`, and leaves the `LIMIT` in place.
            (_, Some(_)) if !self.is_approximate && !db.move_rules.suspends_expiry => {
                "LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(()),
        };
        Err(format!("ERR syntax error, {refusal}").into())
    }

    /// Returns the number of entries removed.
    pub fn apply(&self, db: &mut Db, stream: &Stream) -> Result<u64> {
        let Some(keep) = &self.keep else { return Ok(0) };
        let length = stream.entries.len(db)?;
        let mut count = match keep {
            Keep::Newest(max_count) => length.saturating_sub(*max_count),
            Keep::From(id) => stream.entries.rank(db, &id.key())?,
        };
        let excess = count;
        if self.is_approximate {
            count = count.min(match self.limit {
                None => block(db).saturating_mul(MAX_BLOCKS).min(MAX_ENTRIES),
                Some(0) => ALL,
                Some(limit) => limit,
            });
        }
        if let Some(policy) = self.policy.filter(|policy| *policy != Policy::KeepRef) {
            // To reach a length, later entries go in place of those that must stay.
            let candidates = if matches!(keep, Keep::Newest(_)) { length } else { excess };
            return remove_each(db, stream, policy, candidates, count);
        } else if self.is_approximate && count < length {
            let lost = stream.counters.added.saturating_sub(length - count);
            count = count.saturating_sub(lost % block(db));
        }
        stream.entries.remove_ranks(db, 0..count).map(|()| count)
    }
}

/// Removes up to `max_count` of the first `candidates` entries, as far as the policy allows.
fn remove_each(
    db: &mut Db,
    stream: &Stream,
    policy: Policy,
    candidates: u64,
    max_count: u64,
) -> Result<u64> {
    let (groups, mut kept, mut removed) = (policy.groups(db, stream)?, 0, 0);
    let read_by_all = groups.iter().map(|group| group.last_id).min().unwrap_or(Id::MAX);
    while removed < max_count
        && kept + removed < candidates
        && let Some(item) = stream.entries.at(db, kept)?
    {
        let id = Id::of_key(&item.key);
        if policy.prepare(db, &groups, id)? {
            stream.entries.remove_ranks(db, kept..kept + 1)?;
            removed += 1;
        } else if id > read_by_all {
            break;
        } else {
            kept += 1;
        }
    }
    Ok(removed)
}

/// The entries per block.
pub(super) fn block(db: &Db) -> u64 {
    if db.header.stream_node_entries == 0 { DEFAULT_BLOCK } else { db.header.stream_node_entries }
}
