//! Runs a job locally or on a cluster, shows its progress, and handles Ctrl-C.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use synod::client::Remote;
use synod::jobs::{
    JobError, JobSpec, JobSummary, LocalOptions, Progress, Stores, TaskLog, run_built_in_with,
};
use tokio::sync::oneshot;

use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::progress::View;
use super::signals::{INTERRUPTED, StopSignals};
use super::threads;
use crate::allocator;

/// How often the progress is looked at.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long one node of a cluster may take to answer.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// The rate is that of the last seconds.
pub const RATE_WINDOW: Duration = Duration::from_secs(5);

/// A cluster tells every five seconds how far a task is.
pub const CLUSTER_RATE_WINDOW: Duration = Duration::from_secs(20);

/// Shows how far a job is.
pub trait Watcher {
    /// It is like this now.
    fn look(&mut self, progress: &Progress);
    /// It has ended, or is not waited for any longer.
    fn end(&mut self, progress: &Progress);
}

impl Watcher for View {
    fn look(&mut self, progress: &Progress) {
        self.show(&progress.snapshot());
    }

    fn end(&mut self, _: &Progress) {
        View::end(self);
    }
}

/// What becomes of a job at Ctrl-C.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnInterrupt {
    /// It is cancelled; at the second one it is not waited for any longer.
    Cancel,
    /// It is cancelled and waited for, however often that is asked: programs pass on signals that the
    /// terminal has sent to the job already.
    CancelAndWait,
    /// It goes on and is not waited for any longer.
    Detach,
}

/// Waits for a job, and shows how far it is.
pub async fn while_showing<T>(
    progress: &Progress,
    mut watcher: impl Watcher,
    on_interrupt: OnInterrupt,
    job: impl Future<Output = T>,
) -> Result<T, Failure> {
    let mut stop = StopSignals::listen()?;
    // Not at once: a job that is refused says nothing but why.
    let first_look = tokio::time::Instant::now() + POLL_INTERVAL;
    let mut look = tokio::time::interval_at(first_look, POLL_INTERVAL);
    tokio::pin!(job);
    let result = loop {
        tokio::select! {
            result = &mut job => break Ok(result),
            _ = look.tick() => watcher.look(progress),
            () = stop.next() => {
                let is_cancelled = progress.check_cancelled().is_err();
                if on_interrupt == OnInterrupt::Detach
                    || on_interrupt == OnInterrupt::Cancel && is_cancelled
                {
                    break Err(Failure::Code(INTERRUPTED));
                }
                progress.cancel();
            }
        }
    };
    watcher.end(progress);
    result
}

/// What a job is given that runs in this process.
pub struct LocalContext<L> {
    /// What it may read and write.
    pub stores: Stores,
    /// The map tasks to run, if not all.
    pub only_maps: Option<BTreeSet<u32>>,
    /// Where the lines go that its tasks say.
    pub log: L,
}

/// Runs a job on threads of its own while this one shows its progress.
pub fn run_locally(
    spec: JobSpec,
    here: LocalContext<impl TaskLog + 'static>,
    progress: &Arc<Progress>,
    watcher: impl Watcher,
    on_interrupt: OnInterrupt,
) -> Result<Result<JobSummary, JobError>, Failure> {
    allocator::avoid_huge_pages_if_tight(spec.memory_bytes);
    let (done, finished) = oneshot::channel();
    let work = {
        let progress = Arc::clone(progress);
        move || {
            let LocalContext { stores, only_maps, log } = &here;
            let options = LocalOptions { stores, log, only_maps: only_maps.as_ref() };
            let result = run_built_in_with(&spec, &progress, &options);
            // The other side waits until the thread has ended.
            let _ = done.send(());
            result
        }
    };
    // Started only when signals are handled: an earlier Ctrl-C would leave its programs running.
    let job = async {
        let worker = threads::start(work)?;
        // The sender is dropped without a word only by a panic, which the thread tells.
        finished.await.ok();
        Ok::<_, Failure>(worker)
    };
    let worker = block_on(while_showing(progress, watcher, on_interrupt, job))??;
    worker.join().map_err(|_| Failure::Failed("the job panicked; please report this".into()))
}

/// Does something with a job on a cluster, and shows the job's progress meanwhile.
pub fn on_cluster<T>(
    cluster: &Cluster,
    progress: &Progress,
    watcher: impl Watcher,
    on_interrupt: OnInterrupt,
    job: impl AsyncFnOnce(&Remote) -> T,
) -> Result<T, Failure> {
    block_on(async {
        let kv = cluster.connect()?;
        while_showing(progress, watcher, on_interrupt, job(&kv)).await
    })
}
