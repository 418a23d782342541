//! The table `cjson` and its [`Settings`], which last for one run.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use mlua::{IntoLuaMulti, Result, Value};
use synod_base::lock;

use super::{MAX_NESTING, json_decode, json_encode};
use crate::call::{Call, Module};

const MAX_SETTING: i64 = i32::MAX as i64;

/// The steps of making another `cjson`.
const NEW_MODULE: usize = 20_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Switch {
    Off,
    On,
    Null,
}

#[derive(Clone, Copy)]
pub struct Settings {
    pub sparse_as_object: Switch,
    pub sparse_ratio: usize,
    pub sparse_safe: usize,
    pub encode_depth: usize,
    pub decode_depth: usize,
    pub precision: usize,
    pub encode_invalid: Switch,
    pub decode_invalid: Switch,
    keep_buffer: Switch,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            sparse_as_object: Switch::Off,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth: MAX_NESTING,
            decode_depth: MAX_NESTING,
            precision: 14,
            encode_invalid: Switch::Off,
            decode_invalid: Switch::On,
            keep_buffer: Switch::On,
        }
    }
}

pub type SharedSettings = Arc<Mutex<Settings>>;

struct Json<'a>(&'a Module<'a>, SharedSettings);

impl Json<'_> {
    fn add<R: IntoLuaMulti + 'static>(
        &self,
        name: &'static str,
        body: fn(&Call, &mut Settings) -> Result<R>,
    ) -> Result<()> {
        let settings = Arc::clone(&self.1);
        self.0.add(name, move |call| body(call, &mut lock(&settings)))
    }
}

pub fn install(module: &Module) -> Result<SharedSettings> {
    let json = Json(module, SharedSettings::default());
    json.add("encode", |call, set| json_encode::encode(with_one_argument(call)?, set))?;
    json.add("decode", |call, set| json_decode::decode(with_one_argument(call)?, set))?;
    json.add("encode_max_depth", |call, set| {
        size(call, 1, &mut set.encode_depth, 1..=MAX_SETTING)
    })?;
    json.add("decode_max_depth", |call, set| {
        size(call, 1, &mut set.decode_depth, 1..=MAX_SETTING)
    })?;
    json.add("encode_number_precision", |call, set| size(call, 1, &mut set.precision, 1..=14))?;
    json.add("encode_keep_buffer", |call, set| switch(call, &mut set.keep_buffer, false))?;
    json.add("encode_invalid_numbers", |call, set| switch(call, &mut set.encode_invalid, true))?;
    json.add("decode_invalid_numbers", |call, set| switch(call, &mut set.decode_invalid, false))?;
    json.add("encode_sparse_array", |call, set| {
        Ok((
            switch(call, &mut set.sparse_as_object, false)?,
            size(call, 2, &mut set.sparse_ratio, 0..=MAX_SETTING)?,
            size(call, 3, &mut set.sparse_safe, 0..=MAX_SETTING)?,
        ))
    })?;
    let meter = Arc::clone(module.meter);
    module.add("new", move |call| {
        meter.charge(NEW_MODULE)?;
        let module = Module::new(call.lua, &meter)?;
        install(&module)?;
        Ok(module.table)
    })?;
    module.table.set("null", Value::NULL)?;
    module.table.set("_NAME", "cjson")?;
    module.table.set("_VERSION", "2.1.0")?;
    Ok(json.1)
}

fn with_one_argument<'a>(call: &'a Call) -> Result<&'a Call<'a>> {
    if call.args.len() == 1 { Ok(call) } else { Err(call.bad_argument(1, "expected 1 argument")) }
}

fn size(call: &Call, at: usize, setting: &mut usize, range: RangeInclusive<i64>) -> Result<usize> {
    let wanted = call.integer_or(at, *setting as i64)?;
    if !range.contains(&wanted) {
        let (least, most) = range.into_inner();
        return Err(call.bad_argument(at, format!("expected integer between {least} and {most}")));
    }
    *setting = wanted as usize;
    Ok(*setting)
}

fn switch(call: &Call, setting: &mut Switch, may_be_null: bool) -> Result<Value> {
    *setting = match call.value(1) {
        Value::Nil => *setting,
        Value::Boolean(true) => Switch::On,
        Value::Boolean(false) => Switch::Off,
        _ => match &*call.bytes(1)? {
            b"on" => Switch::On,
            b"off" => Switch::Off,
            b"null" if may_be_null => Switch::Null,
            _ => return Err(call.bad_argument(1, "invalid option")),
        },
    };
    match *setting {
        Switch::Null => call.string("null"),
        other => Ok(Value::Boolean(other == Switch::On)),
    }
}
