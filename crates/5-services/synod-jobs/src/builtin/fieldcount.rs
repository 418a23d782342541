//! Counts lines per value of a field: requests per address, users per shell.
//!
//! An output line is `value<TAB>count`. Fields are defined in `field.rs`. Lines without the field are
//! counted in `lines_without_field` and produce no output.
//!
//! Fast path: the end of the first blank-separated field is searched for in the first sixteen bytes of the
//! line. Fields are located for a batch of lines before they are emitted, because two short loops cause
//! fewer branch mispredictions than one long loop.

use crate::builtin::field::{Field, SEPARATOR, WINDOW, first_small};
use crate::builtin::quoted::Value;
use crate::builtin::sums::{self, ONE, number};
use crate::emit::Emitter;
use crate::error::JobError;
use crate::input_warnings::FieldAnomalies;
use crate::job::Job;
use crate::named_job::{JobOption, NamedJob, Options};
use crate::record::{Block, Record};
use crate::reduce_input::Values;
use crate::sink::Sink;
use std::ops::Range;

/// Counts the lines for each value of a field.
#[derive(Debug, Clone)]
pub struct FieldCount {
    field: Field,
}

impl NamedJob for FieldCount {
    const NAME: &'static str = "fieldcount";
    const ABOUT: &'static str = "count the lines for each value of a field (output: value, count)";
    const OPTIONS: &'static [JobOption] =
        &[JobOption::new("field", "N", "field number, starting at 1; default: 1"), SEPARATOR];

    fn from_options(options: &Options<'_>) -> Result<Self, JobError> {
        Ok(FieldCount { field: Field::from_options(options, "field", 1)? })
    }
}

impl Job for FieldCount {
    const COMBINED_VALUE_BYTES: Option<usize> = Some(8);

    fn csv_separator(&self) -> Option<&[u8]> {
        self.field.csv_separator()
    }

    fn map(&self, record: Record<'_>, out: &mut Emitter<'_, Self>) {
        self.field.emit(record.bytes, &ONE, out);
    }

    fn map_block(&self, block: Block<'_>, out: &mut Emitter<'_, Self>) {
        let read = |line: Range<usize>, anomalies: &mut FieldAnomalies| {
            let start = line.start;
            Some(match self.field.read(&block.bytes[line], anomalies)? {
                Value::At(range) => Value::At(start + range.start..start + range.end),
                apart => apart,
            })
        };
        if self.field.is_first_between_blanks() {
            emit_fields(block.bytes, out, |line, anomalies| {
                first_word(block.bytes, &line).map(Value::At).or_else(|| read(line, anomalies))
            });
        } else {
            emit_fields(block.bytes, out, read);
        }
    }

    #[inline]
    fn combine(&self, total: &mut [u8], value: &[u8]) {
        sums::add(total, value);
    }

    fn reduce(&self, value: &[u8], counts: &mut Values<'_, Self>, out: &mut Sink) {
        let mut sum = 0_u64;
        while let Some(count) = counts.next() {
            sum = sum.saturating_add(number(count));
        }
        out.bytes(value);
        out.bytes(b"\t");
        out.decimal(sum);
        out.end_record();
    }
}

/// The first word of a line that may be followed by others, if it is found at once.
#[inline]
fn first_word(bytes: &[u8], line: &Range<usize>) -> Option<Range<usize>> {
    let len = first_small(*bytes[line.start..].first_chunk::<WINDOW>()?)?;
    let is_word = len > 0 && matches!(bytes[line.start + len], b' ' | b'\t' | b'\n');
    is_word.then(|| line.start..line.start + len)
}

/// Lines whose fields are found before any of them is emitted.
const BATCH: usize = 128;

fn emit_fields(
    bytes: &[u8],
    out: &mut Emitter<'_, FieldCount>,
    read: impl Fn(Range<usize>, &mut FieldAnomalies) -> Option<Value>,
) {
    let mut found = [[0; 2]; BATCH];
    let mut ends = memchr::memchr_iter(b'\n', bytes);
    let (mut start, mut anomalies) = (0, FieldAnomalies::default());
    while start < bytes.len() {
        let mut count = 0;
        while count < BATCH && start < bytes.len() {
            let end = ends.next().unwrap_or(bytes.len());
            match read(start..end, &mut anomalies) {
                Some(Value::At(range)) => {
                    found[count] = [range.start as u32, range.end as u32];
                    count += 1;
                }
                Some(Value::Unescaped(value)) => out.emit(&value, &ONE),
                None => {}
            }
            start = end + 1;
        }
        out.emit_each(bytes, &found[..count], &ONE);
    }
    anomalies.count(out);
}
