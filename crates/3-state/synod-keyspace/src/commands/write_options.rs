//! [`Options`]: the conditions and TTL options that `SET`, `GETEX`, `HSETEX` and similar commands share.

use bytes::Bytes;

use super::args::Args;
use super::expiry::Unit;
use crate::db::{Db, Refusal};
use crate::error::{Result, SYNTAX, ensure};

#[derive(Default)]
pub(super) struct Options<'a> {
    /// `nx`, `xx`, or a comparison such as `ifeq`.
    pub condition: Option<&'static str>,
    /// The argument of a comparison.
    pub operand: Option<&'a Bytes>,
    /// `fnx` or `fxx`.
    pub field_condition: Option<&'static str>,
    pub gets: bool,
    /// The word that says what becomes of the TTL, and the time that it names.
    pub ttl: Option<&'static str>,
    pub expires_at: Option<u64>,
    pub fence: Option<u64>,
}

impl<'a> Options<'a> {
    /// Reads all remaining words.
    pub fn read(
        db: &Db,
        args: &mut Args<'a>,
        allowed: &[&'static str],
        least_time: i64,
    ) -> Result<Self> {
        let (mut options, mut time) = (Options::default(), None);
        while args.has_more() {
            let word = args.one_of(allowed).ok_or(SYNTAX)?;
            let once = |own: &mut Option<_>| ensure(*own.get_or_insert(word) == word, SYNTAX);
            match word {
                "get" => options.gets = true,
                "fence" => options.fence = Some(args.at_least(0, "ERR invalid fencing token")?),
                "nx" | "xx" => once(&mut options.condition)?,
                "fnx" | "fxx" => once(&mut options.field_condition)?,
                "ifeq" | "ifne" | "ifdeq" | "ifdne" => {
                    ensure(options.condition.replace(word).is_none(), SYNTAX)?;
                    options.operand = Some(args.word()?);
                }
                _ => once(&mut options.ttl)?,
            }
            if let Some(unit) = Unit::named(word) {
                time = Some((unit, args.word()?));
            }
        }
        if let Some((unit, word)) = time {
            options.expires_at = Some(unit.at_least(least_time, db, args, word)?);
        }
        Ok(options)
    }

    /// Whether `NX` or `XX` lets the key be written.
    pub fn allow_key(&self, exists: bool) -> bool {
        self.condition != Some(if exists { "nx" } else { "xx" })
    }

    /// The deadline of a value that replaces one with this deadline.
    pub fn deadline(&self, old: Option<u64>) -> Option<u64> {
        self.expires_at.or(old.filter(|_| self.ttl == Some("keepttl")))
    }

    pub fn is_past(&self, db: &Db) -> bool {
        self.expires_at.is_some_and(|at| at <= db.expiry_time())
    }

    /// The form of `SET` that promises a single winner, if this is one.
    pub fn single_winner(&self) -> Option<(&'static str, Refusal)> {
        match self {
            Options { fence: Some(_), .. } => Some(("SET FENCE", Refusal::Fencing)),
            Options { condition: Some("nx"), .. } => Some(("SET NX", Refusal::SingleWinner)),
            Options { operand: Some(_), .. } => {
                Some(("SET with a comparison", Refusal::SingleWinner))
            }
            Options { gets: true, .. } => Some(("SET GET", Refusal::SingleWinner)),
            _ => None,
        }
    }
}
