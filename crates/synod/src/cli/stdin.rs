//! Reads all of standard input, up to a limit, so that an endless pipe cannot exhaust memory.

use std::io::{self, BufRead, BufReader, Read, Seek};

use tempfile::SpooledTempFile;

use super::failure::Failure;

/// The largest request that any server can be configured to accept. The server enforces its own limit.
pub const MAX_REQUEST_BYTES: usize = 10 * 1024 * 1024;

/// Returns all input; `what` names it in the error.
pub fn read(what: &str, max_bytes: usize) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    copy(what, max_bytes, &mut bytes)?;
    Ok(bytes)
}

/// Checks that input is UTF-8, and removes a byte order mark.
pub fn text(bytes: &[u8]) -> Result<&str, Failure> {
    let text = std::str::from_utf8(bytes).map_err(|error| {
        not_utf8(bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count())
    })?;
    Ok(text.trim_start_matches('\u{feff}'))
}

/// Reads a password, without the end of its line.
pub fn password() -> Result<String, Failure> {
    const MAX_BYTES: usize = 4096;
    Ok(text(&read("the password", MAX_BYTES)?)?.trim_end_matches(['\r', '\n']).to_owned())
}

/// The non-blank lines of the input. All are checked before the first is returned. Large input is kept in a
/// temporary file.
pub struct Lines {
    input: BufReader<SpooledTempFile>,
    max_line_bytes: usize,
    /// Number of the last line read.
    number: usize,
}

impl Lines {
    /// Reads all input; `what` names it in the error.
    pub fn read(what: &str, max_bytes: usize, max_line_bytes: usize) -> Result<Lines, Failure> {
        let mut spool = SpooledTempFile::new(BATCH_BYTES);
        copy(what, max_bytes, &mut spool)?;
        spool.rewind()?;
        let mut lines = Lines { input: BufReader::new(spool), max_line_bytes, number: 0 };
        while lines.next_line()?.is_some() {}
        lines.input.rewind()?;
        Ok(Lines { number: 0, ..lines })
    }

    /// The next lines, without their line endings; none at the end.
    pub fn next_batch(&mut self) -> Result<Vec<String>, Failure> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_LINES && bytes < BATCH_BYTES {
            let Some(line) = self.next_line()? else { break };
            if !line.trim().is_empty() {
                bytes += line.len();
                batch.push(line);
            }
        }
        Ok(batch)
    }

    fn next_line(&mut self) -> Result<Option<String>, Failure> {
        let (mut line, max) = (Vec::new(), self.max_line_bytes);
        self.number += 1;
        if self.input.by_ref().take(max as u64 + 1).read_until(b'\n', &mut line)? == 0 {
            return Ok(None);
        }
        if line.len() > max {
            return Err(Failure::WrongUse(format!(
                "line {} of standard input exceeds the limit of {max} bytes; nothing was sent",
                self.number
            )));
        }
        let line = std::str::from_utf8(&line).map_err(|_| not_utf8(self.number))?;
        let line = if self.number == 1 { line.trim_start_matches('\u{feff}') } else { line };
        Ok(Some(line.trim_end_matches(['\n', '\r']).to_owned()))
    }
}

fn copy(what: &str, max_bytes: usize, to: &mut impl io::Write) -> Result<(), Failure> {
    let copied = io::copy(&mut io::stdin().lock().take(max_bytes as u64 + 1), to)
        .map_err(|error| Failure::Failed(format!("cannot buffer standard input: {error}")))?;
    if copied > max_bytes as u64 {
        return Err(Failure::Failed(format!(
            "{what} exceeds the limit of {max_bytes} bytes ({}); nothing was sent, split it into \
             smaller parts",
            synod_base::readable::size(max_bytes as u64)
        )));
    }
    Ok(())
}

fn not_utf8(line: usize) -> Failure {
    Failure::Failed(format!("line {line} of standard input is not valid UTF-8; nothing was sent"))
}

const BATCH_LINES: usize = 100_000;
/// A batch ends with the line that brings it to this size.
const BATCH_BYTES: usize = 8 * 1024 * 1024;
