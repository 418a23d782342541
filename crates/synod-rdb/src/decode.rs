//! [`Decoder`]: one value in any encoding, piece by piece. What is special to streams is in `stream.rs`.

use std::io::Read;
use std::str::FromStr;

use bytes::Bytes;

use crate::error::{RdbError, Result, ensure};
use crate::format::*;
use crate::input::Input;
use crate::packed::{self, MALFORMED};
use crate::stream::Seen;
use crate::{Field, Stream, Value, listpack};

/// The latest time that a field can expire at.
const MAX_FIELD_TIME: u64 = (1 << 48) - 1;

/// A value is a row of units: elements, or strings that elements are packed in.
pub struct Decoder {
    form: u8,
    is_valkey: bool,
    blank: Value,
    units_left: u64,
    /// What the times of a hash's fields count from.
    earliest: u64,
    seen: Seen,
}

impl Decoder {
    /// Reads what stands before the units. After [`RdbError::Foreign`] the input is behind the whole value.
    pub fn begin(form: u8, version: u16, input: &mut Input<impl Read>) -> Result<Self> {
        let is_valkey = version >= VALKEY_9;
        let has_earliest = matches!(form, HASH_TTL | HASH_TTL_LISTPACK);
        let earliest = if has_earliest { input.time()?.unwrap_or(0) } else { 0 };
        let (blank, units_left) = match form {
            _ if is_valkey && form > HASH_TTL_EARLY => return Err(RdbError::UnknownType(form)),
            STRING => (Value::String(Bytes::new()), 1),
            LIST | LIST_OF_ZIPLISTS | LIST_OF_LISTPACKS => (Value::List(vec![]), input.number()?),
            LIST_ZIPLIST => (Value::List(vec![]), 1),
            SET => (Value::Set(vec![]), input.number()?),
            SET_INTSET | SET_LISTPACK => (Value::Set(vec![]), 1),
            SORTED | SORTED_AS_TEXT => (Value::SortedSet(vec![]), input.number()?),
            SORTED_ZIPLIST | SORTED_LISTPACK => (Value::SortedSet(vec![]), 1),
            HASH | HASH_TTL_EARLY | HASH_TTL => (Value::Hash(vec![]), input.number()?),
            HASH_ZIPMAP | HASH_ZIPLIST | HASH_LISTPACK => (Value::Hash(vec![]), 1),
            HASH_TTL_LISTPACK_EARLY | HASH_TTL_LISTPACK => (Value::Hash(vec![]), 1),
            STREAM_1 | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5 => {
                (Value::Stream(Stream::default()), input.number()?)
            }
            MODULE => return Err(RdbError::Foreign(skip_module(input)?)),
            ARRAY => return skip_array(input).and(Err(RdbError::Foreign("array".into()))),
            _ => return Err(RdbError::UnknownType(form)),
        };
        Ok(Decoder { form, is_valkey, blank, units_left, earliest, seen: Seen::default() })
    }

    pub fn is_done(&self) -> bool {
        self.units_left == 0
    }

    /// Units until `enough` more is spent, or the value ends.
    pub fn piece(&mut self, input: &mut Input<impl Read>, enough: u64) -> Result<Value> {
        let (mut value, until) = (self.blank.clone(), input.budget.spent.saturating_add(enough));
        while !self.is_done() && input.budget.spent < until {
            self.units_left -= 1;
            match &mut value {
                Value::String(bytes) => *bytes = input.string()?,
                Value::List(items) | Value::Set(items) => self.items(input, items)?,
                Value::Hash(fields) => self.fields(input, fields)?,
                Value::SortedSet(members) => self.members(input, members)?,
                Value::Stream(stream) => self.seen.node(input, &mut stream.entries)?,
            }
        }
        match &mut value {
            Value::Set(members) => distinct(members.iter())?,
            Value::Hash(fields) => {
                let is_sound = fields.iter().all(|field| field.expires_at <= Some(MAX_FIELD_TIME));
                ensure(is_sound, "a hash field's expiration time is out of range")?;
                distinct(fields.iter().map(|field| &field.name))?;
            }
            Value::SortedSet(members) => {
                ensure(
                    members.iter().all(|(_, score)| !score.is_nan()),
                    "a score is not a number",
                )?;
                distinct(members.iter().map(|(member, _)| member))?;
            }
            Value::Stream(stream) if self.is_done() => self.seen.tail(self.form, input, stream)?,
            _ => {}
        }
        Ok(value)
    }

    fn items(&self, input: &mut Input<impl Read>, items: &mut Vec<Bytes>) -> Result<()> {
        match self.form {
            LIST | SET => items.push(input.string()?),
            LIST_OF_LISTPACKS => match input.number()? {
                1 => items.push(input.string()?),
                2 => items.extend(self.unpack(input)?),
                _ => return Err(RdbError::Damaged("a list node has an unknown encoding")),
            },
            _ => items.extend(self.unpack(input)?),
        }
        Ok(())
    }

    fn fields(&self, input: &mut Input<impl Read>, fields: &mut Vec<Field>) -> Result<()> {
        let (name, value, expires_at) = match self.form {
            HASH => (input.string()?, input.string()?, None),
            HASH_TTL_EARLY if self.is_valkey => (input.string()?, input.string()?, input.time()?),
            HASH_TTL_EARLY | HASH_TTL => {
                let time = match input.number()? {
                    0 => None,
                    time if self.form == HASH_TTL => Some(self.earliest.saturating_add(time - 1)),
                    time => Some(time),
                };
                (input.string()?, input.string()?, time)
            }
            form => {
                let width = if form >= HASH_TTL_LISTPACK_EARLY { 3 } else { 2 };
                for row in self.unpack(input)?.chunks(width) {
                    ensure(row.len() == width, MALFORMED)?;
                    let time = row.get(2).map(|time| parse(time)).transpose()?;
                    let expires_at = time.filter(|time| *time != 0);
                    fields.push(Field { name: row[0].clone(), value: row[1].clone(), expires_at });
                }
                return Ok(());
            }
        };
        fields.push(Field { name, value, expires_at });
        Ok(())
    }

    fn members(&self, input: &mut Input<impl Read>, members: &mut Vec<(Bytes, f64)>) -> Result<()> {
        match self.form {
            SORTED => members.push((input.string()?, f64::from_le_bytes(input.array()?))),
            SORTED_AS_TEXT => members.push((input.string()?, score_as_text(input)?)),
            _ => {
                for row in self.unpack(input)?.chunks(2) {
                    let [member, score] = row else { return Err(RdbError::Damaged(MALFORMED)) };
                    members.push((member.clone(), parse(score)?));
                }
            }
        }
        Ok(())
    }

    fn unpack(&self, input: &mut Input<impl Read>) -> Result<Vec<Bytes>> {
        let unpack = match self.form {
            HASH_ZIPMAP => packed::zipmap,
            SET_INTSET => packed::intset,
            LIST_ZIPLIST | LIST_OF_ZIPLISTS | SORTED_ZIPLIST | HASH_ZIPLIST => packed::ziplist,
            _ => listpack::items,
        };
        unpack(input.string()?, &mut input.budget)
    }
}

fn score_as_text(input: &mut Input<impl Read>) -> Result<f64> {
    match input.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => parse(&input.bytes(length.into())?),
    }
}

fn parse<T: FromStr>(text: &[u8]) -> Result<T> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.ok_or(RdbError::Damaged("a score or an expiration time is not a number"))
}

pub fn distinct<'a>(names: impl Iterator<Item = &'a Bytes>) -> Result<()> {
    let mut names: Vec<&Bytes> = names.collect();
    names.sort_unstable();
    ensure(names.is_sorted_by(|a, b| a != b), "a collection has a duplicate member or field")
}

/// Passes over what a module wrote; the name of its type.
pub fn skip_module(input: &mut Input<impl Read>) -> Result<String> {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let id = input.number()?;
    let name = (1..=9).map(|at| char::from(LETTERS[(id >> (64 - 6 * at)) as usize & 0x3f]));
    loop {
        match input.number()? {
            0 => return Ok(name.collect()),
            1 | 2 => input.skip_numbers(1)?,
            3 => _ = input.array::<4>()?,
            4 => _ = input.array::<8>()?,
            5 => _ = input.string()?,
            _ => return Err(RdbError::Damaged("module data has an unknown encoding")),
        }
    }
}

/// Passes over a sparse array of Redis 8.8.
fn skip_array(input: &mut Input<impl Read>) -> Result<()> {
    let (count, has_cursor) = (input.number()?, input.number()? != 0);
    input.skip_numbers(has_cursor.into())?;
    for _ in 0..count {
        let _index = input.number()?;
        match input.number()? {
            0 | 3 => _ = input.string()?,
            1 | 2 => _ = input.array::<8>()?,
            _ => return Err(RdbError::Damaged("an array element has an unknown encoding")),
        }
    }
    Ok(())
}
