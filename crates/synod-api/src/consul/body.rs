//! Bodies as Consul's clients write them: fields in any case, with or without underscores, `null` for what is
//! left out, and times in Go's notation. The keys of maps are users' text and stay as they are.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _, IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Value};

use super::Failure;

/// Reads a body; an empty one says nothing, as `{}` does.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    let body = if matches!(body.trim_ascii(), b"" | b"null") { b"{}" } else { body };
    let decoded = serde_json::from_slice(body).and_then(|value| T::deserialize(Loose(value)));
    decoded.map_err(|error| Failure::bad(format!("Request decode failed: {error}")))
}

/// A time as text or in nanoseconds; zero if it is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct Time(pub Duration);

impl Time {
    /// Rounded up; `None` for zero.
    pub(super) fn millis(self) -> Option<u64> {
        u64::try_from(self.0.as_nanos().div_ceil(1_000_000)).ok().filter(|millis| *millis > 0)
    }
}

impl TryFrom<Value> for Time {
    type Error = String;

    fn try_from(value: Value) -> Result<Time, String> {
        let time = match value.as_str() {
            Some("") => Some(Duration::ZERO),
            Some(text) => duration(text),
            None => value.as_u64().map(Duration::from_nanos),
        };
        time.map(Time).ok_or_else(|| format!("invalid duration {value}"))
    }
}

/// `10s`, `1m30s`, `0.5h`.
pub(super) fn duration(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut nanos) = (text, 0.0);
    loop {
        let (number, behind) = rest.split_at(rest.find(|c| !is_number(c))?);
        let (unit, behind) = behind.split_at(behind.find(is_number).unwrap_or(behind.len()));
        let unit = match unit {
            "ns" => 1.0,
            "us" | "µs" | "μs" => 1e3,
            "ms" => 1e6,
            "s" => 1e9,
            "m" => 60e9,
            "h" => 3600e9,
            _ => return None,
        };
        nanos += number.parse::<f64>().ok()? * unit;
        if behind.is_empty() {
            return (nanos < i64::MAX as f64).then(|| Duration::from_nanos(nanos.round() as u64));
        }
        rest = behind;
    }
}

/// Whole seconds, rounded up, as leases have them.
pub(super) fn seconds(time: Duration) -> i64 {
    i64::try_from(time.as_nanos().div_ceil(1_000_000_000)).unwrap_or(i64::MAX)
}

struct Loose(Value);

impl<'de> Deserializer<'de> for Loose {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(list) => {
                visitor.visit_seq(SeqDeserializer::new(list.into_iter().map(Loose)))
            }
            Value::Object(map) => {
                let entries = map.into_iter().map(|(key, value)| (key, Loose(value)));
                visitor.visit_map(MapDeserializer::new(entries))
            }
            plain => plain.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let Value::Object(map) = self.0 else { return Err(Error::custom("expected an object")) };
        let known = |(name, value): (String, Value)| {
            let field = fields.iter().find(|field| letters(field).eq(letters(&name)))?;
            (!value.is_null()).then_some((*field, Loose(value)))
        };
        let entries: BTreeMap<_, _> = map.into_iter().filter_map(known).collect();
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
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct
        newtype_struct seq tuple tuple_struct map identifier ignored_any
    }
}

impl IntoDeserializer<'_, Error> for Loose {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

fn letters(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase())
}
