//! `synod up`: a node in this process, or a cluster of processes on this machine. With a command, it is a
//! node for that command alone (`throwaway.rs`).
//!
//! What a data folder holds decides: a folder of one node is never started as a cluster of new ones,
//! nor a cluster with fewer or more nodes than it has.

mod children;
mod layout;
mod protocols;
mod signal_relay;
mod throwaway;
mod variables;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use synod::server::protocol::Settings;
use synod_base::MemoryBudget;
use synod_server::flags::DEFAULT_DATA;
use synod_server::settings::{LISTEN_CLIENT, LISTEN_PEER, MEMORY_BUDGET, PEER_AUTO_TLS, PEER_CERT};
use synod_server::{Builder, machine_memory_budget_bytes};

use super::Outcome;
use super::server::serve;
use children::Children;
use protocols::UpProtocolFlags;

/// Nodes that one machine is asked to run at most.
const MAX_NODES: u16 = 9;

/// Ports from one node to the next.
const PORT_STEP: u16 = 10;

/// Run a node or a whole cluster on this machine until Ctrl-C, or a throwaway node for one command
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod up                             one node, clients at 127.0.0.1:2379, data in ./synod-data
  synod up --nodes 3 --data ./three    three processes, clients at ports 2379, 2389 and 2399
  synod up -- pytest                   a new node on free ports, until the command ends

The command finds the node in REDIS_URL, KAFKA_BOOTSTRAP_SERVERS, AWS_ENDPOINT_URL, ETCD_ENDPOINTS
and other variables; see docs/guides/development.md. Its exit code is passed on.")]
pub struct Up {
    /// Number of nodes; node i uses client port P+10*(i-1) and the next port for peer traffic
    #[arg(long, value_name = "N", default_value_t = 1,
        value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_NODES)))]
    nodes: u16,
    /// Data directory
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DATA)]
    data: PathBuf,
    /// Client port of the first node [default: 2379]
    #[arg(long, value_name = "P",
        value_parser = clap::value_parser!(u16).range(1..=i64::from(HIGHEST_PORT)))]
    client_port: Option<u16>,
    #[command(flatten)]
    protocols: UpProtocolFlags,
    /// Command to run against a node with temporary data; ports that are not given are free ones
    #[arg(last = true, value_name = "COMMAND", conflicts_with_all = ["nodes", "data"])]
    command: Vec<OsString>,
}

const DEFAULT_CLIENT_PORT: u16 = 2379;

/// So that the last node's peer port is a port.
const HIGHEST_PORT: u16 = u16::MAX - 1 - PORT_STEP * (MAX_NODES - 1);

impl Up {
    pub fn has_command(&self) -> bool {
        !self.command.is_empty()
    }

    pub fn run(self) -> Outcome {
        if self.has_command() {
            let settings = self.protocols.with_free_ports();
            return throwaway::run(&self.command, self.client_port.unwrap_or(0), &settings);
        }
        layout::check(&self.data, self.nodes)?;
        if self.nodes == 1 {
            return self.run_single();
        }
        super::server::start_log();
        Children::start(&self.plan())?.supervise()
    }

    fn run_single(&self) -> Outcome {
        let plan = NodePlan::of(self, 1);
        let builder = Builder::new(&self.data, plan.name).settings(plan.settings);
        let builder = builder.set(&LISTEN_CLIENT, vec![plan.client])?;
        serve(builder.set(&LISTEN_PEER, vec![plan.peer])?, true)
    }

    fn node_memory_bytes(&self) -> u64 {
        let given = self.protocols.settings.value(&MEMORY_BUDGET);
        let total_bytes = given.unwrap_or_else(machine_memory_budget_bytes);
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
        let client_port = up.client_port.unwrap_or(DEFAULT_CLIENT_PORT) + PORT_STEP * (number - 1);
        let name = layout::node_name(number);
        let peer = format!("127.0.0.1:{}", client_port + 1);
        let mut settings = up.protocols.of_node(number);
        let set = settings.set(&MEMORY_BUDGET.untyped(), &up.node_memory_bytes().to_string());
        set.expect("a node's share is at least the minimum");
        let has_tls =
            settings.value(&PEER_AUTO_TLS) == Some(true) || settings.value(&PEER_CERT).is_some();
        let scheme = if has_tls { "https" } else { "http" };
        NodePlan {
            client: format!("127.0.0.1:{client_port}"),
            peer_url: format!("{scheme}://{peer}"),
            peer,
            settings,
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
        let mut protocols = UpProtocolFlags::default();
        protocols.settings.set(&MEMORY_BUDGET.untyped(), "3GiB").unwrap();
        let up = Up { nodes: 3, data: "d".into(), client_port: None, protocols, command: vec![] };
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
        let flags = synod_server::flags::arguments(&plan[2].settings);
        let expected = "--listen-redis 127.0.0.1:6399 --listen-kafka 127.0.0.1:9112 \
            --listen-mysql 127.0.0.1:6053 --listen-s3 127.0.0.1:9020 --memory-budget=1073741824";
        assert_eq!(flags.join(std::ffi::OsStr::new(" ")), expected);
    }
}
