//! `synod backups restore --table`: verifies the rows of a table, and copies them into a draft.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod::backup::TableRows;
use synod::client::Remote;
use synod::tables::{Key, MAX_TXN_STEPS, TableError, Tables};
use synod_archive::{BackupError, BackupKey};
use synod_base::readable::counted;
use synod_client::system_time_ms;
use tokio::runtime::Handle;

use super::bar::Bar;
use super::draft::{Destination, Names};
use super::room::check_room;
use super::{blocking, failure, open, warn_if_stale};
use crate::cli::Outcome;
use crate::cli::connect::{Cluster, block_on};
use crate::cli::deleted::Kind;
use crate::cli::failure::Failure;
use crate::cli::table::{build_index, first_error, with_retries, write_rows_once};

pub fn restore_table(
    backup: &str,
    key: Option<BackupKey>,
    names: Names<'_>,
    cluster: &Cluster,
) -> Outcome {
    let (reader, path, bytes) = open(backup, key.clone())?;
    let mut rows = TableRows::new(reader, names.source).map_err(|error| failure(&path, error))?;
    let (settings, protocol) =
        (rows.table.settings, rows.reader.manifest.capture.protocols.of(&rows.table));
    let row_bytes = verify_rows(&mut rows, bytes).map_err(|error| failure(&path, error))?;
    warn_if_stale(&rows.reader.manifest);
    let mut indexes = rows.indexes().to_vec();
    block_on(async {
        let remote = cluster.connect()?;
        let destination = Destination::check(Kind::Table, names, &remote).await?;
        check_room(&remote, names.target, row_bytes).await?;
        if !destination.has_drafts() {
            for index in indexes.drain(..) {
                eprintln!(
                    "synod: warning: index {} needs `synod upgrade finish`, and is left out",
                    index.name
                );
            }
        }
        let mut attempts_left = if destination.has_drafts() { MAX_ATTEMPTS } else { 1 };
        loop {
            let (path, key, source) = (path.clone(), key.clone(), names.source.to_owned());
            let draft = destination.begin(&remote).await?;
            remote.create_table_with(&draft.name, settings, protocol).await?;
            for index in &indexes {
                build_index(&remote, &draft.name, &index.name, &index.fields).await?;
            }
            let (target, name) = (remote.clone(), draft.name.clone());
            let copied = blocking(move || {
                let rows = TableRows::new(open(&path, key)?.0, &source);
                copy_rows(
                    rows.map_err(|error| failure(&path, error))?,
                    &path,
                    bytes,
                    &target,
                    &name,
                )
            });
            let copied = copied.await?;
            // A write with an unknown outcome could still arrive after the draft has got its name, and
            // overwrite a newer one. So the copy starts again in another draft.
            attempts_left -= 1;
            let repeats = attempts_left > 0 && matches!(copied, Ok(Err(TableError::Unknown(_))));
            match draft.finish(copied.and_then(|written| Ok(written?))).await {
                Ok(count) => return destination.report(&counted(count, "row"), ""),
                Err(_) if repeats => eprintln!("synod: a write got no response; starting again"),
                Err(failure) => return Err(failure),
            }
        }
    })
}

/// Reads the backup to its end. Returns the size of the rows that have not expired.
pub fn verify_rows(rows: &mut TableRows, backup_bytes: u64) -> Result<u64, BackupError> {
    let (mut bar, mut row_bytes, now_ms) = (Bar::new("verifying"), 0, system_time_ms());
    while let Some(some) = rows.next_rows()? {
        for (key, value) in some {
            if rows.deadline_ms(&key).is_none_or(|at_ms| at_ms > now_ms) {
                row_bytes += (key.stored().len() + value.len()) as u64;
            }
        }
        bar.show(rows.reader.offset(), backup_bytes);
    }
    Ok(row_bytes)
}

/// Runs on a blocking thread. Returns the number of rows. The inner error is the cluster's.
fn copy_rows(
    mut rows: TableRows,
    path: &str,
    bytes: u64,
    remote: &Remote,
    name: &str,
) -> Result<Result<usize, TableError>, Failure> {
    let (mut bar, mut count) = (Bar::new("restoring"), 0);
    while let Some(mut some) = rows.next_rows().map_err(|error| failure(path, error))? {
        let now_ms = system_time_ms();
        some.retain(|(key, _)| rows.deadline_ms(key).is_none_or(|at_ms| at_ms > now_ms));
        count += some.len();
        if let Err(error) = Handle::current().block_on(write_page(remote, name, some, &rows)) {
            return Ok(Err(error));
        }
        bar.show(rows.reader.offset(), bytes);
    }
    Ok(Ok(count))
}

async fn write_page(
    remote: &Remote,
    name: &str,
    mut page: Vec<(Key, Bytes)>,
    rows: &TableRows,
) -> Result<(), TableError> {
    let expiring = Vec::from_iter(page.extract_if(.., |row| rows.deadline_ms(&row.0).is_some()));
    for batch in expiring.chunks(EXPIRING_ROWS_AT_ONCE) {
        let writes = batch.iter().filter_map(|row| {
            let at_ms = rows.deadline_ms(&row.0)?;
            Some(with_retries(move || Box::pin(put_until(remote, name, row, at_ms))))
        });
        first_error(join_all(writes).await)?;
    }
    let mut rest = &page[..];
    while !rest.is_empty() {
        let batch;
        (batch, rest) = rest.split_at(batch_length(rest));
        with_retries(|| write_rows_once(remote, name, batch)).await?;
    }
    Ok(())
}

async fn put_until(
    remote: &Remote,
    table: &str,
    (key, value): &(Key, Bytes),
    deadline_ms: u64,
) -> Result<(), TableError> {
    let ttl = Duration::from_millis(deadline_ms.saturating_sub(system_time_ms()).max(1));
    remote.put_row_with_ttl(table, key.clone(), value.clone(), ttl).await
}

/// How many of these rows fit into one transaction. A batch ends with the row that brings it to 1 MiB.
fn batch_length(rows: &[(Key, Bytes)]) -> usize {
    let mut bytes = 0;
    let fits = |(key, value): &&(Key, Bytes)| {
        let before = bytes;
        bytes += key.stored().len() + value.len();
        before < 1 << 20
    };
    rows.iter().take(MAX_TXN_STEPS).take_while(fits).count()
}

const EXPIRING_ROWS_AT_ONCE: usize = 128;
const MAX_ATTEMPTS: u32 = 5;
