//! Writes changes as Debezium's JSON. `schema.rs` has the optional wrapper of `schema` and `payload`.
//!
//! A value has the same image whenever it is written, so each `before` equals the previous `after`.

use std::fmt::Write;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::de::IgnoredAny;
use synod_base::{GroupId, Revision};
use synod_kafka::Delivery;
use synod_tables::{Feed, FeedSource, ValueFormat};
use synod_topics::{Record, partition_of_key};

use crate::schema::{self, Images};

pub(crate) struct Envelopes<'a> {
    feed: &'a Feed,
    now_ms: u64,
    /// The text from `ts_ms` into `source` that all records share.
    shared: String,
    pub delivery: Delivery,
}

pub(crate) struct Change {
    pub key: Bytes,
    pub before: Option<Bytes>,
    pub after: Option<Bytes>,
    pub is_initial: bool,
}

#[derive(Clone, Copy)]
pub(crate) enum Origin {
    Row { group: GroupId, sequence: u64 },
    Key { revision: Revision, index: u64 },
}

impl<'a> Envelopes<'a> {
    pub fn new(feed: &'a Feed, now_ms: u64) -> Self {
        let (kind, source) = match &feed.settings.source {
            FeedSource::Table(name) => ("table", quoted(name)),
            FeedSource::Prefix(prefix) => ("prefix", quoted(prefix)),
        };
        let name = quoted(&feed.name);
        let shared = format!(
            r#""ts_ms":{now_ms},"source":{{"connector":"synod","name":{name},"{kind}":{source}"#
        );
        Envelopes { feed, now_ms, shared, delivery: Delivery::default() }
    }

    pub fn push(&mut self, origin: Origin, change: &Change) {
        let key_field = match str::from_utf8(&change.key) {
            Ok(text) => format!(r#""key":{}"#, quoted(text)),
            Err(_) => format!(r#""key_base64":"{}""#, BASE64_STANDARD.encode(&change.key)),
        };
        let mut key = ["{", &key_field, "}"].concat();
        if self.feed.settings.has_schema {
            key = schema::wrap_key(&self.feed.name, &change.key, &key);
        }
        let key = Bytes::from(key);
        let partition = partition_of_key(&key, self.feed.partitions as usize) as u32;
        let (group, number, index) = match origin {
            Origin::Row { group, sequence } => (group.0, sequence, 0),
            Origin::Key { revision, index } => (0, revision.0 as u64, index),
        };
        let source = u64::from(self.feed.id) << 32 | u64::from(group);
        let value = Some(self.envelope(origin, &key_field, change).into());
        let record = Record { timestamp: self.now_ms as i64, key: Some(key), ..Record::default() };
        let has_tombstone = change.after.is_none() && self.feed.settings.has_tombstones;
        let tombstone = has_tombstone.then(|| record.clone());
        self.delivery.push(partition, source, (number, 2 * index), Record { value, ..record });
        if let Some(tombstone) = tombstone {
            self.delivery.push(partition, source, (number, 2 * index + 1), tombstone);
        }
    }

    fn envelope(&self, origin: Origin, key_field: &str, change: &Change) -> String {
        let Change { before, after, is_initial, .. } = change;
        let op = match (before, after) {
            _ if *is_initial => "r",
            (None, _) => "c",
            (_, None) => "d",
            _ => "u",
        };
        let value_bytes: usize = before.iter().chain(after).map(Bytes::len).sum();
        let mut out = String::with_capacity(value_bytes + 256);
        out.extend([r#"{"op":""#, op, r#"","before":"#]);
        let (before, after, settings) = (before.as_deref(), after.as_deref(), &self.feed.settings);
        let images = settings.has_schema.then(|| Images::new(before, after, settings.format));
        if let Some(Images { before, after }) = &images {
            out.extend([before.payload.as_str(), r#","after":"#, &after.payload]);
        } else {
            write_image(before, settings.format, &mut out);
            out.push_str(r#","after":"#);
            write_image(after, settings.format, &mut out);
        }
        out.extend([",", &self.shared, ",", key_field]);
        let written = match origin {
            Origin::Row { group, sequence } => {
                write!(out, r#","group":{},"sequence":{sequence}"#, group.0)
            }
            Origin::Key { revision, .. } => write!(out, r#","revision":{}"#, revision.0),
        };
        written.expect("a string takes any text");
        out.push_str("}}");
        match images {
            Some(images) => images.wrap_envelope(&self.feed.name, origin, &out),
            None => out,
        }
    }
}

pub(crate) fn write_image(value: Option<&[u8]>, format: ValueFormat, out: &mut String) {
    let Some(value) = value else { return out.push_str("null") };
    if format != ValueFormat::Base64
        && let Ok(text) = str::from_utf8(value)
    {
        if format == ValueFormat::Json && is_readable_object(text) {
            // In valid JSON, line breaks are only white space. Tools print one record per line.
            return out.extend(text.split(['\n', '\r']));
        }
        let text = quoted(text);
        if text.len() <= MAX_TEXT_BYTES {
            return out.extend([r#"{"_text":"#, &text, "}"]);
        }
    }
    out.push_str(r#"{"_base64":""#);
    BASE64_STANDARD.encode_string(value, out);
    out.push_str(r#""}"#);
}

/// One value with half a surrogate pair or very deep nesting would stop the topic's readers. Only a full
/// parse finds those, and most values need none.
fn is_readable_object(text: &str) -> bool {
    if !text.trim_start().starts_with('{') {
        return false;
    }
    let brackets = text.bytes().filter(|byte| matches!(byte, b'{' | b'[')).count();
    if brackets > MAX_DEPTH || text.contains("\\u") {
        serde_json::from_str::<serde_json::Value>(text).is_ok()
    } else {
        serde_json::from_str::<IgnoredAny>(text).is_ok()
    }
}

pub(crate) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("any text is a JSON string")
}

/// The limit of `serde_json`.
const MAX_DEPTH: usize = 127;
/// Escaping can make a text six times longer, and two images must fit in a batch.
const MAX_TEXT_BYTES: usize = 4 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_describes_every_field_of_its_payload() {
        use serde_json::{Value, json};
        use synod_tables::{FeedSettings, FeedState};

        fn check(schema: &Value, value: &Value) {
            match (schema["type"].as_str().unwrap(), value) {
                (_, Value::Null) => assert_eq!(schema["optional"], true, "{schema}"),
                ("struct", Value::Object(members)) => {
                    let fields = schema["fields"].as_array().unwrap();
                    assert!(
                        members.keys().all(|name| fields.iter().any(|own| own["field"] == *name))
                    );
                    for field in fields {
                        check(field, &value[field["field"].as_str().unwrap()]);
                    }
                }
                ("int64", _) => assert!(value.is_i64()),
                ("string", Value::String(_))
                | ("boolean", Value::Bool(_))
                | ("double", Value::Number(_)) => {}
                _ => panic!("{value} does not fit {schema}"),
            }
        }

        let (source, topic, format) =
            (FeedSource::Table("t".into()), "c".into(), ValueFormat::Json);
        let settings =
            FeedSettings { source, topic, format, has_tombstones: false, has_schema: true };
        let (name, topic_id, state) = ("my-feed".into(), GroupId(2), FeedState::Streaming);
        let feed =
            Feed { id: 1, name, settings, topic_id, partitions: 1, state, may_differ: false };
        let payload = |before: Option<&'static str>, after: Option<&'static str>| {
            let (before, after) = (before.map(Bytes::from), after.map(Bytes::from));
            let change = Change { key: "7".into(), before, after, is_initial: false };
            let origin = Origin::Row { group: GroupId(3), sequence: 4 };
            let text = Envelopes::new(&feed, 5).envelope(origin, r#""key":"7""#, &change);
            let mut record: Value = serde_json::from_str(&text).unwrap();
            assert_eq!(record["schema"]["name"], "synod.my_feed.Envelope");
            check(&record["schema"], &record["payload"]);
            record["payload"].take()
        };
        let row =
            r#"{"n": 1, "x": 1.5, "b": true, "list": [1], "big": 18446744073709551616, "z": null}"#;
        let columns =
            json!({ "n": 1, "x": 1.5, "b": true, "list": "[1]", "big": "18446744073709551616" });
        assert_eq!(payload(None, Some(row))["after"], columns);
        assert_eq!(payload(Some(row), None)["before"], columns);
        let changed = payload(Some(r#"{"a":1,"b":2}"#), Some(r#"{"a":"one"}"#));
        assert_eq!(changed["after"], json!({ "a": "one", "b": null }));
        assert_eq!(payload(None, Some("7"))["after"], json!({ "_text": "7" }));
        let key: Value =
            serde_json::from_str(&schema::wrap_key("f", b"7", r#"{"key":"7"}"#)).unwrap();
        check(&key["schema"], &key["payload"]);
    }

    #[test]
    fn a_value_that_does_not_fit_its_format_gets_the_next_one() {
        use ValueFormat::{Base64, Json, Text};
        let deep = format!(r#"{{"a":{}{}}}"#, "[".repeat(2000), "]".repeat(2000));
        for (value, format, start) in [
            (&b"{\"id\":\n18446744073709551616}"[..], Json, r#"{"id":18446744073709551616}"#),
            (br#"{},"op":"d""#, Json, r#"{"_text":"{},\"op\":\"d\""}"#),
            (b"{\"a\":\"\n\"}", Json, r#"{"_text":"#),
            (br#"{"a":"\ud800"}"#, Json, r#"{"_text":"#),
            (br#"{"a":"\ud83d\ude00"}"#, Json, r#"{"a":"#),
            (deep.as_bytes(), Json, r#"{"_text":"#),
            (b"null", Json, r#"{"_text":"null"}"#),
            (b"{}", Text, r#"{"_text":"{}"}"#),
            (b"\xff", Json, r#"{"_base64":"/w=="}"#),
            (&vec![0; 1 << 20][..], Text, r#"{"_base64":"AAAA"#),
            (b"{}", Base64, r#"{"_base64":"e30="}"#),
        ] {
            let mut image = String::new();
            write_image(Some(value), format, &mut image);
            assert!(image.starts_with(start), "{start}");
        }
    }
}
