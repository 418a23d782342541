//! The background work for a queue of workflows: it repairs stranded runs, and deletes old ones.
//!
//! Every change is conditional on what it has seen, so any number of nodes may do this at once.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use synod_client::{Consistency, Kv};
use synod_request::kv::{KeyRange, RangeRequest};
use synod_tables::{CATALOG_PREFIX, Key, Router, Scan, TableError};

use super::call::milliseconds;
use super::records::{Concern, RunRecord, RunState, TaskPurpose, parts_prefix, run_key};
use super::rows::decode;
use super::rules;
use super::service::{MAX_LISTED_RUNS, TABLE_SUFFIX, WorkflowService, table_of};
use crate::inspection::TaskStatus;
use crate::record::TaskRecord;
use crate::step::to_table_error;

type Result<T> = std::result::Result<T, TableError>;

/// How long a run is kept after its end.
pub const RETENTION: Duration = Duration::from_hours(7 * 24);

/// The runs of a queue that need an operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Health {
    /// A child counts only if its parent has ended without joining it.
    pub failed: u64,
    /// The runs that are ready for a worker, if one of them has been for ten minutes, and those whose tasks
    /// have kept failing for as long.
    pub stuck: u64,
}

/// The queues that have a table of runs, as this node knows them.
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
    /// Removes dead tasks, and continues or fails their runs. Gives the runs on one page a new task if
    /// theirs is gone, as after a restore of only the table. `cursor` leads through all runs that have not
    /// ended, again and again.
    pub async fn repair(&self, cursor: &mut Option<Key>) -> Result<()> {
        let dead = Box::pin(self.tasks.list_records(TaskStatus::Dead, MAX_DEAD_TASKS)).await;
        // A task that cannot be removed must not hold up the others.
        let mut result = Ok(());
        for tasks in dead.map_err(to_table_error)?.chunks(MAX_CONCURRENT_REPAIRS) {
            let removals = Vec::from_iter(tasks.iter().map(|task| self.remove_dead(task)));
            result = join_all(removals).await.into_iter().fold(result, Result::and);
            if matches!(result, Err(TableError::Unavailable(_))) {
                return result;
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
        result
    }

    async fn remove_dead(&self, task: &TaskRecord) -> Result<()> {
        let purpose = TaskPurpose::of(&task.id, &task.payload);
        let reply = match purpose.check(&task.id).map_err(|error| error.to_string()) {
            Ok(()) => {
                let keys = [run_key(purpose.run_id(&task.id))];
                self.change(&keys, &|rows| rules::on_dead_task(rows, task)).await
            }
            Err(why) => self.change(&[], &|rows| rules::on_invalid_task(rows, task, &why)).await,
        };
        reply.map(drop)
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

    /// It looks at the latest 10,000 failed runs, and the latest 1,000 running ones.
    pub async fn health(&self) -> Result<Health> {
        let mut concerns = self.concerns(RunState::Failed, MAX_FAILURE_PAGES).await?;
        concerns.extend(self.concerns(RunState::Running, 1).await?);
        let stuck_ms = self.router.clock().now_ms().saturating_sub(milliseconds(STUCK_AFTER));
        let (mut health, mut parents) = (Health::default(), Vec::new());
        for concern in concerns {
            match concern {
                Concern::None => {}
                Concern::Failed => health.failed += 1,
                Concern::Unjoined(parent) => parents.push(parent),
                Concern::StalledSince(since_ms) => health.stuck += u64::from(since_ms <= stuck_ms),
            }
        }
        for parents in parents.chunks(MAX_LISTED_RUNS as usize) {
            let mut open = self.runs(parents).await?;
            open.retain(|parent| !parent.info.state.has_ended());
            let ended = parents.iter().filter(|id| open.iter().all(|run| run.info.id != **id));
            health.failed += ended.count() as u64;
        }
        if Box::pin(self.tasks.oldest_ready_age()).await.map_err(to_table_error)? >= STUCK_AFTER {
            let ready = Box::pin(self.tasks.counts()).await.map_err(to_table_error)?.ready;
            health.stuck = health.stuck.max(ready);
        }
        Ok(health)
    }

    async fn concerns(&self, state: RunState, max_pages: usize) -> Result<Vec<Concern>> {
        let (mut scan, mut concerns) =
            (Scan::default().prefix(&state.list_prefix()).reverse(), Vec::new());
        for _ in 0..max_pages {
            let page = self.page(&scan).await?;
            for (key, value) in &page.rows {
                concerns.push(decode(&key.to_string(), value)?);
            }
            let Some(next) = page.next else { break };
            scan = scan.cursor(next);
        }
        Ok(concerns)
    }

    async fn expire_run(&self, run: &RunRecord) -> Result<()> {
        let scan = Scan::default().prefix(&parts_prefix(&run.info.id)).limit(MAX_DELETED_ROWS);
        let page = self.page(&scan).await?;
        let keys = Vec::from_iter(page.rows.iter().map(|(key, _)| key.to_string()));
        let (read, is_last) = ([run_key(&run.info.id)], page.next.is_none());
        let service = self.ignoring_quotas();
        service.change(&read, &|rows| rules::expire(rows, run, &keys, is_last)).await.map(drop)
    }
}

const MAX_DEAD_TASKS: usize = 1_000;
const MAX_CONCURRENT_REPAIRS: usize = 32;
/// In one transaction.
const MAX_DELETED_ROWS: u32 = 900;
const MAX_FAILURE_PAGES: usize = 10;
const STUCK_AFTER: Duration = Duration::from_mins(10);
