//! [`Decoder`]: one value in any encoding, piece by piece. What is special to streams is in `stream.rs`.

use std::io::Read;
use std::str::FromStr;

use bytes::Bytes;

use crate::error::{RdbError, Result, ensure};
use crate::format::*;
use crate::input::Input;
use crate::packed::{self, MALFORMED};
use crate::stream::StreamDecoder;
use crate::template::{self, Names, Templates};
use crate::{Field, Stream, Value, listpack};

/// The latest time that a field can expire at.
const MAX_FIELD_TIME: u64 = (1 << 48) - 1;

/// Decodes a value as a sequence of units: elements, or strings of packed elements.
pub struct Decoder {
    rdb_type: u8,
    is_valkey: bool,
    blank: Value,
    units_left: u64,
    /// What the times of a hash's fields count from.
    earliest: u64,
    /// The field names of a hash that has a template, if they are known before its units.
    names: Option<Names>,
    seen: StreamDecoder,
}

impl Decoder {
    /// Reads what stands before the units. After [`RdbError::Unsupported`] the input is behind the whole
    /// value.
    pub fn begin(
        rdb_type: u8,
        version: u16,
        templates: &Templates,
        input: &mut Input<impl Read>,
    ) -> Result<Self> {
        let is_valkey = version >= VALKEY_9;
        if is_valkey && rdb_type == VALKEY_PATH_HASH {
            return skip_path_hash(input).and(Err(RdbError::Unsupported("path hash".into())));
        } else if is_valkey && rdb_type > HASH_TTL_PRE_GA {
            return Err(RdbError::UnknownType(rdb_type));
        }
        let names = match rdb_type {
            TEMPLATE_LISTPACK | TEMPLATE_ARRAY => Some(template::own_names(input)?),
            TEMPLATE_ARRAY_REF => Some(templates.get(input.number()?)?),
            _ => None,
        };
        let has_earliest = matches!(rdb_type, HASH_TTL | HASH_TTL_LISTPACK);
        let earliest = if has_earliest { input.time()?.unwrap_or(0) } else { 0 };
        let (blank, units_left) = match rdb_type {
            STRING => (Value::String(Bytes::new()), 1),
            LIST | LIST_QUICKLIST | LIST_QUICKLIST_2 => (Value::List(vec![]), input.number()?),
            LIST_ZIPLIST => (Value::List(vec![]), 1),
            SET => (Value::Set(vec![]), input.number()?),
            SET_INTSET | SET_LISTPACK => (Value::Set(vec![]), 1),
            ZSET_2 | ZSET => (Value::SortedSet(vec![]), input.number()?),
            ZSET_ZIPLIST | ZSET_LISTPACK => (Value::SortedSet(vec![]), 1),
            HASH | HASH_TTL_PRE_GA | HASH_TTL => (Value::Hash(vec![]), input.number()?),
            HASH_ZIPMAP | HASH_ZIPLIST | HASH_LISTPACK => (Value::Hash(vec![]), 1),
            HASH_TTL_LISTPACK_PRE_GA | HASH_TTL_LISTPACK => (Value::Hash(vec![]), 1),
            TEMPLATE_LISTPACK | TEMPLATE_LISTPACK_REF => (Value::Hash(vec![]), 1),
            TEMPLATE_ARRAY | TEMPLATE_ARRAY_REF => {
                (Value::Hash(vec![]), names.as_ref().map_or(0, |names| names.len() as u64))
            }
            STREAM_1 | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5 => {
                (Value::Stream(Stream::default()), input.number()?)
            }
            MODULE => return Err(RdbError::Unsupported(skip_module(input)?)),
            ARRAY => return skip_array(input).and(Err(RdbError::Unsupported("array".into()))),
            _ => return Err(RdbError::UnknownType(rdb_type)),
        };
        Ok(Decoder {
            rdb_type,
            is_valkey,
            blank,
            units_left,
            earliest,
            names,
            seen: StreamDecoder::default(),
        })
    }

    pub fn is_done(&self) -> bool {
        self.units_left == 0
    }

    /// Decodes units until `target_bytes` are charged or the value ends. The piece is valid only if
    /// [`Input::take_defect`] then succeeds.
    pub fn piece(
        &mut self,
        templates: &Templates,
        input: &mut Input<impl Read>,
        target_bytes: u64,
    ) -> Result<Value> {
        let (mut value, until) =
            (self.blank.clone(), input.budget.spent.saturating_add(target_bytes));
        while !self.is_done() && input.budget.spent < until {
            self.units_left -= 1;
            match &mut value {
                Value::String(bytes) => *bytes = input.string()?,
                Value::List(items) | Value::Set(items) => self.items(input, items)?,
                Value::Hash(fields) => self.fields(templates, input, fields)?,
                Value::SortedSet(members) => self.members(input, members)?,
                Value::Stream(stream) => self.seen.node(input, &mut stream.entries)?,
            }
        }
        if let Value::Stream(stream) = &mut value
            && self.is_done()
        {
            self.seen.tail(self.rdb_type, input, stream)?;
        }
        input.defer(validate(&value))?;
        Ok(value)
    }

    fn items(&self, input: &mut Input<impl Read>, items: &mut Vec<Bytes>) -> Result<()> {
        match self.rdb_type {
            LIST | SET => items.push(input.string()?),
            LIST_QUICKLIST_2 => match input.number()? {
                1 => items.push(input.string()?),
                2 => items.extend(self.unpack(input)?),
                _ => return Err(RdbError::Corrupt("a list node has an unknown encoding")),
            },
            _ => items.extend(self.unpack(input)?),
        }
        Ok(())
    }

    fn fields(
        &self,
        templates: &Templates,
        input: &mut Input<impl Read>,
        fields: &mut Vec<Field>,
    ) -> Result<()> {
        let (name, value, expires_at) = match self.rdb_type {
            HASH => (input.string()?, input.string()?, None),
            // Valkey accepts later times than Redis, whose limit is in the year 10889.
            HASH_TTL_PRE_GA if self.is_valkey => {
                (input.string()?, input.string()?, input.time()?.min(Some(MAX_FIELD_TIME)))
            }
            TEMPLATE_LISTPACK | TEMPLATE_LISTPACK_REF => {
                fields.extend(templates.packed_fields(self.names.as_ref(), input)?);
                return Ok(());
            }
            TEMPLATE_ARRAY | TEMPLATE_ARRAY_REF => {
                let names = self.names.as_deref().expect("these types begin with their names");
                let name = names[names.len() - 1 - self.units_left as usize].clone();
                (input.budget.admit(name)?, input.string()?, None)
            }
            HASH_TTL_PRE_GA | HASH_TTL => {
                let time = match input.number()? {
                    0 => None,
                    time if self.rdb_type == HASH_TTL => {
                        Some(self.earliest.saturating_add(time - 1))
                    }
                    time => Some(time),
                };
                (input.string()?, input.string()?, time)
            }
            rdb_type => {
                let width = if rdb_type >= HASH_TTL_LISTPACK_PRE_GA { 3 } else { 2 };
                for row in self.unpack(input)?.chunks(width) {
                    if row.len() != width {
                        return input.defer(Err(RdbError::Corrupt(MALFORMED)));
                    }
                    let time = input.defer(row.get(2).map(|time| parse(time)).transpose())?;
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
        match self.rdb_type {
            ZSET_2 => members.push((input.string()?, f64::from_le_bytes(input.array()?))),
            ZSET => members.push((input.string()?, score_as_text(input)?)),
            _ => {
                for row in self.unpack(input)?.chunks(2) {
                    let [member, score] = row else {
                        return input.defer(Err(RdbError::Corrupt(MALFORMED)));
                    };
                    members.push((member.clone(), input.defer(parse(score))?));
                }
            }
        }
        Ok(())
    }

    fn unpack(&self, input: &mut Input<impl Read>) -> Result<Vec<Bytes>> {
        let unpack = match self.rdb_type {
            HASH_ZIPMAP => packed::zipmap,
            SET_INTSET => packed::intset,
            LIST_ZIPLIST | LIST_QUICKLIST | ZSET_ZIPLIST | HASH_ZIPLIST => packed::ziplist,
            _ => listpack::items,
        };
        let items = unpack(input.string()?, &mut input.budget);
        input.defer(items)
    }
}

/// Streams are checked as they are read.
fn validate(value: &Value) -> Result<()> {
    match value {
        Value::Set(members) => distinct(members.iter()),
        Value::Hash(fields) => {
            let is_valid = fields.iter().all(|field| field.expires_at <= Some(MAX_FIELD_TIME));
            ensure(is_valid, "a hash field's expiration time is out of range")?;
            distinct(fields.iter().map(|field| &field.name))
        }
        Value::SortedSet(members) => {
            ensure(members.iter().all(|(_, score)| !score.is_nan()), "a score is not a number")?;
            distinct(members.iter().map(|(member, _)| member))
        }
        Value::String(_) | Value::List(_) | Value::Stream(_) => Ok(()),
    }
}

/// Reads the type of the value in a `DUMP` payload, skipping the key's attributes before it.
pub fn payload_type(version: u16, input: &mut Input<impl Read>) -> Result<u8> {
    loop {
        match input.byte()? {
            NO_EVICT if version < VALKEY_9 => {}
            KEY_METADATA if version < VALKEY_9 => skip_key_metadata(input)?,
            rdb_type => return Ok(rdb_type),
        }
    }
}

fn score_as_text(input: &mut Input<impl Read>) -> Result<f64> {
    match input.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => {
            let score = parse(&input.bytes(length.into())?);
            input.defer(score)
        }
    }
}

pub fn parse<T: FromStr>(text: &[u8]) -> Result<T> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.ok_or(RdbError::Corrupt("a score or an expiration time is not a number"))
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
    skip_module_values(input).map(|()| name.collect())
}

/// Skips what modules have attached to a key: for each, a 4-byte class and its values.
pub fn skip_key_metadata(input: &mut Input<impl Read>) -> Result<()> {
    (0..input.number()?).try_for_each(|_| {
        input.array::<4>()?;
        skip_module_values(input)
    })
}

fn skip_module_values(input: &mut Input<impl Read>) -> Result<()> {
    loop {
        match input.number()? {
            0 => return Ok(()),
            1 | 2 => input.skip_numbers(1)?,
            3 => _ = input.array::<4>()?,
            4 => _ = input.array::<8>()?,
            5 => _ = input.string()?,
            _ => return Err(RdbError::Corrupt("module data has an unknown encoding")),
        }
    }
}

/// Skips paths, each with its fields and values.
fn skip_path_hash(input: &mut Input<impl Read>) -> Result<()> {
    for _ in 0..input.number()? {
        input.string()?;
        for _ in 0..input.number()? {
            input.string()?;
            input.string()?;
        }
    }
    Ok(())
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
            _ => return Err(RdbError::Corrupt("an array element has an unknown encoding")),
        }
    }
    Ok(())
}
