//! From three nodes to five and back, while clients put at the first three. What has moved is counted by
//! what the nodes hold, not by what the catalog plans.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use synod_base::{GroupId, NodeId};
use synod_client::Remote;
use synod_tables::placement::EPSILON;
use synod_tables::{Overview, Scheme, SiteChange, Tables};

use super::load::{Load, THINK_TIME, nothing_for};
use super::{Bench, print_target, retry, settled};
use crate::kv::cluster::{Cluster, free_addresses};

pub async fn measure(bench: Bench<'_>) -> Result<Value> {
    bench.on_cluster(3, Some(Scheme::Hash(64)), grow_and_shrink).await
}

async fn grow_and_shrink(cluster: &mut Cluster, nodes: &[Remote]) -> Result<Value> {
    let (client, mut joins) = (&nodes[0], Vec::new());
    let mut load = Load::filled(client).await?;
    load.during("nothing moves", nodes, THINK_TIME, nothing_for(3)).await?;
    for count in [4, 5] {
        let work = async { join(cluster, client).await.map(|done| joins.push(done)) };
        load.during(&format!("node {count} joins"), nodes, THINK_TIME, work).await?;
    }
    for joined in joins.iter().rev() {
        let name = format!("node {} is drained and removed", joined.nodes);
        load.during(&name, nodes, THINK_TIME, leave(cluster, client, joined)).await?;
    }
    let mut figures = load.report("3, 5 and 3 nodes with 64 partitions", client).await?;
    figures["joins"] = joins.iter().map(Join::report).collect();
    Ok(figures)
}

/// What a new node has led to.
struct Join {
    id: NodeId,
    name: String,
    /// Cluster size after the join.
    nodes: usize,
    replicas: usize,
    /// For each replica that has moved, where to.
    moved: Vec<NodeId>,
}

async fn join(cluster: &mut Cluster, client: &Remote) -> Result<Join> {
    let nodes = cluster.endpoints.len() + 1;
    let before = replicas(&settled(client, nodes - 1).await?);
    let addresses = free_addresses(2)?;
    let urls = vec![format!("http://{}", addresses[1])];
    let add = async || Ok(client.member_add(urls.clone(), false).await?);
    let (_, (added, _)) = retry(add).await.context("adding the member")?;
    cluster.join(addresses[0], addresses[1])?;
    let after = settled(client, nodes).await?;
    let moved = replicas(&after).difference(&before).map(|(node, _)| *node).collect();
    Ok(Join { id: added.id, name: after.name(added.id), nodes, replicas: before.len(), moved })
}

async fn leave(cluster: &mut Cluster, client: &Remote, last: &Join) -> Result<()> {
    let drain = SiteChange { drained: Some(true), ..SiteChange::default() };
    client.change_site(&last.name, drain).await?;
    settled(client, last.nodes - 1).await?;
    // Refused until the others have heard that it is empty.
    let remove = async || {
        if client.member_list().await?.1.iter().any(|member| member.id == last.id) {
            client.member_remove(last.id).await?;
        }
        Ok(())
    };
    retry(remove).await.context("removing the member")?;
    cluster.kill_last().await?;
    // Whoever still takes it for a leader finds out under load.
    nothing_for(2).await
}

fn replicas(overview: &Overview) -> BTreeSet<(NodeId, GroupId)> {
    let surveys = overview.surveys.iter();
    surveys.flat_map(|(node, own)| own.replicas.iter().map(|one| (*node, one.group))).collect()
}

impl Join {
    fn report(&self) -> Value {
        let (nodes, all, moved) = (self.nodes, self.replicas, self.moved.len());
        let (share, bound) = (moved as f64 / all as f64, (1.0 + EPSILON) / nodes as f64);
        print_target(
            &format!("node {nodes} moves at most (1/{nodes})(1+{EPSILON}) = {bound:.3}"),
            &format!("{share:.3}, {moved} of {all} replicas"),
            share <= bound,
        );
        let elsewhere = self.moved.iter().filter(|node| **node != self.id).count();
        print_target("  and none between other nodes", &elsewhere.to_string(), elsewhere == 0);
        json!({
            "nodes": nodes, "replicas": all, "moved": moved, "moved_elsewhere": elsewhere,
            "share": share, "bound": bound,
        })
    }
}
