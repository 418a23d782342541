//! Passes a node's cluster time to its services, and reports a wrong clock in the log, the metrics and an
//! alert. `synod-node/src/cluster_time` decides the time.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use synod_alerts::{AlertError, Alerts, keys};
use synod_base::lock;
use synod_base::readable::about;
use synod_client::background::LoopStatus;
use synod_client::{ClusterClock, Embedded, Kv};
use synod_node::ClockStatus;
use tokio::time::sleep;

/// Clones share their state.
#[derive(Clone)]
pub(crate) struct ClusterTime {
    pub clock: ClusterClock,
    last: Arc<Mutex<Option<ClockStatus>>>,
}

impl ClusterTime {
    pub fn new() -> Self {
        ClusterTime { clock: ClusterClock::unset(), last: Arc::default() }
    }

    /// While the node compares its clock again, the services continue from the last time.
    pub fn publish(&self, status: Option<ClockStatus>) {
        let Some(status) = status else { return };
        self.clock.set(status.time);
        *lock(&self.last) = Some(status);
    }

    /// Registers the metrics, and returns the task that reports until the runtime ends.
    pub fn monitor(
        self,
        kv: Embedded,
        registry: &mut Registry,
    ) -> impl Future<Output = ()> + use<> {
        let (offset, disagrees) = <(Gauge<f64, AtomicU64>, Gauge)>::default();
        let help = "How far this node's clock is ahead of the cluster time; 0 within one second";
        registry.register("synod_clock_offset_seconds", help, offset.clone());
        let help =
            "1 if this node's clock is an outlier, or differs from another without a majority";
        registry.register("synod_clock_disagrees", help, disagrees.clone());
        async move {
            let attempts = LoopStatus::new("clock");
            let (mut bad_checks, mut has_rule) = (0_u64, false);
            loop {
                sleep(CHECK_INTERVAL).await;
                let _attempt = attempts.attempt();
                let status = *lock(&self.last);
                offset.set(status.map_or(0.0, |status| status.offset_ms as f64 / 1e3));
                let problem = status.and_then(describe);
                disagrees.set(i64::from(problem.is_some()));
                let Some(problem) = problem else {
                    if std::mem::take(&mut bad_checks) > 0 {
                        tracing::info!("the clock of this node agrees with the cluster time again");
                    }
                    has_rule = false;
                    attempts.succeed();
                    continue;
                };
                if bad_checks.is_multiple_of(CHECKS_PER_WARNING) {
                    tracing::warn!("{problem}; check NTP");
                }
                bad_checks += 1;
                if !has_rule && bad_checks >= CHECKS_BEFORE_RULE {
                    has_rule = attempts.record(add_rule(&kv).await).is_some();
                }
            }
        }
    }
}

fn describe(ClockStatus { offset_ms, is_disputed, .. }: ClockStatus) -> Option<String> {
    if offset_ms == 0 {
        return is_disputed.then(|| "the members' clocks differ, and no majority agrees".into());
    }
    let amount = about(Duration::from_millis(offset_ms.unsigned_abs()));
    let side = if offset_ms > 0 { "ahead of" } else { "behind" };
    Some(format!("the clock of this node is {amount} {side} the cluster time, and is not used"))
}

/// It is added on demand, because a cluster without rules runs no alerting. An operator's version stays.
async fn add_rule(kv: &Embedded) -> Result<(), AlertError> {
    let key = [&keys::rules().key[..], RULE_NAME.as_bytes()].concat();
    if kv.get(key).await?.1.is_none() {
        Alerts::new(kv).add_rule(RULE_NAME, &RULE.parse()?).await?;
    }
    Ok(())
}

const RULE_NAME: &str = "member-clock";
const RULE: &str = "synod_clock_disagrees over 0 for 5s";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CHECKS_PER_WARNING: u64 = 600;

/// Clocks that are all being set disagree for a moment.
const CHECKS_BEFORE_RULE: u64 = 3;
