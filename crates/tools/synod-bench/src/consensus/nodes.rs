//! A cluster that runs one consensus protocol, and what its nodes report about their leader and logs.

use std::fmt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use synod_base::{ConsensusProtocol, LogIndex, NodeId};
use synod_client::{Remote, RemoteOptions};
use synod_tables::Tables;

use super::links::Links;
use crate::kv::cluster::{Cluster, System, free_addresses};
use crate::kv::grpc::Transport;
use crate::partitions::{retry, settled};
use crate::work_dir::WorkDir;

/// How to start a cluster.
#[derive(Clone, Copy)]
pub struct Setup<'a> {
    pub synod: &'a Path,
    pub work: &'a WorkDir,
    pub protocol: ConsensusProtocol,
    pub nodes: usize,
    /// The value of `--self-tuning`.
    pub tuning: &'a str,
}

impl Setup<'_> {
    /// Starts nodes that connect to each other directly.
    pub async fn start(self) -> Result<Nodes> {
        let Setup { synod, work, nodes, .. } = self;
        let flags = self.flags();
        let flags = vec![flags.as_slice(); nodes];
        let cluster =
            Cluster::start_with(System::Synod, synod, nodes, Transport::Plain, work, &flags)?;
        self.connect(cluster).await
    }

    /// Starts nodes whose links can be cut. The proxies cost time, so throughput is not measured this way.
    pub async fn start_with_links(self) -> Result<(Nodes, Links)> {
        let addresses = free_addresses(3 * self.nodes)?;
        let [clients, peers, proxies] =
            [0, 1, 2].map(|part| &addresses[part * self.nodes..][..self.nodes]);
        let links = Links::start(proxies, peers)?;
        let addresses = [clients, peers, proxies];
        let cluster =
            Cluster::start_behind_proxies(self.synod, addresses, self.work, &self.flags())?;
        Ok((self.connect(cluster).await?, links))
    }

    fn flags(self) -> [String; 4] {
        ["--consensus", self.protocol.name(), "--self-tuning", self.tuning].map(str::to_owned)
    }

    async fn connect(self, cluster: Cluster) -> Result<Nodes> {
        let (mut clients, mut ids) = (Vec::new(), Vec::new());
        for endpoint in &cluster.endpoints {
            let client = Remote::new(&[endpoint.address.to_string()], RemoteOptions::default())?;
            ids.push(client.endpoint_status(0).await?.header.member);
            check_protocol(&client, self.protocol).await?;
            clients.push(client);
        }
        // After this the nodes write no more entries of their own.
        settled(&clients[0], self.nodes).await?;
        Ok(Nodes { cluster, clients, ids })
    }
}

impl fmt::Display for Setup<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, cluster of {}", self.protocol, self.nodes)
    }
}

/// Fails unless the client's node runs `protocol`. Otherwise Raft could be compared with itself.
pub async fn check_protocol(client: &Remote, protocol: ConsensusProtocol) -> Result<()> {
    let running = client.consensus().await?.coordination;
    ensure!(running == protocol, "a node runs {running}, not {protocol}");
    Ok(())
}

/// A running cluster. A node's number is its index in each of the lists.
pub struct Nodes {
    pub cluster: Cluster,
    /// Each talks to one node only.
    pub clients: Vec<Remote>,
    pub ids: Vec<NodeId>,
}

impl Nodes {
    /// Waits until all nodes name the same leader, and returns its number.
    pub async fn leader(&self) -> Result<usize> {
        self.leader_among(&Vec::from_iter(0..self.ids.len())).await
    }

    /// Like [`Nodes::leader`], but asks only these nodes.
    pub async fn leader_among(&self, numbers: &[usize]) -> Result<usize> {
        let agreed = async || {
            let mut leaders = Vec::new();
            for &number in numbers {
                leaders.push(self.clients[number].endpoint_status(0).await?.leader);
            }
            ensure!(leaders.iter().all(|&id| id == leaders[0]), "the leaders are {leaders:?}");
            self.ids.iter().position(|&id| id == leaders[0]).context("there is no leader")
        };
        retry(agreed).await
    }

    pub async fn applied(&self, number: usize) -> Result<LogIndex> {
        Ok(self.clients[number].endpoint_status(0).await?.applied_index)
    }

    /// Waits until these nodes have applied all that node `leader` has applied by now.
    pub async fn catch_up(&self, numbers: &[usize], leader: usize) -> Result<()> {
        let wanted = self.applied(leader).await?;
        for &number in numbers {
            let caught_up = async || {
                ensure!(self.applied(number).await? >= wanted, "node {number} does not catch up");
                Ok(())
            };
            retry(caught_up).await?;
        }
        Ok(())
    }
}
