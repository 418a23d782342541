//! A worker claims tasks, runs them concurrently and records their outcomes. If its lease is lost, it
//! cancels its tasks at once, because other workers may retry them. It tolerates short outages of the
//! store.

use std::collections::{BTreeSet, HashMap};
use std::pin::{Pin, pin};
use std::time::Duration;

use futures_util::TryFutureExt;
use synod_base::LeaseId;
use synod_client::{Advice, ClientError, Kv, Session, WatchSpec, Watcher};
use synod_request::kv::PutRequest;
use synod_tables::WAKE_KEY;
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::claim::{Claim, ClaimOutcome, claim, claims_of, suspects_for};
use crate::completion::TIMED_OUT;
use crate::keys::SHARES_WORKER;
use crate::maintenance;
use crate::partitions::Rotation;
use crate::queue::{Queue, TaskError};
use crate::task::{Task, TaskFailure};

/// The settings of a worker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WorkerOptions {
    /// The maximum number of concurrent tasks.
    pub slots: usize,
    /// How long after the worker's death its tasks are retried.
    pub lease_seconds: i64,
}

impl Default for WorkerOptions {
    fn default() -> Self {
        WorkerOptions { slots: 1, lease_seconds: 10 }
    }
}

impl<K: Kv> Queue<K> {
    /// Runs tasks until `stop` completes, then finishes the running ones. An error or panic in `handle` is
    /// a failed attempt. A task's future is dropped if the worker's lease is lost, if the task reaches its
    /// time limit, or if it is canceled.
    pub async fn work<F, R>(
        &self,
        options: WorkerOptions,
        handle: F,
        stop: impl Future<Output = ()>,
    ) -> Result<(), TaskError>
    where
        F: Fn(Task) -> R,
        R: Future<Output = Result<(), String>> + Send + 'static,
    {
        let without_result = move |task: Task| with_empty_result(handle(task));
        Box::pin(self.work_with_results(options, without_result, stop)).await
    }

    /// Like [`Queue::work`], with a handler that returns the text for [`Queue::result`].
    pub async fn work_with_results<F, R>(
        &self,
        options: WorkerOptions,
        handle: F,
        stop: impl Future<Output = ()>,
    ) -> Result<(), TaskError>
    where
        F: Fn(Task) -> R,
        R: Future<Output = Result<String, String>> + Send + 'static,
    {
        let with_retries = move |task: Task| handle(task).map_err(TaskFailure::from);
        Box::pin(self.work_with_failures(options, with_retries, stop)).await
    }

    /// Like [`Queue::work_with_results`], with a handler whose failure may be
    /// [permanent](TaskFailure::permanent).
    pub async fn work_with_failures<F, R>(
        &self,
        options: WorkerOptions,
        handle: F,
        stop: impl Future<Output = ()>,
    ) -> Result<(), TaskError>
    where
        F: Fn(Task) -> R,
        R: Future<Output = Result<String, TaskFailure>> + Send + 'static,
    {
        let mut stop = pin!(stop);
        let mut is_stopped = false;
        while !is_stopped {
            let session = match Session::open(&self.kv, options.lease_seconds).await {
                Ok(session) => session,
                Err(error) if !is_retryable(&error) => return Err(error.into()),
                Err(_) => {
                    tokio::select! {
                        () = sleep(RETRY_DELAY) => continue,
                        () = &mut stop => return Ok(()),
                    }
                }
            };
            let worker = Worker {
                queue: self,
                lease: session.lease(),
                is_registered: true,
                slots: options.slots.max(1),
                tasks: JoinSet::new(),
                known: HashMap::new(),
                has_unknown_claim: false,
                had_unknown_claim: false,
                skip: 0,
                retries: BTreeSet::new(),
                may_release: false,
                release_at: Instant::now(),
                rotation: Rotation::new(
                    self.partitions.clone(),
                    self.clock.clone(),
                    session.lease(),
                ),
                may_have_partitions: false,
                partition_maintenance: JoinSet::new(),
            };
            tokio::select! {
                biased;
                () = session.lost() => {}
                worked = worker.work(&handle, stop.as_mut(), &mut is_stopped) => {
                    worked?;
                    // If this fails, the lease expires.
                    drop(session.close().await);
                }
            }
        }
        Ok(())
    }
}

/// A worker's state during one session. Dropping it cancels its tasks.
struct Worker<'a, K: Kv> {
    queue: &'a Queue<K>,
    lease: LeaseId,
    /// False once the queue's keys have been deleted. Other workers then take its tasks for lost, so it stops
    /// them.
    is_registered: bool,
    slots: usize,
    /// Each returns whether it succeeded, or `None` if the store rejected the outcome.
    tasks: JoinSet<Option<bool>>,
    known: HashMap<Id, Claim>,
    /// The response to a claim was lost.
    has_unknown_claim: bool,
    /// Such a claim may be applied at any later time, and maintenance does not requeue a live worker's
    /// tasks.
    had_unknown_claim: bool,
    /// Tasks that are left to others who claim at the same time.
    skip: usize,
    /// When tasks that have failed here are due again, if that is soon.
    retries: BTreeSet<Instant>,
    /// A task has succeeded here that others may wait for.
    may_release: bool,
    /// Rate-limits the scan of dependent tasks, of which there may be many.
    release_at: Instant,
    rotation: Rotation,
    /// The queue's first task has created a partition.
    may_have_partitions: bool,
    /// One at most. It may wait for a partition that has no leader.
    partition_maintenance: JoinSet<()>,
}

impl<K: Kv> Worker<'_, K> {
    /// Runs until `stop` has completed and all running tasks have finished, or until it needs a new session.
    async fn work<F, R>(
        mut self,
        handle: &F,
        mut stop: Pin<&mut impl Future<Output = ()>>,
        is_stopped: &mut bool,
    ) -> Result<(), TaskError>
    where
        F: Fn(Task) -> R,
        R: Future<Output = Result<String, TaskFailure>> + Send + 'static,
    {
        let mut ready: Option<Watcher> = None;
        let mut next_poll = Instant::now();
        while self.is_registered && (!*is_stopped || !self.tasks.is_empty()) {
            let is_due = Instant::now() >= next_poll;
            let mut polls_again = false;
            let retries = self.retries.extract_if(..=Instant::now(), |_| true).count();
            let releases = self.may_release && Instant::now() >= self.release_at;
            self.may_release &= !releases;
            if is_due || releases || retries > 0 {
                self.rotation.add_keys();
            }
            if !*is_stopped {
                match self.poll(&mut ready, is_due, releases).await {
                    Ok((begun, again)) => {
                        polls_again = again;
                        begun.into_iter().for_each(|held| self.begin(handle, held));
                    }
                    // The session decides how long an outage may last.
                    Err(TaskError::Client(error)) if is_retryable(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            if is_due {
                next_poll = Instant::now() + MAINTENANCE_INTERVAL;
            }
            if polls_again {
                continue;
            }
            let release = self.may_release.then_some(self.release_at);
            let times = self.retries.first().copied().into_iter().chain(release);
            let wake_at = times.fold(next_poll, Instant::min);
            let has_room = self.tasks.len() < self.slots;
            let woken = async {
                match &mut ready {
                    Some(watcher) if has_room => watcher.next().await.map(|batch| {
                        batch
                            .events
                            .iter()
                            .any(|event| event.event.kv.key.ends_with(WAKE_KEY.as_bytes()))
                    }),
                    _ => std::future::pending().await,
                }
            };
            let woken: Result<(), ClientError> = tokio::select! {
                biased;
                () = &mut stop, if !*is_stopped => {
                    *is_stopped = true;
                    Ok(())
                }
                Some(ended) = self.tasks.join_next_with_id() => {
                    self.on_ended(ended);
                    while let Some(ended) = self.tasks.try_join_next_with_id() {
                        self.on_ended(ended);
                    }
                    Ok(())
                }
                woken = woken => {
                    self.rotation.add_keys();
                    woken.map(|is_for_partitions| {
                        if is_for_partitions {
                            self.rotation.wake(None);
                            self.may_have_partitions = !self.rotation.has_partitions();
                        }
                    })
                }
                changed = self.rotation.changed() => {
                    changed?;
                    Ok(())
                }
                () = sleep_until(wake_at) => Ok(()),
            };
            if woken.is_err() {
                ready = None;
                sleep(RETRY_DELAY).await;
            }
        }
        Ok(())
    }

    /// Schedules retries and dependents directly. Waiting for maintenance would cost a second per step.
    fn on_ended(&mut self, ended: Result<(Id, Option<bool>), JoinError>) {
        let id = ended.as_ref().map_or_else(|error| error.id(), |(id, _)| *id);
        let Some(held) = self.known.remove(&id) else { return };
        if held.is_suspect() {
            // The next one may be waiting there.
            self.rotation.add_keys();
        }
        if held.has_features() {
            // A dependent, a retry, or a task that the queue's limit has held back may be due.
            self.rotation.wake(held.partition);
        }
        match ended {
            // Still claimed: remember it, so that it is not mistaken for a delayed claim.
            Ok((_, None)) => drop(self.known.insert(id, held)),
            Ok((_, Some(true))) => {
                self.may_release |= held.task.is_named && held.partition.is_none()
            }
            Ok((_, Some(false))) => {
                let pause = held.task.next_attempt_ms(0).map(Duration::from_millis);
                let soon = pause.filter(|pause| *pause < MAINTENANCE_INTERVAL);
                self.retries.extend(soon.map(|pause| Instant::now() + pause));
            }
            Err(_) => {
                self.begin(&|_| std::future::ready(Err("the task handler panicked".into())), held)
            }
        }
    }

    /// Claims tasks for the free slots. Also returns whether to poll again immediately.
    async fn poll(
        &mut self,
        ready: &mut Option<Watcher>,
        is_due: bool,
        releases: bool,
    ) -> Result<(Vec<Claim>, bool), TaskError> {
        let Queue { kv, keys, .. } = self.queue;
        kv.cluster_clock().wait().await?;
        let now = self.queue.now();
        if ready.is_none() {
            let registration = PutRequest {
                key: keys.worker(self.lease),
                value: SHARES_WORKER.into(),
                lease: self.lease,
                ..Default::default()
            };
            kv.put(registration).await?;
            let range = keys.announcements();
            let spec = WatchSpec { range, no_delete: true, ..WatchSpec::default() };
            *ready = Some(kv.watch(spec).await?);
        }
        let partition_count = match std::mem::take(&mut self.may_have_partitions) || is_due {
            true => self.queue.layout_for_claims().await?.partitions,
            false => 0,
        };
        self.rotation.add_partitions(partition_count);
        let turn = if is_due {
            maintenance::is_due(kv, keys, self.lease, now).await?
        } else {
            Some(false)
        };
        let Some(has_turn) = turn else {
            self.is_registered = false;
            return Ok((Vec::new(), true));
        };
        if has_turn {
            self.maintain_partitions(partition_count);
            maintenance::run(self.queue, now).await?;
        } else if releases {
            let began = Instant::now();
            maintenance::release_waiting(kv, keys, now).await?;
            self.release_at = began + began.elapsed() * RELEASE_INTERVAL_FACTOR;
        }
        if self.has_unknown_claim || self.had_unknown_claim && is_due {
            let mine = claims_of(kv, keys, self.lease).await?;
            self.has_unknown_claim = false;
            let is_new = |held: &Claim| !self.known.values().any(|known| known == held);
            let begun: Vec<Claim> = mine.into_iter().filter(is_new).collect();
            if !begun.is_empty() {
                return Ok((begun, true));
            }
        }
        let free = self.slots.saturating_sub(self.tasks.len());
        // Wait for more free slots: claiming several tasks costs the same as claiming one.
        if free == 0 || free <= self.slots / 4 && !is_due {
            return Ok((Vec::new(), false));
        }
        if self.known.values().any(|held| held.runs_alone(now)) {
            return Ok((Vec::new(), false));
        }
        let suspects = suspects_for(self.known.values());
        let (claimed, polls_again) = match self.rotation.claim(free, suspects).await? {
            Some(claimed) => (claimed, false),
            None => self.claim_from_keys(free, now).await?,
        };
        let has_more = claimed.len() < free && self.rotation.has_turns();
        Ok((claimed, polls_again || has_more))
    }

    /// After a failure, the next worker whose turn it is tries again.
    fn maintain_partitions(&mut self, count: u32) {
        self.partition_maintenance.try_join_next();
        if count > 0 && self.partition_maintenance.is_empty() {
            let queue = self.queue.clone();
            let maintain = async move { drop(queue.maintain_partitions(count).await) };
            self.partition_maintenance.spawn(maintain);
        }
    }

    async fn claim_from_keys(
        &mut self,
        free: usize,
        now: u64,
    ) -> Result<(Vec<Claim>, bool), TaskError> {
        let outcome = claim(self.queue, self.lease, free, self.skip, now).await?;
        if !matches!(outcome, ClaimOutcome::Nothing) {
            self.rotation.add_keys();
        }
        match outcome {
            ClaimOutcome::Tasks(claimed) => {
                self.skip = 0;
                Ok((claimed, false))
            }
            ClaimOutcome::Nothing => {
                self.skip = 0;
                Ok((Vec::new(), false))
            }
            ClaimOutcome::Conflict => {
                self.skip = (self.skip + free) % MAX_SKIPPED;
                Ok((Vec::new(), true))
            }
            ClaimOutcome::Unknown => {
                (self.has_unknown_claim, self.had_unknown_claim) = (true, true);
                sleep(RETRY_DELAY).await;
                Ok((Vec::new(), true))
            }
        }
    }

    fn begin<F, R>(&mut self, handle: &F, held: Claim)
    where
        F: Fn(Task) -> R,
        R: Future<Output = Result<String, TaskFailure>> + Send + 'static,
    {
        let task = Task::from(held.task.clone());
        let execution = task.completion(self.queue.partitions.queue()).observe(handle(task));
        let (queue, task, lease) = (self.queue.clone(), held.clone(), self.lease);
        let execution = self.tasks.spawn(async move {
            let (outcome, is_finished) = tokio::select! {
                biased;
                observed = execution => observed,
                reason = interruption(&queue, &task) => (Err(reason.into()), false),
            };
            if is_finished && task.has_features() {
                // Its partition was part of the commit.
                return Some(true);
            }
            loop {
                match queue.record(&task, lease, &outcome).await {
                    // While the lease is alive, only this worker can record the outcome.
                    Err(TaskError::Client(error)) if is_retryable(&error) => {
                        sleep(RETRY_DELAY).await
                    }
                    recorded => return recorded.ok().map(|()| outcome.is_ok()),
                }
            }
        });
        self.known.insert(execution.id(), held);
    }
}

async fn with_empty_result(
    execution: impl Future<Output = Result<(), String>>,
) -> Result<String, String> {
    execution.await.map(|()| String::new())
}

/// Completes with the reason when an attempt must stop.
async fn interruption<K: Kv>(queue: &Queue<K>, held: &Claim) -> &'static str {
    let task = &held.task;
    let cancellation = async {
        loop {
            sleep(MAINTENANCE_INTERVAL).await;
            // The session decides how long an outage may last.
            let canceled =
                Box::pin(queue.canceled_among(vec![(task.id.clone(), task.due_ms)])).await;
            if canceled.is_ok_and(|attempts| !attempts.is_empty()) {
                return "it was canceled";
            }
        }
    };
    let Some(deadline_ms) = task.deadline_ms() else { return cancellation.await };
    let left = Duration::from_millis(deadline_ms.saturating_sub(queue.now()));
    timeout(left, cancellation).await.unwrap_or(TIMED_OUT)
}

/// False for permanent errors such as a missing permission. An expired lease only ends the session.
pub(crate) fn is_retryable(error: &ClientError) -> bool {
    error.advice() != Advice::Fix || error.is_lease_not_found()
}

/// After a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(200);
pub(crate) const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// Limits scans of dependent tasks to a tenth of a worker's time.
const RELEASE_INTERVAL_FACTOR: u32 = 10;
pub(crate) const MAX_SKIPPED: usize = 128;
