//! The thread that serves the status pages from its own view of the records. It exits when idle.
//!
//! It watches the records like any client. Plans and reports are large, so the view omits them; a finished
//! job's report is read on demand.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use synod_base::Revision;
use synod_client::{ClientError, Consistency, Kv, WatchSpec, Watcher};
use synod_jobs::cluster::capacity::total_slots;
use synod_jobs::cluster::names::{JobKey, Key, PREFIX};
use synod_jobs::cluster::records::encode;
use synod_jobs::cluster::status::{JobDetail, JobRow, WorkerRow, workers};
use synod_jobs::cluster::{JobId, View};
use synod_jobs::{Estimate, Forecast};
use synod_net::html::Html;
use synod_state::kv::{Event, KeyRange};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{Question, Wanted, html};
use crate::access::Viewer;
use crate::query::read_jobs_as;
use crate::redaction::{redact_detail, redact_row};

/// Jobs that a list shows, the newest ones.
const MAX_JOBS: usize = 200;
/// Without a question for so long, the thread ends, and its view with it.
const IDLE: Duration = Duration::from_secs(60);
/// Running jobs are looked at this often, so that their rates are known when somebody asks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The window for computing rates. Workers report progress every few seconds.
const RATE_WINDOW: Duration = Duration::from_secs(20);
/// Between attempts to follow the records.
const FOLLOW_PAUSE: Duration = Duration::from_millis(500);
/// How long the store may take to give a report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts a view on its own thread, which exits when it is idle or the channel is closed.
pub(super) fn start<K: Kv>(
    kv: K,
    node: String,
    menu: Html,
    questions: mpsc::Receiver<Question>,
) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let now = Instant::now();
    let status_view =
        StatusView { kv, node, menu, begun: now, asked: now, estimates: BTreeMap::new() };
    let thread = std::thread::Builder::new().name("synod-jobs-page".into());
    thread.spawn(move || runtime.block_on(status_view.run(questions))).map(drop)
}

struct StatusView<K> {
    kv: K,
    node: String,
    menu: Html,
    begun: Instant,
    /// The time of the last request.
    asked: Instant,
    /// What is known of the speed of the running jobs.
    estimates: BTreeMap<JobId, (Forecast, Estimate)>,
}

/// The data behind the job list page.
#[derive(Debug, Serialize)]
pub(super) struct List<'a> {
    /// Name of the node that answers.
    pub node: &'a str,
    /// Its clock, milliseconds since 1970.
    pub now_ms: u64,
    /// The newest jobs, newest first.
    pub jobs: Vec<JobRow>,
    /// Jobs that are not among them.
    pub jobs_left_out: usize,
    /// Workers that are registered, which they are while there is work.
    pub workers: Vec<WorkerRow>,
    /// Tasks that these may run at a time, all together.
    pub slots: u32,
}

/// The data behind a job's detail page.
#[derive(Debug, Serialize)]
pub(super) struct One<'a> {
    /// Name of the node that answers.
    pub node: &'a str,
    /// Its clock, milliseconds since 1970.
    pub now_ms: u64,
    pub job: JobDetail,
}

impl<K: Kv> StatusView<K> {
    async fn run(mut self, mut questions: mpsc::Receiver<Question>) {
        while self.asked.elapsed() < IDLE {
            match self.follow().await {
                Ok((view, watcher)) => match self.serve(view, watcher, &mut questions).await {
                    Some(error) => tracing::debug!("jobs: the status page's watch ended: {error}"),
                    None => return,
                },
                Err(error) => {
                    tracing::debug!("jobs: the status page cannot read the job records: {error}");
                    // Fail pending requests immediately.
                    while questions.try_recv().is_ok() {
                        self.asked = Instant::now();
                    }
                    if questions.is_closed() {
                        return;
                    }
                    tokio::time::sleep(FOLLOW_PAUSE).await;
                }
            }
        }
    }

    async fn follow(&self) -> Result<(View, Watcher), ClientError> {
        let view = read_jobs_as(&self.kv, Consistency::Serializable).await?;
        let start_revision = Revision(view.revision().0 + 1);
        let range = KeyRange::prefix(PREFIX);
        let spec = WatchSpec { range, start_revision, ..WatchSpec::default() };
        Ok((view, self.kv.watch(spec).await?))
    }

    /// Answers until the watch ends with an error, or nobody asks any more.
    async fn serve(
        &mut self,
        mut view: View,
        mut watcher: Watcher,
        questions: &mut mpsc::Receiver<Question>,
    ) -> Option<ClientError> {
        let mut look = tokio::time::interval(POLL_INTERVAL);
        look.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut idle_at = self.asked + IDLE;
        loop {
            tokio::select! {
                batch = watcher.next() => match batch {
                    Ok(batch) => {
                        let events = batch.events.iter().map(|event| &event.event);
                        events.filter(|event| is_shown(event)).for_each(|event| view.apply(event));
                    }
                    Err(error) => return Some(error),
                },
                question = questions.recv() => {
                    self.asked = Instant::now();
                    idle_at = self.asked + IDLE;
                    self.answer(&mut view, question?).await;
                }
                _ = look.tick() => self.look(&view),
                () = tokio::time::sleep_until(idle_at) => {
                    // New requests start a new view; this one still answers those already queued.
                    questions.close();
                    idle_at = Instant::now() + IDLE;
                }
            }
        }
    }

    fn look(&mut self, view: &View) {
        let now = self.begun.elapsed();
        let mut estimates = std::mem::take(&mut self.estimates);
        for (id, job, _) in view.active() {
            let known = estimates.remove(id).map(|(forecast, _)| forecast);
            let mut forecast = known.unwrap_or_else(|| Forecast::over(RATE_WINDOW));
            let estimate = forecast.observe(now, &job.snapshot());
            self.estimates.insert(id.clone(), (forecast, estimate));
        }
    }

    async fn answer(&self, view: &mut View, question: Question) {
        let Question { wanted, viewer, answer } = question;
        if answer.is_closed() {
            // The request has timed out.
            return;
        }
        let jobs = match &wanted {
            Wanted::ListPage | Wanted::ListJson => view.jobs.keys().cloned().collect(),
            Wanted::JobPage(id) | Wanted::JobJson(id) => vec![id.clone()],
        };
        let readable = match tokio::time::timeout(REPORT_TIMEOUT, viewer.readable(jobs)).await {
            Ok(Ok(readable)) => readable,
            // Without an answer, the client is told to try again.
            failed => return tracing::debug!("jobs: cannot check a viewer's rights: {failed:?}"),
        };
        let body = match &wanted {
            Wanted::JobPage(_) | Wanted::JobJson(_) if readable.is_empty() => None,
            Wanted::ListPage => {
                Some(html::list(&self.list(view, &readable, &viewer).await, &self.menu))
            }
            Wanted::ListJson => Some(json(&self.list(view, &readable, &viewer).await)),
            Wanted::JobPage(id) => {
                self.one(view, id, &viewer).await.map(|one| html::job(&one, &self.menu))
            }
            Wanted::JobJson(id) => self.one(view, id, &viewer).await.map(|one| json(&one)),
        };
        // The client may have disconnected.
        drop(answer.send(body));
    }

    async fn list(&self, view: &View, readable: &BTreeSet<JobId>, viewer: &Viewer) -> List<'_> {
        let newest = readable.iter().rev().take(MAX_JOBS);
        let mut jobs: Vec<JobRow> =
            newest.filter_map(|id| JobRow::of(id, &view.jobs[id], self.estimate(id))).collect();
        let failed =
            jobs.iter().filter(|job| job.message.is_some()).map(|job| job.id.clone()).collect();
        let permitted = permitted(viewer, failed).await;
        jobs.iter_mut().filter(|job| !permitted.contains(&job.id)).for_each(redact_row);
        List {
            node: &self.node,
            now_ms: self.kv.cluster_clock().now_ms(),
            jobs,
            jobs_left_out: readable.len().saturating_sub(MAX_JOBS),
            workers: workers(view),
            slots: total_slots(view.workers.values().map(|worker| &worker.record)),
        }
    }

    async fn one(&self, view: &mut View, id: &JobId, viewer: &Viewer) -> Option<One<'_>> {
        let job = view.jobs.get(id)?.job.as_ref()?;
        if job.record.state.is_final() {
            let get = self.kv.get(id.key(JobKey::Report));
            let read = tokio::time::timeout(REPORT_TIMEOUT, get).await;
            let report = read.ok().and_then(Result::ok).and_then(|(_, found)| found);
            view.jobs.get_mut(id)?.stored_report = report.map(|found| found.value);
        }
        let detail = JobDetail::of(id, view, self.estimate(id));
        view.jobs.get_mut(id)?.stored_report = None;
        let mut job = detail?;
        if !permitted(viewer, vec![id.clone()]).await.contains(id) {
            redact_detail(&mut job);
        }
        Some(One { node: &self.node, now_ms: self.kv.cluster_clock().now_ms(), job })
    }

    fn estimate(&self, id: &JobId) -> Option<Estimate> {
        self.estimates.get(id).map(|(_, estimate)| *estimate)
    }
}

/// The jobs whose messages may be shown; none if that cannot be found out.
async fn permitted(viewer: &Viewer, jobs: Vec<JobId>) -> BTreeSet<JobId> {
    let permitted = tokio::time::timeout(REPORT_TIMEOUT, viewer.permitted(jobs)).await;
    permitted.ok().and_then(Result::ok).unwrap_or_default()
}

/// Whether the event belongs in the view.
fn is_shown(event: &Event) -> bool {
    !matches!(
        Key::parse(&event.kv.key),
        Some(Key::Job(_, JobKey::Plan(_) | JobKey::Report | JobKey::Unreadable(_)))
    )
}

fn json<T: Serialize>(shown: &T) -> Bytes {
    encode(shown).expect("what is shown is text and numbers").into()
}
