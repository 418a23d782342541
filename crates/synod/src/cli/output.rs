//! What commands print: keys and values as they are, JSON lines, tables.

use std::io::{self, Write};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value, json};
use synod::kv::{EventKind, KeyValue};
pub use synod_base::readable::{about, count, duration, size};

/// A number and a noun with a regular plural: `1 file`, `1,200 files`.
pub fn counted(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", count(number), plural(number))
}

/// The ending of a regular noun after this number.
pub fn plural(number: u64) -> &'static str {
    if number == 1 { "" } else { "s" }
}

/// Confirms a change on standard error, for a command whose standard output scripts expect to be empty.
pub fn confirm(change: &str) {
    // The change is made, so a closed pipe must not fail the command.
    drop(writeln!(io::stderr(), "{}", plain(change)));
}

/// A key and its value, a line each; the bytes as they are.
pub fn print_key_value(out: &mut impl Write, kv: &KeyValue, values: bool) -> io::Result<()> {
    out.write_all(&kv.key)?;
    out.write_all(b"\n")?;
    if values {
        out.write_all(&kv.value)?;
        out.write_all(b"\n")?;
    }
    Ok(())
}

/// Prints a JSON object on one line.
pub fn print_json(out: &mut impl Write, object: &impl serde::Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, object)?;
    out.write_all(b"\n")
}

/// Prints a report to standard output, one JSON object per line.
pub fn print_objects(objects: impl IntoIterator<Item = Value>) -> super::Outcome {
    let mut out = io::stdout().lock();
    Ok(objects.into_iter().try_for_each(|object| print_json(&mut out, &object))?)
}

/// All of a key. Bytes that are not UTF-8 stand in base64 under `key_base64` and `value_base64`.
pub fn json_of(kv: &KeyValue) -> Map<String, Value> {
    let mut object = Map::new();
    insert_bytes(&mut object, "key", &kv.key);
    insert_bytes(&mut object, "value", &kv.value);
    object.insert("create_revision".into(), json!(kv.create_revision.0));
    object.insert("mod_revision".into(), json!(kv.mod_revision.0));
    object.insert("version".into(), json!(kv.version));
    if kv.lease.0 != 0 {
        object.insert("lease".into(), json!(kv.lease.to_string()));
    }
    object
}

/// A change's name.
pub fn event_name(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Put => "PUT",
        EventKind::Delete => "DELETE",
    }
}

/// Text under this name; other bytes in base64, under the name with `_base64`.
pub fn insert_bytes(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object.insert(name.into(), json!(text)),
        Err(_) => object.insert(format!("{name}_base64"), json!(base64(bytes))),
    };
}

/// In the standard alphabet, padded.
pub fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// Columns as wide as they must be. The first row is the heading.
pub fn print_table(out: &mut impl Write, rows: &[Vec<String>]) -> io::Result<()> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max()
    };
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
    for row in rows {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(&widths) {
            line.push_str(&format!("{cell:<width$}  "));
        }
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

/// A text from elsewhere, so that it cannot tell the terminal anything: control characters, and those that
/// turn the direction of writing, stand escaped.
pub fn plain(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() || is_bidi_control(c) {
            plain.extend(c.escape_default());
        } else {
            plain.push(c);
        }
    }
    plain
}

fn is_bidi_control(c: char) -> bool {
    matches!(c, '\u{200e}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// A text of at most this many characters; a cut is marked.
pub fn cut(text: &str, most: usize) -> String {
    if text.chars().count() <= most {
        return text.to_owned();
    }
    let kept: String = text.chars().take(most.saturating_sub(1)).collect();
    kept + "…"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_is_rfc_4648s() {
        let pairs =
            [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foobar", "Zm9vYmFy")];
        for (plain, coded) in pairs {
            assert_eq!(base64(plain.as_bytes()), coded);
        }
    }

    #[test]
    fn bytes_that_are_not_text_are_marked_in_json() {
        let kv = KeyValue {
            key: "k".into(),
            value: bytes::Bytes::from_static(&[0xff]),
            ..KeyValue::default()
        };
        let object = json_of(&kv);
        assert_eq!((&object["key"], &object["value_base64"]), (&json!("k"), &json!("/w==")));
    }

    #[test]
    fn texts_from_elsewhere_do_not_reach_the_terminal_as_commands() {
        assert_eq!(plain("a\u{1b}[2J\u{202e}ü"), "a\\u{1b}[2J\\u{202e}ü");
        assert_eq!([cut("abcd", 4), cut("abcde", 4)], ["abcd", "abc…"]);
    }

    #[test]
    fn a_table_lines_up() {
        let rows = [["A", "B"], ["long", "x"]].map(|row| row.map(str::to_owned).to_vec());
        let mut out = Vec::new();
        print_table(&mut out, &rows).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "A     B\nlong  x\n");
    }
}
