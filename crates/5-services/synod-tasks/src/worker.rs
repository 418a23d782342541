//! A worker: claims tasks, does some at a time, and ends them. It lives as long as its lease; when that is
//! lost, what it does is dropped at once, because others may begin it anew. A store that has no answer for a
//! while ends nothing.

use std::collections::{BTreeSet, HashMap};
use std::pin::{Pin, pin};
use std::time::Duration;

use synod_base::LeaseId;
use synod_client::{Advice, ClientError, Kv, Session, WatchSpec, Watcher};
use synod_request::kv::PutRequest;
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

use crate::claim::{Claimed, Held, claim, of_worker};
use crate::ending;
use crate::keys::Place;
use crate::queue::{Queue, TaskError};
use crate::task::Task;
use crate::upkeep;

/// How a worker works.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WorkerOptions {
    /// So many tasks at a time.
    pub slots: usize,
    /// What it has begun is begun anew so long after its death.
    pub lease_seconds: i64,
}

impl Default for WorkerOptions {
    fn default() -> Self {
        WorkerOptions { slots: 1, lease_seconds: 10 }
    }
}

impl<K: Kv> Queue<K> {
    /// Does tasks until `stop`, and then those that it has begun. An error of `handle` is a failed attempt;
    /// so is a panic. The future of a task is dropped when the worker's lease is lost.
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
        let mut stop = pin!(stop);
        let mut is_stopped = false;
        while !is_stopped {
            let session = match Session::open(&self.kv, options.lease_seconds).await {
                Ok(session) => session,
                Err(error) if !passes(&error) => return Err(error.into()),
                Err(_) => {
                    tokio::select! {
                        () = sleep(PAUSE) => continue,
                        () = &mut stop => return Ok(()),
                    }
                }
            };
            let shift = Shift {
                queue: self,
                me: session.lease(),
                slots: options.slots.max(1),
                tasks: JoinSet::new(),
                known: HashMap::new(),
                is_unsure: false,
                was_unsure: false,
                skip: 0,
                retries: BTreeSet::new(),
                may_release: false,
                release_at: Instant::now(),
            };
            tokio::select! {
                biased;
                () = session.lost() => {}
                worked = shift.work(&handle, stop.as_mut(), &mut is_stopped) => {
                    worked?;
                    // It ends by itself otherwise.
                    drop(session.close().await);
                }
            }
        }
        Ok(())
    }
}

/// What a worker does under one lease. Its tasks are dropped with it.
struct Shift<'a, K: Kv> {
    queue: &'a Queue<K>,
    me: LeaseId,
    slots: usize,
    /// Each says whether it has succeeded; `None` if the store refuses to hear of it.
    tasks: JoinSet<Option<bool>>,
    known: HashMap<Id, Held>,
    /// The answer to a claim was lost.
    is_unsure: bool,
    /// Such a claim may take effect at any later time, and nobody else gives back what a live worker has.
    was_unsure: bool,
    /// Tasks that are left to others who claim at the same time.
    skip: usize,
    /// When tasks that have failed here are due again, if that is soon.
    retries: BTreeSet<Instant>,
    /// A task has succeeded here that others may wait for.
    may_release: bool,
    /// Those are looked at no earlier: there may be very many.
    release_at: Instant,
}

impl<K: Kv> Shift<'_, K> {
    /// Works until it is told to stop and nothing is left to end.
    async fn work<F, R>(
        mut self,
        handle: &F,
        mut stop: Pin<&mut impl Future<Output = ()>>,
        is_stopped: &mut bool,
    ) -> Result<(), TaskError>
    where
        F: Fn(Task) -> R,
        R: Future<Output = Result<(), String>> + Send + 'static,
    {
        let mut ready: Option<Watcher> = None;
        let mut next_look = Instant::now();
        while !*is_stopped || !self.tasks.is_empty() {
            let is_due = Instant::now() >= next_look;
            let mut looks_again = false;
            self.retries.retain(|at| *at > Instant::now());
            let releases = self.may_release && Instant::now() >= self.release_at;
            self.may_release &= !releases;
            if !*is_stopped {
                match self.look(&mut ready, is_due, releases).await {
                    Ok((begun, again)) => {
                        looks_again = again;
                        begun.into_iter().for_each(|held| self.begin(handle, held));
                    }
                    // The lease says how long to wait for a store that has no answer.
                    Err(TaskError::Client(error)) if passes(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            if is_due {
                next_look = Instant::now() + UPKEEP;
            }
            if looks_again {
                continue;
            }
            let release = self.may_release.then_some(self.release_at);
            let times = self.retries.first().copied().into_iter().chain(release);
            let wake_at = times.fold(next_look, Instant::min);
            let has_room = self.tasks.len() < self.slots;
            let woken = async {
                match &mut ready {
                    Some(watcher) if has_room => watcher.next().await.map(drop),
                    _ => std::future::pending().await,
                }
            };
            let woken: Result<(), ClientError> = tokio::select! {
                biased;
                Some(ended) = self.tasks.join_next_with_id() => {
                    self.on_ended(ended);
                    Ok(())
                }
                () = &mut stop, if !*is_stopped => {
                    *is_stopped = true;
                    Ok(())
                }
                woken = woken => woken,
                () = sleep_until(wake_at) => Ok(()),
            };
            if woken.is_err() {
                ready = None;
                sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    /// What follows from a task's end is not left to the next upkeep: a chain would take a second a link.
    fn on_ended(&mut self, ended: Result<(Id, Option<bool>), JoinError>) {
        let id = ended.as_ref().map_or_else(|error| error.id(), |(id, _)| *id);
        let Some(held) = self.known.remove(&id) else { return };
        match ended {
            // It is still claimed, and must not be taken for a claim that came late.
            Ok((_, None)) => drop(self.known.insert(id, held)),
            Ok((_, Some(true))) => self.may_release |= held.task.is_named,
            Ok((_, Some(false))) => {
                let pause = held.task.next_try(0).map(Duration::from_millis);
                let soon = pause.filter(|pause| *pause < UPKEEP);
                self.retries.extend(soon.map(|pause| Instant::now() + pause));
            }
            Err(_) => self
                .begin(&|_| std::future::ready(Err("the task handler panicked".to_owned())), held),
        }
    }

    /// Claims tasks if there is room; whether there may be more at once.
    async fn look(
        &mut self,
        ready: &mut Option<Watcher>,
        is_due: bool,
        releases: bool,
    ) -> Result<(Vec<Held>, bool), TaskError> {
        let Queue { kv, keys, .. } = self.queue;
        let now = self.queue.now();
        if ready.is_none() {
            let sign =
                PutRequest { key: keys.worker(self.me), lease: self.me, ..Default::default() };
            kv.put(sign).await?;
            let range = keys.range(Place::Ready);
            let spec = WatchSpec { range, no_delete: true, ..WatchSpec::default() };
            *ready = Some(kv.watch(spec).await?);
        }
        if is_due && upkeep::is_due(kv, keys, self.me, now).await? {
            upkeep::keep(kv, keys, now).await?;
        } else if releases {
            let began = Instant::now();
            upkeep::release_waiting(kv, keys, now).await?;
            self.release_at = began + began.elapsed() * RELEASE_SHARE;
        }
        if self.is_unsure || self.was_unsure && is_due {
            let mine = of_worker(kv, keys, self.me).await?;
            self.is_unsure = false;
            let is_new = |held: &Held| !self.known.values().any(|known| known == held);
            let begun: Vec<Held> = mine.into_iter().filter(is_new).collect();
            if !begun.is_empty() {
                return Ok((begun, true));
            }
        }
        let free = self.slots.saturating_sub(self.tasks.len());
        // One claim for several takes as long as one for one.
        if free == 0 || free <= self.slots / 4 && !is_due {
            return Ok((Vec::new(), false));
        }
        match claim(kv, keys, self.me, free, self.skip, now).await? {
            Claimed::Tasks(claimed) => {
                self.skip = 0;
                Ok((claimed, false))
            }
            Claimed::Nothing => {
                self.skip = 0;
                Ok((Vec::new(), false))
            }
            Claimed::Again => {
                self.skip = (self.skip + free) % MOST_SKIPPED;
                Ok((Vec::new(), true))
            }
            Claimed::Perhaps => {
                (self.is_unsure, self.was_unsure) = (true, true);
                sleep(PAUSE).await;
                Ok((Vec::new(), true))
            }
        }
    }

    fn begin<F, R>(&mut self, handle: &F, held: Held)
    where
        F: Fn(Task) -> R,
        R: Future<Output = Result<(), String>> + Send + 'static,
    {
        let doing = handle(held.task.clone());
        let (queue, task) = (self.queue.clone(), held.clone());
        let doing = self.tasks.spawn(async move {
            let outcome = doing.await;
            loop {
                let (kv, keys) = (&queue.kv, &queue.keys);
                let told = match &outcome {
                    Ok(()) => ending::succeed(kv, keys, &task).await,
                    Err(reason) => ending::fail(kv, keys, &task, reason, queue.now()).await,
                };
                match told {
                    // As long as the lease lives nobody else will say it.
                    Err(TaskError::Client(error)) if passes(&error) => sleep(PAUSE).await,
                    told => return told.ok().map(|()| outcome.is_ok()),
                }
            }
        });
        self.known.insert(doing.id(), held);
    }
}

/// Whether it is worth to go on: not if the worker may not do this, say. A lease that has ended ends the
/// shift.
fn passes(error: &ClientError) -> bool {
    error.advice() != Advice::Fix || error.is_lease_not_found()
}

/// Behind an error of the store.
const PAUSE: Duration = Duration::from_millis(200);
const UPKEEP: Duration = Duration::from_secs(1);
/// Of a worker's time one part in so many may go to tasks that wait for others.
const RELEASE_SHARE: u32 = 10;
const MOST_SKIPPED: usize = 128;
