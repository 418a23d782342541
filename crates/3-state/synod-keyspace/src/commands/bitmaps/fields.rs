//! Numbers of 1 to 64 bits anywhere in a string: `BITFIELD`, and `GETBIT` and `SETBIT` as its simplest case.

use std::ops::Range;

use bytes::Bytes;
use synod_resp::limits::MAX_STRING_BYTES;
use synod_resp::{Reply, number};

use crate::commands::args::Args;
use crate::db::{Db, EventClass};
use crate::error::{Result, SYNTAX, ensure};
use crate::kind::Kind;

const BAD_TYPE: &str = "ERR Invalid bitfield type. Use something like i16 u8. \
    Note that u64 is not supported but i64 is.";

#[derive(Clone, Copy)]
struct Field {
    offset: u64,
    width: u64,
    is_signed: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

struct Step {
    field: Field,
    action: Action,
    /// `wrap`, `sat` or `failure`.
    overflow: &'static str,
}

fn offset(word: &[u8], unit: u64) -> Result<u64> {
    let bits = number::int(word).and_then(|count| u64::try_from(count).ok()?.checked_mul(unit));
    let within = bits.filter(|bits| bits / 8 < MAX_STRING_BYTES as u64);
    Ok(within.ok_or("ERR bit offset is not an integer or out of range")?)
}

impl Field {
    fn bit(place: &[u8]) -> Result<Field> {
        Ok(Field { offset: offset(place, 1)?, width: 1, is_signed: false })
    }

    fn parse(form: &[u8], place: &[u8]) -> Result<Field> {
        let (letter, digits) = form.split_first().ok_or(BAD_TYPE)?;
        let width = match (letter, number::int(digits)) {
            (b'i', Some(width @ 1..=64)) | (b'u', Some(width @ 1..=63)) => width as u64,
            _ => return Err(BAD_TYPE.into()),
        };
        let (count, unit) = place.strip_prefix(b"#").map_or((place, 1), |count| (count, width));
        Ok(Field { offset: offset(count, unit)?, width, is_signed: *letter == b'i' })
    }

    fn bytes(self) -> Range<u64> {
        self.offset / 8..(self.offset + self.width).div_ceil(8)
    }

    /// Its bytes, at the high end of a number.
    fn window(self, db: &mut Db, name: &Bytes) -> Result<i128> {
        let Some(string) = db.open(name, Kind::String)? else { return Ok(0) };
        let (bytes, mut window) = (db.read_string(name, string, self.bytes())?, [0; 16]);
        window[..bytes.len()].copy_from_slice(&bytes);
        Ok(i128::from_be_bytes(window))
    }

    /// How many bits of the window are below it.
    fn shift(self) -> u64 {
        128 - self.offset % 8 - self.width
    }

    fn mask(self) -> i128 {
        (1 << self.width) - 1
    }

    /// Applies the overflow mode. `None` if that is `failure` and the number does not fit.
    fn fit(self, number: i128, overflow: &str) -> Option<i128> {
        let nearest = number.clamp(self.least(), self.least() + self.mask());
        match overflow {
            "wrap" => Some(self.wrap(number)),
            "sat" => Some(nearest),
            _ => (nearest == number).then_some(number),
        }
    }

    fn wrap(self, number: i128) -> i128 {
        ((number - self.least()) & self.mask()) + self.least()
    }

    fn least(self) -> i128 {
        if self.is_signed { -1 << (self.width - 1) } else { 0 }
    }
}

pub(super) fn get_bit(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, field) = (args.word()?, Field::bit(args.word()?)?);
    Ok(perform(db, name, &[Step { field, action: Action::Get, overflow: "wrap" }])?.remove(0))
}

pub(super) fn set_bit(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, field) = (args.word()?, Field::bit(args.word()?)?);
    let bit = args.int().ok().filter(|bit| matches!(bit, 0 | 1));
    let action = Action::Set(bit.ok_or("ERR bit is not an integer or out of range")?);
    Ok(perform(db, name, &[Step { field, action, overflow: "wrap" }])?.remove(0))
}

pub(super) fn run(db: &mut Db, args: &mut Args<'_>, may_write: bool) -> Result<Reply> {
    let (name, mut steps, mut overflow) = (args.word()?, Vec::new(), "wrap");
    while let Some(word) = args.one_of(&["get", "set", "incrby", "overflow"]) {
        if word == "overflow" && args.has_more() {
            let named = args.one_of(&["wrap", "sat", "fail"]);
            overflow = named.ok_or("ERR Invalid OVERFLOW type specified")?;
            continue;
        }
        ensure(word == "get" || args.rest.len() >= 3, SYNTAX)?;
        let field = Field::parse(args.word()?, args.word()?)?;
        let action = match word {
            "get" => Action::Get,
            "set" => Action::Set(args.int()?),
            _ => Action::Add(args.int()?),
        };
        steps.push(Step { field, action, overflow });
    }
    args.end()?;
    let only_reads = steps.iter().all(|step| step.action == Action::Get);
    ensure(may_write || only_reads, "ERR BITFIELD_RO only supports the GET subcommand")?;
    perform(db, name, &steps).map(Reply::Array)
}

/// A reply for each step. The string grows to hold all fields that are to be written, even if that fails.
fn perform(db: &mut Db, name: &Bytes, steps: &[Step]) -> Result<Vec<Reply>> {
    let writing = steps.iter().filter(|step| step.action != Action::Get);
    let needed = writing.map(|step| step.field.bytes().end).max().unwrap_or(0);
    let grows = needed > db.open(name, Kind::String)?.map_or(0, |string| string.length);
    if grows {
        db.write_string(name, needed - 1, &[0])?;
    }
    let (mut replies, mut is_changed) = (Vec::new(), false);
    for &Step { field, action, overflow } in steps {
        let window = field.window(db, name)?;
        let old = field.wrap(window >> field.shift());
        let wanted = match action {
            Action::Get => old,
            Action::Set(number) if field.is_signed => i128::from(number),
            // Here a negative number counts as too large.
            Action::Set(number) => i128::from(number as u64),
            Action::Add(more) => old + i128::from(more),
        };
        let Some(new) = field.fit(wanted, overflow) else {
            replies.push(Reply::Nil);
            continue;
        };
        if new != old {
            let bytes = (window ^ (((old ^ new) & field.mask()) << field.shift())).to_be_bytes();
            db.write_string(name, field.bytes().start, &bytes[..field.bytes().count()])?;
        }
        is_changed |= new != old || (grows && action != Action::Get);
        replies.push(Reply::Int(if let Action::Add(_) = action { new } else { old } as i64));
    }
    if is_changed {
        db.signal_modified(name, EventClass::String, "setbit");
    } else if grows {
        db.touch(name);
    }
    Ok(replies)
}
