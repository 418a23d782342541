//! The metrics and default alert rules of a node that is much slower than its peers.
//!
//! Rules are keys, which etcd's clients count. So they are added only when a node is first slow, and only in
//! a cluster that has keys of alerts or tables already.

use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use synod_alerts::Alerts;
use synod_base::{NodeId, Wire};
use synod_client::background::LoopStatus;
use synod_client::{Embedded, NodeHandle};
use synod_node::{Request, Response, SlowPart, TuningStatus};
use synod_protocol::Service;
use synod_request::groups::{Call, Outcome};
use tokio::sync::watch;
use tokio::time::sleep;

use super::ServerContext;
use super::alerts::AlertState;

pub(super) fn start(context: &ServerContext<'_>) -> Service {
    let metrics = Box::new(Metrics(context.tuning.clone()));
    context.metrics.with(|registry| registry.register_collector(metrics));
    let kv = Embedded::new(context.node.clone());
    let rules = add_rules(kv, context.alert_state.clone(), context.tuning.clone());
    Service::default().with_internal_loop(context, "slow-node-alerts", rules)
}

async fn add_rules(kv: Embedded, state: AlertState, tuning: watch::Receiver<TuningStatus>) {
    let (status, alerts) = (LoopStatus::periodic("default-alert-rules"), Alerts::new(&kv));
    let mut missing = RULES.to_vec();
    loop {
        sleep(INTERVAL).await;
        let node = kv.node().summary().unwrap_or_default();
        // The requests of a slow node may time out, so it leaves this to the leader that it has told.
        let is_slow_unnoticed = !node.is_handing_over && tuning.borrow().slow_part.is_some();
        let is_due = !missing.is_empty()
            && (node.has_groups || state.is_in_use())
            && (is_slow_unnoticed || (node.leads && has_slow_members(kv.node()).await));
        if !is_due {
            status.succeed();
            continue;
        }
        while let Some(&(name, rule)) = missing.last()
            && status.record(alerts.add_default_rule(name, rule).await).is_some()
        {
            missing.pop();
        }
    }
}

/// False also if the node is overloaded or stopping. The caller asks again.
async fn has_slow_members(node: &NodeHandle) -> bool {
    let reply = node.request(Request::Groups { node: NodeId::NONE, call: Call::SlowMembers }).await;
    let Ok((_, Response::Groups(Ok(Outcome::Answer(members))))) = reply else { return false };
    !Vec::<NodeId>::from_bytes(members).expect("this node has encoded it").is_empty()
}

#[derive(Debug)]
struct Metrics(watch::Receiver<TuningStatus>);

impl Collector for Metrics {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> fmt::Result {
        let status = self.0.borrow().clone();
        let help = "1 for the part that makes this node much slower than its peers.";
        let mut family = out.encode_descriptor("synod_node_slow", help, None, Gauge)?;
        for part in SlowPart::ALL {
            let value = i64::from(status.slow_part == Some(part));
            family.encode_family(&[("part", part.name())])?.encode_gauge(&value)?;
        }
        let help = "1 while this node leaves leadership to others, because it is or was slow.";
        out.encode_descriptor("synod_node_handing_over", help, None, Gauge)?
            .encode_gauge(&i64::from(status.is_handing_over))
    }
}

const RULES: [(&str, &str); 3] = [
    ("slow-disk", "synod_node_slow{part=disk} over 0"),
    ("slow-network", "synod_node_slow{part=network} over 0"),
    ("slow-processor", "synod_node_slow{part=processor} over 0"),
];
const INTERVAL: Duration = Duration::from_secs(5);
