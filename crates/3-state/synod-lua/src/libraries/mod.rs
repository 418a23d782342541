//! The library functions that are written in Rust. All pay the meter, and none calls back into Lua.

mod json_decode;
mod json_encode;
mod msgpack;
mod numbers;
mod pattern;
mod strings;
mod structs;

pub mod json;

use mlua::{Function, Result, Table, Value};

use crate::call::{Call, Module};
use crate::meter::{BYTE, VALUE};
use crate::{bytecode, failure, sha1};

/// How deep JSON and MessagePack may nest, whatever a script sets: they recurse on the thread's stack.
/// Redis allows 1,000, which overflows 2 MiB in a build without optimization.
const MAX_NESTING: usize = 256;

/// How many values a function may return: Lua's stack takes no more.
const MAX_RESULTS: usize = 8000;

/// Lua shows no more of a chunk's name.
const MAX_CHUNK_NAME_BYTES: usize = 80;

/// Fills the globals, and `inner` with what only the sandbox's Lua may call.
pub fn install(inner: &Module, seed: u64) -> Result<json::SharedSettings> {
    inner
        .add("settle", |call| call.meter.charge_and_collect(call.lua, call.number(1)? as usize))?;
    inner.add("collect", |call| call.meter.collect(call.lua))?;
    inner.add("pay_for_long", |call| call.meter.charge_long_string(&call.bytes(1)?))?;
    inner.add("caught", failure::caught)?;
    inner.add("place", |call| Ok(failure::location(call.lua)))?;
    inner.add("loadstring", loadstring)?;
    inner.add("sha1hex", |call| {
        let text = call.text_of(call.value(1))?;
        let text = text.as_deref().unwrap_or_default();
        call.meter.charge(VALUE + text.len() * BYTE)?;
        call.string(sha1(text))
    })?;
    // A step is about a nanosecond, so a script can measure its work without a real clock.
    inner.global("os")?.add("clock", |call| Ok(call.meter.steps_spent() as f64 / 1e9))?;
    strings::install(inner)?;
    numbers::install_bit(&inner.global("bit")?)?;
    numbers::install_random(&inner.global("math")?, seed)?;
    msgpack::install(&inner.global("cmsgpack")?)?;
    structs::install(&inner.global("struct")?)?;
    json::install(&inner.global("cjson")?)
}

fn loadstring(call: &Call) -> Result<Function> {
    let (source, name) = (call.bytes(1)?, call.bytes(2)?);
    call.meter.charge((MAX_CHUNK_NAME_BYTES + source.len()) * VALUE)?;
    let name = until_nul(&name[..name.len().min(MAX_CHUNK_NAME_BYTES)]);
    let globals = call.value(3).as_table().ok_or_else(|| call.expected(3, "table"))?;
    bytecode::compile(call.lua, &source, &String::from_utf8_lossy(name), globals)
}

/// The string as C would see it.
fn until_nul(bytes: &[u8]) -> &[u8] {
    bytes.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// How many entries a table has, and its greatest key if all keys are whole numbers from 1.
fn shape(call: &Call, table: &Table) -> Result<(usize, Option<usize>)> {
    let (mut count, mut greatest) = (0, Some(0));
    table.for_each(|key: Value, _: bool| {
        count += 1;
        greatest = match key {
            Value::Integer(key @ 1..) => greatest.map(|greatest| (key as usize).max(greatest)),
            _ => None,
        };
        call.meter.charge(VALUE / 2)
    })?;
    Ok((count, greatest))
}

/// The number of up to eight bytes, of which the most significant comes first.
fn whole_number<'a>(bytes: impl Iterator<Item = &'a u8>, is_signed: bool) -> f64 {
    let mut bytes = bytes.peekable();
    let is_negative = is_signed && bytes.peek().is_some_and(|first| **first >= 0x80);
    let sign = if is_negative { u64::MAX } else { 0 };
    let bits = bytes.fold(sign, |bits, byte| bits << 8 | u64::from(*byte));
    if is_signed { bits as i64 as f64 } else { bits as f64 }
}
