//! `synod tables get` and `scan`. Rows are printed as `synod get` prints keys, a page at a time.

use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use serde_json::{Map, Value};
use synod::client::Remote;
use synod::tables::{self, IndexScan, Key, MAX_PAGE_ROWS, TableError, Tables};

use super::{Named, Row, with_retries};
use crate::cli::dates::Date;
use crate::cli::{Outcome, output};

/// Read a row and print its key and value on separate lines; prints nothing if it does not exist
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  synod tables get users 42 --values-only")]
pub struct Get {
    /// Also print when the row expires, or `never`
    #[arg(long)]
    deadline: bool,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    row: Row,
}

/// Read rows in key order, or by an index
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod tables scan users --from 1000 --to 2000 --json
  synod tables scan sales --from 2026 --to 2027 --bounds text
  synod tables scan orders --prefix 42/ --reverse --limit 10
  synod tables scan devices --index by-owner --equal ann --from 2026")]
pub struct Scan {
    /// Read in the order of this index; --from and --to then apply to its first field without --equal
    #[arg(long, value_name = "NAME", conflicts_with = "bounds")]
    index: Option<String>,
    /// Value of the index's next field; repeatable. What is not JSON counts as a string
    #[arg(long, value_name = "VALUE", requires = "index", allow_negative_numbers = true)]
    equal: Vec<String>,
    /// Start of the key range (inclusive)
    #[arg(long, value_name = "KEY", allow_negative_numbers = true)]
    from: Option<String>,
    /// End of the key range (exclusive)
    #[arg(long, value_name = "KEY", allow_negative_numbers = true)]
    to: Option<String>,
    /// Compare --from and --to as numeric IDs or as text; needed if digits could mean either
    #[arg(long, value_name = "TYPE", value_parser = ["id", "text"])]
    bounds: Option<String>,
    /// Read only the keys that start with this text
    #[arg(long)]
    prefix: Option<String>,
    /// Read from the last key to the first
    #[arg(long)]
    reverse: bool,
    /// Continue where the same scan reached its --limit
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    cursor: Option<String>,
    /// Maximum number of rows to return
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    limit: usize,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    named: Named,
}

#[derive(Args, Debug, Default)]
pub struct Form {
    /// Print only the keys
    #[arg(long)]
    keys_only: bool,
    /// Print only the values
    #[arg(long, conflicts_with_all = ["keys_only", "json"])]
    values_only: bool,
    /// Print one JSON object per row
    #[arg(long)]
    pub json: bool,
}

impl Get {
    pub async fn run(self) -> Outcome {
        let Row { table, key, cluster } = self.row;
        let (remote, key, out) = (cluster.connect()?, Key::from(key), &mut io::stdout());
        if !self.deadline {
            if let Some(value) = remote.get_row(&table, key.clone()).await? {
                self.form.print(out, &key, &value)?;
            }
        } else if let Some(found) = remote.get_row_with_deadline(&table, key.clone()).await? {
            self.form.print_expiring(out, &key, &found.value, found.deadline_ms)?;
            if !self.form.json {
                let date = |ms| Date::of(Duration::from_millis(ms)).for_programs();
                writeln!(out, "{}", found.deadline_ms.map_or("never".into(), date))?;
            }
        }
        Ok(())
    }
}

impl Scan {
    pub async fn run(self) -> Outcome {
        let remote = self.named.cluster.connect()?;
        // A wrong address fails at once; requests are retried only after the cluster has responded.
        let mut has_answered = false;
        let mut cursor = self.cursor.clone().unwrap_or_default();
        let mut left = if self.limit == 0 { usize::MAX } else { self.limit };
        let mut out = io::BufWriter::new(io::stdout());
        while left > 0 {
            let ask = || Box::pin(self.read_page(&remote, &cursor, left.min(MAX_PAGE_ROWS) as u32));
            let (rows, next) = if has_answered { with_retries(ask).await? } else { ask().await? };
            has_answered = true;
            for (key, value) in &rows {
                self.form.print(&mut out, key, value)?;
            }
            out.flush()?;
            left = left.saturating_sub(rows.len());
            let Some(next) = next else { return Ok(()) };
            cursor = next;
        }
        let needs_cursor = self.reverse || self.bounds.is_some() || self.index.is_some();
        let flag = if needs_cursor { "--cursor" } else { "--from" };
        eprintln!("synod: there may be more rows; continue with {flag} {cursor:?}");
        Ok(())
    }

    /// Returns the rows and the next cursor. An empty cursor is the start.
    async fn read_page(
        &self,
        remote: &Remote,
        cursor: &str,
        limit: u32,
    ) -> Result<(Vec<(Key, Bytes)>, Option<String>), TableError> {
        let [bounds, from, to, prefix] = [&self.bounds, &self.from, &self.to, &self.prefix]
            .map(|flag| flag.as_deref().unwrap_or_default());
        if let Some(index) = &self.index {
            let equal = self.equal.iter().map(|value| to_json(value)).collect();
            let [from, to] = [&self.from, &self.to].map(|bound| bound.as_deref().map(to_json));
            let mut scan = IndexScan::of_json(index, equal, from, to).prefix(prefix).limit(limit);
            if self.reverse {
                scan = scan.reverse();
            }
            if !cursor.is_empty() {
                scan = scan.cursor(cursor);
            }
            let page = remote.scan_index(&self.named.table, &scan).await?;
            return Ok((page.rows, page.next));
        }
        let mut scan = tables::Scan::with_bounds(bounds, from, to)?.prefix(prefix).limit(limit);
        if self.reverse {
            scan = scan.reverse();
        }
        if !cursor.is_empty() {
            scan = scan.cursor(cursor);
        }
        let page = remote.scan_rows(&self.named.table, &scan).await?;
        Ok((page.rows, page.next.as_ref().map(Key::to_string)))
    }
}

/// Quotes a word that is not JSON, so that `ann` is a string and `42` a number.
fn to_json(word: &str) -> String {
    match serde_json::from_str::<Value>(word) {
        Ok(_) => word.into(),
        Err(_) => Value::from(word).to_string(),
    }
}

impl Form {
    pub fn json() -> Form {
        Form { json: true, ..Form::default() }
    }

    pub fn print(&self, out: &mut impl Write, key: &Key, value: &[u8]) -> io::Result<()> {
        self.print_expiring(out, key, value, None)
    }

    /// Only JSON shows the deadline.
    pub fn print_expiring(
        &self,
        out: &mut impl Write,
        key: &Key,
        value: &[u8],
        deadline_ms: Option<u64>,
    ) -> io::Result<()> {
        if self.json {
            // An id is a string, too: many readers of JSON round large numbers.
            let mut object = Map::from_iter([("key".to_owned(), key.to_string().into())]);
            if !self.keys_only {
                output::insert_bytes(&mut object, "value", value);
            }
            object.extend(deadline_ms.map(|ms| ("deadline_ms".to_owned(), ms.into())));
            return output::print_json(out, &object);
        }
        if !self.values_only {
            writeln!(out, "{key}")?;
        }
        if !self.keys_only {
            out.write_all(value)?;
            writeln!(out)?;
        }
        Ok(())
    }
}
