//! Reports this node's quarantined replicas in a metric and in the log of repairs.

use std::collections::BTreeMap;
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use synod_base::GroupId;
use synod_client::Embedded;
use synod_client::background::LoopStatus;
use synod_protocol::Service;
use tokio::time::sleep;

use super::ServerContext;
use crate::repair_log;

/// The reason for each quarantine.
type Quarantines = BTreeMap<GroupId, String>;

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let count: Gauge = Gauge::default();
    let help = "Replicas on this node with missing or corrupt data";
    context.metrics.with(|all| all.register("synod_replicas_quarantined", help, count.clone()));
    let (router, kv) = (context.tables.clone(), Embedded::new(context.node.clone()));
    let (id, name) = (context.node_id, context.name.clone());
    let watch = async move {
        let status = LoopStatus::periodic("quarantines");
        let mut known = Quarantines::new();
        loop {
            // Without partitions, a call would start traffic that the first release does not understand.
            if !router.has_partitions().await {
                status.succeed();
            } else if let Some(current) =
                status.record(router.quarantined_on(id).await.ok_or("the node does not respond"))
            {
                let current = Quarantines::from_iter(current);
                count.set(current.len() as i64);
                for change in changes(&name, &known, &current) {
                    tokio::spawn(repair_log::record(kv.clone(), change));
                }
                known = current;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    Some(Service::default().with_internal_loop(context, "quarantines", watch))
}

fn changes(member: &str, old: &Quarantines, new: &Quarantines) -> Vec<String> {
    let replica = |group: &GroupId| format!("the replica of group {group} on member {member}");
    let started = new.iter().filter(|(group, _)| !old.contains_key(group));
    let started = started.map(|(group, why)| format!("{} is quarantined: {why}", replica(group)));
    let ended = old.keys().filter(|group| !new.contains_key(group));
    let ended = ended.map(|group| format!("{} is no longer quarantined", replica(group)));
    started.chain(ended).take(MAX_RECORDS).collect()
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// For each poll. A lost directory can quarantine thousands of replicas at once.
const MAX_RECORDS: usize = 20;
