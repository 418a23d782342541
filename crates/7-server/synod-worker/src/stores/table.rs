//! `table://NAME`: the rows of a table as a job's input.
//!
//! Planning scans the table once, and divides all possible keys into ranges. Rows have no history, so a task
//! reads its range as it is then: no key appears twice, but concurrent writes may or may not be seen.

use std::io::{self, Cursor, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use synod_base::Wire;
use synod_base::secret_tables::SECRET_TABLES;
use synod_jobs::framing::pair_into;
use synod_jobs::input::{InputFile, InputStore};
use synod_jobs::{Framing, InputFormat, JobError, Progress};
use synod_state::kv::KeyRange;
use synod_tables::{Key, Span, TableError};

use super::cluster::{Connection, not_an_input};

pub(super) const SCHEME: &str = "table";

/// The key whose permissions apply to the table. `None` for other URLs.
pub(crate) fn permission_range(url: &Path) -> Option<KeyRange> {
    Some(KeyRange::one(format!("synod/rows/{}", name_of(url)?)))
}

fn name_of(url: &Path) -> Option<&str> {
    url.to_str()?.strip_prefix("table://")
}

/// The tables of one job.
pub(super) struct TableRows {
    connection: Arc<Connection>,
    /// If set, only these may be read.
    inputs: Option<Vec<PathBuf>>,
}

impl TableRows {
    pub fn new(connection: Arc<Connection>, inputs: Option<&[PathBuf]>) -> Self {
        TableRows { connection, inputs: inputs.map(<[_]>::to_vec) }
    }

    fn scan(&self, url: &Path, span: Span) -> Result<Scan, JobError> {
        let is_same = |input: &PathBuf| input.as_os_str() == url.as_os_str();
        if self.inputs.as_ref().is_some_and(|inputs| !inputs.iter().any(is_same)) {
            return Err(not_an_input(url));
        }
        let Some(name) = name_of(url).filter(|name| !SECRET_TABLES.contains(name)) else {
            return Err(JobError::BadSpec {
                what: format!("{}: jobs cannot read this table", url.display()),
            });
        };
        let (connection, pairs) = (self.connection.clone(), Cursor::default());
        Ok(Scan { connection, url: url.into(), name: name.into(), remaining: Some(span), pairs })
    }
}

impl InputStore for TableRows {
    fn list(
        &self,
        url: &Path,
        format: &InputFormat,
        progress: &Progress,
    ) -> Result<Vec<InputFile>, JobError> {
        let (mut scan, mut splits) = (self.scan(url, Span::default())?, Vec::new());
        let (mut from, mut row_count, mut size_bytes) = (Key::default(), 0, 0);
        while let Some(rows) = scan.next_rows()? {
            progress.step()?;
            for (key, value) in rows {
                if format
                    .lines_per_split
                    .map_or(size_bytes >= SPLIT_BYTES, |most| row_count >= most)
                {
                    splits.push(split(url, &Span::new(from, key.clone()), size_bytes));
                    (from, row_count, size_bytes) = (key.clone(), 0, 0);
                }
                row_count += 1;
                size_bytes += (key.stored().len() + value.len()) as u64;
            }
        }
        splits.push(split(url, &Span { from, to: None }, size_bytes));
        Ok(splits)
    }

    fn open(&self, input: &InputFile, _: Range<u64>) -> Result<Box<dyn Read + Send>, JobError> {
        let encoded = serde_json::from_str::<Vec<u8>>(input.version.as_deref().unwrap_or_default());
        let span = encoded.ok().and_then(|bytes| Span::from_bytes(bytes.into()).ok());
        Ok(Box::new(self.scan(&input.path, span.ok_or_else(|| not_an_input(&input.path))?)?))
    }

    fn check_unchanged(&self, _: &InputFile) -> Result<(), JobError> {
        Ok(())
    }

    fn framing(&self) -> Option<Framing> {
        Some(Framing::Pairs)
    }
}

fn split(url: &Path, span: &Span, size_bytes: u64) -> InputFile {
    let (version, bytes) = (serde_json::to_string(&span.to_bytes()[..]).ok(), size_bytes.max(1));
    InputFile { path: url.into(), bytes, modified: (0, 0), codec: None, version, whole: true }
}

struct Scan {
    connection: Arc<Connection>,
    url: PathBuf,
    name: String,
    remaining: Option<Span>,
    pairs: Cursor<Vec<u8>>,
}

impl Scan {
    fn next_rows(&mut self) -> Result<Option<Vec<(Key, Bytes)>>, JobError> {
        let Some(span) = self.remaining.clone() else { return Ok(None) };
        let (data, runtime) = self.connection.get(&self.url)?;
        let page = runtime.block_on((data.scan_table)(self.name.clone(), span.clone())).map_err(
            |error| {
                let permanent = !matches!(error, TableError::Unavailable(_));
                JobError::Store { name: self.url.clone(), what: error.to_string(), permanent }
            },
        )?;
        self.remaining = page.next.map(|from| Span { from, ..span });
        Ok(Some(page.rows))
    }
}

impl Read for Scan {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.pairs.position() == self.pairs.get_ref().len() as u64
            && let Some(rows) = self.next_rows().map_err(JobError::into_io)?
        {
            self.pairs = Cursor::default();
            for (key, value) in rows {
                pair_into(self.pairs.get_mut(), key.to_string().as_bytes(), &value);
            }
        }
        self.pairs.read(into)
    }
}

const SPLIT_BYTES: u64 = 16 << 20;
