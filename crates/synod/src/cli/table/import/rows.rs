//! Reads an import file as rows, whether it is CSV or JSON.

use std::io::Read;

use bytes::Bytes;
use clap::Args;
use synod::tables::{Key, MAX_VALUE_BYTES};
use synod_base::readable::counted;
use synod_client::system_time_ms;

use super::csv;
use super::encoding::Encoding;
use super::header::Header;
use super::json::{self, Position};
use super::repeats::Repeats;
use super::text::{Text, is_blank};
use crate::cli::output::{cut, plain};

/// A key and its value.
pub type Row = (Key, Bytes);

/// What the user says about the input.
#[derive(Args, Debug, Default)]
pub struct Format {
    /// CSV column or JSON field that holds the key; can be shortened to --key
    #[arg(long, value_name = "NAME")]
    pub key_field: Option<String>,
    /// CSV field separator [default: detected among comma, semicolon, tab and |]
    #[arg(long, value_name = "CHAR", value_parser = csv::separator, requires = "key_field")]
    pub separator: Option<char>,
    /// Treat quotes in CSV as ordinary text
    #[arg(long, requires = "key_field")]
    pub no_quotes: bool,
    /// Character encoding [default: detected]
    #[arg(long, value_enum, ignore_case = true)]
    pub encoding: Option<Encoding>,
}

pub struct Rows {
    text: Text,
    syntax: Syntax,
    key_field: Option<String>,
    /// The line where the last row, or the error, starts.
    line: u64,
    /// Whether the first key was a numeric ID.
    starts_with_id: Option<bool>,
    /// The first line whose key is of the other kind, and that key.
    other_key: Option<(u64, Key)>,
    /// The first line whose key is a number that a spreadsheet has reformatted, such as `12.0`, and that key.
    decimal_key: Option<(u64, Key)>,
    repeats: Repeats,
    /// Of the last row.
    deadline_ms: Option<u64>,
    expired_count: usize,
}

enum Syntax {
    Json(Position),
    Csv(Header),
}

impl Rows {
    /// Reads up to the first row.
    pub fn open(input: Box<dyn Read>, format: &Format) -> Result<Rows, String> {
        let key_field = format.key_field.clone();
        // An export is always Unicode, so other bytes in one are damage.
        let mut text = Text::new(input, format.encoding, key_field.is_some())?;
        let start = text.peek(HEADER_SEARCH_BYTES);
        let content = start.trim_start_matches(is_blank);
        let syntax = match &key_field {
            _ if is_json(content) => Syntax::Json(Position::TopLevel),
            None => {
                return Err(format!(
                    "expected a JSON object such as {{\"key\": 42, \"value\": \"text\"}}, found \
                     `{}`; to import CSV, name its key column with --key",
                    excerpt(content.lines().next().unwrap_or_default())
                ));
            }
            Some(key) => {
                // A tab at the start of the header's line is a separator.
                let blank = &start[..start.len() - content.len()];
                let skipped = blank.rfind('\n').map_or(0, |at| at + 1);
                let first = start[skipped..].trim_start_matches('\u{feff}');
                let skipped = start.len() - first.len();
                let header = Header::find(first, key, format).map_err(|not_found| {
                    text.error_ahead().map_or(not_found, |(at, why)| format!("line {at}: {why}"))
                })?;
                text.consume(skipped + header.length);
                Syntax::Csv(header)
            }
        };
        let line = text.line();
        Ok(Rows {
            text,
            syntax,
            key_field,
            line,
            starts_with_id: None,
            other_key: None,
            decimal_key: None,
            repeats: Repeats::default(),
            deadline_ms: None,
            expired_count: 0,
        })
    }

    /// The line where the last row, or the error, starts.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// When the last row expires, in milliseconds since 1970.
    pub fn deadline_ms(&self) -> Option<u64> {
        self.deadline_ms
    }

    /// The next row; `None` at the end.
    pub fn read(&mut self) -> Result<Option<Row>, String> {
        let Some((key, value)) = self.parse()? else { return Ok(None) };
        if value.len() > MAX_VALUE_BYTES {
            return Err(format!("the value exceeds the limit of {MAX_VALUE_BYTES} bytes"));
        }
        self.repeats.record(&key, self.line);
        self.expired_count +=
            usize::from(self.deadline_ms.is_some_and(|ms| ms <= system_time_ms()));
        let is_id = key.id().is_some();
        if *self.starts_with_id.get_or_insert(is_id) != is_id {
            self.other_key.get_or_insert_with(|| (self.line, key.clone()));
        }
        if key.text().is_some_and(|text| text.contains('.') && text.parse::<f64>().is_ok()) {
            self.decimal_key.get_or_insert_with(|| (self.line, key.clone()));
        }
        Ok(Some((key, value)))
    }

    /// What was assumed about the input so far, and may be wrong.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.text.is_encoding_guessed() {
            warnings.push("the input is not UTF-8 and was read as Windows-1252".to_owned());
        }
        if let Syntax::Csv(header) = &self.syntax {
            if header.title_lines > 0 {
                let lines = counted(header.title_lines, "line");
                warnings.push(format!("skipped {lines} above the header"));
            }
            if let Some((line, key)) = &self.decimal_key {
                let key = excerpt(&key.to_string());
                warnings.push(format!("keys such as `{key}` on line {line} are text, not IDs"));
            }
            if let Some((line, key)) = &self.other_key {
                warnings.push(format!(
                    "keys are a mix of numbers and text from line {line} (`{}`); check for rows \
                     such as totals that are not data",
                    excerpt(&key.to_string())
                ));
            }
        }
        if self.expired_count > 0 {
            let rows = counted(self.expired_count, "row");
            warnings.push(format!("{rows} expired at once, because `deadline_ms` has passed"));
        }
        warnings.extend(self.repeats.warnings());
        warnings
    }

    fn parse(&mut self) -> Result<Option<Row>, String> {
        match &mut self.syntax {
            Syntax::Json(position) => {
                let found = position.seek_object(&mut self.text);
                self.line = self.text.line();
                if !found? {
                    return Ok(None);
                }
                let object = self.text.parse(json::object)?;
                match &self.key_field {
                    Some(field) => json::keyed_row(&object, field).map(Some),
                    None => {
                        let (row, deadline_ms) = json::exported_row(&object)?;
                        self.deadline_ms = deadline_ms;
                        Ok(Some(row))
                    }
                }
            }
            Syntax::Csv(header) => loop {
                self.line = self.text.line();
                let fields = self.text.parse(|text, is_last| match text {
                    "" => Ok(is_last.then_some((None, 0))),
                    _ => Ok(header.dialect.record(text, is_last)?.map(|(f, n)| (Some(f), n))),
                })?;
                let Some(fields) = fields else { return Ok(None) };
                if let Some(row) = header.row(&fields)? {
                    return Ok(Some(row));
                }
            },
        }
    }
}

/// A CSV title or column name may start with a bracket too. Empty input counts as JSON, which allows it.
fn is_json(content: &str) -> bool {
    match content.strip_prefix('[') {
        Some(rest) => rest.trim_start().chars().next().is_none_or(|next| "{]".contains(next)),
        None => content.is_empty() || content.starts_with('{'),
    }
}

/// Text from the input, made fit for a one-line message.
pub fn excerpt(text: &str) -> String {
    plain(&cut(text, MAX_EXCERPT_CHARS))
}

/// The header must end within this much text.
const HEADER_SEARCH_BYTES: usize = 1024 * 1024;
const MAX_EXCERPT_CHARS: usize = 200;
