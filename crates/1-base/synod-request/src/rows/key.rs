//! The key of a row, and spans of keys.

use std::fmt;

use bytes::Bytes;
use synod_base::wire;

/// An id or a text. Ids sort by their number and before all texts, texts by their bytes. A text that is a
/// number as one would print it is that id: `"42"` is `42`, `"042"` is a text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Key(Bytes);

/// A half-open range of keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Span {
    /// The default key lies before all others.
    pub from: Key,
    /// `None`: to the end.
    pub to: Option<Key>,
}

impl Key {
    /// Its number, if it is an id.
    #[must_use]
    pub fn id(&self) -> Option<u64> {
        Some(u64::from_be_bytes(self.0.strip_prefix(&[ID])?.try_into().ok()?))
    }

    /// Its text, if it is one.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        std::str::from_utf8(self.0.strip_prefix(&[TEXT])?).ok()
    }

    /// Whether it was made of an id or of a text that is not empty.
    #[must_use]
    pub fn is_well_formed(&self) -> bool {
        self.id().is_some() || self.text().is_some_and(|t| !t.is_empty() && as_id(t).is_none())
    }

    /// A bound among the texts, even if it consists of digits.
    #[must_use]
    #[doc(hidden)]
    pub fn text_bound(text: &[u8]) -> Self {
        Key([&[TEXT], text].concat().into())
    }

    /// As it is stored: these bytes sort as the keys do.
    #[must_use]
    pub fn stored(&self) -> &Bytes {
        &self.0
    }

    /// A copy of what [`Key::stored`] gave.
    #[must_use]
    pub fn from_stored(bytes: &[u8]) -> Self {
        Key(Bytes::copy_from_slice(bytes))
    }
}

impl From<u64> for Key {
    fn from(id: u64) -> Self {
        Key([&[ID][..], &id.to_be_bytes()].concat().into())
    }
}

impl From<&str> for Key {
    fn from(text: &str) -> Self {
        as_id(text).map_or_else(|| Key([&[TEXT], text.as_bytes()].concat().into()), Key::from)
    }
}

impl From<String> for Key {
    fn from(text: String) -> Self {
        Key::from(text.as_str())
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id() {
            Some(id) => id.fmt(f),
            None => String::from_utf8_lossy(self.0.get(1..).unwrap_or_default()).fmt(f),
        }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({self})")
    }
}

impl Span {
    /// The range `from..to`. A bound such as `"2026"` is an ID, like the key.
    #[must_use]
    pub fn new(from: impl Into<Key>, to: impl Into<Key>) -> Self {
        Span { from: from.into(), to: Some(to.into()) }
    }

    /// Whether the key lies in it.
    #[must_use]
    pub fn contains(&self, key: &Key) -> bool {
        self.from <= *key && self.to.as_ref().is_none_or(|to| key < to)
    }

    /// The keys that are in both spans.
    #[must_use]
    #[doc(hidden)]
    pub fn intersect(&self, other: &Span) -> Span {
        let to = self.to.iter().chain(&other.to).min().cloned();
        Span { from: (&self.from).max(&other.from).clone(), to }
    }

    /// Whether some key is in both spans.
    #[must_use]
    #[doc(hidden)]
    pub fn overlaps(&self, other: &Span) -> bool {
        !self.intersect(other).is_empty()
    }

    /// Whether the span contains no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.contains(&self.from)
    }
}

fn as_id(text: &str) -> Option<u64> {
    let is_plain = text == "0" || text.starts_with(|first| ('1'..='9').contains(&first));
    text.parse().ok().filter(|_| is_plain)
}

wire!(struct Key { 0 });
wire!(struct Span { from, to });

const ID: u8 = 1;
const TEXT: u8 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_sort_by_number_before_texts_and_all_print_as_they_were_written() {
        let written = ["0", "9", "10", "18446744073709551615", "+1", "042", "18446744073709551616"];
        let keys = written.map(Key::from);
        assert!(keys.is_sorted_by(|a, b| a < b) && keys.iter().all(Key::is_well_formed));
        assert_eq!(keys.each_ref().map(Key::to_string), written);
        assert_eq!(keys[2], Key::from(10));
        assert!(!Key::from("").is_well_formed() && !Key::from_stored(b"\x027").is_well_formed());
    }
}
