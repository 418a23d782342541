//! The functions on strings whose C cannot be interrupted, or leaves many times its result in garbage.

use std::ops::Range;

use mlua::{MultiValue, Result, Value};

use super::pattern::Pattern;
use crate::call::{Call, Module, digits_of, number_of, type_of};
use crate::meter::{BYTE, OUT_OF_MEMORY, VALUE};

pub fn install(inner: &Module) -> Result<()> {
    let string = inner.global("string")?;
    string.add("find", find)?;
    string.add("match", first_match)?;
    string.add("rep", repeat)?;
    string.add("lower", |call| changed(call, <[u8]>::make_ascii_lowercase))?;
    string.add("upper", |call| changed(call, <[u8]>::make_ascii_uppercase))?;
    string.add("reverse", |call| changed(call, <[u8]>::reverse))?;
    inner.global("table")?.add("concat", concat)?;
    inner.add("scan", scan)?;
    inner.add("gsub", substitute)
}

fn changed(call: &Call, change: fn(&mut [u8])) -> Result<Value> {
    let mut out = Vec::new();
    call.meter.append(&mut out, &call.bytes(1)?)?;
    change(&mut out);
    call.string(out)
}

fn repeat(call: &Call) -> Result<Value> {
    let (text, times) = (call.bytes(1)?, call.number(2)? as usize);
    let length = text.len().saturating_mul(times);
    if length > call.meter.memory_limit().saturating_sub(call.lua.used_memory()) {
        return Err(call.meter.halt(OUT_OF_MEMORY));
    }
    call.meter.charge(length / 2)?;
    call.string(text.repeat(times.min(length)))
}

fn concat(call: &Call) -> Result<Value> {
    let table = call.value(1).as_table().ok_or_else(|| call.expected(1, "table"))?;
    let separator = if call.value(2).is_nil() { None } else { Some(call.bytes(2)?) };
    let last = call.integer_or(4, table.raw_len() as i64)?;
    let mut out = Vec::new();
    for at in call.integer_or(3, 1)?..=last {
        let value = table.raw_get(at)?;
        if !append_text(call, &mut out, &value)? {
            let kind = type_of(&value);
            let why = format!("invalid value ({kind}) at index {at} in table for 'concat'");
            return Err(call.error(why));
        }
        if at < last {
            call.meter.append(&mut out, separator.as_deref().unwrap_or_default())?;
        }
    }
    call.string(out)
}

/// False if it is neither a string nor a number.
fn append_text(call: &Call, out: &mut Vec<u8>, value: &Value) -> Result<bool> {
    call.meter.charge(VALUE)?;
    match (value, number_of(value)) {
        (Value::String(text), _) => call.meter.append(out, &text.as_bytes())?,
        (_, Some(number)) => out.extend(digits_of(call.meter, number, 14)?.bytes()),
        _ => return Ok(false),
    }
    Ok(true)
}

/// The offset that the third argument means.
fn start(call: &Call, length: usize) -> Result<usize> {
    let (position, length) = (call.integer_or(3, 1)?, length as i64);
    Ok(if position < 0 { length + position } else { position - 1 }.clamp(0, length) as usize)
}

fn no_match() -> Result<MultiValue> {
    Ok(MultiValue::from_vec(vec![Value::Nil]))
}

/// These numbers, and then all captures, but at least so many.
fn results(
    numbers: &[usize],
    pattern: &Pattern,
    found: &Range<usize>,
    least: usize,
) -> Result<MultiValue> {
    let captures = (0..pattern.capture_count().max(least)).map(|at| pattern.capture(at, found));
    numbers.iter().map(|number| Ok(Value::Integer(*number as i64))).chain(captures).collect()
}

fn find(call: &Call) -> Result<MultiValue> {
    let (text, source) = (call.bytes(1)?, call.bytes(2)?);
    let from = start(call, text.len())?;
    call.meter.charge(source.len() * BYTE)?;
    let is_plain = !matches!(call.value(4), Value::Nil | Value::Boolean(false));
    if is_plain || !super::until_nul(&source).iter().any(|byte| b"^$*+?.([%-".contains(byte)) {
        let Some(at) = find_plain(call, &text[from..], &source)? else { return no_match() };
        return call.lua.pack_multi((from + at + 1, from + at + source.len()));
    }
    let mut pattern = Pattern::new(call, &text, &source)?;
    let Some(found) = pattern.find(from)? else { return no_match() };
    results(&[found.start + 1, found.end], &pattern, &found, 0)
}

fn find_plain(call: &Call, text: &[u8], wanted: &[u8]) -> Result<Option<usize>> {
    let Some(first) = wanted.first() else { return Ok(Some(0)) };
    for (at, window) in text.windows(wanted.len()).enumerate() {
        let is_likely = window[0] == *first;
        call.meter.charge(if is_likely { 4 * BYTE + wanted.len() / 16 } else { BYTE })?;
        if is_likely && window == wanted {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

fn first_match(call: &Call) -> Result<MultiValue> {
    let (text, source) = (call.bytes(1)?, call.bytes(2)?);
    let mut pattern = Pattern::new(call, &text, &source)?;
    let Some(found) = pattern.find(start(call, text.len())?)? else { return no_match() };
    results(&[], &pattern, &found, 1)
}

/// The offsets and captures of the next match from an offset, for `lua/patterns.lua`.
fn scan(call: &Call) -> Result<MultiValue> {
    let (text, source) = (call.bytes(1)?, call.bytes(2)?);
    let mut pattern = Pattern::new(call, &text, &source)?;
    let Some(found) = pattern.find(call.number(3)? as usize)? else { return no_match() };
    results(&[found.start, found.end], &pattern, &found, 1)
}

/// `gsub` with a string to put in.
fn substitute(call: &Call) -> Result<(Value, i64)> {
    let (text, source) = (call.bytes(1)?, call.bytes(2)?);
    let template = call.text_of(call.value(3))?;
    let template =
        template.ok_or_else(|| call.bad_argument(3, "string/function/table expected"))?;
    let mut pattern = Pattern::new(call, &text, &source)?;
    let most = call.integer_or(4, i64::MAX)?.min(if pattern.is_anchored { 1 } else { i64::MAX });
    let (mut out, mut copied, mut from, mut matches) = (Vec::new(), 0, 0, 0);
    while matches < most
        && let Some(found) = pattern.find(from)?
    {
        call.meter.charge(VALUE / 4 + template.len() * BYTE)?;
        call.meter.append(&mut out, &text[copied..found.start])?;
        let mut bytes = template.iter().copied();
        while let Some(byte) = bytes.next() {
            match (byte == b'%').then(|| bytes.next().unwrap_or(0)) {
                Some(b'0') => call.meter.append(&mut out, &text[found.clone()])?,
                Some(digit @ b'1'..=b'9') => {
                    append_text(call, &mut out, &pattern.capture((digit - b'1').into(), &found)?)?;
                }
                escaped => out.push(escaped.unwrap_or(byte)),
            }
        }
        (copied, from, matches) = (found.end, found.end.max(found.start + 1), matches + 1);
    }
    call.meter.append(&mut out, &text[copied..])?;
    Ok((call.string(out)?, matches))
}
