//! The types of fields that several routes have.

use std::time::Duration;

use axum::http::HeaderMap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_base::LeaseId;
use synod_request::tasks::MAX_TRACEPARENT_BYTES;
use tokio::time::Instant;

/// A value as it comes in, after `format.rs` has turned other JSON into a string.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct JsonValue(pub Bytes);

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
        value.ok_or(r#"a value must not be null, and {"base64": "..."} must be valid Base64"#)
    }
}

pub(crate) fn encode_value(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => json!({ "base64": STANDARD.encode(bytes) }),
    }
}

/// A task's payload or result, which is a value in UTF-8.
#[derive(Deserialize)]
#[serde(try_from = "JsonValue")]
pub(crate) struct Payload(pub String);

impl TryFrom<JsonValue> for Payload {
    type Error = &'static str;

    fn try_from(value: JsonValue) -> Result<Self, Self::Error> {
        String::from_utf8(value.0.into()).map(Payload).or(Err("a payload or result must be UTF-8"))
    }
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(try_from = "f64")]
pub(crate) struct Seconds(pub Duration);

impl Seconds {
    /// A client that wants to wait longer must ask again.
    pub fn as_wait(self) -> Duration {
        self.0.min(MAX_WAIT)
    }

    pub fn deadline(self) -> Instant {
        Instant::now() + self.as_wait()
    }
}

impl TryFrom<f64> for Seconds {
    type Error = &'static str;

    fn try_from(seconds: f64) -> Result<Self, Self::Error> {
        let duration = Duration::try_from_secs_f64(seconds.min(MAX_SECONDS));
        duration.map(Seconds).or(Err("a number of seconds must not be negative"))
    }
}

#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Lease(pub LeaseId);

impl TryFrom<String> for Lease {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let id = i64::from_str_radix(&text, 16).ok().filter(|id| *id > 0);
        id.map(|id| Lease(LeaseId(id)))
            .ok_or("a lease must be the hexadecimal ID that this API returned")
    }
}

/// A W3C trace context.
#[derive(Clone, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Traceparent(pub String);

impl Traceparent {
    /// In HTTP and in records.
    pub const HEADER: &str = "traceparent";

    /// An invalid header is ignored, so that a faulty proxy fails no request.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        headers.get(Self::HEADER)?.to_str().ok()?.to_owned().try_into().ok()
    }
}

impl TryFrom<String> for Traceparent {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let is_valid = text.len() <= MAX_TRACEPARENT_BYTES
            && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f' | b'-'))
            && text.split('-').take(4).map(str::len).eq([2, 32, 16, 2]);
        let form =
            "a traceparent must be 2, 32, 16 and 2 lowercase hexadecimal digits, joined by `-`";
        is_valid.then_some(Traceparent(text)).ok_or(form)
    }
}

const MAX_WAIT: Duration = Duration::from_hours(1);
/// About 30 years, which keeps sums of milliseconds in range.
const MAX_SECONDS: f64 = 1e9;
