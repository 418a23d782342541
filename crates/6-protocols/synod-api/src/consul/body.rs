//! Decodes request bodies as leniently as Consul: field names in any case and with or without underscores,
//! `null` for omitted fields, and Go durations. Map keys are user data and stay unchanged.
//!
//! A struct must declare every field that Consul's clients send. Those that have no effect here
//! are declared with a leading underscore, which matching ignores.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _, IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Value, json};

use super::ApiError;

/// Decodes a body and rejects unknown fields, so that a misspelled one is not lost. An empty body
/// is the same as `{}`.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    decode_with(body, UnknownFields::Reject)
}

/// For the bodies in which Consul itself ignores unknown fields.
pub fn decode_ignoring_unknown<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    decode_with(body, UnknownFields::Ignore)
}

fn decode_with<T: DeserializeOwned>(body: &[u8], unknown: UnknownFields) -> Result<T, ApiError> {
    let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
    let decoded =
        serde_json::from_slice(body).and_then(|value| T::deserialize(Lenient(value, unknown)));
    decoded.map_err(|error| ApiError::bad_request(format!("Request decode failed: {error}")))
}

/// A duration given as text or in nanoseconds; zero if omitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct GoDuration(pub Duration);

impl GoDuration {
    /// Rounded up; `None` for zero.
    pub(super) fn millis(self) -> Option<u64> {
        u64::try_from(self.0.as_nanos().div_ceil(1_000_000)).ok().filter(|millis| *millis > 0)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("invalid duration {0}")]
pub(super) struct InvalidDuration(Value);

impl TryFrom<Value> for GoDuration {
    type Error = InvalidDuration;

    fn try_from(value: Value) -> Result<GoDuration, InvalidDuration> {
        let time = match value.as_str() {
            Some("") => Some(Duration::ZERO),
            Some(text) => duration(text),
            None => value.as_u64().map(Duration::from_nanos),
        };
        time.map(GoDuration).ok_or(InvalidDuration(value))
    }
}

/// `10s`, `1m30s`, `0.5h`.
pub(super) fn duration(text: &str) -> Option<Duration> {
    synod_base::units::go_duration(text)
}

/// Rounds up to whole seconds, the resolution of leases.
pub(super) fn seconds(time: Duration) -> i64 {
    i64::try_from(time.as_nanos().div_ceil(1_000_000_000)).unwrap_or(i64::MAX)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum UnknownFields {
    Reject,
    Ignore,
}

struct Lenient(Value, UnknownFields);

impl Lenient {
    /// In a list or a map, Go decodes `null` as the empty value of the element's type.
    fn or_empty(self, empty: Value) -> Lenient {
        if self.0.is_null() { Lenient(empty, self.1) } else { self }
    }
}

impl<'de> Deserializer<'de> for Lenient {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Lenient(value, unknown) = self;
        match value {
            Value::Array(list) => {
                let elements = list.into_iter().map(|value| Lenient(value, unknown));
                visitor.visit_seq(SeqDeserializer::new(elements))
            }
            Value::Object(map) => {
                let entries = map.into_iter().map(|(key, value)| (key, Lenient(value, unknown)));
                visitor.visit_map(MapDeserializer::new(entries))
            }
            plain => plain.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.or_empty(json!("")).deserialize_any(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.or_empty(json!([])).deserialize_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let Lenient(Value::Object(map), unknown) = self.or_empty(json!({})) else {
            return Err(Error::custom("expected an object"));
        };
        let mut entries = BTreeMap::new();
        for (name, value) in map {
            match fields.iter().find(|field| letters(field).eq(letters(&name))) {
                Some(field) if !value.is_null() => {
                    entries.insert(*field, Lenient(value, unknown));
                }
                None if unknown == UnknownFields::Reject => {
                    return Err(Error::custom(format!("unknown field {name:?}")));
                }
                _ => {}
            }
        }
        visitor.visit_map(MapDeserializer::new(entries.into_iter()))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.deserialize_enum(name, variants, visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str bytes byte_buf unit unit_struct
        newtype_struct tuple tuple_struct map identifier ignored_any
    }
}

impl IntoDeserializer<'_, Error> for Lenient {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

fn letters(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase())
}
