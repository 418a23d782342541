//! The metrics of task queues. The leader of the coordination group samples them in the background, so each
//! queue has one series in the cluster, and a scrape reads no queue.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use synod_base::lock;
use synod_client::background::LoopStatus;
use synod_client::single_node::while_leader;
use synod_client::{Consistency, Embedded};
use synod_protocol::{Context, Service};
use synod_tables::Router;
use synod_tasks::{Queue, QueueNames, TaskCounts, TaskError};
use tokio::time::{Instant, sleep};

/// By queue.
#[derive(Clone, Debug, Default)]
struct QueueMetrics(Arc<Mutex<BTreeMap<String, Sample>>>);

#[derive(Clone, Copy, Debug)]
struct Sample {
    counts: TaskCounts,
    age_seconds: u64,
}

pub(super) fn add_to(service: Service, context: &Context) -> Service {
    let (metrics, router) = (QueueMetrics::default(), context.tables.clone());
    context.metrics.with(|all| all.register_collector(Box::new(metrics.clone())));
    service.with_internal_loop(context, LOOP_NAME, async move {
        loop {
            while_leader(router.store().node(), Box::pin(metrics.keep_sampling(&router))).await;
            lock(&metrics.0).clear();
        }
    })
}

impl QueueMetrics {
    async fn keep_sampling(&self, router: &Router) {
        let status = LoopStatus::new(LOOP_NAME);
        loop {
            let began = Instant::now();
            let _attempt = status.long_attempt();
            status.record(Box::pin(self.sample_all(router)).await);
            sleep((began.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
    }

    /// A queue that cannot be read keeps its last sample, so that its alerts do not end.
    async fn sample_all(&self, router: &Router) -> Result<(), String> {
        let mut names = QueueNames::new(Consistency::Serializable);
        let (mut samples, mut result) = (BTreeMap::new(), Ok(()));
        while let Some(name) =
            names.next(router.store()).await.map_err(|error| error.to_string())?
        {
            let Ok(queue) = Queue::new(router.store(), &name) else { continue };
            if samples.len() == MAX_QUEUES {
                result = Err(format!("only the first {MAX_QUEUES} queues have metrics"));
                break;
            }
            let sample = match Box::pin(sample_of(queue.with_router(router))).await {
                Ok(sample) => Some(sample),
                Err(error) => {
                    result = Err(format!("cannot read queue {name}: {error}"));
                    lock(&self.0).get(&name).copied()
                }
            };
            if let Some(sample) = sample {
                samples.insert(name, sample);
            }
        }
        *lock(&self.0) = samples;
        result
    }
}

async fn sample_of(queue: Queue<Embedded>) -> Result<Sample, TaskError> {
    let counts = queue.counts().await?;
    let age_seconds = if counts.ready > 0 { queue.oldest_ready_age().await?.as_secs() } else { 0 };
    Ok(Sample { counts, age_seconds })
}

impl Collector for QueueMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let samples = lock(&self.0).clone();
        // Alert rules add up the series of a metric, and warn about a metric that has none.
        for (name, max) in [
            ("age_seconds", samples.values().map(|own| own.age_seconds).max()),
            ("dead", samples.values().map(|own| own.counts.dead).max()),
        ] {
            let help = format!("The maximum of synod_tasks_{name} over all queues.");
            let name = format!("synod_tasks_max_{name}");
            let mut metric = encoder.encode_descriptor(&name, &help, None, Gauge)?;
            metric.encode_gauge(&(max.unwrap_or(0) as i64))?;
        }
        if samples.is_empty() {
            return Ok(());
        }
        let mut encode = |name: &str, help: &str, value: fn(&Sample) -> u64| -> fmt::Result {
            let name = format!("synod_tasks_{name}");
            let mut family = encoder.encode_descriptor(&name, help, None, Gauge)?;
            for (queue, sample) in &samples {
                // No valid name needs escaping.
                let labels = [("queue", queue.as_str())];
                family.encode_family(&labels)?.encode_gauge(&(value(sample) as i64))?;
            }
            Ok(())
        };
        encode("ready", "Tasks that are due and wait for a worker.", |own| own.counts.ready)?;
        encode("later", "Tasks that are not due yet.", |own| own.counts.later)?;
        encode("waiting", "Tasks that wait for other tasks.", |own| own.counts.waiting)?;
        encode("running", "Tasks that a worker runs.", |own| own.counts.running)?;
        encode("dead", "Tasks whose last attempt has failed.", |own| own.counts.dead)?;
        encode("workers", "Workers with a live lease.", |own| own.counts.workers)?;
        encode("age_seconds", "Time since the oldest ready task was due.", |own| own.age_seconds)
    }
}

const LOOP_NAME: &str = "queue-metrics";
const MAX_QUEUES: usize = 10_000;
/// Many or long queues are sampled less often.
const PAUSE_FACTOR: u32 = 50;
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(60);
