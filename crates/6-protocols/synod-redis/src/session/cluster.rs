//! `CLUSTER`, `MOVED` and the role of this node: what a connection sees of the [`Topology`].
//!
//! In cluster mode every connection is redirected to a key's master. In the default mode only one
//! that has asked for the slots is, and all others are served where they are.

use bytes::Bytes;
use synod_base::NodeId;
use synod_resp::partition::{Answer, Request};
use synod_resp::{Reply, slot};
use synod_tables::TableError;

use super::Session;
use super::info::partition_stats;
use crate::partition_client::{CommandError, PartitionClient};
use crate::topology::{Shard, Topology, is_sharded};
use crate::{Address, RedisMode};

impl Session<'_> {
    pub(super) async fn cluster(
        &mut self,
        sub: &str,
        args: &[Bytes],
    ) -> Result<Reply, CommandError> {
        let topology = match sub {
            "keyslot" => return Ok(slot::of_key(&args[0]).into()),
            "myid" => return Ok(id_of(self.service.node_id).into()),
            _ => {
                let partition_client = self.partition_client().await?;
                self.topology(&partition_client).await?
            }
        };
        self.is_redirected |= sub != "info";
        let shards = topology.shards.iter();
        Ok(match sub {
            "slots" => as_slots(&topology),
            "shards" => Reply::array(shards.map(|shard| as_shard(&topology, shard))),
            "nodes" => {
                Reply::text(shards.map(|s| as_lines(&topology, s, self.service.node_id)).collect())
            }
            _ => Reply::text(format!(
                "cluster_state:ok\r\ncluster_slots_assigned:{0}\r\ncluster_slots_ok:{0}\r\n\
                 cluster_known_nodes:{1}\r\ncluster_size:{2}\r\n",
                slot::SLOTS,
                shards.flat_map(Shard::nodes).count(),
                topology.shards.len()
            )),
        })
    }

    async fn topology(
        &mut self,
        partition_client: &PartitionClient,
    ) -> Result<Topology, CommandError> {
        let leaders = Vec::from_iter(
            partition_stats(partition_client, Vec::new()).await?.iter().map(|f| f.leader),
        );
        let topology = Topology::new(&leaders, &self.host.addresses().await, self.service.node_id);
        Ok(topology.ok_or("CLUSTERDOWN no node has an address")?)
    }

    /// The partitions that commands on the whole keyspace cover, in ascending order.
    pub(super) async fn own_partitions(
        &mut self,
        partition_client: &PartitionClient,
    ) -> Result<Vec<u32>, CommandError> {
        if self.mode != RedisMode::Cluster || partition_client.partitions() == 1 {
            return Ok((0..partition_client.partitions()).collect());
        }
        Ok(self.topology(partition_client).await?.shard_of(self.service.node_id).partitions.clone())
    }

    /// This node's master, if the connection is to see it as a replica. It does not make the table.
    pub(super) async fn master(&mut self) -> Result<Option<Address>, CommandError> {
        if self.mode != RedisMode::Cluster
            || matches!(self.service.table().await, Err(TableError::NoSuchTable(_)))
        {
            return Ok(None);
        }
        let (partition_client, node_id) = (self.partition_client().await?, self.service.node_id);
        let master = self.topology(&partition_client).await?.shard_of(node_id).master.clone();
        Ok(Some(master).filter(|master| master.node != node_id))
    }

    pub(super) async fn role(&mut self) -> Result<Reply, CommandError> {
        Ok(Reply::Array(match self.master().await? {
            None => vec!["master".into(), Reply::Int(0), Reply::Array(vec![])],
            Some(Address { host, port, .. }) => {
                let port = u32::from(port).into();
                vec!["slave".into(), host.into(), port, "connected".into(), Reply::Int(0)]
            }
        }))
    }

    /// As `HELLO` and `INFO` report it.
    pub(super) fn mode_name(&self) -> &'static str {
        if self.mode == RedisMode::Cluster { "cluster" } else { "standalone" }
    }

    pub(super) fn set_mode(&mut self, mode: RedisMode) {
        self.mode = mode;
        self.is_redirected &= mode != RedisMode::Standalone;
    }

    /// `MOVED`, if another node has just shown that it is this key's master.
    pub(super) async fn redirect(
        &mut self,
        partition_client: &PartitionClient,
        key: Option<Bytes>,
    ) -> Result<(), CommandError> {
        let Some(key) = key.filter(|_| self.db == 0) else { return Ok(()) };
        // With one shard, the leader of the first partition is the master of all keys.
        let partition =
            if self.mode == RedisMode::Cluster { partition_client.partition_of(&key) } else { 0 };
        let node_id = self.service.node_id;
        if self
            .service
            .router
            .last_leader(partition_client.table.partitions[partition as usize].group)
            == Some(node_id)
        {
            return Ok(());
        }
        let addresses = self.host.addresses().await;
        let partition = if is_sharded(&addresses) { partition } else { 0 };
        let answer = partition_client
            .call(partition, Request::Stats(Vec::new()))
            .await
            .map_err(CommandError::into_retryable)?;
        let Answer::Stats(reported) = answer else { return Ok(()) };
        match addresses.iter().find(|a| a.node == reported.leader && a.node != node_id) {
            Some(to) => Err(format!("MOVED {} {}:{}", slot::of_key(&key), to.host, to.port).into()),
            None => Ok(()),
        }
    }
}

pub(super) fn id_of(node: NodeId) -> String {
    format!("{:040x}", node.0)
}

fn as_slots(topology: &Topology) -> Reply {
    let node = |Address { node, host, port, .. }: &Address| {
        let (port, id) = (u32::from(*port).into(), id_of(*node).into());
        Reply::Array(vec![host.clone().into(), port, id, Reply::Map(Vec::new())])
    };
    let mut ranges = Vec::new();
    for shard in &topology.shards {
        ranges.extend(topology.slots(shard).into_iter().map(|slots| (slots, shard)));
    }
    synod_base::sort::by_key(&mut ranges, |(slots, _)| slots.start);
    Reply::array(ranges.into_iter().map(|(slots, shard)| {
        let ends = [slots.start, slots.end - 1].map(Reply::from);
        Reply::array(ends.into_iter().chain(shard.nodes().map(node)))
    }))
}

fn as_shard(topology: &Topology, shard: &Shard) -> Reply {
    let nodes = shard.nodes().map(|address| {
        Reply::fields([
            ("id", id_of(address.node).into()),
            ("port", u32::from(address.port).into()),
            ("ip", address.host.clone().into()),
            ("endpoint", address.host.clone().into()),
            ("role", if *address == shard.master { "master" } else { "replica" }.into()),
            ("replication-offset", Reply::Int(0)),
            ("health", "online".into()),
        ])
    });
    let slots = topology.slots(shard).into_iter().flat_map(|slots| [slots.start, slots.end - 1]);
    Reply::fields([("slots", Reply::array(slots)), ("nodes", Reply::array(nodes))])
}

fn as_lines(topology: &Topology, shard: &Shard, node_id: NodeId) -> String {
    let slots = topology.slots(shard).into_iter().map(|s| format!(" {}-{}", s.start, s.end - 1));
    let slots = String::from_iter(slots);
    let line = |Address { node, host, port, .. }: &Address| {
        let myself = if *node == node_id { "myself," } else { "" };
        let state = match *node == shard.master.node {
            true => format!("master - 0 0 0 connected{slots}"),
            false => format!("slave {} 0 0 0 connected", id_of(shard.master.node)),
        };
        format!("{} {host}:{port}@0 {myself}{state}\n", id_of(*node))
    };
    shard.nodes().map(line).collect()
}
