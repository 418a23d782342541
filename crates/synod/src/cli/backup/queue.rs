//! `synod backups restore --queue`: writes the tasks and settings of a queue into a running cluster.
//!
//! As with keys, each appears complete and what exists is kept, so an interrupted restore can be repeated.

use std::io::{Write, stdout};

use futures_util::future::{join_all, try_join_all};
use synod::client::Remote;
use synod::workflows::Workflows;
use synod_base::readable::counted;
use synod_server::ExtractedQueue;
use synod_tasks::{Queue, QueueItem, QueueRestore, Restored, TaskError};

use super::copy::PartCopy;
use super::draft::Names;
use super::keys::{progress_meter, report};
use crate::cli::Outcome;
use crate::cli::connect::block_on;
use crate::cli::import::{Reason, Summary};

pub fn restore_queue(copy: &PartCopy<'_>, names: Names<'_>) -> Outcome {
    let items = copy.extract(|into| ExtractedQueue::load(&|| copy.reader(), names.source, into))?;
    let mut summary = Summary::new();
    summary.noun = "task";
    let outcome = block_on(async {
        let queue = Queue::new(&copy.cluster.connect()?, names.target)?;
        let restore = QueueRestore::begin(queue, names.replace).await?;
        let written = write_all(&restore, items, &mut summary).await;
        restore.finish().await;
        written
    });
    report(copy, &format!("queue {}", names.source), &summary, outcome)
}

/// Follows the restore of a table of runs. A run that no worker had begun is in the backup only as a task.
pub fn restore_starts(copy: &PartCopy<'_>, source: &str, target: &str) -> Outcome {
    let mut items = copy.extract(|into| ExtractedQueue::load(&|| copy.reader(), source, into))?;
    block_on(async {
        let (runs, mut count) = (Workflows::new(&copy.cluster.connect()?, target)?, 0);
        while let Some(page) = items.next_page()? {
            for some in page.chunks(WRITES_AT_ONCE) {
                let starts = some.iter().filter_map(|item| match item {
                    QueueItem::Task { task, .. } => {
                        Some(runs.restore_start(&task.id, &task.payload))
                    }
                    _ => None,
                });
                count += try_join_all(starts).await?.into_iter().filter(|is_new| *is_new).count();
            }
        }
        if count > 0 {
            writeln!(stdout(), "started {} that no worker had begun", counted(count, "run"))?;
        }
        Ok(())
    })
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
