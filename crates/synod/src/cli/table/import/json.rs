//! JSON objects, one after another or in an array, and the rows that they stand for.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};
use synod::tables::Key;

use super::rows::{Row, excerpt};
use super::text::{Parsed, Text};

/// Where the reader is between objects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Position {
    TopLevel,
    /// After `[` or a comma.
    BeforeElement,
    AfterElement,
}

impl Position {
    /// Moves to the next object, so that an array never has to fit in memory. Returns whether there is one.
    pub fn seek_object(&mut self, text: &mut Text) -> Result<bool, String> {
        use Position::{AfterElement, BeforeElement, TopLevel};
        loop {
            *self = match (*self, text.skip_blanks()?) {
                (TopLevel, None) => return Ok(false),
                (_, None) => return Err("the array has no `]`; the file may be truncated".into()),
                (TopLevel, Some('{')) => return Ok(true),
                (BeforeElement, Some('{')) => {
                    *self = AfterElement;
                    return Ok(true);
                }
                (TopLevel, Some('[')) | (AfterElement, Some(',')) => BeforeElement,
                (BeforeElement | AfterElement, Some(']')) => TopLevel,
                (AfterElement, _) => return Err("expected `,` or `]` after an object".into()),
                _ => {
                    let found = excerpt(text.peek(1).lines().next().unwrap_or_default());
                    return Err(format!("expected a JSON object, found `{found}`"));
                }
            };
            text.consume(1);
        }
    }
}

/// Cuts off the object that `text` starts with. An invalid one ends early, for the JSON parser to explain.
pub fn object(text: &str, is_last: bool) -> Parsed<String> {
    let mut valid = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    // This is several times faster than the loop below.
    if let Some(Ok(_)) = valid.next() {
        return Ok(Some((text[..valid.byte_offset()].to_owned(), valid.byte_offset())));
    }
    let (mut depth, mut strings) = (0_usize, Strings::default());
    for (at, &byte) in text.as_bytes().iter().enumerate() {
        let end = match (strings.contains(byte), byte) {
            (true, b'\n') => at,
            (false, b'{') => {
                depth += 1;
                continue;
            }
            (false, b'}') if depth > 1 => {
                depth -= 1;
                continue;
            }
            (false, b'}') => at + 1,
            _ => continue,
        };
        return Ok(Some((text[..end].to_owned(), end)));
    }
    Ok(is_last.then(|| (text.trim_end().to_owned(), text.len())))
}

/// The row for an object in the format of `synod tables export`, and its deadline.
pub fn exported_row(object: &str) -> Result<(Row, Option<u64>), String> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Exported {
        key: Value,
        value: Option<String>,
        value_base64: Option<String>,
        deadline_ms: Option<u64>,
    }
    let row: Exported = serde_json::from_str(object).map_err(|error| match error.is_data() {
        true => format!("{}; to import whole objects, name their key with --key", cause(&error)),
        false => cause(&error),
    })?;
    let key = key(&row.key)?;
    let value = match (row.value, row.value_base64) {
        (Some(text), None) => text.into_bytes(),
        (None, Some(coded)) => BASE64_STANDARD
            .decode(coded)
            .map_err(|_| "`value_base64` is not valid padded base64")?,
        _ => return Err("a row must have exactly one of `value` and `value_base64`".into()),
    };
    Ok(((key, value.into()), row.deadline_ms))
}

/// The row whose value is the object itself. Only whitespace is removed, so numbers keep all their digits.
pub fn keyed_row(object: &str, field: &str) -> Result<Row, String> {
    let members: Map<String, Value> =
        serde_json::from_str(object).map_err(|error| cause(&error))?;
    let key = key(members.get(field).ok_or_else(|| {
        let names: Vec<&str> = members.keys().map(String::as_str).collect();
        format!("the object has no field `{field}`, only [{}]", excerpt(&names.join(", ")))
    })?)?;
    let mut strings = Strings::default();
    let compact =
        object.bytes().filter(|&byte| strings.contains(byte) || !byte.is_ascii_whitespace());
    Ok((key, compact.collect::<Vec<u8>>().into()))
}

fn key(value: &Value) -> Result<Key, String> {
    value.as_str().map(Key::from).or(value.as_u64().map(Key::from)).ok_or_else(|| {
        let found = excerpt(&value.to_string());
        format!("the key must be a string or an integer from 0 to 2^64 - 1, not {found}")
    })
}

fn cause(error: &serde_json::Error) -> String {
    let cause = excerpt(&error.to_string().replace(" at line 1 column", " at column"));
    if error.line() > 1 { format!("{cause} of the object that starts here") } else { cause }
}

/// Tracks string literals in a sequence of JSON bytes.
#[derive(Default)]
struct Strings {
    is_open: bool,
    is_escaped: bool,
}

impl Strings {
    /// Takes the next byte, and returns whether it comes after an opening quote.
    fn contains(&mut self, byte: u8) -> bool {
        let was_open = self.is_open;
        self.is_open ^= byte == b'"' && !self.is_escaped;
        self.is_escaped = was_open && byte == b'\\' && !self.is_escaped;
        was_open
    }
}
