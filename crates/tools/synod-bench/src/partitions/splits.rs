//! A range is split in its middle and merged again, while clients put all over it.

use anyhow::{Result, ensure};
use serde_json::Value;
use synod_client::Remote;
use synod_tables::{Scheme, Splitting, Tables};

use super::load::{FILLED_ROWS, Load, THINK_TIME, filled_id, nothing_for};
use super::{Bench, TABLE, settled};

pub async fn measure(bench: Bench<'_>) -> Result<Value> {
    let by_hand = Splitting { bytes: u64::MAX, rate: u64::MAX, ..Splitting::default() };
    let work = async |_: &mut _, nodes: &[Remote]| split_and_merge(nodes).await;
    bench.on_cluster(3, Some(Scheme::Range(by_hand)), work).await
}

async fn split_and_merge(nodes: &[Remote]) -> Result<Value> {
    let (client, middle) = (&nodes[0], filled_id(FILLED_ROWS / 2));
    let mut load = Load::filled(client).await?;
    load.during("it stays whole", nodes, THINK_TIME, nothing_for(3)).await?;
    for (name, ranges) in [("it is split", 2), ("it is merged", 1)] {
        let work = async {
            let table = match ranges {
                1 => client.merge(TABLE, middle).await?,
                _ => client.split(TABLE, middle).await?,
            };
            ensure!(table.partitions.len() == ranges, "it has {} ranges", table.partitions.len());
            settled(client, nodes.len()).await.map(drop)
        };
        load.during(name, nodes, THINK_TIME, work).await?;
    }
    load.report("A range on 3 nodes", client).await
}
