//! `synod tables export`: all rows as JSON lines, from a snapshot or from what the running nodes have.

use std::io::{self, Write};

use bytes::Bytes;
use clap::Args;
use synod::backup::{BackupRequest, Download, Reader, TableRows};
use synod::client::Remote;
use synod::tables::{Key, MAX_PAGE_ROWS, Page, Span, TableError, Tables};
use synod_worker::HeldSnapshot;

use super::read::Form;
use super::{Named, with_retries};
use crate::cli::Outcome;
use crate::cli::backup::{blocking, failure, warn_if_stale};
use crate::cli::failure::Failure;

/// Print all rows, one JSON object per line
#[derive(Args, Debug)]
#[command(
    after_help = "The rows are those of one moment. If that snapshot is lost, as when a node restarts, the
export warns and continues with the current rows. For one moment of all tables, use
`synod backups create`.

Examples:
  synod tables export users > users.jsonl
  synod tables export users --stale --endpoints 10.0.0.1:2379 > users.jsonl"
)]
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
        let mut span = Span::default();
        loop {
            let current = || remote.scan(&self.named.table, span.clone(), MAX_PAGE_ROWS as u32);
            let Page { rows, next, .. } = match snapshot {
                None => with_retries(current).await?,
                Some(held) => match held.scan(&span).await {
                    Ok(page) => page,
                    Err(error) => {
                        self.without_snapshot("was lost", &error)?;
                        snapshot = None;
                        continue;
                    }
                },
            };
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

fn print_page(rows: &[(Key, Bytes)]) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    rows.iter().try_for_each(|(key, value)| Form::json().print(&mut out, key, value))?;
    out.flush()
}

fn print_rows(download: Download, table: &str) -> Outcome {
    let failed = |error| failure("the node's response", error);
    let reader = Reader::new(Box::new(download)).map_err(failed)?;
    let mut rows = TableRows::new(reader, table).map_err(failed)?;
    while let Some(some) = rows.next_rows().map_err(failed)? {
        print_page(&some)?;
    }
    warn_if_stale(&rows.reader.manifest);
    // A script must not take a part of the table for all of it.
    if rows.reader.manifest.gaps().is_empty() { Ok(()) } else { Err(Failure::Code(1)) }
}
