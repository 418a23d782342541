//! `synod table import`: JSON lines become rows, one batch in memory at a time. It stops at the first bad
//! line, with all rows before that written.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::PathBuf;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use clap::Args;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use serde_json::Value;
use synod::client::Remote;
use synod::tables::{Key, MAX_TXN_STEPS, MAX_VALUE_BYTES, Table, TableError, Tables, Txn};

use super::patiently;
use crate::cli::Outcome;
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::output::{cut, plain};
use crate::cli::partitions::counted;

/// Import rows in the format of `synod table export`
#[derive(Args, Debug)]
#[command(
    after_help = r#"Each line is a JSON object such as {"key": 42, "value": "text"}; use "value_base64" for
binary values. The table must exist. Rows with the same key are overwritten, so an interrupted
import can be run again.

Example:
  synod table import users users.jsonl"#
)]
pub struct Import {
    /// Table name
    table: String,
    /// Input file, or `-` for standard input
    #[arg(default_value = "-")]
    file: PathBuf,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    key: Value,
    value: Option<String>,
    value_base64: Option<String>,
}

struct Reader {
    input: Box<dyn BufRead>,
    /// Of the line that was read last.
    number: u64,
}

impl Import {
    pub async fn run(self) -> Outcome {
        let mut reader = Reader { input: self.open()?, number: 0 };
        let remote = self.cluster.connect()?;
        let table = remote.describe_table(&self.table).await?;
        let mut written = 0;
        loop {
            let (first, mut batch) = (reader.number + 1, Vec::new());
            let has_more = reader.fill(&table, &mut batch);
            patiently(|| write(&remote, &self.table, &batch)).await.map_err(|error| {
                let cause = match error {
                    TableError::Unavailable(why) => why,
                    other => other.to_string(),
                };
                Failure::Failed(format!(
                    "{cause}; rows from line {first} onward may not have been imported"
                ))
            })?;
            written += batch.len();
            let done = format!("{} imported", counted(written, "row"));
            let bad = |why| format!("line {}: {why}; {done} before this line", reader.number);
            if !has_more.map_err(|why| Failure::Failed(bad(why)))? {
                return Ok(writeln!(io::stdout(), "{done}")?);
            }
        }
    }

    fn open(&self) -> Result<Box<dyn BufRead>, Failure> {
        if self.file.as_os_str() == "-" {
            return Ok(Box::new(io::stdin().lock()));
        }
        let failed = |why| Failure::Failed(format!("cannot read {}: {why}", self.file.display()));
        Ok(Box::new(BufReader::new(File::open(&self.file).map_err(failed)?)))
    }
}

impl Reader {
    /// Reads as much as one transaction takes. Whether there may be more.
    fn fill(&mut self, table: &Table, batch: &mut Vec<(Key, Bytes)>) -> Result<bool, String> {
        let (mut line, mut bytes) = (Vec::new(), 0);
        while batch.len() < MAX_TXN_STEPS && bytes < BATCH_BYTES {
            line.clear();
            self.number += 1;
            let mut input = self.input.by_ref().take(MAX_LINE_BYTES as u64 + 1);
            match input.read_until(b'\n', &mut line).map_err(|error| error.to_string())? {
                0 => return Ok(false),
                1..=MAX_LINE_BYTES => {}
                _ => return Err(format!("the line exceeds the limit of {MAX_LINE_BYTES} bytes")),
            }
            let text = std::str::from_utf8(&line).map_err(|_| "invalid UTF-8")?;
            // Files that were joined have a mark of byte order each.
            let text = text.trim_start_matches('\u{feff}').trim_end();
            if !text.is_empty() {
                let (key, value) = row(text)?;
                table.locate(&key).map_err(|error| error.to_string())?;
                bytes += key.stored().len() + value.len();
                batch.push((key, value));
            }
        }
        Ok(true)
    }
}

fn row(text: &str) -> Result<(Key, Bytes), String> {
    if !text.trim_start().starts_with('{') {
        return Err(r#"expected a JSON object such as {"key": 42, "value": "text"}"#.into());
    }
    let line: Line = serde_json::from_str(text).map_err(|error| {
        plain(&cut(&error.to_string().replace(" at line 1 column", " at column"), MAX_CAUSE_CHARS))
    })?;
    let key = line.key.as_str().map(Key::from).or(line.key.as_u64().map(Key::from));
    let key = key.ok_or("the key must be a string or an integer from 0 to 2^64 - 1")?;
    let value = match (line.value, line.value_base64) {
        (Some(text), None) => text.into_bytes(),
        (None, Some(coded)) => BASE64_STANDARD
            .decode(coded)
            .map_err(|_| "`value_base64` is not valid padded base64")?,
        _ => return Err("a row must have exactly one of `value` and `value_base64`".into()),
    };
    if value.len() > MAX_VALUE_BYTES {
        return Err(format!("the value exceeds the limit of {MAX_VALUE_BYTES} bytes"));
    }
    Ok((key, value.into()))
}

/// One transaction for each partition: that needs no locks, and every table takes it.
async fn write(remote: &Remote, name: &str, batch: &[(Key, Bytes)]) -> Result<(), TableError> {
    let table = remote.describe_table(name).await?;
    let mut parts: BTreeMap<usize, Txn> = BTreeMap::new();
    for (key, value) in batch {
        let part = parts.entry(table.locate(key)?).or_default();
        part.writes.push((key.clone(), Some(value.clone())));
    }
    let writes = stream::iter(parts.into_values()).map(|txn| remote.transact(name, txn));
    // All are awaited, so that none is still under way when the next try begins.
    let ends: Vec<_> = writes.buffer_unordered(WRITES_AT_ONCE).collect().await;
    match ends.into_iter().find_map(Result::err) {
        None => Ok(()),
        Some(TableError::CrossPartition(_)) => Err(TableError::Unavailable(
            "the table's ranges kept splitting during the write".into(),
        )),
        // The same rows may be written twice.
        Some(error) => Err(error.harmless()),
    }
}

/// Room for the largest row with every byte escaped.
const MAX_LINE_BYTES: usize = 8 * MAX_VALUE_BYTES;
/// A batch ends with the row that brings it to this size.
const BATCH_BYTES: usize = 1024 * 1024;
const WRITES_AT_ONCE: usize = 32;
const MAX_CAUSE_CHARS: usize = 200;
