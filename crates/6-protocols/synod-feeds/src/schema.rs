//! The wrapper of `schema` and `payload` that Kafka Connect's JSON converter reads by default.
//!
//! Tables have no schema, so each record describes its own values: a JSON object's members are its columns.
//! Debezium's transformations recognize a change by the suffixes `.Envelope` and `.Key` of the names.

use std::collections::BTreeMap;

use synod_base::json_members;
use synod_tables::ValueFormat;

use crate::envelope::{Origin, quoted, write_image};

pub(crate) struct Images {
    pub before: Image,
    pub after: Image,
}

/// Both are JSON.
pub(crate) struct Image {
    pub payload: String,
    fields: String,
}

/// By name, a type and a value in JSON.
type Columns = BTreeMap<String, (&'static str, String)>;

impl Images {
    pub fn new(before: Option<&[u8]>, after: Option<&[u8]>, format: ValueFormat) -> Self {
        let [old, mut new] =
            [before, after].map(|own| own.map(|value| columns(value, format)).unwrap_or_default());
        // A sink updates only the columns that a record names.
        for (name, (kind, _)) in &old {
            new.entry(name.clone()).or_insert_with(|| (*kind, "null".into()));
        }
        let before = Image::new(if before.is_some() { &old } else { &new }, before.is_some());
        Images { before, after: Image::new(&new, after.is_some()) }
    }

    pub fn wrap_envelope(&self, feed: &str, origin: Origin, payload: &str) -> String {
        let (source, numbers): (&str, &[&str]) = match origin {
            Origin::Row { .. } => ("table", &["group", "sequence"]),
            Origin::Key { .. } => ("prefix", &["revision"]),
        };
        let texts = ["connector", "name", source, "key", "key_base64"];
        let mut source = Vec::from(texts.map(|name| field(name, STRING, true)));
        source.extend(numbers.iter().map(|name| field(name, INT64, true)));
        let fields = [
            field("before", &struct_type(feed, "Value", &self.before.fields), true),
            field("after", &struct_type(feed, "Value", &self.after.fields), true),
            field("source", &struct_type(feed, "Source", &source.join(",")), false),
            field("op", STRING, false),
            field("ts_ms", INT64, true),
        ];
        wrap(&struct_type(feed, "Envelope", &fields.join(",")), payload)
    }
}

impl Image {
    fn new(columns: &Columns, exists: bool) -> Self {
        let (mut fields, mut members) = (Vec::new(), Vec::new());
        for (name, (kind, value)) in columns {
            fields.push(field(name, kind, true));
            members.push(format!("{}:{value}", quoted(name)));
        }
        let payload = if exists { format!("{{{}}}", members.join(",")) } else { "null".into() };
        Image { payload, fields: fields.join(",") }
    }
}

pub(crate) fn wrap_key(feed: &str, key: &[u8], payload: &str) -> String {
    let name = if str::from_utf8(key).is_ok() { "key" } else { "key_base64" };
    wrap(&struct_type(feed, "Key", &field(name, STRING, false)), payload)
}

fn columns(value: &[u8], format: ValueFormat) -> Columns {
    let mut image = String::new();
    write_image(Some(value), format, &mut image);
    let members = json_members::split(&image);
    let fits = value.len() <= MAX_OBJECT_BYTES && members.len() <= MAX_COLUMNS;
    // Kafka Connect rejects a record that has such a field.
    let has_empty_name = members.iter().any(|(name, _)| *name == r#""""#);
    if format == ValueFormat::Json && (!fits || has_empty_name) {
        return columns(value, ValueFormat::Text);
    }
    let unquoted =
        |name: &str| serde_json::from_str::<String>(name).expect("an image is valid JSON");
    members.into_iter().filter_map(|(name, json)| Some((unquoted(name), column(json)?))).collect()
}

/// `None` for `null`, which has no type. Whatever a flat table cannot hold exactly becomes JSON in a string.
fn column(json: &str) -> Option<(&'static str, String)> {
    let kind = match json {
        "null" => return None,
        "true" | "false" => BOOLEAN,
        _ if json.starts_with('"') => STRING,
        _ if json.parse::<i64>().is_ok() => INT64,
        _ if json.contains(['.', 'e', 'E']) && json.parse().is_ok_and(f64::is_finite) => DOUBLE,
        _ => return Some((JSON, quoted(json))),
    };
    Some((kind, json.into()))
}

fn wrap(kind: &str, payload: &str) -> String {
    format!(r#"{{"schema":{{{kind},"optional":false}},"payload":{payload}}}"#)
}

fn field(name: &str, kind: &str, is_optional: bool) -> String {
    format!(r#"{{"field":{},{kind},"optional":{is_optional}}}"#, quoted(name))
}

fn struct_type(feed: &str, suffix: &str, fields: &str) -> String {
    // Sinks that write Avro allow no hyphen in a name.
    let name = quoted(&format!("synod.{}.{suffix}", feed.replace('-', "_")));
    format!(r#""type":"struct","name":{name},"fields":[{fields}]"#)
}

const STRING: &str = r#""type":"string""#;
const BOOLEAN: &str = r#""type":"boolean""#;
const INT64: &str = r#""type":"int64""#;
const DOUBLE: &str = r#""type":"double""#;
const JSON: &str = r#""type":"string","name":"io.debezium.data.Json","version":1"#;

/// With these limits, two images and their schemas fit in a batch.
const MAX_COLUMNS: usize = 1000;
const MAX_OBJECT_BYTES: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_with_an_empty_member_name_becomes_text() {
        let columns = columns(br#"{"":1,"a":2}"#, ValueFormat::Json);
        assert_eq!(Vec::from_iter(columns.into_keys()), ["_text"]);
    }
}
