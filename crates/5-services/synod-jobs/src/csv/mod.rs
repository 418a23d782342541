//! CSV records that span several lines, for jobs with a [`csv_separator`](crate::Job::csv_separator).
//!
//! A field is quoted if it starts with a quote, and the next quote that is not doubled is followed by
//! the separator or the end of a line, within [`MAX_FIELD_BYTES`]. Line breaks in such a field do not
//! end the record. Any other quote is text, so a stray one cannot swallow the rest of a file.
//!
//! The planner never lets a split start inside a quoted field (`splits.rs`), so each map task can join
//! the lines of its own split (`records.rs`). Fields are extracted in `builtin/quoted.rs`.

mod records;
mod splits;

pub(crate) use records::map_records;
pub(crate) use splits::Inputs;

/// How far a closing quote on a later line may be from its opening quote. The planner reads this much
/// after the start of a split if the file has no quotes.
const MAX_FIELD_BYTES: usize = 1 << 20;
