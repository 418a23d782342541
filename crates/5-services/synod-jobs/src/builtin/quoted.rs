//! Fields in quotes, as RFC 4180 and spreadsheets write them.
//!
//! A field is in quotes if it begins with one, and the quote that ends it stands before a separator or
//! at the line's end. Separators within are text, and two quotes within are one. Any other quote is
//! text: one that is not at a field's beginning, one whose field goes on behind the closing quote, and
//! one that nothing in its record closes. Such a field ends at the next separator. The last two are
//! counted. Records that span several lines are put together before, in `crate::csv`.
//!
//! The quotes are no part of the value, unless it has a tab or a line feed: in the output these would end a
//! column or a line.

use crate::csv_quotes;
use memchr::memmem::Finder;
use std::ops::Range;

/// The value of a field.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// A range of the line.
    At(Range<usize>),
    /// An unescaped copy, because the field contains doubled quotes.
    Unescaped(Vec<u8>),
}

/// The fields of a line.
pub(crate) struct Fields<'l> {
    line: &'l [u8],
    separator: &'l Finder<'static>,
    /// Where the next field begins, unless the line has ended.
    next: Option<usize>,
    /// Cached, because searching the rest of the line for each field would be quadratic.
    last_quote: Option<usize>,
    /// Whether a field began with a quote that does not end it.
    pub has_open_quote: bool,
}

impl<'l> Fields<'l> {
    pub(crate) fn of(line: &'l [u8], separator: &'l Finder<'static>) -> Fields<'l> {
        let last_quote = memchr::memrchr(b'"', line);
        Fields { line, separator, next: Some(0), last_quote, has_open_quote: false }
    }

    /// Whether all fields have been returned.
    pub(crate) fn is_at_end(&self) -> bool {
        self.next.is_none()
    }

    /// Whether those that are still to come have no quote.
    pub(crate) fn are_plain(&self) -> bool {
        self.next.is_none_or(|at| Some(at) > self.last_quote)
    }

    /// Where the closing quote is of a field that begins with a quote at `open`.
    fn closing_quote(&self, open: usize) -> Option<usize> {
        let at = open + 1 + csv_quotes::closing_quote(&self.line[open + 1..])?;
        let rest = &self.line[at + 1..];
        (rest.is_empty() || rest.starts_with(self.separator.needle())).then_some(at)
    }
}

impl Iterator for Fields<'_> {
    type Item = Value;

    fn next(&mut self) -> Option<Value> {
        let (line, start) = (self.line, self.next?);
        let is_open = line.get(start) == Some(&b'"');
        let closing = if is_open { self.closing_quote(start) } else { None };
        self.has_open_quote |= is_open && closing.is_none();
        let (value, end) = match closing {
            Some(at) if memchr::memchr2(b'\t', b'\n', &line[start..at]).is_some() => {
                (Value::At(start..at + 1), at + 1)
            }
            Some(at) => (unquoted(line, start + 1..at), at + 1),
            None => {
                let length = self.separator.find(&line[start..]);
                let end = length.map_or(line.len(), |length| start + length);
                (Value::At(start..end), end)
            }
        };
        self.next = (end < line.len()).then(|| end + self.separator.needle().len());
        Some(value)
    }
}

/// What stands between the quotes, with one quote for two.
fn unquoted(line: &[u8], within: Range<usize>) -> Value {
    let text = &line[within.clone()];
    match memchr::memchr(b'"', text) {
        Some(_) => Value::Unescaped(csv_quotes::unescape(text)),
        None => Value::At(within),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(line: &str, separator: &str) -> (Vec<String>, bool) {
        let separator = Finder::new(separator).into_owned();
        let mut fields = Fields::of(line.as_bytes(), &separator);
        let text = |value| match value {
            Value::At(range) => line[range].to_owned(),
            Value::Unescaped(value) => String::from_utf8(value).unwrap(),
        };
        (fields.by_ref().map(text).collect(), fields.has_open_quote)
    }

    #[test]
    fn separators_within_quotes_are_text_and_two_quotes_are_one() {
        for (line, separator, expected) in [
            (r#"1,"Smith, John",5"#, ",", &["1", "Smith, John", "5"][..]),
            (r#""a ""b"", c","""","d""""#, ",", &[r#"a "b", c"#, r#"""#, r#"d""#]),
            (r#""",x,"""#, ",", &["", "x", ""]),
            (r#""a;b";c"#, ";", &["a;b", "c"]),
            (r#""a||b"||"c""#, "||", &["a||b", "c"]),
            (r#""a","#, ",", &["a", ""]),
            ("", ",", &[""]),
        ] {
            assert_eq!(fields(line, separator).0, expected, "{line}");
            assert!(!fields(line, separator).1, "{line}");
        }
    }

    #[test]
    fn quotes_that_are_not_around_a_field_are_text_and_open_ones_are_noted() {
        for (line, expected, is_open) in [
            (r#"5" pipe,a "b, c" d"#, &[r#"5" pipe"#, r#"a "b"#, r#" c" d"#][..], false),
            (r#"a, "b, c""#, &["a", r#" "b"#, r#" c""#], false),
            (r#"1,"tea and"#, &["1", r#""tea and"#], true),
            (r#"1,"tea, milk"#, &["1", r#""tea"#, " milk"], true),
            (r#""a, b" c,"d, e""#, &[r#""a"#, r#" b" c"#, "d, e"], true),
            (r#""say \"hi\", you",x"#, &[r#""say \"hi\""#, r#" you""#, "x"], true),
            (r#"""#, &[r#"""#], true),
        ] {
            assert_eq!(fields(line, ","), (expected.iter().map(|&s| s.into()).collect(), is_open));
        }
    }

    #[test]
    fn a_value_with_a_tab_or_a_line_feed_stays_in_its_quotes() {
        for (line, expected) in [
            ("\"a\tb\",c", &["\"a\tb\"", "c"][..]),
            ("\"a \"\"b\"\"\n\",c", &["\"a \"\"b\"\"\n\"", "c"]),
        ] {
            assert_eq!(fields(line, ",").0, expected, "{line}");
        }
    }
}
