//! The ownership of a job.
//!
//! A runner holds the job's runner key with a lease. Each of its writes to the store is conditional on that
//! lease and on the record's version; `link` fences it on the shards. Every failure is handled like a crash:
//! the attempt is dropped with its connections, and the next one starts from the stored record.

use std::sync::Arc;

use synod_base::{LeaseId, Revision};
use synod_client::background::LoopStatus;
use synod_client::{Consistency, Kv, Session};
use synod_mysql_shards::Cluster;
use synod_request::kv::{
    Change, Compare, CompareResult, CompareTarget, KeyRange, TxnOp, TxnRequest,
};
use synod_sql::{Catalog, JobState};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::error::{JobError, Result};
use crate::job::{Job, Work};
use crate::limits::{
    DDL_QUEUE_TIMEOUT, POLL_INTERVAL, RETRY_DELAY, RUNNER_TTL_SECONDS, SHORT_DELAY,
};
use crate::programs::follow_programs;
use crate::{ddl, jobs, reshard};

/// Resumes the jobs that have no runner, and keeps the records of programs current. Never returns.
pub async fn run_jobs(cluster: Arc<Cluster>) {
    tokio::join!(Box::pin(follow_programs(&cluster)), resume_jobs(&cluster));
}

async fn resume_jobs(cluster: &Arc<Cluster>) {
    let (status, mut tasks) = (LoopStatus::periodic("sql-jobs"), JoinSet::new());
    loop {
        sleep(POLL_INTERVAL).await;
        let mut result = Ok(());
        while let Some(ended) = tasks.try_join_next() {
            // After a panic the job's lease expires, and it is resumed like any other.
            result = result
                .and(ended.unwrap_or_else(|panic| Err(JobError::temporary(panic.to_string()))));
        }
        if !cluster.store.catalog().shards.is_empty() && cluster.check_map().is_ok() {
            result = result.and(start_unowned(cluster, &mut tasks).await);
        }
        status.record(result);
    }
}

async fn start_unowned(cluster: &Arc<Cluster>, tasks: &mut JoinSet<Result<()>>) -> Result<()> {
    let jobs = jobs::read_all(cluster, Consistency::Serializable).await?;
    for job in jobs.iter().filter(|job| job.is_running()) {
        if cluster.store.kv().get(jobs::runner_key(job.id)).await?.1.is_none() {
            tasks.spawn(run(cluster.clone(), job.id));
        }
    }
    Ok(())
}

/// Runs a job to its end, unless another node has it or takes it over.
/// Fails if the job cannot be claimed.
pub async fn run(cluster: Arc<Cluster>, id: u64) -> Result<()> {
    let session = Session::open_for_control(cluster.store.kv(), RUNNER_TTL_SECONDS).await?;
    let (key, router) = (jobs::runner_key(id), format!("{:x}", cluster.store.router_id()));
    let vacant = Change::new().if_created_at(key.clone(), Revision(0));
    let claimed = jobs::commit(&cluster, vacant.put_leased(key, router, session.lease())).await;
    if let Ok(true) = claimed {
        tracing::info!("running SQL job {id}");
        tokio::select! {
            () = session.lost() => tracing::warn!("lost the lease of SQL job {id}"),
            result = retry(&cluster, id, session.lease()) => if let Err(error) = result {
                tracing::warn!("released SQL job {id}: {error}");
            },
        }
    }
    // The lease expires if this fails.
    let _ = session.close().await;
    claimed?;
    Ok(())
}

async fn retry(cluster: &Arc<Cluster>, id: u64, lease: LeaseId) -> Result<()> {
    loop {
        let mut runner = Runner::load(cluster, id, lease).await?;
        let was_cancelled = runner.job.cancelled.is_some();
        let result = tokio::select! {
            result = runner.attempt() => result,
            () = wait_for_abort(cluster, id), if !was_cancelled => continue,
        };
        let Err(error) = result else { return Ok(()) };
        let mut runner = Runner::load(cluster, id, lease).await?;
        if !runner.job.is_running() || runner.job.cancelled.is_some() != was_cancelled {
            continue;
        }
        tracing::info!("SQL job {id}: {error}");
        if matches!(error, JobError::Permanent(_)) {
            runner.job.cancel(JobState::Failed);
        }
        runner.job.report(Some(error.into()));
        // This also keeps a write of the failed attempt from taking effect later.
        runner.save().await?;
        match &runner.job.work {
            _ if runner.job.cancelled.is_some() != was_cancelled => {}
            Work::Reshard(reshard) if reshard.paused_at_ms.is_some() => sleep(SHORT_DELAY).await,
            _ => sleep(RETRY_DELAY).await,
        }
    }
}

async fn wait_for_abort(cluster: &Cluster, id: u64) {
    loop {
        sleep(POLL_INTERVAL).await;
        if jobs::read(cluster, id).await.is_ok_and(|(job, _)| job.cancelled.is_some()) {
            return;
        }
    }
}

/// One attempt to run a job.
pub struct Runner {
    pub cluster: Arc<Cluster>,
    pub job: Job,
    /// The version of the record's key.
    version: i64,
    lease: LeaseId,
    /// The stage that the shards were last sent.
    copied_stage: Option<String>,
    /// Whether any of them has stored it.
    is_copied: bool,
}

impl Runner {
    async fn load(cluster: &Arc<Cluster>, id: u64, lease: LeaseId) -> Result<Runner> {
        let (job, stored) = jobs::read(cluster, id).await?;
        cluster.store.refresh().await.map_err(JobError::Temporary)?;
        cluster.check_map().map_err(JobError::Temporary)?;
        Ok(Runner {
            cluster: cluster.clone(),
            job,
            version: stored.version,
            lease,
            copied_stage: None,
            is_copied: false,
        })
    }

    async fn attempt(&mut self) -> Result<()> {
        self.job.report(None);
        // The previous runner may have died before it did so.
        self.copy_map().await;
        match self.job.work.clone() {
            _ if !self.job.is_running() => Ok(()),
            Work::Ddl(change) => Box::pin(ddl::attempt(self, *change)).await,
            Work::Reshard(record) => Box::pin(reshard::attempt(self, record)).await,
        }
    }

    /// Fails if this runner has been deposed, or the job has been aborted since it was loaded.
    pub async fn confirm(&self) -> Result<()> {
        self.commit(Vec::new()).await
    }

    pub async fn save(&mut self) -> Result<()> {
        self.commit(self.writes()).await?;
        self.version += 1;
        if self.job.stage() != self.copied_stage {
            self.copy_map().await;
        }
        Ok(())
    }

    /// Saves a record that has further tables. Waits for a while if other jobs have them.
    pub async fn save_extended(&mut self) -> Result<()> {
        let deadline = Instant::now() + DDL_QUEUE_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(change) = jobs::extension(&self.cluster, &self.job).await? {
                let mut request = jobs::put(change, &self.job).into_txn();
                request.compare.extend(self.conditions());
                if self.cluster.store.kv().txn(request).await?.1.succeeded {
                    self.version += 1;
                    return Ok(());
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(JobError::permanent("another job is using a related table: wait for it, and try again"))
    }

    /// Saves the record, `writes` and a change of the catalog atomically. Returns the catalog's version.
    pub async fn save_with(
        &mut self,
        mut writes: Vec<TxnOp>,
        change: impl Fn(&mut Catalog) + Send + Sync,
    ) -> Result<u64> {
        writes.extend(self.writes());
        let update = self.cluster.store.update_if(self.conditions(), writes, |catalog| {
            change(catalog);
            Ok(())
        });
        let catalog = update.await.map_err(JobError::Temporary)?;
        self.version += 1;
        self.copy_map().await;
        Ok(catalog.version)
    }

    /// Precedes a step that a cluster which is restored from an earlier stage could not undo.
    pub async fn require_map_copy(&mut self) -> Result<()> {
        if !self.is_copied {
            self.copy_map().await;
        }
        let failed = || JobError::temporary("no shard has stored its copy of the map; see the log");
        self.is_copied.then_some(()).ok_or_else(failed)
    }

    async fn copy_map(&mut self) {
        self.is_copied = Box::pin(self.cluster.copy_map_to_shards()).await;
        self.copied_stage = self.job.stage();
    }

    pub fn catalog(&self) -> Arc<Catalog> {
        self.cluster.store.catalog()
    }

    async fn commit(&self, success: Vec<TxnOp>) -> Result<()> {
        let request = TxnRequest { compare: self.conditions(), success, failure: Vec::new() };
        if !self.cluster.store.kv().txn(request).await?.1.succeeded {
            return Err(JobError::temporary("the job was aborted or taken over"));
        }
        Ok(())
    }

    fn writes(&self) -> Vec<TxnOp> {
        jobs::put(Change::new(), &self.job).into_txn().success
    }

    fn conditions(&self) -> Vec<Compare> {
        let equal = |key, target| Compare {
            range: KeyRange::one(key),
            result: CompareResult::Equal,
            target,
        };
        vec![
            equal(jobs::record_key(self.job.id), CompareTarget::Version(self.version)),
            equal(jobs::runner_key(self.job.id), CompareTarget::Lease(self.lease)),
        ]
    }
}
