//! `LCS`: the longest subsequence that two strings have in common.

use bytes::Bytes;
use synod_resp::Reply;

use super::args::{Args, Family};
use crate::db::Db;
use crate::error::{Result, ensure};
use crate::kind::Kind;

pub(super) const COMMANDS: Family = &[("lcs", lcs)];

/// The cost charged per pair of bytes compared.
const PAIR_COST: usize = 4;

fn lcs(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (a, b) = (text(db, args.word()?)?, text(db, args.word()?)?);
    let (mut wants_runs, mut wants_length, mut with_lengths, mut least) = (false, false, false, 0);
    while let Some(option) = args.one_of(&["idx", "len", "withmatchlen", "minmatchlen"]) {
        match option {
            "idx" => wants_runs = true,
            "len" => wants_length = true,
            "withmatchlen" => with_lengths = true,
            _ => least = args.int()?,
        }
    }
    args.end()?;
    let both = "ERR If you want both the length and indexes, please just use IDX.";
    ensure(!(wants_runs && wants_length), both)?;
    db.charge((a.len() + 1).saturating_mul(b.len() + 1).saturating_mul(PAIR_COST))?;
    let places = common(&a, &b);
    if wants_length {
        return Ok(places.len().into());
    } else if !wants_runs {
        return Ok(Vec::from_iter(places.iter().rev().map(|(at, _)| a[*at])).into());
    }
    let runs = places.chunk_by(|later, earlier| *later == (earlier.0 + 1, earlier.1 + 1));
    let shown = runs.filter(|run| run.len() as i64 >= least).map(|run| {
        let spans = [run[0].0, run[0].1].map(|last| Reply::array([last + 1 - run.len(), last]));
        Reply::array(spans.into_iter().chain(with_lengths.then(|| run.len().into())))
    });
    Ok(Reply::fields([("matches", Reply::array(shown)), ("len", places.len().into())]))
}

fn text(db: &mut Db, name: &Bytes) -> Result<Vec<u8>> {
    let Some(object) = db.find(name)? else { return Ok(Vec::new()) };
    ensure(object.kind == Kind::String, "ERR The specified keys must contain string values")?;
    db.read_string(name, object, 0..object.length)
}

/// Where its bytes are in each string, the last first. Of several as long, it is the one that Redis gives.
fn common(a: &[u8], b: &[u8]) -> Vec<(usize, usize)> {
    // One row of lengths is enough, with a bit for each pair of prefixes: whether to shorten that of `a`.
    let mut row = vec![0u32; b.len()];
    let mut shortens_a = vec![0u8; (a.len() * b.len()).div_ceil(8)];
    for (i, x) in a.iter().enumerate() {
        let (mut left, mut diagonal) = (0, 0);
        for (pair, (above, y)) in (i * b.len()..).zip(row.iter_mut().zip(b)) {
            shortens_a[pair / 8] |= u8::from(*above > left) << (pair % 8);
            left = if x == y { diagonal + 1 } else { left.max(*above) };
            diagonal = std::mem::replace(above, left);
        }
    }
    let (mut ends, mut places) = ((a.len(), b.len()), Vec::new());
    while let Some((i, j)) = ends.0.checked_sub(1).zip(ends.1.checked_sub(1)) {
        let pair = i * b.len() + j;
        if a[i] == b[j] {
            ends = (i, j);
            places.push(ends);
        } else if shortens_a[pair / 8] >> (pair % 8) & 1 == 1 {
            ends.0 = i;
        } else {
            ends.1 = j;
        }
    }
    places
}
