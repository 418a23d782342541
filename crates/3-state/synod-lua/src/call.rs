//! [`Call`]: the arguments of a library function written in Rust, read and refused as Lua's own do.

use std::fmt::Display;
use std::sync::Arc;

use mlua::{BorrowedBytes, Error, IntoLuaMulti, Lua, MultiValue, Result, Table, Value};
use synod_resp::number;

use crate::failure;
use crate::meter::{BYTE, FRACTION, Meter, VALUE};

/// The steps of an argument.
const ARGUMENT: usize = 40;

/// Arguments count from 1.
pub struct Call<'a> {
    pub lua: &'a Lua,
    pub meter: &'a Meter,
    pub args: MultiValue,
    name: &'static str,
}

impl Call<'_> {
    pub fn value(&self, at: usize) -> &Value {
        self.args.get(at - 1).unwrap_or(&Value::Nil)
    }

    pub fn bytes(&self, at: usize) -> Result<BorrowedBytes> {
        self.text_of(self.value(at))?.ok_or_else(|| self.expected(at, "string"))
    }

    /// A string's bytes, or a number's digits.
    pub fn text_of(&self, value: &Value) -> Result<Option<BorrowedBytes>> {
        if let Value::String(text) = value {
            return Ok(Some(text.as_bytes()));
        }
        self.meter.charge(FRACTION)?;
        Ok(self.lua.coerce_string(value.clone())?.map(|text| text.as_bytes()))
    }

    pub fn number(&self, at: usize) -> Result<f64> {
        let number = match self.value(at) {
            value @ Value::String(text) => {
                self.meter.charge(VALUE + text.as_bytes().len() * BYTE)?;
                self.lua.coerce_number(value.clone())?
            }
            value => number_of(value),
        };
        number.ok_or_else(|| self.expected(at, "number"))
    }

    pub fn integer_or(&self, at: usize, default: i64) -> Result<i64> {
        if self.value(at).is_nil() { Ok(default) } else { Ok(self.number(at)? as i64) }
    }

    pub fn string(&self, bytes: impl AsRef<[u8]>) -> Result<Value> {
        self.meter.charge(VALUE)?;
        self.meter.string(self.lua, bytes.as_ref())
    }

    pub fn error(&self, why: impl Display) -> Error {
        Error::runtime(format!("{}{why}", failure::prefix(self.lua)))
    }

    pub fn bad_argument(&self, at: usize, why: impl Display) -> Error {
        self.error(format!("bad argument #{at} to '{}' ({why})", self.name))
    }

    pub fn expected(&self, at: usize, wanted: &str) -> Error {
        let got = self.args.get(at - 1).map_or("no value", type_of);
        self.bad_argument(at, format!("{wanted} expected, got {got}"))
    }
}

/// A table that is being filled with functions.
pub struct Module<'a> {
    pub lua: &'a Lua,
    pub meter: &'a Arc<Meter>,
    pub table: Table,
}

impl<'a> Module<'a> {
    pub fn new(lua: &'a Lua, meter: &'a Arc<Meter>) -> Result<Self> {
        Ok(Module { lua, meter, table: lua.create_table()? })
    }

    /// The global table of this name, made if there is none.
    pub fn global(&self, name: &str) -> Result<Self> {
        let known: Option<Table> = self.lua.globals().get(name)?;
        let table = known.map_or_else(|| self.lua.create_table(), Ok)?;
        self.lua.globals().set(name, &table)?;
        Ok(Module { table, ..*self })
    }

    pub fn add<R: IntoLuaMulti>(
        &self,
        name: &'static str,
        body: impl Fn(&Call) -> Result<R> + Send + 'static,
    ) -> Result<()> {
        let meter = Arc::clone(self.meter);
        let function = self.lua.create_function(move |lua, args: MultiValue| {
            meter.charge(VALUE + args.len() * ARGUMENT)?;
            body(&Call { lua, meter: &meter, args, name })
        })?;
        self.table.raw_set(name, function)
    }
}

/// Lua 5.1 has one kind of number; mlua shows two.
pub fn number_of(value: &Value) -> Option<f64> {
    match *value {
        Value::Integer(whole) => Some(whole as f64),
        Value::Number(number) => Some(number),
        _ => None,
    }
}

/// As `%.{digits}g`, and quickly if it is whole.
pub fn digits_of(meter: &Meter, number: f64, digits: u32) -> Result<String> {
    let whole = number as i64;
    if (whole as f64).to_bits() == number.to_bits() && whole.unsigned_abs() < 10u64.pow(digits) {
        return Ok(whole.to_string());
    }
    meter.charge(FRACTION)?;
    Ok(if number.is_nan() { "nan".into() } else { number::format_g(number, digits as usize) })
}

/// As Lua's `type`.
pub fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        other => other.type_name(),
    }
}
