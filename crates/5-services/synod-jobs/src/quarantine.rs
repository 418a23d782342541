//! Saves skipped records and groups next to the output, like Hadoop's skip output directory.
//!
//! A task that skips anything writes the side file `.skipped-m-000003` (the split number) or
//! `.skipped-r-000003` (the partition), which is published if the attempt wins. Each line describes one
//! record or group in tab-separated fields:
//!
//! 1. the input file; `-` for a group,
//! 2. the number of the split, or of the partition,
//! 3. the offset at which the record begins; for a group its number in the partition, from 0,
//! 4. the error,
//! 5. the record without what ends it (after its key and a tab, if the input has keys); of a group the key.
//!
//! A backslash is written `\\`, a line feed `\n`, a tab `\t` (in the last field it stays a tab). All
//! other bytes are as they were.

use crate::error::JobError;
use crate::task::{TaskContext, TaskKind};
use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use synod_base::disk::BulkFile;

#[doc(hidden)]
pub use crate::deprecated::quarantine::*;

/// What a task must skip, with the error of each: records by offset, or groups by number.
pub type SkipList = BTreeMap<u64, String>;

/// The counter of groups that were left out.
pub(crate) const BAD_GROUPS: &str = "bad_groups_skipped";

/// Longest error that is kept of each, in characters.
const MAX_ERROR_CHARS: usize = 500;

/// Truncates an error message for the file.
pub(crate) fn reason(error: &str) -> String {
    error.chars().take(MAX_ERROR_CHARS).collect()
}

/// A skipped record or group.
pub(crate) struct SkippedRecord<'r> {
    /// The input file, if it is a record of one.
    pub file: Option<&'r Path>,
    /// Its offset, or its number.
    pub place: u64,
    pub error: &'r str,
    /// The record, or the key of the group, in pieces.
    pub bytes: &'r [&'r [u8]],
}

/// The quarantine file of one split or partition, created on first use.
pub(crate) struct Quarantine<'t> {
    task: &'t TaskContext<'t>,
    number: u32,
    file: Option<(BufWriter<BulkFile>, PathBuf)>,
}

impl<'t> Quarantine<'t> {
    /// `number` is the split or partition; one attempt may process several.
    pub fn new(task: &'t TaskContext<'t>, number: u32) -> Quarantine<'t> {
        Quarantine { task, number, file: None }
    }

    /// Appends an entry and flushes it to the OS.
    pub fn keep(&mut self, bad: &SkippedRecord<'_>) -> Result<(), JobError> {
        if self.file.is_none() {
            let letter = match self.task.kind {
                TaskKind::Map => 'm',
                TaskKind::Reduce => 'r',
            };
            let folder = self.task.side_folder()?;
            let path = folder.join(format!(".skipped-{letter}-{:06}", self.number));
            let file =
                BulkFile::create(&path).map_err(|error| JobError::io("create", &path, error))?;
            self.file = Some((BufWriter::new(file), path));
        }
        if let Some((file, path)) = &mut self.file {
            write_line(file, self.number, bad)
                .map_err(|error| JobError::io("write", path, error))?;
        }
        Ok(())
    }
}

fn write_line(out: &mut impl Write, number: u32, bad: &SkippedRecord<'_>) -> io::Result<()> {
    let file = bad.file.map_or(&b"-"[..], |file| file.as_os_str().as_bytes());
    escaped(out, file, true)?;
    write!(out, "\t{number}\t{}\t", bad.place)?;
    escaped(out, bad.error.as_bytes(), true)?;
    out.write_all(b"\t")?;
    for piece in bad.bytes {
        escaped(out, piece, false)?;
    }
    out.write_all(b"\n")?;
    out.flush()
}

fn escaped(out: &mut impl Write, mut bytes: &[u8], tabs: bool) -> io::Result<()> {
    let special = |bytes: &[u8]| match tabs {
        true => memchr::memchr3(b'\\', b'\n', b'\t', bytes),
        false => memchr::memchr2(b'\\', b'\n', bytes),
    };
    while let Some(at) = special(bytes) {
        out.write_all(&bytes[..at])?;
        out.write_all(match bytes[at] {
            b'\n' => b"\\n",
            b'\t' => b"\\t",
            _ => b"\\\\",
        })?;
        bytes = &bytes[at + 1..];
    }
    out.write_all(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_five_fields_whatever_bytes_are_in_them() {
        let mut line = Vec::new();
        let bad = SkippedRecord {
            file: Some(Path::new("/in/a\tb\nc\\n")),
            place: 70,
            error: "it\tfailed\nbadly",
            bytes: &[b"key\t", b"a\\b\nc\td\xff\r"],
        };
        write_line(&mut line, 3, &bad).unwrap();
        let expected =
            b"/in/a\\tb\\nc\\\\n\t3\t70\tit\\tfailed\\nbadly\tkey\ta\\\\b\\nc\td\xff\r\n";
        assert_eq!(line, expected, "{}", line.escape_ascii());
    }
}
