//! `synod tables import`: CSV records or JSON objects become rows, a few batches at a time, while a thread
//! parses the next. It stops at the first bad row, with all rows before that written.

mod csv;
pub mod encoding;
mod header;
mod json;
mod key_flag;
mod repeats;
mod rows;
#[cfg(test)]
mod tests;
mod text;

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::PathBuf;

use bytes::Bytes;
use clap::Args;
use futures_util::future::Either;
use futures_util::{StreamExt, stream};
use synod::client::Remote;
use synod::tables::{Key, MAX_TXN_STEPS, Table, TableError, Tables, Txn};
use synod_base::Wire;
use synod_base::readable::counted;
use tokio::sync::{RwLock, mpsc};

use super::with_retries;
use crate::cli::Outcome;
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
pub use key_flag::resolve_key_flag;
use rows::{Format, Row, Rows};

/// Import rows from CSV, from JSON objects, or from the output of `synod tables export`
#[derive(Args, Debug)]
#[command(
    after_help = r#"With --key NAME, the input is CSV with a header, or JSON objects (one after another, or in one
array). NAME is the column or field that holds the key, and the whole record is stored as a JSON
object. Together with --cert, --key FILE is still the certificate's private key.

Without it, each line is a JSON object such as {"key": 42, "value": "text"}; use "value_base64"
for binary values, and "deadline_ms" for the Unix time at which a row expires.

The table must exist. Rows with the same key are overwritten, so an interrupted import can be run
again. If the input repeats a key, its last row is kept, and a warning says so.

Examples:
  synod tables import users users.csv --key id
  synod tables import users users.json --key email
  synod tables import users backup.jsonl"#
)]
pub struct Import {
    /// Table name
    table: String,
    /// Input file, or `-` for standard input
    #[arg(default_value = "-")]
    file: PathBuf,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    cluster: Cluster,
}

impl Import {
    pub async fn run(self) -> Outcome {
        let input = self.open()?;
        let remote = self.cluster.connect()?;
        let table = remote.describe_table(&self.table).await?;
        let (sender, mut batches) = mpsc::channel(1);
        let format = self.format;
        std::thread::Builder::new().spawn(move || parse(input, &format, &table, &sender))?;
        let (order, mut written) = (RwLock::new(()), 0);
        let mut writes = stream::poll_fn(|context| batches.poll_recv(context))
            .map(|parsed| write_batch(&remote, &self.table, parsed, &order))
            .buffered(BATCHES_AT_ONCE);
        loop {
            let Parsed { batch, has_more, line, warnings, .. } =
                writes.next().await.expect("the parser sends its last batch")?;
            written += batch.row_count;
            let done = format!("{} imported", counted(written, "row"));
            let bad = |why| format!("line {line}: {why}; {done} before this line");
            if !has_more.map_err(|why| Failure::Failed(bad(why)))? {
                for warning in warnings {
                    eprintln!("synod: warning: {warning}");
                }
                return Ok(writeln!(io::stdout(), "{done}")?);
            }
        }
    }

    fn open(&self) -> Result<Box<dyn Read + Send>, Failure> {
        if self.file.as_os_str() == "-" {
            return Ok(Box::new(io::stdin()));
        }
        let failed = |why| Failure::Failed(format!("cannot read {}: {why}", self.file.display()));
        Ok(Box::new(File::open(&self.file).map_err(failed)?))
    }
}

async fn write_batch(
    remote: &Remote,
    table: &str,
    parsed: Result<Parsed, String>,
    order: &RwLock<()>,
) -> Result<Parsed, Failure> {
    let parsed = parsed.map_err(|why| Failure::Failed(format!("{why}; no rows imported")))?;
    // The lock is granted in order, so the last row with a key wins.
    let _turn = match parsed.repeats_key {
        true => Either::Left(order.write().await),
        false => Either::Right(order.read().await),
    };
    let cause = match with_retries(|| write_rows(remote, table, &parsed.batch.rows)).await {
        Ok(()) => return Ok(parsed),
        Err(TableError::Unavailable(why)) => why,
        Err(other) => other.to_string(),
    };
    let first = parsed.batch.first_line.unwrap_or(parsed.line);
    let message = format!("{cause}; rows from line {first} onward may not have been imported");
    Err(Failure::Failed(message))
}

struct Parsed {
    batch: Batch,
    /// An earlier batch that may still be in flight has one of its keys.
    repeats_key: bool,
    /// An error is that of the row after the batch.
    has_more: Result<bool, String>,
    line: u64,
    warnings: Vec<String>,
}

fn parse(
    input: Box<dyn Read>,
    format: &Format,
    table: &Table,
    batches: &mpsc::Sender<Result<Parsed, String>>,
) {
    let mut rows = match Rows::open(input, format) {
        Ok(rows) => rows,
        Err(why) => return drop(batches.blocking_send(Err(why))),
    };
    let mut recent_keys: VecDeque<HashSet<Bytes>> = VecDeque::new();
    loop {
        let mut batch = Batch::default();
        let has_more = batch.fill(&mut rows, table);
        let (is_last, warnings) = (has_more != Ok(true), rows.warnings());
        let keys = HashSet::from_iter(batch.rows.iter().map(|(key, _)| key.stored().clone()));
        let repeats_key = recent_keys.iter().any(|earlier| !earlier.is_disjoint(&keys));
        recent_keys.push_front(keys);
        recent_keys.truncate(BATCHES_AT_ONCE - 1);
        let parsed = Parsed { batch, repeats_key, has_more, line: rows.line(), warnings };
        if batches.blocking_send(Ok(parsed)).is_err() || is_last {
            return;
        }
    }
}

/// As many rows as one transaction takes.
#[derive(Default)]
struct Batch {
    /// A row's deadline follows it.
    rows: Vec<Row>,
    row_count: usize,
    first_line: Option<u64>,
}

impl Batch {
    /// Returns whether there may be more rows.
    fn fill(&mut self, input: &mut Rows, table: &Table) -> Result<bool, String> {
        let mut bytes = 0;
        while self.row_count < MAX_TXN_STEPS && bytes < BATCH_BYTES {
            let Some((key, value)) = input.read()? else { return Ok(false) };
            table.locate(&key).map_err(|error| error.to_string())?;
            if input
                .deadline_ms()
                .is_some_and(|at_ms| at_ms > synod_client::system_time_ms() + MAX_TTL_MS)
            {
                return Err(
                    "`deadline_ms` is more than 100 years away; leave it out for a permanent row"
                        .into(),
                );
            }
            self.first_line.get_or_insert(input.line());
            bytes += key.stored().len() + value.len();
            let deadline = input.deadline_ms().map(|at_ms| (key.deadline_key(), at_ms.to_bytes()));
            self.rows.extend([(key, value)].into_iter().chain(deadline));
            self.row_count += 1;
        }
        Ok(true)
    }
}

/// One transaction for each partition: that needs no locks, and every table takes it.
async fn write_rows(remote: &Remote, name: &str, batch: &[(Key, Bytes)]) -> Result<(), TableError> {
    // The same rows may be written twice.
    write_rows_once(remote, name, batch).await.map_err(TableError::into_retryable)
}

/// Like `write_rows`, but it reports an unknown outcome as such.
pub async fn write_rows_once(
    remote: &Remote,
    name: &str,
    batch: &[(Key, Bytes)],
) -> Result<(), TableError> {
    let table = remote.describe_table(name).await?;
    let mut parts: BTreeMap<usize, Txn> = BTreeMap::new();
    for (key, value) in batch {
        let part =
            parts.entry(table.locate(key.row_of_deadline().as_ref().unwrap_or(key))?).or_default();
        part.writes.push((key.clone(), Some(value.clone())));
    }
    let writes = stream::iter(parts.into_values()).map(|txn| remote.transact(name, txn));
    // All are awaited, so that none is still under way when the next try begins.
    let ends: Vec<_> = writes.buffer_unordered(WRITES_AT_ONCE).collect().await;
    first_error(ends).map_err(|error| match error {
        TableError::CrossPartition(_) => {
            TableError::Unavailable("the table's ranges kept splitting during the write".into())
        }
        error => error,
    })
}

/// An unknown outcome comes before all other errors.
pub fn first_error<T>(results: Vec<Result<T, TableError>>) -> Result<(), TableError> {
    let errors = results.into_iter().filter_map(Result::err);
    errors.min_by_key(|error| !matches!(error, TableError::Unknown(_))).map_or(Ok(()), Err)
}

/// A batch ends with the row that brings it to this size.
const BATCH_BYTES: usize = 1024 * 1024;
const BATCHES_AT_ONCE: usize = 4;
const WRITES_AT_ONCE: usize = 32;
/// The longest time to live that a transaction accepts. A restore could not write a longer one.
const MAX_TTL_MS: u64 = 100 * 366 * 24 * 3_600_000;
