//! `CLUSTER`: partitions as Redis's shards, each with its leader as the master.
//!
//! A connection that has asked for the map is sent to a key's leader. All others are served where they are.

use std::ops::Range;

use bytes::Bytes;
use synod_base::NodeId;
use synod_resp::partition::{Answer, Ask};
use synod_resp::{Reply, slot};

use super::Session;
use super::info::facts;
use crate::Address;
use crate::courier::{Courier, Trouble};

struct Shard {
    slots: Range<u32>,
    /// The master first.
    nodes: Vec<Address>,
}

impl Session<'_> {
    pub(super) async fn cluster(&mut self, sub: &str, args: &[Bytes]) -> Result<Reply, Trouble> {
        let shards = match sub {
            "keyslot" => return Ok(slot::of_key(&args[0]).into()),
            "myid" => return Ok(id_of(self.front.me).into()),
            _ => self.shards().await?,
        };
        self.is_redirected |= sub != "info";
        let mut nodes = Vec::from_iter(shards.iter().flat_map(|shard| &shard.nodes));
        nodes.sort_by_key(|address| address.node);
        nodes.dedup();
        Ok(match sub {
            "slots" => Reply::array(shards.iter().map(as_slots)),
            "shards" => Reply::array(shards.iter().map(as_shard)),
            "nodes" => {
                Reply::text(nodes.iter().map(|a| as_line(a, &shards, self.front.me)).collect())
            }
            _ => Reply::text(format!(
                "cluster_state:ok\r\ncluster_slots_assigned:{0}\r\ncluster_slots_ok:{0}\r\n\
                 cluster_known_nodes:{1}\r\ncluster_size:{2}\r\n",
                slot::SLOTS,
                nodes.len(),
                shards.len()
            )),
        })
    }

    /// This node stands in for a leader that takes no clients of Redis.
    async fn shards(&mut self) -> Result<Vec<Shard>, Trouble> {
        self.courier().await?;
        self.front.router.keyspace(true).await?;
        let courier = self.courier().await?;
        let (all, known) = (facts(&courier, Vec::new()).await?, self.host.addresses().await);
        let find = |node: &NodeId| known.iter().find(|address| address.node == *node).cloned();
        let mut shards = Vec::new();
        for ((facts, partition), place) in all.iter().zip(&courier.table.partitions).zip(0..) {
            let master = find(&facts.leader).or_else(|| find(&self.front.me));
            let master = master.ok_or("CLUSTERDOWN no node has an address")?;
            let others = partition.nodes.iter().filter(|node| **node != master.node);
            let nodes = [master.clone()].into_iter().chain(others.filter_map(find)).collect();
            shards.push(Shard { slots: slot::span(place, courier.partitions()), nodes });
        }
        Ok(shards)
    }

    /// `MOVED`, if another node has just shown that it leads this key's partition.
    pub(super) async fn redirect(
        &mut self,
        courier: &Courier,
        key: Option<Bytes>,
    ) -> Result<(), Trouble> {
        let Some(key) = key.filter(|_| self.db == 0) else { return Ok(()) };
        let (place, me) = (courier.place_of(&key), self.front.me);
        if self.front.router.last_leader(courier.table.partitions[place as usize].group) == Some(me)
        {
            return Ok(());
        }
        let answer =
            courier.call(place, Ask::Facts(Vec::new())).await.map_err(Trouble::harmless)?;
        let Answer::Facts(facts) = answer else { return Ok(()) };
        match self.host.addresses().await.iter().find(|a| a.node == facts.leader && a.node != me) {
            Some(to) => Err(format!("MOVED {} {}:{}", slot::of_key(&key), to.host, to.port).into()),
            None => Ok(()),
        }
    }
}

fn id_of(node: NodeId) -> String {
    format!("{:040x}", node.0)
}

fn as_slots(shard: &Shard) -> Reply {
    let nodes = shard.nodes.iter().map(|Address { node, host, port }| {
        let (port, id) = (u32::from(*port).into(), id_of(*node).into());
        Reply::Array(vec![host.clone().into(), port, id, Reply::Map(Vec::new())])
    });
    Reply::array([shard.slots.start.into(), (shard.slots.end - 1).into()].into_iter().chain(nodes))
}

fn as_shard(shard: &Shard) -> Reply {
    let nodes = shard.nodes.iter().enumerate().map(|(number, address)| {
        Reply::fields([
            ("id", id_of(address.node).into()),
            ("port", u32::from(address.port).into()),
            ("ip", address.host.clone().into()),
            ("endpoint", address.host.clone().into()),
            ("role", if number == 0 { "master" } else { "replica" }.into()),
            ("replication-offset", Reply::Int(0)),
            ("health", "online".into()),
        ])
    });
    let slots = Reply::array([shard.slots.start, shard.slots.end - 1]);
    Reply::fields([("slots", slots), ("nodes", Reply::array(nodes))])
}

/// Every node is a master here, of the slots that it leads.
fn as_line(Address { node, host, port }: &Address, shards: &[Shard], me: NodeId) -> String {
    let own = shards.iter().filter(|shard| shard.nodes[0].node == *node);
    let slots: String = own.map(|s| format!(" {}-{}", s.slots.start, s.slots.end - 1)).collect();
    let myself = if *node == me { "myself," } else { "" };
    format!("{} {host}:{port}@0 {myself}master - 0 0 0 connected{slots}\n", id_of(*node))
}
