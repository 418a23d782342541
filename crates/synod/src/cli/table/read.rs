//! `synod tables get` and `scan`. Rows are printed as `synod get` prints keys, a page at a time.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use serde_json::Map;
use synod::tables::{self, Key, MAX_PAGE_ROWS, Tables};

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

/// Read rows in key order
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod tables scan users --from 1000 --to 2000 --json
  synod tables scan sales --from 2026 --to 2027 --bounds text
  synod tables scan orders --prefix 42/ --reverse --limit 10")]
pub struct Scan {
    /// Start of the key range (inclusive)
    #[arg(long, value_name = "KEY")]
    from: Option<String>,
    /// End of the key range (exclusive)
    #[arg(long, value_name = "KEY")]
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
        let (remote, table) = (self.named.cluster.connect()?, &self.named.table);
        // A wrong address fails at once; requests are retried only after the cluster has responded.
        let mut has_answered = false;
        let [bounds, from, to, prefix, mut cursor] =
            [self.bounds, self.from, self.to, self.prefix, self.cursor]
                .map(Option::unwrap_or_default);
        let mut scan = tables::Scan::with_bounds(&bounds, &from, &to)?.prefix(&prefix);
        if self.reverse {
            scan = scan.reverse();
        }
        let mut left = if self.limit == 0 { usize::MAX } else { self.limit };
        let mut out = io::BufWriter::new(io::stdout());
        while left > 0 {
            scan = scan.limit(left.min(MAX_PAGE_ROWS) as u32);
            if !cursor.is_empty() {
                scan = scan.cursor(cursor.as_str());
            }
            let ask = || remote.scan_rows(table, &scan);
            let page = if has_answered { with_retries(ask).await? } else { ask().await? };
            has_answered = true;
            for (key, value) in &page.rows {
                self.form.print(&mut out, key, value)?;
            }
            out.flush()?;
            left = left.saturating_sub(page.rows.len());
            let Some(next) = page.next else { return Ok(()) };
            cursor = next.to_string();
        }
        let flag = if self.reverse || !bounds.is_empty() { "--cursor" } else { "--from" };
        eprintln!("synod: there may be more rows; continue with {flag} {cursor:?}");
        Ok(())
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
