//! `cjson.encode`. The functions that recurse are kept small, for the stack of a build without optimization.

use mlua::{Error, Result, Table, Value};

use super::json::{Settings, Switch};
use super::{MAX_NESTING, shape};
use crate::call::{Call, digits_of, number_of, type_of};
use crate::meter::{BYTE, VALUE};

pub fn encode(call: &Call, settings: &Settings) -> Result<Value> {
    let mut encoder = Encoder { call, settings, out: Vec::new() };
    encoder.value(call.value(1), 1)?;
    call.string(encoder.out)
}

struct Encoder<'a> {
    call: &'a Call<'a>,
    settings: &'a Settings,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        let Value::Table(table) = value else { return self.scalar(value) };
        match self.array_length(table, depth)? {
            0 => self.object(table, depth),
            length => self.array(table, length, depth),
        }
    }

    /// 0 for an object.
    fn array_length(&self, table: &Table, depth: usize) -> Result<usize> {
        self.call.meter.charge(6 * VALUE)?;
        let Settings { encode_depth, sparse_ratio, sparse_safe, .. } = *self.settings;
        if depth > encode_depth.min(MAX_NESTING) {
            return Err(self.call.error(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        let (count, Some(length)) = shape(self.call, table)? else { return Ok(0) };
        if sparse_ratio == 0 || length <= sparse_safe.max(count.saturating_mul(sparse_ratio)) {
            Ok(length)
        } else if self.settings.sparse_as_object == Switch::On {
            Ok(0)
        } else {
            Err(self.refusal("table", "excessively sparse array"))
        }
    }

    fn array(&mut self, table: &Table, length: usize, depth: usize) -> Result<()> {
        for at in 1..=length {
            self.out.push(if at == 1 { b'[' } else { b',' });
            self.value(&table.raw_get(at)?, depth + 1)?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: usize) -> Result<()> {
        self.out.push(b'{');
        for pair in table.pairs() {
            let pair = pair?;
            self.key(&pair.0)?;
            self.value(&pair.1, depth + 1)?;
            self.out.push(b',');
        }
        self.out.pop_if(|last| *last == b',');
        self.out.push(b'}');
        Ok(())
    }

    fn key(&mut self, key: &Value) -> Result<()> {
        let quote = match key {
            Value::String(_) => None,
            Value::Integer(_) | Value::Number(_) => Some(b'"'),
            _ => return Err(self.refusal(type_of(key), "table key must be a number or string")),
        };
        self.out.extend(quote);
        self.scalar(key)?;
        self.out.extend(quote);
        self.out.push(b':');
        Ok(())
    }

    fn scalar(&mut self, value: &Value) -> Result<()> {
        self.call.meter.charge(VALUE)?;
        let invalid = self.settings.encode_invalid;
        let text = match (value, number_of(value)) {
            (Value::String(text), _) => return self.string(&text.as_bytes()),
            (Value::Boolean(true), _) => "true",
            (Value::Boolean(false), _) => "false",
            (Value::Nil | Value::LightUserData(_), _) => "null",
            (_, Some(number)) if number.is_finite() || invalid == Switch::On => {
                &digits_of(self.call.meter, number, self.settings.precision as u32)?
            }
            (_, Some(_)) if invalid == Switch::Null => "null",
            (_, Some(_)) => return Err(self.refusal("number", "must not be NaN or Inf")),
            _ => return Err(self.refusal(type_of(value), "type not supported")),
        };
        self.call.meter.append(&mut self.out, text.as_bytes())
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        self.call.meter.charge(text.len() * 2 * BYTE)?;
        self.out.push(b'"');
        for &byte in text {
            match byte {
                b'"' | b'\\' | b'/' => self.out.extend([b'\\', byte]),
                8 => self.out.extend(b"\\b"),
                12 => self.out.extend(b"\\f"),
                b'\t' => self.out.extend(b"\\t"),
                b'\n' => self.out.extend(b"\\n"),
                b'\r' => self.out.extend(b"\\r"),
                _ if byte.is_ascii_control() => {
                    self.call.meter.charge(VALUE)?;
                    self.out.extend(format!("\\u{byte:04x}").bytes());
                }
                _ => self.out.push(byte),
            }
        }
        self.out.push(b'"');
        Ok(())
    }

    fn refusal(&self, kind: &str, why: &str) -> Error {
        self.call.error(format!("Cannot serialise {kind}: {why}"))
    }
}
