//! The CPU time and memory of idle groups.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};
use synod_client::Remote;
use synod_tables::{Scheme, Tables};
use tokio::time::sleep;

use super::{Bench, print_target};
use crate::kv::cluster::Cluster;
use crate::table::{Table, megabytes};

pub async fn measure(bench: Bench<'_>) -> Result<Value> {
    let mut table =
        Table::new(1, &["3 nodes at rest", "% of a core, each node", "memory", "replicas at rest"]);
    let (mut figures, mut awake) = (Vec::new(), 0);
    for (name, partitions) in [("no table", 0), ("1 partition", 1), ("1,000 partitions", 1000)] {
        let scheme = (partitions > 0).then_some(Scheme::Hash(partitions));
        let Rest { cores, memory, resting } = bench.on_cluster(3, scheme, watch).await?;
        let replicas = 3 * partitions as usize;
        awake += replicas - resting;
        table.row(vec![
            name.to_owned(),
            cores.iter().map(|part| format!("{:.1}", 100.0 * part)).collect::<Vec<_>>().join(" / "),
            memory.iter().copied().map(megabytes).collect::<Vec<_>>().join(" / "),
            format!("{resting} of {replicas}"),
        ]);
        figures.push(json!({
            "partitions": partitions, "cores": cores, "resident_bytes": memory,
            "replicas": replicas, "resting": resting,
        }));
    }
    print!("\n{table}");
    print_target("every replica rests", &format!("{awake} awake"), awake == 0);
    Ok(figures.into())
}

struct Rest {
    cores: Vec<f64>,
    memory: Vec<u64>,
    resting: usize,
}

async fn watch(cluster: &mut Cluster, nodes: &[Remote]) -> Result<Rest> {
    sleep(SETTLE_TIME).await;
    let before = cluster.cpu();
    sleep(IDLE_TIME).await;
    let used = cluster.cpu().into_iter().zip(before).map(|(now, then)| now.saturating_sub(then));
    let cores = used.map(|used| used.div_duration_f64(IDLE_TIME)).collect();
    let memory = cluster.resident_bytes();
    let surveys = nodes[0].overview().await?.surveys;
    let resting = surveys.iter().flat_map(|(_, own)| &own.replicas).filter(|one| one.rests).count();
    Ok(Rest { cores, memory, resting })
}

const SETTLE_TIME: Duration = Duration::from_secs(3);

/// The system counts in hundredths of a second, which makes this exact to 0.1% of a core.
const IDLE_TIME: Duration = Duration::from_secs(10);
