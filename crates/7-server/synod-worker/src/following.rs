//! Follows a submitted job to its end: reports its progress and forwards cancellation.

use std::time::Duration;

use synod_base::Revision;
use synod_client::{ClientError, Consistency, Kv};
use synod_jobs::cluster::names::{JobKey, WORKERS};
use synod_jobs::cluster::records::Totals;
use synod_jobs::cluster::{Change, JobId, JobState, JobView, View};
use synod_jobs::{JobError, JobSummary, Progress};
use synod_state::kv::{KeyRange, RangeRequest};
use tokio::time::Instant;

use super::records::{Applied, apply, follow};
use super::retry::{PAUSE, RETRY_TIMEOUT};
use super::submit::SubmitError;

/// The state of a client that follows one job.
pub(super) struct Following<'a, K> {
    kv: &'a K,
    id: JobId,
    progress: &'a Progress,
    asked_to_cancel: Option<Instant>,
    /// Since when polling has found no workers.
    deserted_since: Option<Instant>,
    /// Since when the cluster has not responded. The poll for workers also sets this, because a watch may
    /// retry silently forever.
    unanswered_since: Option<Instant>,
    /// How long the job may be without workers.
    pub(super) no_workers_timeout: Duration,
    /// How long the cluster may be unresponsive.
    pub(super) no_response_timeout: Duration,
    /// How long the job may wait for a node to accept it.
    pub(super) pickup_timeout: Duration,
    /// Whether the job is withdrawn after `pickup_timeout`; false for observers.
    takes_back: bool,
}

impl<'a, K: Kv> Following<'a, K> {
    pub(super) fn new(kv: &'a K, id: JobId, progress: &'a Progress) -> Self {
        Following {
            kv,
            id,
            progress,
            asked_to_cancel: None,
            deserted_since: None,
            unanswered_since: None,
            no_workers_timeout: NO_WORKERS_TIMEOUT,
            no_response_timeout: RETRY_TIMEOUT,
            pickup_timeout: RETRY_TIMEOUT,
            takes_back: true,
        }
    }

    /// Only observes: the job is not withdrawn if no node accepts it.
    pub(super) fn observing(self) -> Self {
        Following { takes_back: false, ..self }
    }

    pub(super) async fn follow(mut self) -> Result<JobSummary, SubmitError> {
        loop {
            let error = match follow(self.kv, &self.id.prefix(), Consistency::Linearizable).await {
                Ok((view, watcher)) => {
                    self.unanswered_since = None;
                    match self.watch(view, watcher).await? {
                        Ended::Job(summary) => return Ok(*summary),
                        Ended::Watch(error) => error,
                    }
                }
                Err(error) => error,
            };
            self.tolerate_error(&error)?;
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn watch(
        &mut self,
        mut view: View,
        mut watcher: synod_client::Watcher,
    ) -> Result<Ended, SubmitError> {
        let opened = Instant::now();
        let mut looked = opened;
        loop {
            let Some(job) = view.jobs.get(&self.id) else {
                let message = format!("the records of job {} were removed", self.id);
                return Err(JobError::OnCluster { message }.into());
            };
            if let Some(summary) = self.look_at(job, opened).await? {
                return Ok(Ended::Job(Box::new(summary)));
            }
            tokio::select! {
                batch = watcher.next() => match batch {
                    Ok(batch) => batch.events.iter().for_each(|event| view.apply(&event.event)),
                    Err(error) => return Ok(Ended::Watch(error)),
                },
                () = tokio::time::sleep(PAUSE) => {}
            }
            if looked.elapsed() >= WORKERS_POLL_INTERVAL.min(self.no_workers_timeout) {
                self.look_for_workers().await?;
                looked = Instant::now();
            }
        }
    }

    /// Fails if there have been no workers for too long. Without workers no coordinator can report that.
    async fn look_for_workers(&mut self) -> Result<(), SubmitError> {
        let range = KeyRange::prefix(WORKERS);
        let request = RangeRequest { range, limit: 1, keys_only: true, ..RangeRequest::default() };
        match self.kv.range(request, Consistency::Linearizable).await {
            Ok((_, found)) if found.kvs.is_empty() => self.unanswered_since = None,
            Ok(_) => (self.deserted_since, self.unanswered_since) = (None, None),
            Err(error) => return self.tolerate_error(&error),
        }
        let since = *self.deserted_since.get_or_insert_with(Instant::now);
        if since.elapsed() < self.no_workers_timeout {
            return Ok(());
        }
        let id = &self.id;
        let message = format!(
            "no workers are left: start nodes or workers that accept jobs and job {id} will \
             continue, or cancel it with `synod jobs cancel {id}`"
        );
        Err(JobError::OnCluster { message }.into())
    }

    /// Ignores cluster errors until they have lasted for `no_response_timeout`, except for a denial.
    fn tolerate_error(&mut self, error: &ClientError) -> Result<(), SubmitError> {
        if matches!(error, ClientError::Status { code, .. } if code == "PermissionDenied") {
            let message = format!("cannot follow job {} any further: {error}", self.id);
            return Err(JobError::OnCluster { message }.into());
        }
        let since = *self.unanswered_since.get_or_insert_with(Instant::now);
        if since.elapsed() < self.no_response_timeout {
            return Ok(());
        }
        let (id, seconds) = (&self.id, since.elapsed().as_secs());
        let message = format!(
            "the cluster has not responded for {seconds} s ({error}); job {id} will continue when \
             the cluster recovers: see `synod jobs describe {id}`"
        );
        Err(JobError::OnCluster { message }.into())
    }

    /// Reports progress and forwards cancellation. Returns the summary once the job is done.
    async fn look_at(
        &mut self,
        view: &JobView,
        opened: Instant,
    ) -> Result<Option<JobSummary>, SubmitError> {
        let Some(job) = &view.job else { return Ok(None) };
        match &job.record.state {
            JobState::Done(manifest) => {
                let Totals { maps, input_bytes, .. } = job.record.totals;
                let (manifest, splits) = (manifest.clone(), maps as usize);
                // It was written together with the state.
                let report = view.report().unwrap_or_default();
                return Ok(Some(JobSummary { manifest, splits, input_bytes, report }));
            }
            JobState::Failed(message) => {
                let message = message.clone();
                return Err(JobError::OnCluster { message }.into());
            }
            JobState::Cancelled => return Err(JobError::Cancelled.into()),
            JobState::Submitted if opened.elapsed() >= self.pickup_timeout => {
                return self.on_pickup_timeout(job.modified).await;
            }
            // The job makes no more progress.
            JobState::Ending(_) => {}
            _ => self.progress.show(&view.snapshot()),
        }
        if self.progress.check_cancelled().is_err() {
            self.cancel(job.created).await?;
        }
        Ok(None)
    }

    async fn cancel(&mut self, created: Revision) -> Result<(), SubmitError> {
        match self.asked_to_cancel {
            None => {
                let change = Change::new()
                    .if_created_at(self.id.key(JobKey::Record), created)
                    .put(self.id.key(JobKey::Cancel), "");
                if let Applied::Yes(_) = apply(self.kv, change, None).await {
                    self.asked_to_cancel = Some(Instant::now());
                }
                Ok(())
            }
            Some(asked) if asked.elapsed() < RETRY_TIMEOUT => Ok(()),
            Some(_) => {
                let id = &self.id;
                let message =
                    format!("cancellation of job {id} was requested but has not been confirmed");
                Err(JobError::OnCluster { message }.into())
            }
        }
    }

    /// Nobody has taken the job.
    async fn on_pickup_timeout(
        &self,
        modified: Revision,
    ) -> Result<Option<JobSummary>, SubmitError> {
        if self.takes_back {
            return self.withdraw(modified).await;
        }
        let id = &self.id;
        let message = format!(
            "no node has accepted job {id}: start nodes or workers that accept jobs and it will \
             run, or cancel it with `synod jobs cancel {id}`"
        );
        Err(JobError::OnCluster { message }.into())
    }

    /// Takes back a job that nobody has touched.
    async fn withdraw(&self, modified: Revision) -> Result<Option<JobSummary>, SubmitError> {
        let key = self.id.key(JobKey::Record);
        let change = Change::new().if_unchanged(key, modified).delete_prefix(self.id.prefix());
        match apply(self.kv, change, None).await {
            Applied::Yes(_) => {
                let message =
                    "no node accepted the job, so it was withdrawn without running: start nodes \
                     that accept jobs"
                        .to_owned();
                Err(JobError::OnCluster { message }.into())
            }
            // A node has just accepted it, or the outcome is unknown: check again.
            Applied::No | Applied::Denied | Applied::TooLarge | Applied::Unknown => Ok(None),
        }
    }
}

/// Why one watch of a job ended.
enum Ended {
    Job(Box<JobSummary>),
    Watch(ClientError),
}

/// How long a job may be without workers: somebody may be starting new ones.
const NO_WORKERS_TIMEOUT: Duration = Duration::from_mins(1);
/// Workers are looked for this often.
const WORKERS_POLL_INTERVAL: Duration = Duration::from_secs(5);
