//! Keys and values in JSON. Keys go out as strings, since many readers round large numbers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_tables::Key;

/// A key as it comes in.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct JsonKey(pub Key);

/// A value as it comes in.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct JsonValue(pub Bytes);

impl TryFrom<Value> for JsonKey {
    type Error = &'static str;

    fn try_from(written: Value) -> Result<Self, Self::Error> {
        let key = written.as_u64().map(Key::from).or_else(|| written.as_str().map(Key::from));
        key.map(JsonKey).ok_or("the key must be a string or an integer from 0 to 2^64 - 1")
    }
}

impl TryFrom<Value> for JsonValue {
    type Error = &'static str;

    fn try_from(written: Value) -> Result<Self, Self::Error> {
        let bytes = match written {
            Value::String(text) => Some(text.into_bytes()),
            Value::Object(fields) if fields.len() == 1 => {
                fields.get("base64").and_then(|text| STANDARD.decode(text.as_str()?).ok())
            }
            _ => None,
        };
        let value = bytes.map(|bytes| JsonValue(bytes.into()));
        value.ok_or(r#"a value must be a string or {"base64": "..."}"#)
    }
}

pub(super) fn value(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => json!({ "base64": STANDARD.encode(bytes) }),
    }
}

pub(super) fn row(key: &Key, bytes: &[u8]) -> Value {
    json!({ "key": key.to_string(), "value": value(bytes) })
}
