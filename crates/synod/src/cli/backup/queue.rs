//! `synod backups restore --queue`: writes the tasks and settings of a queue into a running cluster.
//!
//! As with keys, each appears complete and what exists is kept, so an interrupted restore can be repeated.

use futures_util::future::join_all;
use synod::backup::TableRows;
use synod::client::{Consistency, Kv, Remote};
use synod::kv::{KeyRange, RangeRequest};
use synod_server::ExtractedQueue;
use synod_tasks::workflows::TABLE_SUFFIX;
use synod_tasks::{Queue, QueueItem, QueueRestore, Restored, TASKS_PREFIX, TaskError};

use super::copy::PartCopy;
use super::draft::Names;
use super::failure;
use super::keys::{progress_meter, report};
use crate::cli::Outcome;
use crate::cli::connect::block_on;
use crate::cli::failure::Failure;
use crate::cli::import::{Reason, Summary};

pub fn restore_queue(copy: &PartCopy<'_>, names: Names<'_>) -> Outcome {
    let (summary, outcome) = write_queue(copy, names, extract_queue(copy, names)?);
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
    let verified = copy.reader().and_then(|reader| {
        let mut rows = TableRows::new(reader, &table)?;
        while rows.next_rows()?.is_some() {}
        Ok(())
    });
    verified.map_err(|error| failure(&copy.path, error))?;
    let items = extract_queue(copy, names)?;
    let (queue, prefix) = (names.target, format!("{TASKS_PREFIX}{}/", names.target));
    block_on(async {
        let range = KeyRange::prefix(prefix.clone());
        let request = RangeRequest { range, count_only: true, ..RangeRequest::default() };
        let found = copy.cluster.connect()?.range(request, Consistency::Linearizable).await?.1;
        if found.count == 0 {
            return Ok(());
        }
        Err(Failure::Failed(format!(
            "runs are restored together with their queue, and queue {queue} exists; nothing was \
             changed. Restore them beside it with `--as OTHER{TABLE_SUFFIX}`. Or stop its workers, \
             take a backup, because a queue cannot be undeleted, and first run \
             `synod tables delete {queue}{TABLE_SUFFIX}` and `synod del {prefix} --prefix`"
        )))
    })?;
    restore_table()?;
    let (summary, outcome) = write_queue(copy, names, items);
    summary.report(outcome, "restore", "restored")
}

fn extract_queue(copy: &PartCopy<'_>, names: Names<'_>) -> Result<ExtractedQueue, Failure> {
    copy.extract(|into| ExtractedQueue::load(&|| copy.reader(), names.source, into))
}

fn write_queue(copy: &PartCopy<'_>, names: Names<'_>, items: ExtractedQueue) -> (Summary, Outcome) {
    let mut summary = Summary::new();
    summary.noun = "task";
    let outcome = block_on(async {
        let queue = Queue::new(&copy.cluster.connect()?, names.target)?;
        let restore = QueueRestore::begin(queue, names.replace).await?;
        let written = write_all(&restore, items, &mut summary).await;
        restore.finish().await;
        written
    });
    (summary, outcome)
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
