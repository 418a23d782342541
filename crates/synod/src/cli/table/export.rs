//! `synod tables export`: all rows as JSON lines, from a snapshot or from what the running nodes have.

use std::io::{self, Write};

use clap::Args;
use synod::backup::{BackupRequest, Download, Reader, TableRows};
use synod::client::Remote;
use synod::tables::{ExpiringValue, Key, MAX_PAGE_ROWS, Page, Span, TableError, Tables};
use synod_base::{FormatVersion, Wire};
use synod_tables::{Ask, Reply};
use synod_worker::HeldSnapshot;

use super::read::Form;
use super::{Named, with_retries};
use crate::cli::Outcome;
use crate::cli::backup::{blocking, failure, warn_if_stale};
use crate::cli::failure::Failure;

/// Print all rows, one JSON object per line
#[derive(Args, Debug)]
#[command(after_help = "A row that expires has `deadline_ms`, which `synod tables import` keeps.

The rows are those of one moment. If that snapshot is lost, as when a node restarts, the
export warns and continues with the current rows. For one moment of all tables, use
`synod backups create`.

Examples:
  synod tables export users > users.jsonl
  synod tables export users --stale --endpoints 10.0.0.1:2379 > users.jsonl")]
pub struct Export {
    /// Print what the running nodes have, even without a majority; recent writes may be missing, and
    /// the rows are not sorted
    #[arg(long)]
    stale: bool,
    /// Fail instead of continuing with the current rows if the snapshot cannot be taken or is lost
    #[arg(long, conflicts_with = "stale")]
    require_snapshot: bool,
    #[command(flatten)]
    named: Named,
}

impl Export {
    pub async fn run(self) -> Outcome {
        if !self.stale {
            return self.print_snapshot().await;
        }
        let Named { table, cluster } = self.named;
        let request = BackupRequest::StaleTable(table.clone());
        let download = Download::start(&cluster.connect()?, &request);
        blocking(move || print_rows(download, &table)).await?
    }

    async fn print_snapshot(&self) -> Outcome {
        let (remote, table) = (self.named.cluster.connect()?, &self.named.table);
        // A wrong address, login or table fails at once, without the retries below.
        remote.scan(table, Span::default(), 1).await?;
        match HeldSnapshot::take(&remote.clone().into(), table).await {
            Ok(snapshot) => {
                let outcome = self.print_pages(&remote, Some(&snapshot)).await;
                snapshot.release().await;
                outcome
            }
            Err(error) => {
                self.without_snapshot("could not be taken", &error)?;
                self.print_pages(&remote, None).await
            }
        }
    }

    async fn print_pages(&self, remote: &Remote, mut snapshot: Option<&HeldSnapshot>) -> Outcome {
        let (mut span, has_deadlines) = (Span::default(), reports_deadlines(remote).await?);
        loop {
            let current = || scan(remote, &self.named.table, span.clone(), has_deadlines);
            let Page { rows, next, .. } = match snapshot {
                None => with_retries(current).await?,
                Some(held) => match scan_snapshot(held, &span, has_deadlines).await {
                    Ok(page) => page,
                    Err(error) => {
                        self.without_snapshot("was lost", &error)?;
                        snapshot = None;
                        continue;
                    }
                },
            };
            let decode = |(key, value)| match has_deadlines {
                true => ExpiringValue::from_bytes(value).map(|value| (key, value)),
                false => Ok((key, ExpiringValue::new(value, None))),
            };
            let rows: Result<Vec<_>, _> = rows.into_iter().map(decode).collect();
            let rows =
                rows.map_err(|error| Failure::Failed(format!("invalid response: {error}")))?;
            // A slow reader of the output must not stop the snapshot's renewals.
            blocking(move || print_page(&rows)).await??;
            let Some(next) = next else { return Ok(()) };
            span.from = next;
        }
    }

    /// Fails unless the export may go on with the current rows.
    fn without_snapshot(&self, event: &str, error: &TableError) -> Outcome {
        let what = format!("the table's snapshot {event} ({error})");
        if self.require_snapshot {
            return Err(Failure::Failed(format!("{what}; the export is incomplete, run it again")));
        }
        eprintln!("synod: warning: {what}, so the export does not show one moment");
        Ok(())
    }
}

/// Warns if the cluster is too old for that.
async fn reports_deadlines(remote: &Remote) -> Result<bool, TableError> {
    match with_retries(|| remote.ask(Ask::Format)).await {
        Ok(Reply::Format(format)) if FormatVersion(format) >= FormatVersion::V6 => return Ok(true),
        // A node before 0.5.0 does not know the question.
        Ok(_) | Err(TableError::Invalid(_)) => {}
        Err(error) => return Err(error),
    }
    eprintln!("synod: warning: until the upgrade to 0.5.0 is finished, an export omits deadlines");
    Ok(false)
}

async fn scan(
    remote: &Remote,
    table: &str,
    span: Span,
    with_deadlines: bool,
) -> Result<Page, TableError> {
    let limit = MAX_PAGE_ROWS as u32;
    if !with_deadlines {
        return remote.scan(table, span, limit).await;
    }
    match remote.ask(Ask::ScanWithDeadlines { table: table.into(), span, limit }).await? {
        Reply::Page(page) => Ok(page),
        _ => Err(TableError::Invalid("the node's response is no page of rows".into())),
    }
}

async fn scan_snapshot(
    held: &HeldSnapshot,
    span: &Span,
    with_deadlines: bool,
) -> Result<Page, TableError> {
    if with_deadlines { held.scan_with_deadlines(span).await } else { held.scan(span).await }
}

fn print_page(rows: &[(Key, ExpiringValue)]) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    for (key, row) in rows {
        Form::json().print_expiring(&mut out, key, &row.value, row.deadline_ms)?;
    }
    out.flush()
}

fn print_rows(download: Download, table: &str) -> Outcome {
    let failed = |error| failure("the node's response", error);
    let reader = Reader::new(Box::new(download)).map_err(failed)?;
    let mut rows = TableRows::new(reader, table).map_err(failed)?;
    while let Some(some) = rows.next_rows().map_err(failed)? {
        let with_deadline = |(key, value)| {
            let deadline_ms = rows.deadline_ms(&key);
            (key, ExpiringValue::new(value, deadline_ms))
        };
        print_page(&Vec::from_iter(some.into_iter().map(with_deadline)))?;
    }
    warn_if_stale(&rows.reader.manifest);
    // A script must not take a part of the table for all of it.
    if rows.reader.manifest.gaps().is_empty() { Ok(()) } else { Err(Failure::Code(1)) }
}
