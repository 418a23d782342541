//! `cmsgpack`: MessagePack without its binary and extension types, as in Redis.

use mlua::{MultiValue, Result, Table, Value};

use super::{MAX_NESTING, MAX_RESULTS, shape, whole_number};
use crate::call::{Call, Module};
use crate::meter::VALUE;

/// Deeper tables are packed as nil, which is how cycles end.
const MAX_PACKED_DEPTH: usize = 16;

pub fn install(module: &Module) -> Result<()> {
    module.add("pack", pack)?;
    module.add("unpack", |call| unpack(call, 0, 0))?;
    module.add("unpack_one", |call| unpack(call, 1, call.integer_or(2, 0)?))?;
    module
        .add("unpack_limit", |call| unpack(call, call.number(2)? as i64, call.integer_or(3, 0)?))?;
    module.table.set("_NAME", "cmsgpack")?;
    module.table.set("_VERSION", "lua-cmsgpack 0.4.0")
}

fn pack(call: &Call) -> Result<Value> {
    if call.args.is_empty() {
        return Err(call.bad_argument(0, "MessagePack pack needs input."));
    }
    let mut packer = Packer { call, out: Vec::new() };
    call.args.iter().try_for_each(|value| packer.value(value, 0))?;
    call.string(packer.out)
}

struct Packer<'a> {
    call: &'a Call<'a>,
    out: Vec<u8>,
}

impl Packer<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        self.call.meter.charge(VALUE)?;
        match *value {
            Value::Boolean(flag) => self.out.push(0xc2 + u8::from(flag)),
            Value::Integer(whole) => self.integer(whole),
            Value::Number(0.0) => self.integer(0),
            Value::Number(number) if f64::from(number as f32) == number => {
                self.tagged(0xca, (number as f32).to_bits().into(), 4);
            }
            Value::Number(number) => self.tagged(0xcb, number.to_bits(), 8),
            Value::String(ref text) => {
                let text = text.as_bytes();
                match text.len() {
                    length @ 32..256 => self.tagged(0xd9, length as u64, 1),
                    length => self.length(length, 32, 0xa0, 0xda),
                }
                self.call.meter.append(&mut self.out, &text)?;
            }
            Value::Table(ref table) if depth < MAX_PACKED_DEPTH => self.table(table, depth + 1)?,
            _ => self.out.push(0xc0),
        }
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        let (count, greatest) = shape(self.call, table)?;
        if greatest == Some(count) {
            self.length(count, 16, 0x90, 0xdc);
            return (1..=count).try_for_each(|at| self.value(&table.raw_get(at)?, depth));
        }
        self.length(count, 16, 0x80, 0xde);
        table.for_each(|key, value| {
            self.value(&key, depth)?;
            self.value(&value, depth)
        })
    }

    fn integer(&mut self, whole: i64) {
        let (first_tag, bits) = match whole {
            -32..128 => return self.out.push(whole as u8),
            128.. => (0xcc, 64 - whole.leading_zeros()),
            _ => (0xd0, 65 - whole.leading_ones()),
        };
        let width = bits.div_ceil(8).next_power_of_two();
        self.tagged(first_tag + width.ilog2() as u8, whole as u64, width as usize);
    }

    fn length(&mut self, length: usize, short_below: usize, short_tag: u8, long_tag: u8) {
        match length {
            _ if length < short_below => self.out.push(short_tag + length as u8),
            ..=0xffff => self.tagged(long_tag, length as u64, 2),
            _ => self.tagged(long_tag + 1, length as u64, 4),
        }
    }

    fn tagged(&mut self, tag: u8, bits: u64, width: usize) {
        self.out.push(tag);
        self.out.extend(&bits.to_be_bytes()[8 - width..]);
    }
}

/// With neither limit nor offset all values; else the next offset, or -1, stands before them.
fn unpack(call: &Call, limit: i64, offset: i64) -> Result<MultiValue> {
    let input = call.bytes(1)?;
    let length = input.len();
    if limit < 0 || offset < 0 {
        let why =
            format!("Invalid request to unpack with offset of {offset} and limit of {limit}.");
        return Err(call.error(why));
    }
    let rest = input.get(offset as usize..).ok_or_else(|| {
        call.error(format!("Start offset {offset} greater than input length {length}."))
    })?;
    let wants_all = limit == 0 && offset == 0;
    let (mut unpacker, mut values) = (Unpacker { call, rest }, MultiValue::new());
    while !unpacker.rest.is_empty() && (wants_all || values.len() < limit as usize) {
        if values.len() == MAX_RESULTS {
            let why = "too many return values at once; use unpack_one or unpack_limit instead.";
            return Err(call.error(format!("stack overflow ({why})")));
        }
        values.push_back(unpacker.value(0)?);
    }
    if !wants_all {
        let left = unpacker.rest.len();
        values.push_front(Value::Integer(if left == 0 { -1 } else { (length - left) as i64 }));
    }
    Ok(values)
}

enum Head {
    Scalar(Value),
    Array(usize),
    Map(usize),
}

struct Unpacker<'a> {
    call: &'a Call<'a>,
    rest: &'a [u8],
}

impl<'a> Unpacker<'a> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        let (count, has_keys) = match self.head(depth)? {
            Head::Scalar(value) => return Ok(value),
            Head::Array(count) => (count, false),
            Head::Map(count) => (count, true),
        };
        let table = self.call.lua.create_table()?;
        for at in 1..=count {
            let key = if has_keys { self.value(depth + 1)? } else { Value::Integer(at as i64) };
            table.raw_set(key, self.value(depth + 1)?)?;
        }
        Ok(Value::Table(table))
    }

    fn head(&mut self, depth: usize) -> Result<Head> {
        self.call.meter.charge(VALUE)?;
        if depth > MAX_NESTING {
            return Err(self.call.error("stack overflow (the input is nested too deeply)"));
        }
        let number = |number| Head::Scalar(Value::Number(number));
        let tag = self.take(1)?[0];
        Ok(match tag {
            ..=0x7f | 0xe0.. => number((tag as i8).into()),
            0x80..=0x8f => Head::Map((tag - 0x80).into()),
            0x90..=0x9f => Head::Array((tag - 0x90).into()),
            0xa0..=0xbf => Head::Scalar(self.call.string(self.take((tag - 0xa0).into())?)?),
            0xc0 => Head::Scalar(Value::Nil),
            0xc2 | 0xc3 => Head::Scalar(Value::Boolean(tag == 0xc3)),
            0xca => number(f32::from_bits(self.bits(4)? as u32).into()),
            0xcb => number(f64::from_bits(self.bits(8)?)),
            // Redis reads an unsigned 64-bit number as a signed one.
            0xcc..=0xd3 => number(whole_number(self.take(1 << (tag % 4))?.iter(), tag >= 0xcf)),
            0xd9..=0xdb => {
                let length = self.bits(1 << (tag - 0xd9))?;
                Head::Scalar(self.call.string(self.take(length as usize)?)?)
            }
            0xdc | 0xdd => Head::Array(self.bits(2 << (tag - 0xdc))? as usize),
            0xde | 0xdf => Head::Map(self.bits(2 << (tag - 0xde))? as usize),
            _ => return Err(self.call.error("Bad data format in input.")),
        })
    }

    fn bits(&mut self, width: usize) -> Result<u64> {
        Ok(self.take(width)?.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte)))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.rest.split_off(..length).ok_or_else(|| self.call.error("Missing bytes in input."))
    }
}
