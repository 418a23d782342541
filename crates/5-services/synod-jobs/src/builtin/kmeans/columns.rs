//! Parses a table row of numbers as a point.
//!
//! Numbers are separated by the separator that is given; else by semicolons if the line has one, by commas if
//! it has one of these, or by blanks. They may be in quotes. A comma that does not separate is a decimal
//! comma: so spreadsheets write tables where numbers have one.

use super::point::{Centres, push};
use crate::builtin::field::separator;
use crate::error::JobError;
use crate::named_job::Options;
use memchr::memmem;

/// What separates the numbers of a line.
#[derive(Debug, Clone)]
pub(super) struct Columns {
    /// `None`: detected per line.
    separator: Option<Vec<u8>>,
}

impl Columns {
    pub(super) fn from_options(options: &Options<'_>) -> Result<Columns, JobError> {
        Ok(Columns { separator: separator(options)? })
    }

    /// Reads the numbers of a line; `false` if it is no point.
    pub(super) fn read(&self, line: &[u8], point: &mut Vec<f64>) -> bool {
        point.clear();
        let separator = match &self.separator {
            Some(separator) => separator.as_slice(),
            None if memchr::memchr(b';', line).is_some() => b";",
            None if memchr::memchr(b',', line).is_some() => b",",
            None => {
                let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
                return words.all(|word| read_number(word, false, point)) && !point.is_empty();
            }
        };
        let find = |rest: &[u8]| match separator {
            [byte] => memchr::memchr(*byte, rest),
            bytes => memmem::find(rest, bytes),
        };
        let has_decimal_commas = !separator.contains(&b',');
        let mut start = 0;
        loop {
            let length = find(&line[start..]);
            let end = length.map_or(line.len(), |length| start + length);
            if !read_number(&line[start..end], has_decimal_commas, point) {
                return false;
            }
            if length.is_none() {
                return true;
            }
            start = end + separator.len();
        }
    }

    /// Reads a point that has as many numbers as these centres.
    pub(super) fn read_like(&self, centres: &Centres, line: &[u8], point: &mut Vec<f64>) -> bool {
        self.read(line, point) && point.len() == centres.dimensions()
    }
}

fn read_number(text: &[u8], has_decimal_comma: bool, point: &mut Vec<f64>) -> bool {
    let text = text.trim_ascii();
    let within = text.strip_prefix(b"\"").and_then(|text| text.strip_suffix(b"\""));
    let Ok(text) = std::str::from_utf8(within.unwrap_or(text)) else { return false };
    if has_decimal_comma && text.contains(',') {
        // With both a comma and a point, it is ambiguous which one separates thousands.
        return !text.contains('.') && push(&text.replace(',', "."), point);
    }
    push(text, point)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(separator: Option<&str>, line: &str, expected: Option<&[f64]>) {
        let columns = Columns { separator: separator.map(|text| text.as_bytes().to_vec()) };
        let mut point = Vec::new();
        let is_point = columns.read(line.as_bytes(), &mut point);
        assert_eq!(is_point.then_some(&point[..]), expected, "{separator:?} {line}");
    }

    #[test]
    fn tables_of_spreadsheets_are_read_with_their_separators_quotes_and_decimal_commas() {
        for (separator, line, expected) in [
            (None, "1 2.5 -3e2", &[1.0, 2.5, -300.0][..]),
            (None, " 1,\t2 ,3\r", &[1.0, 2.0, 3.0]),
            (None, "1,5;2,25; 3", &[1.5, 2.25, 3.0]),
            (None, "1.5;2.25", &[1.5, 2.25]),
            (None, r#""1","2.5""#, &[1.0, 2.5]),
            (None, r#""1,5";"-2""#, &[1.5, -2.0]),
            (None, r#""1" "2""#, &[1.0, 2.0]),
            (Some("\t"), "1,5\t2", &[1.5, 2.0]),
            (Some("\t"), "0,125", &[0.125]),
            (Some("||"), "1||2", &[1.0, 2.0]),
            (Some(" "), "1 2,5", &[1.0, 2.5]),
        ] {
            check(separator, line, Some(expected));
        }
    }

    #[test]
    fn lines_that_can_be_read_in_two_ways_or_in_none_are_no_points() {
        for line in [
            "",
            " ",
            "1,,2",
            "1 2,3",
            "1,5\t2",
            "a",
            "1 b",
            "nan",
            "inf",
            "1e13",
            ",",
            ";",
            "1;",
            "1,2,3;4",
            "1.234,5;6",
            r#""1,234","5""#,
            "\"1",
            "x;y",
        ] {
            check(None, line, None);
        }
        check(Some(","), "1;2", None);
        check(Some(";"), "1 2", None);
        let mut point = Vec::new();
        assert!(!Columns { separator: None }.read(b"1 \xff", &mut point));
    }
}
