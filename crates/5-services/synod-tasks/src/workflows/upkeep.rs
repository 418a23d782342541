//! The background work for a queue of workflows: it repairs stranded runs, and deletes old ones.
//!
//! Every change is conditional on what it has seen, so any number of nodes may do this at once.

use std::time::Duration;

use futures_util::future::try_join_all;
use synod_client::{Consistency, Kv};
use synod_request::kv::{KeyRange, RangeRequest};
use synod_tables::{CATALOG_PREFIX, Key, Router, Scan, TableError};

use super::call::{check_id, check_start, milliseconds};
use super::records::{RunRecord, RunState, TaskPurpose, parts_prefix, run_key};
use super::rules;
use super::service::{MAX_LISTED_RUNS, TABLE_SUFFIX, WorkflowService, table_of};
use crate::inspection::TaskStatus;
use crate::step::to_table_error;

type Result<T> = std::result::Result<T, TableError>;

/// How long a run is kept after its end.
pub const RETENTION: Duration = Duration::from_hours(7 * 24);

/// The runs of a queue that need an operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Health {
    /// Without children, whose failures their parents get.
    pub failed: u64,
    /// The runs that are ready for a worker, if one of them has been for ten minutes.
    pub stuck: u64,
}

/// The queues that have had a run, as this node knows them.
pub async fn workflow_queues(router: &Router) -> Result<Vec<String>> {
    let range = KeyRange::prefix(CATALOG_PREFIX);
    let request = RangeRequest { range, keys_only: true, ..RangeRequest::default() };
    let records = router.store().range(request, Consistency::Serializable).await?.1.kvs;
    let names = records.iter().filter_map(|record| {
        str::from_utf8(&record.key[CATALOG_PREFIX.len()..]).ok()?.strip_suffix(TABLE_SUFFIX)
    });
    Ok(names.filter(|name| table_of(name).is_ok()).map(String::from).collect())
}

impl WorkflowService {
    /// Fails the runs whose tasks are dead. Gives those on one page a new task if theirs is gone, as after a
    /// restore of only the table. `cursor` leads through all runs that have not ended, again and again.
    pub async fn repair(&self, cursor: &mut Option<Key>) -> Result<()> {
        let dead = Box::pin(self.tasks.list_records(TaskStatus::Dead, MAX_DEAD_TASKS)).await;
        for task in dead.map_err(to_table_error)? {
            let purpose = TaskPurpose::of(&task.id, &task.payload);
            let id = purpose.run_id(&task.id);
            let is_of_a_run = match purpose {
                TaskPurpose::Start { workflow, payload } => check_start(id, workflow, payload),
                TaskPurpose::Continue { id } => check_id(id),
            };
            // Any other task stays dead, where the queue's page and metrics show it.
            if is_of_a_run.is_ok() {
                let keys = [run_key(id)];
                self.change(&keys, &|rows| {
                    rules::on_dead_task(rows, &task.id, &task.payload, &task.error)
                })
                .await?;
            }
        }
        let (from, to) = (RunState::Waiting.list_prefix(), RunState::Failed.list_prefix());
        let scan = Scan::default().text_from(&from).text_to(&to).limit(MAX_LISTED_RUNS);
        let page = self.page(&cursor.take().into_iter().fold(scan, Scan::cursor)).await?;
        cursor.clone_from(&page.next);
        for run in self.listed_runs(&page).await? {
            let Some(task) = &run.task else { continue };
            if Box::pin(self.tasks.find(task)).await.map_err(to_table_error)?.is_none() {
                self.change(&[run_key(&run.info.id)], &|rows| rules::on_missing_task(rows, &run))
                    .await?;
            }
        }
        Ok(())
    }

    /// Deletes some of the runs that ended before this time had passed. Returns how many it has found.
    pub async fn expire(&self, retention: Duration) -> Result<usize> {
        let before_ms = self.router.clock().now_ms().saturating_sub(milliseconds(retention));
        let mut count = 0;
        for state in RunState::ALL.into_iter().filter(|state| state.has_ended()) {
            let prefix = state.list_prefix();
            let scan = Scan::default().prefix(&prefix).text_to(&format!("{prefix}{before_ms:015}"));
            let runs = self.listed_runs(&self.page(&scan.limit(MAX_LISTED_RUNS)).await?).await?;
            try_join_all(Vec::from_iter(runs.iter().map(|run| self.expire_run(run)))).await?;
            count += runs.len();
        }
        Ok(count)
    }

    /// It looks at the latest 10,000 failures.
    pub async fn health(&self) -> Result<Health> {
        let mut scan = Scan::default().prefix(&RunState::Failed.list_prefix()).reverse();
        let mut health = Health::default();
        for _ in 0..MAX_FAILURE_PAGES {
            let page = self.page(&scan).await?;
            health.failed +=
                page.rows.iter().filter(|(_, is_child)| is_child != "true").count() as u64;
            let Some(next) = page.next else { break };
            scan = scan.cursor(next);
        }
        if Box::pin(self.tasks.oldest_ready_age()).await.map_err(to_table_error)? >= STUCK_AFTER {
            health.stuck = Box::pin(self.tasks.counts()).await.map_err(to_table_error)?.ready;
        }
        Ok(health)
    }

    async fn expire_run(&self, run: &RunRecord) -> Result<()> {
        let scan = Scan::default().prefix(&parts_prefix(&run.info.id)).limit(MAX_DELETED_ROWS);
        let page = self.page(&scan).await?;
        let keys = Vec::from_iter(page.rows.iter().map(|(key, _)| key.to_string()));
        let (read, is_last) = ([run_key(&run.info.id)], page.next.is_none());
        self.change(&read, &|rows| rules::expire(rows, run, &keys, is_last)).await.map(drop)
    }
}

const MAX_DEAD_TASKS: usize = 1_000;
/// In one transaction.
const MAX_DELETED_ROWS: u32 = 900;
const MAX_FAILURE_PAGES: usize = 10;
const STUCK_AFTER: Duration = Duration::from_mins(10);
