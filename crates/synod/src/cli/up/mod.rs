//! `synod up`: a node in this process, or a cluster of processes on this machine.
//!
//! What a data folder holds decides: a folder of one node is never started as a cluster of new ones,
//! nor a cluster with fewer or more nodes than it has.

mod children;
mod layout;
mod protocols;

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::Args;
use synod::ConsensusProtocol;
use synod::server::protocol::Settings;
use synod_base::MemoryBudget;
use synod_server::{ExtraOptions, ServerOptions, machine_memory_budget_bytes};

use super::consensus::protocol_parser;
use super::server::{DEFAULT_DATA, TlsFlags, parse_partition_threads, serve};
use super::{Outcome, parse};
use children::Children;
use protocols::UpProtocolFlags;

/// Nodes that one machine is asked to run at most.
const MAX_NODES: u16 = 9;

/// Ports from one node to the next.
const PORT_STEP: u16 = 10;

/// Run a node or a whole cluster on this machine until Ctrl-C
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod up                             one node, clients at 127.0.0.1:2379, data in ./synod-data
  synod up --nodes 3 --data ./three    three processes, clients at ports 2379, 2389 and 2399")]
pub struct Up {
    /// Number of nodes; node i uses client port P+10*(i-1) and the next port for peer traffic
    #[arg(long, value_name = "N", default_value_t = 1,
        value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_NODES)))]
    nodes: u16,
    /// Data directory
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DATA)]
    data: PathBuf,
    /// Client port of the first node
    #[arg(long, value_name = "P", default_value_t = 2379,
        value_parser = clap::value_parser!(u16).range(1..=i64::from(HIGHEST_PORT)))]
    client_port: u16,
    /// Consensus protocol of a new cluster; used only on the first start [default: raft]
    #[arg(long, env = "SYNOD_CONSENSUS", value_name = "PROTOCOL", value_parser = protocol_parser())]
    consensus: Option<ConsensusProtocol>,
    #[command(flatten)]
    protocols: UpProtocolFlags,
    /// Number of threads that run table and Redis partitions [default: the number of cores]
    #[arg(long, value_name = "N", value_parser = parse_partition_threads)]
    partition_threads: Option<NonZeroUsize>,
    /// Memory for all nodes together, of which each gets at least 64MiB [default: half of the memory of
    /// the machine or cgroup]
    #[arg(long, env = "SYNOD_MEMORY_BUDGET", value_name = "SIZE", value_parser = parse::memory_budget)]
    memory_budget: Option<u64>,
    #[command(flatten)]
    tls: TlsFlags,
}

/// So that the last node's peer port is a port.
const HIGHEST_PORT: u16 = u16::MAX - 1 - PORT_STEP * (MAX_NODES - 1);

impl Up {
    pub fn run(self) -> Outcome {
        layout::check(&self.data, self.nodes)?;
        if self.nodes == 1 {
            return self.run_single();
        }
        super::server::start_log();
        let mut arguments = self.tls.arguments();
        arguments.extend(
            self.partition_threads.map(|count| format!("--partition-threads={count}").into()),
        );
        arguments.extend(self.consensus.map(|name| format!("--consensus={name}").into()));
        arguments.push(format!("--memory-budget={}", self.node_memory_bytes()).into());
        Children::start(&self.plan(), &arguments)?.supervise()
    }

    fn run_single(&self) -> Outcome {
        let plan = NodePlan::of(self, 1);
        let mut options = ServerOptions::new(&self.data, plan.name);
        options.listen_client = vec![plan.client];
        options.listen_peer = vec![plan.peer];
        options.skip_taken_ports = true;
        self.tls.clone().apply(&mut options)?;
        let mut extra = ExtraOptions::default();
        extra.settings = plan.settings;
        extra.partition_threads = self.partition_threads;
        extra.consensus = self.consensus;
        extra.memory_budget_bytes = self.node_memory_bytes();
        serve(options, extra)
    }

    fn node_memory_bytes(&self) -> u64 {
        let total_bytes = self.memory_budget.unwrap_or_else(machine_memory_budget_bytes);
        (total_bytes / u64::from(self.nodes)).max(MemoryBudget::MIN_BYTES)
    }

    fn plan(&self) -> Vec<NodePlan> {
        (1..=self.nodes).map(|number| NodePlan::of(self, number)).collect()
    }
}

/// One node of the cluster: who, where, and where its data is.
#[derive(Clone, PartialEq, Eq, Debug)]
struct NodePlan {
    name: String,
    client: String,
    peer: String,
    /// As the others know it.
    peer_url: String,
    settings: Settings,
    data: PathBuf,
}

impl NodePlan {
    fn of(up: &Up, number: u16) -> NodePlan {
        let client_port = up.client_port + PORT_STEP * (number - 1);
        let name = layout::node_name(number);
        let peer = format!("127.0.0.1:{}", client_port + 1);
        let scheme = if up.tls.has_peer_tls() { "https" } else { "http" };
        NodePlan {
            client: format!("127.0.0.1:{client_port}"),
            peer_url: format!("{scheme}://{peer}"),
            peer,
            settings: up.protocols.of_node(number, up.tls.client_ca.is_some()),
            data: up.data.join(&name),
            name,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_stand_ten_ports_apart() {
        let tls = TlsFlags::default();
        let up = Up {
            nodes: 3,
            data: "d".into(),
            client_port: 2379,
            consensus: None,
            protocols: UpProtocolFlags::default(),
            partition_threads: None,
            memory_budget: Some(3 << 30),
            tls,
        };
        assert_eq!(up.node_memory_bytes(), 1 << 30);
        let plan = up.plan();
        let places: Vec<(&str, &str)> =
            plan.iter().map(|node| (node.client.as_str(), node.peer.as_str())).collect();
        let want = [
            ("127.0.0.1:2379", "127.0.0.1:2380"),
            ("127.0.0.1:2389", "127.0.0.1:2390"),
            ("127.0.0.1:2399", "127.0.0.1:2400"),
        ];
        assert_eq!(places, want);
        assert_eq!(plan[2].data, PathBuf::from("d/n3"));
        let flags = crate::cli::server::protocol_flags::arguments(&plan[2].settings);
        let expected = "--listen-redis 127.0.0.1:6399 --listen-kafka 127.0.0.1:9112 --listen-mysql 127.0.0.1:6053";
        assert_eq!(flags.join(" "), expected);
    }
}
