//! The different lines of the input, or the different values of a field, each once.
//!
//! An output line is the line or the value; within a part file they ascend bytewise. With a field,
//! lines without it are not in the output but in the counter `lines_without_field`.

use crate::builtin::field::{Field, SEPARATOR};
use crate::emit::Emitter;
use crate::error::JobError;
use crate::job::Job;
use crate::named_job::{JobOption, NamedJob, Options};
use crate::record::Record;
use crate::reduce_input::Values;
use crate::sink::Sink;

/// Writes each distinct line or field value once.
#[derive(Debug, Clone)]
pub struct Distinct {
    field: Option<Field>,
}

impl NamedJob for Distinct {
    const NAME: &'static str = "distinct";
    const ABOUT: &'static str = "list the distinct lines, or the distinct values of a field";
    const OPTIONS: &'static [JobOption] = &[
        JobOption::new("field", "N", "field number, starting at 1; default: the whole line"),
        SEPARATOR,
    ];

    fn from_options(options: &Options<'_>) -> Result<Self, JobError> {
        Ok(Distinct { field: Field::if_given(options, "field")? })
    }
}

impl Job for Distinct {
    /// Only the presence of a key matters, so values are empty.
    const COMBINED_VALUE_BYTES: Option<usize> = Some(0);

    fn csv_separator(&self) -> Option<&[u8]> {
        self.field.as_ref()?.csv_separator()
    }

    fn map(&self, record: Record<'_>, out: &mut Emitter<'_, Self>) {
        match &self.field {
            None => out.emit(record.bytes, b""),
            Some(field) => field.emit(record.bytes, b"", out),
        }
    }

    fn reduce(&self, value: &[u8], _: &mut Values<'_, Self>, out: &mut Sink) {
        out.bytes(value);
        out.end_record();
    }
}
