//! A cluster whose nodes listen for Kafka's clients.

use crate::cluster::Cluster;
use crate::port::Ports;

/// Nodes of Synod with the Kafka port open, numbered from 0.
#[derive(Debug)]
pub struct Brokers {
    pub cluster: Cluster,
    /// The Kafka address of each node.
    pub addresses: Vec<String>,
    _ports: Ports,
}

impl Brokers {
    /// Starts this many nodes with these further arguments, and waits until all serve.
    pub fn start(count: u16, arguments: &[&str]) -> Brokers {
        let ports = Ports::claim(count);
        let addresses: Vec<String> = (0..count).map(|node| ports.address(node)).collect();
        let cluster = Cluster::start_adjusted(count.into(), arguments, |number, node| {
            node.arguments.extend(["--listen-kafka".to_owned(), addresses[number].clone()]);
        });
        Brokers { cluster, addresses, _ports: ports }
    }

    /// The value of a client's `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        self.addresses.join(",")
    }
}
