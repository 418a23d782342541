//! Bitmap commands. Bit 0 is the most significant bit of the first byte.

mod fields;

use std::ops::Range;

use bytes::Bytes;
use synod_resp::Reply;

use super::args::{Args, Family};
use crate::db::{Db, EventClass, Object};
use crate::error::{Result, SYNTAX, ensure};
use crate::kind::Kind;

pub(super) const COMMANDS: Family = &[
    ("getbit", fields::get_bit),
    ("setbit", fields::set_bit),
    ("bitfield", |db, args| fields::run(db, args, true)),
    ("bitfield_ro", |db, args| fields::run(db, args, false)),
    ("bitcount", count),
    ("bitpos", position),
    ("bitop", combine),
];

/// The size of each read from a string.
const PIECE_BITS: u64 = 8 * 16 * 1024;

/// The bits per index: 8 for `BYTE`, 1 for `BIT`.
fn unit(word: Option<&Bytes>) -> Result<u64> {
    match word {
        Some(word) if word.eq_ignore_ascii_case(b"bit") => Ok(1),
        Some(word) if !word.eq_ignore_ascii_case(b"byte") => Err(SYNTAX),
        _ => Ok(8),
    }
}

/// `[first [last [unit]]]`
fn indexes(args: &mut Args<'_>) -> Result<(i64, Option<i64>, u64)> {
    ensure(args.rest.len() <= 3, SYNTAX)?;
    let first = if args.has_more() { args.int()? } else { 0 };
    let (unit, last) = (unit(args.rest.get(1))?, args.has_more().then(|| args.int()).transpose()?);
    Ok((first, last, unit))
}

/// The bits between two indexes. Indexes before the start are clamped to it.
fn span(string: Object, first: i64, last: i64, unit: u64) -> Range<u64> {
    let length = string.length * 8 / unit;
    let place = |at: i64| if at < 0 { length.saturating_add_signed(at) } else { at as u64 };
    place(first).min(length) * unit..(place(last) + 1).min(length) * unit
}

fn pieces(bits: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let end = bits.end;
    bits.step_by(PIECE_BITS as usize).map(move |start| start..end.min(start + PIECE_BITS))
}

/// The bytes in which these bits lie, with a one for each of them that is as wanted.
fn matching(
    db: &mut Db,
    name: &Bytes,
    string: Object,
    bits: &Range<u64>,
    wanted: bool,
) -> Result<Vec<u8>> {
    let mut bytes = db.read_string(name, string, bits.start / 8..bits.end.div_ceil(8))?;
    if !wanted {
        bytes.iter_mut().for_each(|byte| *byte = !*byte);
    }
    if let Some(last) = bytes.len().checked_sub(1) {
        bytes[0] &= 0xff >> (bits.start % 8);
        bytes[last] &= 0xff << (bits.end.next_multiple_of(8) - bits.end);
    }
    Ok(bytes)
}

fn count(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, (first, last, unit)) = (args.word()?, indexes(args)?);
    let Some(string) = db.open(name, Kind::String)? else { return Ok(Reply::Int(0)) };
    let last = last.unwrap_or(i64::MAX);
    if last < first && first < 0 {
        return Ok(Reply::Int(0));
    }
    let mut ones = 0;
    for piece in pieces(span(string, first, last, unit)) {
        let bytes = matching(db, name, string, &piece, true)?;
        let (words, rest) = bytes.as_chunks();
        let words = words.iter().map(|word| u128::from_ne_bytes(*word).count_ones());
        ones += i64::from(words.chain(rest.iter().map(|byte| byte.count_ones())).sum::<u32>());
    }
    Ok(Reply::Int(ones))
}

fn position(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, bit) = (args.word()?, args.int()?);
    ensure(matches!(bit, 0 | 1), "ERR The bit argument must be 1 or 0.")?;
    let (first, last, unit) = indexes(args)?;
    let Some(string) = db.open(name, Kind::String)? else { return Ok(Reply::Int(-bit)) };
    let bits = span(string, first, last.unwrap_or(-1), unit);
    for piece in pieces(bits.clone()) {
        let bytes = matching(db, name, string, &piece, bit == 1)?;
        if let Some((at, byte)) = (piece.start / 8..).zip(bytes).find(|(_, byte)| *byte != 0) {
            return Ok((at * 8 + u64::from(byte.leading_zeros())).into());
        }
    }
    // Where no end is named, zeros follow the string.
    Ok(if bit == 0 && last.is_none() && !bits.is_empty() {
        bits.end.into()
    } else {
        Reply::Int(-1)
    })
}

fn combine(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let operations = ["and", "or", "xor", "not", "diff", "diff1", "andor", "one"];
    let (operation, target) = (args.one_of(&operations).ok_or(SYNTAX)?, args.word()?);
    // These compare the first source with the union of the others.
    let compared =
        matches!(operation, "diff" | "diff1" | "andor").then(|| args.word()).transpose()?;
    let Ok(first) = args.word() else {
        let name = operation.to_uppercase();
        return Err(
            format!("ERR BITOP {name} must be called with at least two source keys.").into()
        );
    };
    let many = "ERR BITOP NOT must be called with a single source key.";
    ensure(operation != "not" || !args.has_more(), many)?;
    let mut result = db.string(first)?.unwrap_or_default();
    let mut length = result.len();
    let mut seen = if operation == "one" { result.clone() } else { Vec::new() };
    if operation == "not" {
        result.iter_mut().for_each(|byte| *byte = !*byte);
    }
    let others = args.rest.iter().map(|name| (name, compared.map_or(operation, |_| "or")));
    for (name, step) in others.chain(compared.map(|name| (name, operation))) {
        let other = db.string(name)?.unwrap_or_default();
        length = length.max(other.len());
        let clears_rest = matches!(step, "and" | "andor" | "diff");
        result.resize(if clears_rest { other.len() } else { length }, 0);
        let pairs = result.iter_mut().zip(other);
        match step {
            "and" | "andor" => pairs.for_each(|(own, other)| *own &= other),
            "or" => pairs.for_each(|(own, other)| *own |= other),
            "diff" => pairs.for_each(|(own, other)| *own = other & !*own),
            "diff1" => pairs.for_each(|(own, other)| *own &= !other),
            "one" => {
                seen.resize(length, 0);
                for ((own, other), seen) in pairs.zip(&mut seen) {
                    (*own, *seen) = ((*own & !other) | (other & !*seen), *seen | other);
                }
            }
            _ => pairs.for_each(|(own, other)| *own ^= other),
        }
    }
    if length == 0 {
        return db.delete(target).map(|_| Reply::Int(0));
    }
    result.resize(length, 0);
    db.set_string(target, &result)?;
    db.signal_modified(target, EventClass::String, "set");
    Ok(length.into())
}
