//! The n-th field of a line, as awk and cut have it, or spreadsheets.
//!
//! Fields are counted from 1. Without a separator they are what runs of spaces and tabs separate,
//! and those at the line's start are ignored: a line of nothing else has no field. With a separator
//! every occurrence of it separates, so fields may be empty and every line has at least one.
//!
//! Between commas, semicolons and most other separators a field may be in quotes, which are no part
//! of its value (`quoted.rs`). Quotes are text where blanks, one space or one tab separate, as in
//! logs and in Synod's own outputs, and where the separator itself has a quote.

use crate::builtin::quoted::{Fields, Value};
use crate::emit::Emitter;
use crate::error::JobError;
use crate::input_warnings::FieldAnomalies;
use crate::job::Job;
use crate::named_job::{JobOption, Options};
use memchr::memmem::Finder;
use std::ops::Range;

pub use crate::input_warnings::warning;

/// Which field of a line.
#[derive(Debug, Clone)]
pub(crate) struct Field {
    /// How many fields are before it.
    before: usize,
    separator: Separator,
}

#[derive(Debug, Clone)]
enum Separator {
    Blanks,
    /// Fields may be in quotes.
    Bytes(Box<Finder<'static>>),
    /// Quotes are text.
    Verbatim(Box<Finder<'static>>),
}

/// The option of jobs that read fields.
pub(crate) const SEPARATOR: JobOption =
    JobOption::new("separator", "BYTES", "field separator; default: spaces and tabs");

impl Field {
    /// The field selected by the option `name`.
    pub(crate) fn from_options(
        options: &Options<'_>,
        name: &str,
        default: usize,
    ) -> Result<Field, JobError> {
        let separator = match separator(options)? {
            None => Separator::Blanks,
            Some(bytes) => {
                let finder = Box::new(Finder::new(&bytes).into_owned());
                // What separates by a space or a tab is a log or an output of Synod, and no CSV.
                let is_verbatim = matches!(&bytes[..], b" " | b"\t") || bytes.contains(&b'"');
                if is_verbatim { Separator::Verbatim(finder) } else { Separator::Bytes(finder) }
            }
        };
        let number = options.number(name, 1..=u32::MAX as usize)?.unwrap_or(default);
        Ok(Field { before: number - 1, separator })
    }

    /// The field selected by the option `name`, if it is set.
    pub(crate) fn if_given(options: &Options<'_>, name: &str) -> Result<Option<Field>, JobError> {
        let field = Field::from_options(options, name, 1)?;
        Ok(options.text(name).is_some().then_some(field))
    }

    /// The separator, if fields may be quoted.
    pub(crate) fn csv_separator(&self) -> Option<&[u8]> {
        match &self.separator {
            Separator::Bytes(separator) => Some(separator.needle()),
            Separator::Blanks | Separator::Verbatim(_) => None,
        }
    }

    /// Whether it is the first one and blanks separate: the case that is worth code of its own.
    pub(crate) fn is_first_between_blanks(&self) -> bool {
        self.before == 0 && matches!(self.separator, Separator::Blanks)
    }

    /// The field's value in a line without its line feed. Anomalies are counted.
    #[inline]
    pub(crate) fn read(&self, line: &[u8], anomalies: &mut FieldAnomalies) -> Option<Value> {
        if let Separator::Bytes(separator) = &self.separator
            && memchr::memchr(b'"', line).is_some()
        {
            return self.read_quoted(line, separator, anomalies);
        }
        let found = self.find(line);
        match &found {
            None => anomalies.without_field += 1,
            Some(at) => anomalies.without_separator += u64::from(self.is_whole(line, at.end)),
        }
        found.map(Value::At)
    }

    /// The same for a line with a quote.
    fn read_quoted(
        &self,
        line: &[u8],
        separator: &Finder<'static>,
        anomalies: &mut FieldAnomalies,
    ) -> Option<Value> {
        let mut fields = Fields::of(line, separator);
        let value = fields.nth(self.before);
        anomalies.without_field += u64::from(value.is_none());
        anomalies.without_separator += u64::from(self.before == 0 && fields.is_at_end());
        // An unterminated quote is reported whichever field it is in.
        while !fields.are_plain() && fields.next().is_some() {}
        anomalies.open_quotes += u64::from(fields.has_open_quote);
        value
    }

    /// Emits a pair of its value in this line, if the line has it.
    #[inline]
    pub(crate) fn emit<J: Job>(&self, line: &[u8], value: &[u8], out: &mut Emitter<'_, J>) {
        let mut anomalies = FieldAnomalies::default();
        match self.read(line, &mut anomalies) {
            Some(Value::At(range)) => out.emit_within(line, range, value),
            Some(Value::Unescaped(key)) => out.emit(&key, value),
            None => {}
        }
        anomalies.count(out);
    }

    /// Whether a value that ends there is the whole line, where a separator should have ended it.
    #[inline]
    fn is_whole(&self, line: &[u8], end: usize) -> bool {
        self.before == 0 && end == line.len() && !matches!(self.separator, Separator::Blanks)
    }

    /// Where it is in a line whose quotes are text.
    #[inline]
    fn find(&self, line: &[u8]) -> Option<Range<usize>> {
        let separator = match &self.separator {
            Separator::Blanks => {
                let mut start = skip_blanks(line, 0);
                for _ in 0..self.before {
                    start = skip_blanks(line, end_of_word(line, start));
                }
                return (start < line.len()).then(|| start..end_of_word(line, start));
            }
            Separator::Bytes(separator) | Separator::Verbatim(separator) => separator,
        };
        if let [byte] = separator.needle() {
            let mut ends = memchr::memchr_iter(*byte, line);
            let start = match self.before.checked_sub(1) {
                None => 0,
                Some(earlier) => ends.nth(earlier)? + 1,
            };
            return Some(start..ends.next().unwrap_or(line.len()));
        }
        let mut start = 0;
        for _ in 0..self.before {
            start += separator.find(&line[start..])? + separator.needle().len();
        }
        let len = separator.find(&line[start..]).unwrap_or(line.len() - start);
        Some(start..start + len)
    }
}

/// The separator from the options; `None` means blanks.
pub(crate) fn separator(options: &Options<'_>) -> Result<Option<Vec<u8>>, JobError> {
    match options.bytes(SEPARATOR.name)? {
        Some(bytes) if bytes.contains(&b'\n') => {
            Err(options.bad(SEPARATOR.name, "a separator that does not contain a line feed"))
        }
        bytes => Ok(bytes),
    }
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

#[inline]
fn skip_blanks(line: &[u8], from: usize) -> usize {
    let rest = &line[from..];
    from + rest.iter().position(|&byte| !is_blank(byte)).unwrap_or(rest.len())
}

#[inline]
fn end_of_word(line: &[u8], from: usize) -> usize {
    let mut at = from;
    while let Some(window) = line[at..].first_chunk() {
        match first_small(*window) {
            Some(place) if is_blank(line[at + place]) => return at + place,
            // Another control byte, which is part of the word.
            Some(place) => at += place + 1,
            None => at += WINDOW,
        }
    }
    let rest = &line[at..];
    at + rest.iter().position(|&byte| is_blank(byte)).unwrap_or(rest.len())
}

/// Bytes that are looked at together.
pub(crate) const WINDOW: usize = 16;

/// Where the first byte is that is no larger than a space: a blank, a line feed or another control
/// byte.
#[inline]
pub(crate) fn first_small(window: [u8; WINDOW]) -> Option<usize> {
    const ONES: u128 = u128::MAX / 255;
    let window = u128::from_le_bytes(window);
    // A byte below 33 borrows from its highest bit; only above the first one this may go wrong.
    let small = window.wrapping_sub(ONES * 33) & !window & (ONES << 7);
    (small != 0).then(|| small.trailing_zeros() as usize / 8)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::JobSpec;

    /// The field by the rules of the name-plate, byte by byte.
    fn naive(line: &[u8], number: usize, separator: Option<&[u8]>) -> Option<Vec<u8>> {
        let Some(separator) = separator else {
            let words = line.split(|&byte| is_blank(byte)).filter(|word| !word.is_empty());
            return words.map(<[u8]>::to_vec).nth(number - 1);
        };
        let (mut fields, mut at) = (vec![Vec::new()], 0);
        while at < line.len() {
            if line[at..].starts_with(separator) {
                fields.push(Vec::new());
                at += separator.len();
            } else {
                fields.last_mut().unwrap().push(line[at]);
                at += 1;
            }
        }
        fields.get(number - 1).cloned()
    }

    #[test]
    fn a_field_is_found_as_naively_for_every_number_and_separator() {
        let mut random = fastrand::Rng::with_seed(5);
        let separators: [Option<&str>; 5] =
            [None, Some(","), Some("ab"), Some(r"\xff"), Some("aa")];
        for number in 1..6 {
            for text in separators {
                let mut spec = JobSpec::new("fieldcount", ["in"], "out");
                spec.options.insert("field".into(), number.to_string());
                if let Some(text) = text {
                    spec.options.insert("separator".into(), text.into());
                }
                let options = Options::of::<crate::builtin::fieldcount::FieldCount>(&spec).unwrap();
                let field = Field::from_options(&options, "field", 1).unwrap();
                let separator = text.map(|text| match text {
                    r"\xff" => &b"\xff"[..],
                    text => text.as_bytes(),
                });
                for _ in 0..2_000 {
                    let alphabet: &[u8] = b"aab, \t\r\0\xff\x08x";
                    let line: Vec<u8> = (0..random.usize(..60))
                        .map(|_| alphabet[random.usize(..alphabet.len())])
                        .collect();
                    let found =
                        field.read(&line, &mut FieldAnomalies::default()).map(
                            |value| match value {
                                Value::At(range) => line[range].to_vec(),
                                Value::Unescaped(value) => value,
                            },
                        );
                    assert_eq!(
                        found,
                        naive(&line, number, separator),
                        "{number} {text:?} {line:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn the_first_small_byte_is_found_whatever_stands_behind_it() {
        for place in 0..WINDOW {
            for byte in 0..=255_u8 {
                let mut window = [0x21_u8; WINDOW];
                window[place] = byte;
                assert_eq!(first_small(window), (byte <= 0x20).then_some(place));
                window[place..].fill(byte);
                assert_eq!(first_small(window), (byte <= 0x20).then_some(place));
            }
        }
    }
}
