//! The fields of a JSON object as source text, so that an export rounds no number.

use serde::de::{DeserializeOwned, IgnoredAny};
use std::collections::BTreeMap;

/// `None` unless the text is one valid object. Of equal names, the last counts.
pub(super) fn fields_of(object: &str) -> Option<BTreeMap<String, &str>> {
    serde_json::from_str::<IgnoredAny>(object).ok()?;
    let (mut rest, mut fields) = (object.trim().strip_prefix('{')?.trim_start(), BTreeMap::new());
    while rest.starts_with('"') {
        let (name, _) = take::<String>(&mut rest)?;
        fields.insert(name, take::<IgnoredAny>(&mut rest)?.1);
    }
    Some(fields)
}

/// Takes a value and the punctuation after it.
fn take<'a, T: DeserializeOwned>(rest: &mut &'a str) -> Option<(T, &'a str)> {
    let mut values = serde_json::Deserializer::from_str(rest).into_iter();
    let value = values.next()?.ok()?;
    let (source, after) = rest.split_at(values.byte_offset());
    *rest = after.trim_start().get(1..)?.trim_start();
    Some((value, source))
}
