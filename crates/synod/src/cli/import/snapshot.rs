//! [`Snapshot`]: an RDB file that was read to its end and found sound.
//!
//! It is read twice because its checksum comes last: a damaged value must not become a key that the next run
//! keeps. What cannot be read twice goes to a [`Spool`] first.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Seek, Write};
use std::path::Path;

use flate2::bufread::MultiGzDecoder;
use synod_rdb::{RdbError, Reader, Record};

use super::connection::shown;
use super::meter::ProgressMeter;
use super::{Failure, Outcome, Target};
use crate::cli::output;

const BUFFER_BYTES: usize = 64 * 1024;
const GZIP: &[u8] = b"\x1f\x8b";
const AOF: &str = "it is an append-only file (AOF), which only a server can replay; load it with \
                   redis-server and import from that server";

const UNSKIPPABLE: &str = "the end of this value cannot be found in a snapshot; to skip it, import \
                           from a running server with --scan";

/// A sound RDB file, gzipped or not.
pub struct Snapshot {
    name: String,
    file: File,
}

impl Snapshot {
    /// A file, a pipe, or `-`.
    pub fn of_path(path: &Path) -> Result<Snapshot, Failure> {
        if path == Path::new("-") {
            return Snapshot::of_pipe("standard input", io::stdin());
        }
        let name = output::plain(&path.to_string_lossy());
        let file = File::open(path).map_err(|error| match name.rsplit_once('@') {
            // A URL that lacks its beginning still has its password.
            Some((_, end)) => {
                refusal(&format!("..@{end}"), format!("{error}; a URL must start with redis://"))
            }
            None => refusal(&name, error),
        })?;
        match file.metadata()?.file_type() {
            kind if kind.is_file() => Snapshot::checked(name, file),
            kind if kind.is_dir() => {
                Err(refusal(&name, "it is a directory; specify a file such as dump.rdb"))
            }
            _ => Snapshot::of_pipe(&name, file),
        }
    }

    fn of_pipe(name: &str, mut pipe: impl Read) -> Result<Snapshot, Failure> {
        let mut spool = Spool::new(None)?;
        loop {
            let mut chunk = Vec::with_capacity(BUFFER_BYTES);
            let read = pipe.by_ref().take(BUFFER_BYTES as u64).read_to_end(&mut chunk);
            read.map_err(|error| refusal(name, error))?;
            let is_start = spool.length == 0 && !chunk.starts_with(GZIP);
            spool.add(&chunk)?;
            // What is no snapshot may never end.
            if chunk.is_empty() || (is_start && other_kind(&chunk).is_some()) {
                return spool.finish(name.to_owned());
            }
        }
    }

    fn checked(name: String, file: File) -> Result<Snapshot, Failure> {
        let (snapshot, mut is_base) = (Snapshot { name, file }, false);
        snapshot.read("check", |record| {
            if let Record::Aux(name, value) = record {
                is_base |= name == "aof-base" && value == "1";
            }
            Ok(())
        })?;
        if is_base {
            eprintln!(
                "note: this is the base file of an AOF; it does not include the writes in the \
                 .incr.aof files"
            );
        }
        Ok(snapshot)
    }

    /// Gives the target every record.
    pub fn copy(&self, target: &mut Target) -> Outcome {
        self.read("import", |record| target.take(record))
    }

    fn read(&self, step: &'static str, mut take: impl FnMut(Record) -> Outcome) -> Outcome {
        let refuse = |error: RdbError| match error {
            RdbError::Io(error) if error.kind() == ErrorKind::InvalidInput => {
                refusal(&self.name, format!("the data is corrupt: {error}"))
            }
            error => refusal(&self.name, error),
        };
        let unreadable = |error: io::Error| refuse(error.into());
        let mut bytes = self.unpacked(step).map_err(unreadable)?;
        if let Some(kind) = other_kind(bytes.fill_buf().map_err(unreadable)?) {
            return Err(refusal(&self.name, kind));
        }
        let mut reader = Reader::new(&mut bytes).map_err(refuse)?;
        while let Some(record) = reader.next() {
            take(record.map_err(|error| match (&error, reader.failed_key()) {
                (RdbError::UnknownType(_) | RdbError::Corrupt(_), Some(key)) => {
                    refusal(&self.name, format!("key {}: {error}; {UNSKIPPABLE}", shown(key)))
                }
                _ => refuse(error),
            })?)?;
        }
        // Anything else behind the end is passed over, as Redis does: the mark that ends a transfer, say.
        if is_aof(bytes.fill_buf().map_err(unreadable)?) {
            return Err(refusal(&self.name, AOF));
        }
        Ok(())
    }

    fn unpacked(&self, step: &'static str) -> io::Result<Box<dyn BufRead + '_>> {
        let mut file = &self.file;
        file.rewind()?;
        let meter = ProgressMeter::new(step, Some(file.metadata()?.len()), output::size);
        let mut bytes = BufReader::with_capacity(BUFFER_BYTES, Metered { file, meter });
        if bytes.fill_buf()?.starts_with(GZIP) {
            return Ok(Box::new(BufReader::new(MultiGzDecoder::new(bytes))));
        }
        Ok(Box::new(bytes))
    }
}

/// What a file that begins so is, if it is no snapshot.
fn other_kind(start: &[u8]) -> Option<&'static str> {
    let is_text = |byte: &u8| !byte.is_ascii_control() || byte.is_ascii_whitespace();
    Some(match start {
        [] => "it is empty",
        _ if start.starts_with(b"REDIS") || start.starts_with(b"VALKEY") => return None,
        _ if is_aof(start) || start.starts_with(b"file appendonly") => AOF,
        _ if start.iter().all(is_text) => {
            "it is a text file, not an RDB file; create one with `redis-cli --rdb`"
        }
        _ => "not an RDB file or a gzipped RDB file; create one with `redis-cli --rdb`",
    })
}

fn is_aof(start: &[u8]) -> bool {
    matches!(start, [b'*'] | [b'*', b'1'..=b'9', ..]) || start.starts_with(b"#TS:")
}

fn refusal(name: &str, why: impl std::fmt::Display) -> Failure {
    Failure::Failed(format!("cannot import {name}: {why}"))
}

struct Metered<'a> {
    file: &'a File,
    meter: ProgressMeter,
}

impl Read for Metered<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.meter.show(self.file.stream_position()?);
        self.file.read(buffer)
    }
}

/// A temporary file without a name, which goes however the process ends.
pub struct Spool {
    file: File,
    meter: ProgressMeter,
    /// Bytes so far.
    pub length: u64,
}

impl Spool {
    /// For so many bytes, if that is known.
    pub fn new(total: Option<u64>) -> Result<Spool, Failure> {
        let file = tempfile::tempfile().map_err(write_failure)?;
        Ok(Spool { file, meter: ProgressMeter::new("receive", total, output::size), length: 0 })
    }

    pub fn add(&mut self, bytes: &[u8]) -> Outcome {
        self.length += bytes.len() as u64;
        self.meter.show(self.length);
        self.file.write_all(bytes).map_err(write_failure)
    }

    /// Checks what has come.
    pub fn finish(self, name: String) -> Result<Snapshot, Failure> {
        drop(self.meter);
        Snapshot::checked(name, self.file)
    }
}

fn write_failure(error: io::Error) -> Failure {
    let folder = std::env::temp_dir().display().to_string();
    Failure::Failed(format!(
        "cannot store the snapshot in {folder}: {error}; set TMPDIR to another directory"
    ))
}
