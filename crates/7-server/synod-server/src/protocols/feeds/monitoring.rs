//! The metrics, alert rules and `synod doctor` findings about late deliveries. Each node reports its own.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use synod_alerts::doctor::Finding;
use synod_alerts::{AlertError, Alerts};
use synod_client::background::LoopStatus;
use synod_client::{Consistency, Embedded, Kv};
use synod_console::Check;
use synod_feeds::{Lag, Relay};
use synod_protocol::Context;
use synod_state::kv::Change;
use synod_tables::{FEED_PREFIX, Feed};

use super::ACCESS_KEY;
use crate::protocols::quotas::failed;

pub(super) fn register(context: &Context, relay: &Arc<Relay>) {
    let (router, relay) = (context.tables.clone(), relay.clone());
    context.metrics.with(|all| all.register_collector(Box::new(LagMetrics(relay.clone()))));
    let mut check = Check::new("feeds and outboxes", ACCESS_KEY);
    check.key_prefix = Some(FEED_PREFIX.into());
    check.register(context, move || async move {
        let feeds = router.feeds(None, Consistency::Serializable).await.map_err(failed)?;
        let losses = feeds.iter().filter(|feed| feed.may_differ).map(loss_finding);
        Ok(delayed(&relay).map(delay_finding).chain(losses).collect())
    });
}

pub(super) fn delayed(relay: &Relay) -> impl Iterator<Item = Lag> + use<> {
    relay.lags().into_iter().filter(|lag| lag.time >= REPORTED_LAG)
}

fn delay_finding(Lag { destination, error, .. }: Lag) -> Finding {
    let why = error.unwrap_or_else(|| "older messages are still being delivered".into());
    Finding {
        is_problem: true,
        what: format!("Delivery for {destination} is delayed on {{nodes}}: {why}."),
        advice:
            "Nothing is lost, but writes are refused once the backlog is full. Remove the cause, \
                 or delete the feed or topic to discard its backlog."
                .into(),
    }
}

fn loss_finding(Feed { name, settings, .. }: &Feed) -> Finding {
    Finding {
        is_problem: true,
        what: format!(
            "After a loss of data, topic {} may differ from the source of feed {name}.",
            settings.topic
        ),
        advice: "Delete the feed, create it with a new topic, and rebuild its consumers from that."
            .into(),
    }
}

/// Adds the default rules when the cluster first delivers something. An operator may then remove them.
pub(super) async fn add_alert_rules(relay: &Relay, store: &Embedded) {
    relay.first_use().await;
    let status = LoopStatus::periodic("feed-alert-rules");
    while status.record(add_rules_once(store).await).is_none() {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn add_rules_once(store: &Embedded) -> Result<(), AlertError> {
    if store.get(RULES_ADDED_KEY).await?.1.is_none() {
        for (name, rule) in RULES {
            Alerts::new(store).add_rule(name, &rule.parse()?).await?;
        }
        store.txn(Change::new().put(RULES_ADDED_KEY, "").into_txn()).await?;
    }
    Ok(())
}

struct LagMetrics(Arc<Relay>);

impl Collector for LagMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut lags = self.0.lags();
        // A deleted destination and its successor of the same name must not give a series twice.
        let mut names = std::collections::BTreeSet::new();
        lags.retain(|lag| names.insert(lag.destination.to_string()));
        let mut encode = |name: &str, help: &str, value: fn(&Lag) -> f64| {
            // Alert rules add up the series of a metric, so they need the maximum as its own metric.
            let (max_name, max) = (format!("synod_outbox_max_{name}"), lags.iter().map(value));
            let max_help = format!("{help} The maximum over all destinations.");
            let mut metric = encoder.encode_descriptor(&max_name, &max_help, None, Gauge)?;
            metric.encode_gauge(&max.fold(0.0, f64::max))?;
            if lags.is_empty() {
                return Ok(());
            }
            let name = format!("synod_outbox_{name}");
            let mut family = encoder.encode_descriptor(&name, help, None, Gauge)?;
            // No valid name needs escaping.
            lags.iter().try_for_each(|lag| {
                let (kind, name) = lag.destination.kind_and_name();
                family.encode_family(&[("kind", kind), ("name", name)])?.encode_gauge(&value(lag))
            })
        };
        encode("lag_seconds", "Time since the node had delivered everything.", |lag| {
            lag.time.as_secs_f64()
        })?;
        encode("messages", "Messages in the partitions that the node leads.", |lag| {
            lag.messages as f64
        })?;
        encode("backlog_bytes", "The largest backlog of one partition.", |lag| {
            lag.largest_backlog_bytes as f64
        })
    }
}

impl fmt::Debug for LagMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.lags().fmt(f)
    }
}

const RULES: [(&str, &str); 2] = [
    ("outbox-lag", "synod_outbox_max_lag_seconds over 30s"),
    ("outbox-backlog", "synod_outbox_max_backlog_bytes over 32M"),
];
const RULES_ADDED_KEY: &str = "synod/outbox/rules-added";
const RETRY_INTERVAL: Duration = Duration::from_secs(20);
/// Longer than an election.
const REPORTED_LAG: Duration = Duration::from_secs(3);
