//! [`Format`]: converts between JSON values in bodies and the strings that handlers store.
//!
//! It copies their text, because parsing them would round numbers and reorder fields. It finds them by the
//! names of their fields.

use std::fmt::Write;

use axum::http::{StatusCode, Uri};
use axum::response::Response;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};
use synod_net::response::{JSON, respond};

use super::ApiError;
use super::request::parameter;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// A string is stored as its text, and any other JSON as JSON. Responses have the stored text.
    Text,
    /// Every value is stored as JSON. Responses have text only for what is not JSON.
    Json,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Binary {
    #[serde(rename = "base64")]
    _base64: IgnoredAny,
}

impl Format {
    pub fn of(uri: &Uri) -> Result<Self, ApiError> {
        match parameter(uri, "format").as_deref() {
            None | Some("text") => Ok(Format::Text),
            Some("json") => Ok(Format::Json),
            Some(_) => Err(ApiError::invalid("`format` must be text or json")),
        }
    }

    /// Replaces each JSON value by a string with its text. Syntax errors remain for the parser to report.
    pub(super) fn quote_values(self, body: Bytes) -> Bytes {
        let Ok(text) = str::from_utf8(&body) else { return body };
        let (mut quoted, mut copied, mut rest) = (String::new(), 0, text);
        while let Some((name, after)) = rest.find('"').and_then(|at| split_value(&rest[at..])) {
            rest = after;
            let Some(after) = after.trim_ascii_start().strip_prefix(':') else { continue };
            let name: String = serde_json::from_str(name).unwrap_or_default();
            let is_value = VALUE_FIELDS.contains(&&*name);
            if is_value || USER_MAPS.contains(&&*name) {
                let Some((value, after)) = split_value(after.trim_ascii_start()) else { break };
                if is_value && self.stores_as_json(value) {
                    let end = text.len() - after.len();
                    quoted += &text[copied..end - value.len()];
                    quoted += &Value::from(compact(value)).to_string();
                    copied = end;
                }
                rest = after;
            }
        }
        if copied == 0 { body } else { (quoted + &text[copied..]).into() }
    }

    fn stores_as_json(self, value: &str) -> bool {
        let is_binary = || value.starts_with('{') && serde_json::from_str::<Binary>(value).is_ok();
        value != "null" && (self == Format::Json || !(value.starts_with('"') || is_binary()))
    }

    pub fn respond(self, answer: &Value) -> Response {
        if self == Format::Text {
            return to_response(answer);
        }
        let mut text = String::new();
        write_unquoted(&mut text, answer, false).expect("a string takes any text");
        respond(StatusCode::OK, JSON, text + "\n")
    }
}

pub(crate) fn to_response(answer: &Value) -> Response {
    respond(StatusCode::OK, JSON, format!("{answer}\n"))
}

/// The JSON value that `text` starts with, and the rest.
fn split_value(text: &str) -> Option<(&str, &str)> {
    let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    text.split_at_checked(values.byte_offset())
}

/// Removes the spaces between tokens, so that a condition matches however a client formats it.
fn compact(json: &str) -> String {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let is_kept = |letter: &char| {
        is_in_string ^= *letter == '"' && !is_escaped;
        is_escaped = *letter == '\\' && !is_escaped;
        is_in_string || !letter.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

fn write_unquoted(out: &mut String, answer: &Value, is_value: bool) -> std::fmt::Result {
    let separator = |index| if index == 0 { "" } else { "," };
    match answer {
        // `null` would read as an absent row.
        Value::String(text)
            if is_value && matches!(serde_json::from_str(text), Ok(Some(IgnoredAny))) =>
        {
            out.write_str(text)
        }
        Value::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(separator(index));
                write_unquoted(out, item, is_value)?;
            }
            out.write_char(']')
        }
        Value::Object(fields) => {
            out.push('{');
            for (index, (name, field)) in fields.iter().enumerate() {
                write!(out, "{}{}:", separator(index), Value::from(name.as_str()))?;
                match USER_MAPS.contains(&&**name) {
                    true => write!(out, "{field}")?,
                    false => write_unquoted(out, field, VALUE_FIELDS.contains(&&**name))?,
                }
            }
            out.write_char('}')
        }
        other => write!(out, "{other}"),
    }
}

const VALUE_FIELDS: [&str; 4] = ["value", "values", "payload", "result"];
/// Users choose the names in these, so one may be called `value`.
const USER_MAPS: [&str; 3] = ["headers", "metadata", "configs"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fuzz() {
        let seeds = [
            r#"{"a": [{"value": {"b": [1e9, "\\ \" "]}, "headers": {"value": 1}}], "payload": "é"}"#,
        ];
        let target = synod_fuzz::Target {
            package: env!("CARGO_PKG_NAME"),
            seeds: seeds.map(Vec::from).into(),
            dictionary: r#""value": "headers": {"base64":""} null \ " , [ ]"#.split(' ').map(str::as_bytes).collect(),
            max_input_bytes: 10_000,
            quick_count: 3000,
        };
        target.run(&|input| {
            let is_json = |bytes: &[u8]| serde_json::from_slice::<IgnoredAny>(bytes).is_ok();
            for format in [Format::Text, Format::Json] {
                assert_eq!(is_json(&format.quote_values(input.to_vec().into())), is_json(input));
            }
            is_json(input).to_string()
        });
    }
}
