//! Turns a client's DDL statement into a job, and waits for it.

use std::sync::Arc;

use synod_mysql_shards::{Cluster, Variables};
use synod_mysql_wire::{OkPacket, SqlError, code};
use synod_sql::{Ddl, JobState};
use tokio::time::{sleep, timeout};

use super::SchemaChange;
use crate::job::{Job, Work};
use crate::limits::{POLL_INTERVAL, ROUTER_TIMEOUT, SHORT_DELAY};
use crate::{jobs, runner};

/// Returns when all shards have the change and the routers know the new schema. `planned_at` is the version
/// of the catalog that `ddl` was planned with. The job continues if this future is dropped.
pub async fn run_ddl(
    cluster: &Arc<Cluster>,
    ddl: Ddl,
    planned_at: u64,
    mut variables: Variables,
) -> Result<OkPacket, SqlError> {
    // A new column with DEFAULT NOW() must get the same value on every copy.
    let now_ms = cluster.now_ms();
    let now = format!("{}.{:03}", now_ms / 1000, now_ms % 1000);
    variables.entry("timestamp".to_owned()).or_insert(now);
    // The trial cannot see the defaults of the other shards.
    variables.entry("default_storage_engine".to_owned()).or_insert("InnoDB".to_owned());
    let (description, change) = (describe(&ddl), SchemaChange::new(ddl, planned_at, variables));
    let mut tables = change.tables();
    tables.extend(change.ddl.related.iter().cloned());
    let mut request = Job::new(description, Vec::from_iter(tables), Work::Ddl(Box::new(change)));
    loop {
        let job = run_to_end(cluster, request.clone()).await?;
        let affected_rows = match (job.state, job.work, &mut request.work) {
            (JobState::Done, Work::Ddl(change), _) => change.affected_rows,
            (JobState::Done, Work::Reshard(_), _) => 0,
            // Without strict mode, the servers adjust the values that do not fit into a shadow table.
            (JobState::Failed, Work::Reshard(copy), Work::Ddl(change))
                if !change.ddl.is_strict && !copy.phase.is_decided() =>
            {
                change.ddl.may_copy = false;
                continue;
            }
            _ => {
                let aborted = SqlError::new(code::UNKNOWN, format!("job {} was aborted", job.id));
                return Err(job.error.map_or(aborted, SqlError::from));
            }
        };
        // The change is complete even if a router is late to learn of it.
        if let Ok(catalog) = cluster.store.refresh().await {
            let _ = cluster.store.wait_for_routers(catalog.version, ROUTER_TIMEOUT).await;
        }
        return Ok(OkPacket { affected_rows, ..OkPacket::default() });
    }
}

/// Returns the job as it has ended.
async fn run_to_end(cluster: &Arc<Cluster>, job: Job) -> Result<Job, SqlError> {
    let id = jobs::create(cluster, job).await?;
    let mut task = tokio::spawn(runner::run(cluster.clone(), id));
    let continues = |error: SqlError| {
        let note = format!("the statement continues as job {id}: see `synod sql status`");
        SqlError { message: format!("{}; {note}", error.message), ..error }
    };
    loop {
        if task.is_finished() {
            sleep(SHORT_DELAY).await;
        } else {
            let _ = timeout(POLL_INTERVAL, &mut task).await;
        }
        let (job, _) = jobs::read(cluster, id).await.map_err(|error| continues(error.into()))?;
        match (job.state, job.error.clone().map(SqlError::from)) {
            (JobState::Running, Some(error))
                if job.cancelled.is_none() && error.code == code::SHARD_UNAVAILABLE =>
            {
                return Err(continues(error));
            }
            (JobState::Running, ..) => {}
            _ => return Ok(job),
        }
    }
}

fn describe(ddl: &Ddl) -> String {
    let sql = ddl.statements.first().map_or(&[][..], |(_, sql)| sql);
    let mut line = String::from_utf8_lossy(sql).split_whitespace().collect::<Vec<_>>().join(" ");
    if let Some((end, _)) = line.char_indices().nth(DESCRIPTION_LETTERS) {
        line.replace_range(end.., "...");
    }
    line
}

const DESCRIPTION_LETTERS: usize = 60;
