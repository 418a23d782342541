//! `synod backups restore --queue`: writes the tasks and settings of a queue into a running cluster.
//!
//! As with keys, each appears complete and what exists is kept, so an interrupted restore can be repeated.

use futures_util::future::join_all;
use synod::backup::TableRows;
use synod::client::{Consistency, Kv, Remote};
use synod::kv::{KeyRange, RangeRequest};
use synod_archive::BackupError;
use synod_server::ExtractedQueue;
use synod_tables::{QUEUE_PREFIX, TableError, owner_of_table};
use synod_tasks::workflows::TABLE_SUFFIX;
use synod_tasks::{Queue, QueueItem, QueueRestore, Restored, TASKS_PREFIX, TaskError};

use super::copy::PartCopy;
use super::draft::Names;
use super::failure;
use super::keys::{progress_meter, report};
use super::room::check_room;
use super::table::verify_rows;
use crate::cli::Outcome;
use crate::cli::connect::block_on;
use crate::cli::failure::Failure;
use crate::cli::import::{Reason, Summary};

pub fn restore_queue(copy: &PartCopy<'_>, names: Names<'_>) -> Outcome {
    let (summary, outcome) = write_queue(copy, names, extract_queue(copy, names)?)?;
    report(copy, &format!("queue {}", names.source), &summary, outcome)
}

/// Restores the table of a queue's runs, and then the queue, where the runs that no worker had begun are. The
/// queue must not exist: it would have later starts, and reserve the IDs of runs that must start again.
pub fn restore_runs(
    copy: &PartCopy<'_>,
    names: Names<'_>,
    restore_table: impl FnOnce() -> Outcome,
) -> Outcome {
    // The refusal below advises deletions, so the backup must first prove to have both parts.
    let table = format!("{}{TABLE_SUFFIX}", names.source);
    let verified = copy
        .reader()
        .and_then(|reader| verify_rows(&mut TableRows::new(reader, &table)?, copy.size_bytes));
    let row_bytes = verified.map_err(|error| match error {
        BackupError::Refused(TableError::NoSuchTable(_)) => {
            Failure::Failed(format!("the backup has no table {table}; nothing was changed"))
        }
        error => failure(&copy.path, error),
    })?;
    let mut items = extract_queue(copy, names)?;
    let (queue, prefix) = (names.target, format!("{TASKS_PREFIX}{}/", names.target));
    block_on(async {
        let range = KeyRange::prefix(prefix.clone());
        let request = RangeRequest { range, count_only: true, ..RangeRequest::default() };
        let remote = copy.cluster.connect()?;
        if remote.range(request, Consistency::Linearizable).await?.1.count == 0 {
            return check_queue_room(&remote, queue, &mut items, |_| false, row_bytes).await;
        }
        Err(Failure::Failed(format!(
            "runs are restored together with their queue, and queue {queue} exists; nothing was \
             changed. Restore them beside it with `--as OTHER{TABLE_SUFFIX}`. Or stop its workers, \
             take a backup, because a queue cannot be undeleted, and first run \
             `synod tables delete {queue}{TABLE_SUFFIX}` and `synod del {prefix} --prefix`"
        )))
    })?;
    restore_table()?;
    let (summary, outcome) = write_queue(copy, names, items).inspect_err(|_| {
        eprintln!("synod: only the table is restored; restore its queue with --queue");
    })?;
    summary.report(outcome, "restore", "restored")
}

fn extract_queue(copy: &PartCopy<'_>, names: Names<'_>) -> Result<ExtractedQueue, Failure> {
    copy.extract(|into| ExtractedQueue::load(&|| copy.reader(), names.source, into))
}

/// The outer error is a failure before the first write.
fn write_queue(
    copy: &PartCopy<'_>,
    names: Names<'_>,
    mut items: ExtractedQueue,
) -> Result<(Summary, Outcome), Failure> {
    let mut summary = Summary::new();
    summary.noun = "task";
    let outcome = block_on(async {
        let remote = copy.cluster.connect()?;
        let restore =
            QueueRestore::begin(Queue::new(&remote, names.target)?, names.replace).await?;
        // A task that replaces another counts too, because the cluster needs room for all of it.
        let is_skipped = |item: &QueueItem| restore.skips(item);
        let written = match check_queue_room(&remote, names.target, &mut items, is_skipped, 0).await
        {
            Ok(()) => Ok(write_all(&restore, items, &mut summary).await),
            Err(refusal) => Err(refusal),
        };
        restore.finish().await;
        written
    })?;
    Ok((summary, outcome))
}

/// Fails unless the queue's team has room for the items and for `other_bytes`.
async fn check_queue_room(
    remote: &Remote,
    queue: &str,
    items: &mut ExtractedQueue,
    is_skipped: impl Fn(&QueueItem) -> bool,
    other_bytes: u64,
) -> Outcome {
    let (table, mut bytes) = (format!("{QUEUE_PREFIX}{queue}"), other_bytes);
    if owner_of_table(&table).is_none() {
        return Ok(());
    }
    while let Some(page) = items.next_page()? {
        let written = page.iter().filter(|item| !is_skipped(item));
        bytes += written.map(QueueItem::size_bytes).sum::<u64>();
    }
    items.rewind();
    check_room(remote, &table, bytes).await
}

async fn write_all(
    restore: &QueueRestore<Remote>,
    mut items: ExtractedQueue,
    summary: &mut Summary,
) -> Outcome {
    let mut meter = progress_meter();
    while let Some(page) = items.next_page()? {
        for some in page.chunks(WRITES_AT_ONCE) {
            let results = join_all(some.iter().map(|item| restore.write(item.clone()))).await;
            // All are counted before the first error ends the restore.
            let mut outcome = Ok::<_, TaskError>(());
            for (item, result) in some.iter().zip(results) {
                let name = item.name().as_bytes();
                match result {
                    Ok(Restored::Written) => match item {
                        QueueItem::Task { .. } => summary.keys += 1,
                        _ => summary.records += 1,
                    },
                    Ok(Restored::Existed) if matches!(item, QueueItem::Success { .. }) => {
                        summary.leave_out(Reason::IdInUse, name)
                    }
                    Ok(Restored::Existed) => summary.leave_out(Reason::Existed, name),
                    Ok(Restored::Refused(why)) => {
                        summary.leave_out(Reason::Refused(why.into()), name)
                    }
                    Err(error) => outcome = outcome.and(Err(error)),
                }
            }
            outcome?;
            meter.show(summary.total());
        }
    }
    Ok(())
}

const WRITES_AT_ONCE: usize = 128;
