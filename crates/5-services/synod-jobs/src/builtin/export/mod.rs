//! Converts keys and values to JSON Lines or CSV for SQL engines: a job without reduce tasks.
//!
//! All rows have the same columns: the key, and either the value or the named fields of a JSON value. Each
//! CSV file starts with a header. A split without records leaves no file, since engines reject empty ones.

mod fields;
mod format;

use crate::emit::Emitter;
use crate::error::JobError;
use crate::job::Job;
use crate::map_input::MapInput;
use crate::named_job::{JobOption, NamedJob, Options};
use crate::record::Record;
use crate::spec::JobSpec;
use crate::task::TaskContext;
use base64::prelude::{BASE64_STANDARD, Engine};
use format::{Cell, csv_line, json_line};
use std::collections::BTreeSet;

#[derive(Debug, Clone)]
pub(crate) struct Export {
    /// Starting with that of the key.
    names: Vec<String>,
    has_fields: bool,
    is_csv: bool,
    is_base64: bool,
    skips_invalid: bool,
    escapes_formulas: bool,
}

impl NamedJob for Export {
    const NAME: &'static str = "export";
    const ABOUT: &'static str = "write a table or a topic as JSON Lines or CSV, for SQL engines";
    const OPTIONS: &'static [JobOption] = &[
        JobOption::new("format", "csv", "write CSV with a header; default: jsonl"),
        JobOption::new("columns", "A,B", "fields of JSON values; default: the whole value"),
        JobOption::new("key", "NAME", "name of the key's column; default: key"),
        JobOption::new("base64", "true", "encode binary keys and whole values"),
        JobOption::new("invalid", "skip", "count and omit invalid records; default: fail"),
        JobOption::new("formulas", "keep", "in CSV, put no ' before text such as =A1"),
    ];

    fn from_options(options: &Options<'_>) -> Result<Self, JobError> {
        if options.spec().reduces != Some(0) {
            let what = "job `export` has no reduce tasks: omit their number, or set it to 0";
            return Err(JobError::BadSpec { what: what.to_owned() });
        }
        let (key, columns) = (options.text("key").unwrap_or("key"), options.text("columns"));
        let names = [key].into_iter().chain(columns.unwrap_or("value").split(','));
        let names = Vec::from_iter(names.map(|name| name.trim().to_owned()));
        if BTreeSet::from_iter(names.iter().filter(|name| !name.is_empty())).len() < names.len() {
            return Err(options.bad("columns", "names that differ from each other and from `key`"));
        }
        Ok(Export {
            names,
            has_fields: columns.is_some(),
            is_csv: options.choice("format", &[("jsonl", false), ("csv", true)])?,
            is_base64: options.flag("base64")?,
            skips_invalid: options.choice("invalid", &[("fail", false), ("skip", true)])?,
            escapes_formulas: options.choice("formulas", &[("escape", true), ("keep", false)])?,
        })
    }

    fn prepare(spec: &mut JobSpec) -> Result<(), JobError> {
        spec.reduces.get_or_insert(0);
        spec.lazy_output = true;
        Ok(())
    }
}

impl Job for Export {
    const WRITES_PAIRS: bool = true;

    fn map_split(
        &self,
        _: &TaskContext<'_>,
        input: &mut MapInput<'_>,
        out: &mut Emitter<'_, Self>,
    ) -> Result<(), JobError> {
        while let Some(block) = input.next_block()? {
            for record in block.records() {
                match self.cells(record) {
                    Ok(cells) => self.write(cells, out),
                    Err(_) if self.skips_invalid => out.count("invalid_records", 1),
                    Err(problem) => return Err(invalid(record, problem)),
                }
            }
            out.check()?;
        }
        Ok(())
    }
}

impl Export {
    fn cells<'a>(&self, record: Record<'a>) -> Result<Vec<Cell<'a>>, &'static str> {
        let text = |bytes: &'a [u8]| match self.is_base64 {
            true => Ok(Cell::Text(BASE64_STANDARD.encode(bytes).into())),
            false => str::from_utf8(bytes).map(|text| Cell::Text(text.into())).or(Err(NOT_TEXT)),
        };
        if !self.has_fields {
            return Ok(vec![text(record.key)?, text(record.bytes)?]);
        }
        // A tombstone of a topic has an empty value.
        let object = if record.bytes.is_empty() { b"{}" } else { record.bytes };
        let fields = str::from_utf8(object).ok().and_then(fields::fields_of).ok_or(NOT_OBJECT)?;
        let cell = |name| Cell::of_json(fields.get(name).unwrap_or(&"null")).ok_or(NOT_OBJECT);
        [text(record.key)].into_iter().chain(self.names[1..].iter().map(cell)).collect()
    }

    fn write(&self, cells: Vec<Cell<'_>>, out: &mut Emitter<'_, Self>) {
        if !self.is_csv {
            return out.emit(json_line(&self.names, &cells).as_bytes(), b"");
        }
        let mut escaped_count = 0;
        let mut line = |mut cells: Vec<Cell<'_>>| {
            for cell in cells.iter_mut().filter(|_| self.escapes_formulas) {
                escaped_count += u64::from(cell.escape_formula());
            }
            csv_line(&cells)
        };
        if let Some(sink) = out.sink().filter(|sink| sink.is_empty()) {
            let header = line(self.names.iter().map(|name| Cell::Text(name.into())).collect());
            sink.bytes((header + "\n").as_bytes());
        }
        out.emit(line(cells).as_bytes(), b"");
        if escaped_count > 0 {
            out.count("escaped_formulas", escaped_count);
        }
    }
}

fn invalid(record: Record<'_>, problem: &str) -> JobError {
    let (input, key) =
        (record.file.display(), record.key[..record.key.len().min(100)].escape_ascii());
    let message =
        format!("{input}: the record with the key \"{key}\" {problem}, or set invalid=skip");
    JobError::Task { message, permanent: true, bad_record: None }
}

const NOT_TEXT: &str = "is not UTF-8: set the option base64=true";
const NOT_OBJECT: &str = "is not a JSON object: omit the option `columns`";
