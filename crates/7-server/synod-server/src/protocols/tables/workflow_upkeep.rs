//! On the leader of the coordination group: repairs and expires the runs of workflows, and reports those that
//! need an operator as metrics.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use synod_alerts::{AlertError, Alerts};
use synod_base::lock;
use synod_client::background::LoopStatus;
use synod_client::single_node::while_leader;
use synod_client::{Embedded, Kv};
use synod_protocol::{Context, Service};
use synod_state::kv::Change;
use synod_tables::{Key, Router, TableError};
use synod_tasks::workflows::{Health, RETENTION, WorkflowService, workflow_queues};
use tokio::time::{Instant, sleep};

/// By queue.
#[derive(Clone, Debug, Default)]
struct Upkeep(Arc<Mutex<BTreeMap<String, Health>>>);

pub(super) fn add_to(service: Service, context: &Context) -> Service {
    let (upkeep, router) = (Upkeep::default(), context.tables.clone());
    context.metrics.with(|all| all.register_collector(Box::new(upkeep.clone())));
    service.with_internal_loop(context, LOOP_NAME, async move {
        loop {
            while_leader(router.store().node(), Box::pin(upkeep.keep_going(&router))).await;
            lock(&upkeep.0).clear();
        }
    })
}

impl Upkeep {
    async fn keep_going(&self, router: &Router) {
        let (status, mut cursors) = (LoopStatus::new(LOOP_NAME), BTreeMap::new());
        loop {
            let began = Instant::now();
            {
                let _attempt = status.long_attempt();
                status.record(Box::pin(self.visit_all(router, &mut cursors)).await);
            }
            sleep((began.elapsed() / 2).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
    }

    /// A queue that cannot be read keeps its last sample, so that its alerts do not end.
    async fn visit_all(
        &self,
        router: &Router,
        cursors: &mut BTreeMap<String, Option<Key>>,
    ) -> Result<(), String> {
        let queues = workflow_queues(router).await.map_err(|error| error.to_string())?;
        cursors.retain(|queue, _| queues.contains(queue));
        lock(&self.0).retain(|queue, _| queues.contains(queue));
        if queues.is_empty() {
            return Ok(());
        }
        let added = add_rule_once(router.store()).await;
        let mut result = added.map_err(|error| format!("cannot add the alert rule: {error}"));
        for queue in queues {
            let cursor = cursors.entry(queue.clone()).or_default();
            if let Err(error) = Box::pin(self.visit(router, &queue, cursor)).await {
                result = Err(format!("cannot maintain the runs of queue {queue}: {error}"));
            }
        }
        result
    }

    async fn visit(
        &self,
        router: &Router,
        queue: &str,
        cursor: &mut Option<Key>,
    ) -> Result<(), TableError> {
        let service = WorkflowService::new(router, queue)?;
        let health = Box::pin(service.health()).await?;
        lock(&self.0).insert(queue.into(), health);
        let repaired = Box::pin(service.repair(cursor)).await;
        let began = Instant::now();
        while Box::pin(service.expire(RETENTION)).await? > 0 && began.elapsed() < EXPIRY_TIME {}
        repaired
    }
}

/// Adds the default rule when the cluster has its first run. An operator may then remove it.
async fn add_rule_once(store: &Embedded) -> Result<(), AlertError> {
    if store.get(RULE_ADDED_KEY).await?.1.is_none() {
        let (name, rule) = ("workflow-runs", "synod_workflows_failed_or_stuck over 0");
        Alerts::new(store).add_rule(name, &rule.parse()?).await?;
        store.txn(Change::new().put(RULE_ADDED_KEY, "").into_txn()).await?;
    }
    Ok(())
}

impl Collector for Upkeep {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let samples = lock(&self.0).clone();
        let mut encode = |name: &str, help: &str, value: fn(&Health) -> u64| -> fmt::Result {
            let mut family = encoder.encode_descriptor(name, help, None, Gauge)?;
            for (queue, health) in &samples {
                // No valid name needs escaping.
                let labels = [("queue", queue.as_str())];
                family.encode_family(&labels)?.encode_gauge(&(value(health) as i64))?;
            }
            Ok(())
        };
        if !samples.is_empty() {
            encode("synod_workflows_failed", FAILED_HELP, |health| health.failed)?;
            encode("synod_workflows_stuck", STUCK_HELP, |health| health.stuck)?;
        }
        // Alert rules warn about a metric that has no series.
        let total: u64 = samples.values().map(|health| health.failed + health.stuck).sum();
        let help = "Failed and stuck runs of workflows, in all queues.";
        let mut metric =
            encoder.encode_descriptor("synod_workflows_failed_or_stuck", help, None, Gauge)?;
        metric.encode_gauge(&(total as i64))
    }
}

const FAILED_HELP: &str =
    "Runs that have failed, except children that a parent has joined or may join.";
const STUCK_HELP: &str = "Runs that no worker has continued for ten minutes.";
const RULE_ADDED_KEY: &str = "synod/workflows/alert-rule-added";
const LOOP_NAME: &str = "workflow-upkeep";
/// For one queue in one pass.
const EXPIRY_TIME: Duration = Duration::from_secs(10);
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(60);
