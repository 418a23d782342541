//! Job metrics for `/metrics`, from this node's view of the records. Job names are not used as labels, so the
//! number of series is fixed.

use std::collections::BTreeSet;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use synod_jobs::cluster::capacity::total_slots;
use synod_jobs::cluster::{JobId, JobState, TaskKind, View};
use synod_net::metrics::AddMetric;

/// The metrics of jobs. Cheap to clone; all clones count in one place.
#[derive(Clone, Debug)]
pub struct JobMetrics {
    /// Indexed like [`STATES`].
    jobs: [Gauge; STATES.len()],
    /// Indexed like [`RESULTS`].
    ended: [Counter; RESULTS.len()],
    maps: [Gauge; TASK_STATES.len()],
    reduces: [Gauge; TASK_STATES.len()],
    /// Indexed like [`BYTES`].
    bytes: [Gauge; BYTES.len()],
    workers: Gauge,
    slots: Gauge,
    /// Jobs that were active at the last update.
    active: BTreeSet<JobId>,
}

type Labels<const N: usize> = [(&'static str, &'static str); N];

/// States of the tasks of all jobs that have not ended.
const TASK_STATES: [&str; 4] = ["waiting", "running", "done", "given_up"];
/// States of jobs, as far as they are told apart here.
const STATES: [&str; 5] = ["waiting", "running", "done", "failed", "cancelled"];
/// How a job may end.
const RESULTS: [&str; 3] = ["done", "failed", "cancelled"];
/// Bytes of jobs that have not ended.
const BYTES: [&str; 4] = ["input", "read", "spilled", "written"];

impl JobMetrics {
    /// Registers the metrics, all at zero.
    pub fn register(registry: &mut Registry) -> Self {
        let jobs: Family<Labels<1>, Gauge> =
            registry.add("synod_jobs", "Number of recorded jobs, by state");
        let ended: Family<Labels<1>, Counter> =
            registry.add("synod_jobs_ended", "Jobs that this node has seen finish, by result");
        let tasks: Family<Labels<2>, Gauge> =
            registry.add("synod_job_tasks", "Tasks of active jobs, by kind and state");
        let bytes: Family<Labels<1>, Gauge> = registry.add(
            "synod_job_bytes",
            "Input size and bytes read, spilled and written by active jobs",
        );
        let tasks_of = |kind| {
            let gauge = |state| tasks.get_or_create(&[("kind", kind), ("state", state)]).clone();
            TASK_STATES.map(gauge)
        };
        JobMetrics {
            jobs: STATES.map(|state| jobs.get_or_create(&[("state", state)]).clone()),
            ended: RESULTS.map(|result| ended.get_or_create(&[("result", result)]).clone()),
            maps: tasks_of("map"),
            reduces: tasks_of("reduce"),
            bytes: BYTES.map(|what| bytes.get_or_create(&[("what", what)]).clone()),
            workers: registry.add("synod_job_workers", "Number of registered workers"),
            slots: registry.add(
                "synod_job_slots",
                "Number of tasks that the registered workers can run concurrently",
            ),
            active: BTreeSet::new(),
        }
    }

    /// Updates the metrics from the current records.
    pub(super) fn update(&mut self, view: &View) {
        let mut active = BTreeSet::new();
        let mut states = [0_u64; STATES.len()];
        let mut maps = [0_u64; 4];
        let mut reduces = [0_u64; 4];
        let mut bytes = [0_u64; BYTES.len()];
        for (id, job) in &view.jobs {
            let Some(state) = job.job.as_ref().map(|job| state_of(&job.record.state)) else {
                continue;
            };
            states[position(&STATES, state)] += 1;
            if RESULTS.contains(&state) {
                if self.active.contains(id) {
                    self.ended[position(&RESULTS, state)].inc();
                }
                continue;
            }
            active.insert(id.clone());
            let now = job.snapshot();
            let running =
                |kind| job.attempts().filter(|(task, ..)| task.kind == kind).count() as u64;
            let over = (now.maps_done, now.maps_given_up);
            add(&mut maps, now.maps_total, over, running(TaskKind::Map));
            let over = (now.reduces_done, now.reduces_given_up);
            add(&mut reduces, now.reduces_total, over, running(TaskKind::Reduce));
            let of_job = [now.bytes_total, now.bytes_read, now.bytes_spilled, now.bytes_written];
            bytes.iter_mut().zip(of_job).for_each(|(sum, own)| *sum = sum.saturating_add(own));
        }
        self.active = active;
        set(&self.jobs, &states);
        set(&self.maps, &maps);
        set(&self.reduces, &reduces);
        set(&self.bytes, &bytes);
        self.workers.set(number(view.workers.len() as u64));
        let slots = total_slots(view.workers.values().map(|worker| &worker.record));
        self.slots.set(number(slots.into()));
    }
}

fn set(gauges: &[Gauge], values: &[u64]) {
    for (gauge, value) in gauges.iter().zip(values) {
        gauge.set(number(*value));
    }
}

/// Adds a job's task counts. Running tasks are capped at the unfinished ones, because a task may have several
/// concurrent attempts.
fn add(tasks: &mut [u64; 4], total: u64, (done, given_up): (u64, u64), attempts: u64) {
    let left = total.saturating_sub(done + given_up);
    let running = attempts.min(left);
    tasks[0] += left - running;
    tasks[1] += running;
    tasks[2] += done;
    tasks[3] += given_up;
}

fn state_of(state: &JobState) -> &'static str {
    match state {
        JobState::Submitted | JobState::Waiting => "waiting",
        JobState::Preparing | JobState::Running | JobState::Committing | JobState::Ending(_) => {
            "running"
        }
        JobState::Done(_) => "done",
        JobState::Failed(_) => "failed",
        JobState::Cancelled => "cancelled",
    }
}

fn position(names: &[&str], name: &str) -> usize {
    names.iter().position(|known| *known == name).expect("it is one of them")
}

fn number(n: u64) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_jobs::JobSpec;
    use synod_jobs::cluster::names::JobKey;
    use synod_jobs::cluster::records::{Totals, encode};
    use synod_jobs::cluster::{JobRecord, TaskId, TaskRecord};
    use synod_state::kv::{Event, EventKind, KeyValue};

    fn put(view: &mut View, key: String, value: Vec<u8>) {
        let kv = KeyValue { key: key.into(), value: value.into(), ..KeyValue::default() };
        view.apply(&Event { kind: EventKind::Put, kv });
    }

    fn record(state: JobState) -> Vec<u8> {
        let record = JobRecord {
            spec: JobSpec::new("wordcount", ["/in"], "/out"),
            state,
            epoch: 1,
            build: String::new(),
            totals: Totals { maps: 2, reduces: 1, input_bytes: 500, plan_pieces: 1 },
            runs_commands: false,
            attempts: 4,
            reduce_attempts: None,
            name: String::new(),
            submitted_ms: 0,
            started_ms: 0,
            ended_ms: 0,
        };
        encode(&record).unwrap()
    }

    fn rendered(registry: &Registry) -> String {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, registry).unwrap();
        text
    }

    #[test]
    fn a_job_is_counted_by_its_state_and_its_end_once() {
        let mut registry = Registry::default();
        let mut metrics = JobMetrics::register(&mut registry);
        let series = rendered(&registry).lines().count();
        let mut view = View::default();
        let id: JobId = "01".parse().unwrap();
        // It had ended before this node looked.
        let earlier: JobId = "00".parse().unwrap();
        put(&mut view, earlier.key(JobKey::Record), record(JobState::Cancelled));
        put(&mut view, id.key(JobKey::Record), record(JobState::Running));
        for number in 0..2 {
            let task = encode(&TaskRecord::default()).unwrap();
            put(&mut view, id.key(JobKey::Task(TaskId::map(number))), task);
        }
        metrics.update(&view);
        let text = rendered(&registry);
        for line in [
            "synod_jobs{state=\"running\"} 1",
            "synod_jobs{state=\"cancelled\"} 1",
            "synod_job_tasks{kind=\"map\",state=\"waiting\"} 2",
            "synod_job_tasks{kind=\"reduce\",state=\"waiting\"} 1",
            "synod_job_bytes{what=\"input\"} 500",
            "synod_jobs_ended_total{result=\"cancelled\"} 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
        put(&mut view, id.key(JobKey::Record), record(JobState::Failed("why".into())));
        metrics.update(&view);
        metrics.update(&view);
        let text = rendered(&registry);
        for line in [
            "synod_jobs{state=\"running\"} 0",
            "synod_jobs{state=\"failed\"} 1",
            "synod_jobs_ended_total{result=\"failed\"} 1",
            "synod_job_tasks{kind=\"map\",state=\"waiting\"} 0",
            "synod_job_bytes{what=\"input\"} 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
        assert_eq!(text.lines().count(), series, "no job makes a new series");
    }
}
