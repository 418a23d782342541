//! [`Converter`]: replies into Lua's values and back. Tables are read raw, so no script runs meanwhile.

use bytes::Bytes;
use mlua::{IntoLua, Lua, LuaString, MultiValue, Result, Table, Value};
use synod_resp::{Protocol, Reply, number};

use crate::call::number_of;
use crate::meter::{BYTE, FRACTION, Meter, VALUE};

/// Deeper values are replaced with an error, because other nodes must be able to decode the reply.
const MAX_REPLY_DEPTH: usize = 100;

/// The fields that make a table something else than an array; the first that fits counts.
pub const TYPE_FIELDS: [&str; 7] =
    ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"];

pub struct Converter<'a> {
    pub lua: &'a Lua,
    pub meter: &'a Meter,
    /// [`TYPE_FIELDS`] as Lua's strings.
    pub type_fields: &'a [LuaString],
    /// Selected by the script with `redis.setresp`.
    pub protocol: Protocol,
}

impl Converter<'_> {
    /// A word of a command; `None` if it cannot be one.
    pub fn word(&self, value: &Value) -> Result<Option<Bytes>> {
        self.meter.charge(VALUE / 2)?;
        Ok(match (value, number_of(value)) {
            (Value::String(text), _) => Some(self.copy(text)?),
            (_, Some(whole)) if whole.fract() == 0.0 && whole.abs() < 1e18 => {
                Some(number::int_text(whole as i64))
            }
            (_, Some(other)) => {
                self.meter.charge(FRACTION)?;
                Some(number::float_text(other).into())
            }
            _ => None,
        })
    }

    /// `None` if any cannot be a word.
    pub fn words(&self, values: &MultiValue) -> Result<Option<Vec<Bytes>>> {
        let mut words = Vec::with_capacity(values.len());
        for value in values.iter() {
            let Some(word) = self.word(value)? else { return Ok(None) };
            words.push(word);
        }
        Ok(Some(words))
    }

    pub fn value(&self, reply: &Reply) -> Result<Value> {
        self.meter.charge(VALUE)?;
        let is_new = self.protocol == Protocol::Resp3;
        match reply {
            Reply::Nil | Reply::NilArray if is_new => Ok(Value::Nil),
            Reply::Nil | Reply::NilArray => Ok(Value::Boolean(false)),
            Reply::Status(text) => self.typed_table("ok", self.string(text)?),
            Reply::Error(text) => self.typed_table("err", self.string(text)?),
            Reply::Int(whole) => Ok(Value::Number(*whole as f64)),
            Reply::Bool(flag) if is_new => Ok(Value::Boolean(*flag)),
            Reply::Bool(flag) => Ok(Value::Integer((*flag).into())),
            Reply::Double(double) if is_new => self.typed_table("double", *double),
            Reply::Double(double) => self.string(number::float_text(*double).as_bytes()),
            Reply::BigNumber(digits) if is_new => {
                self.typed_table("big_number", self.string(digits)?)
            }
            Reply::Verbatim(format, text) if is_new => {
                let fields = [("format", self.string(format)?), ("string", self.string(text)?)];
                self.typed_table("verbatim_string", self.lua.create_table_from(fields)?)
            }
            Reply::Bulk(text) | Reply::BigNumber(text) | Reply::Verbatim(_, text) => {
                self.string(text)
            }
            Reply::Set(items) if is_new => {
                self.keyed("set", items.iter().map(|item| (item, &Reply::Bool(true))))
            }
            Reply::Map(pairs) if is_new => self.keyed("map", pairs.iter().map(|(k, v)| (k, v))),
            Reply::Map(pairs) => self.list(pairs.iter().flat_map(|(key, value)| [key, value])),
            Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => self.list(items.iter()),
        }
    }

    fn string(&self, bytes: &[u8]) -> Result<Value> {
        self.meter.charge(bytes.len() / 2)?;
        self.meter.string(self.lua, bytes)
    }

    fn typed_table(&self, mark: &str, value: impl IntoLua) -> Result<Value> {
        self.lua.create_table_from([(mark, value)]).map(Value::Table)
    }

    fn list<'r>(&self, items: impl Iterator<Item = &'r Reply>) -> Result<Value> {
        let table = self.lua.create_table_with_capacity(items.size_hint().0, 0)?;
        for (at, item) in items.enumerate() {
            table.raw_seti(at + 1, self.value(item)?)?;
        }
        Ok(Value::Table(table))
    }

    fn keyed<'r>(
        &self,
        mark: &str,
        pairs: impl Iterator<Item = (&'r Reply, &'r Reply)>,
    ) -> Result<Value> {
        let table = self.lua.create_table()?;
        for (key, value) in pairs {
            table.raw_set(self.value(key)?, self.value(value)?)?;
        }
        self.typed_table(mark, table)
    }

    pub fn reply(&self, value: &Value, depth: usize) -> Result<Reply> {
        self.meter.charge(VALUE)?;
        Ok(match value {
            Value::String(text) => Reply::Bulk(self.copy(text)?),
            Value::Boolean(flag) if self.protocol == Protocol::Resp3 => Reply::Bool(*flag),
            Value::Boolean(true) => Reply::Int(1),
            Value::Integer(whole) => Reply::Int(*whole),
            Value::Number(number) if number.abs() < i64::MAX as f64 => Reply::Int(*number as i64),
            Value::Number(_) => Reply::Int(i64::MIN),
            Value::Table(_) if depth == MAX_REPLY_DEPTH => {
                Reply::error("ERR reached lua stack limit")
            }
            Value::Table(table) => self.table_reply(table, depth + 1)?,
            _ => Reply::Nil,
        })
    }

    fn table_reply(&self, table: &Table, depth: usize) -> Result<Reply> {
        self.meter.charge(TYPE_FIELDS.len() * VALUE)?;
        for (mark, key) in TYPE_FIELDS.into_iter().zip(self.type_fields) {
            if let Some(reply) = self.typed_reply(mark, &table.raw_get(key)?, depth)? {
                return Ok(reply);
            }
        }
        let mut items = Vec::new();
        loop {
            match table.raw_get(items.len() + 1)? {
                Value::Nil => return Ok(Reply::Array(items)),
                item => items.push(self.reply(&item, depth)?),
            }
        }
    }

    fn typed_reply(&self, mark: &str, value: &Value, depth: usize) -> Result<Option<Reply>> {
        Ok(match (value, mark) {
            (Value::String(text), "err") => Some(Reply::Error(line(&self.copy(text)?))),
            (Value::String(text), "ok") => Some(Reply::Status(line(&self.copy(text)?))),
            (Value::String(text), "big_number") => Some(Reply::BigNumber(line(&self.copy(text)?))),
            (_, "double") => number_of(value).map(Reply::Double),
            (Value::Table(fields), "verbatim_string") => self.verbatim(fields)?,
            (Value::Table(map), "map") => {
                let mut pairs = Vec::new();
                for pair in map.pairs() {
                    let (key, value) = pair?;
                    pairs.push((self.reply(&key, depth)?, self.reply(&value, depth)?));
                }
                Some(Reply::Map(pairs))
            }
            (Value::Table(set), "set") => {
                let mut members = Vec::new();
                for pair in set.pairs::<Value, Value>() {
                    members.push(self.reply(&pair?.0, depth)?);
                }
                Some(Reply::Set(members))
            }
            _ => None,
        })
    }

    fn verbatim(&self, fields: &Table) -> Result<Option<Reply>> {
        let fields = (fields.raw_get("format")?, fields.raw_get("string")?);
        let (Value::String(format), Value::String(text)) = fields else { return Ok(None) };
        let format = std::array::from_fn(|at| format.as_bytes().get(at).copied().unwrap_or(b' '));
        Ok(Some(Reply::Verbatim(format, self.copy(&text)?)))
    }

    fn copy(&self, text: &LuaString) -> Result<Bytes> {
        let bytes = text.as_bytes();
        self.meter.charge(bytes.len() * BYTE)?;
        Ok(Bytes::copy_from_slice(&bytes))
    }
}

/// Truncates at the first NUL and removes line breaks, which could forge another reply.
pub fn line(text: &[u8]) -> Bytes {
    let bytes = text.iter().take_while(|byte| **byte != 0);
    bytes.map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }).collect()
}
