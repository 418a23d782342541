//! The cluster as Consul's clients see it: one agent, whose servers are the members.

use std::sync::Arc;

use serde_json::{Value, json};
use synod_base::NodeId;
use synod_base::address::host_and_port;
use synod_registry::{Instance, Listed, Service};
use synod_request::{Header, Member};

use super::foreign::Foreign;
use super::{AGENT, NODES, SERVERS};
use crate::consul::{About, DATACENTER, Reply, uuid};

/// Its answers are the same on every node.
#[derive(Debug)]
pub struct Agent {
    members: Vec<Member>,
    node: Instance,
    own_host: String,
    pub(super) servers: Arc<Service>,
}

impl Agent {
    /// Its address is that of the first member by name.
    #[must_use]
    pub fn new(header: Header, members: Vec<Member>) -> Agent {
        let mut servers = Service::default();
        for instance in members.iter().filter_map(server) {
            let mut listed = Listed::default();
            listed.instance = instance;
            servers.instances.insert(listed.instance.id.clone(), Arc::new(listed));
        }
        let first = servers.instances.values().next();
        let uuid = uuid(header.cluster.0.into());
        let node = Instance {
            service: NODES.to_owned(),
            id: AGENT.to_owned(),
            host: first.map_or("127.0.0.1", |first| &first.instance.host).to_owned(),
            foreign: Foreign { node: AGENT.to_owned(), uuid, ..Foreign::default() }.to_value(),
            ..Instance::default()
        };
        let own = members.iter().find(|member| member.id == header.member).and_then(server);
        let own_host = own.map_or_else(|| node.host.clone(), |own| own.host);
        Agent { members, node, own_host, servers: Arc::new(servers) }
    }

    /// Its node. That is in the registry only once it was given a check.
    #[must_use]
    pub fn node(&self) -> &Instance {
        &self.node
    }

    /// Where others reach the machine of the member that was asked.
    #[must_use]
    pub fn own_host(&self) -> &str {
        &self.own_host
    }

    /// Whether these are its members.
    #[must_use]
    pub fn is_of(&self, members: &[Member]) -> bool {
        self.members == members
    }

    /// Answers a question about the cluster.
    #[must_use]
    pub fn tell(&self, about: About, leader: NodeId) -> Reply {
        let servers = self.servers.instances.values();
        let voters = self.members.iter().filter(|member| !member.is_learner);
        let leads = self.members.iter().find(|member| member.id == leader);
        Reply::json(&match about {
            About::Agent => json!({
                "Config": {
                    "Datacenter": DATACENTER,
                    "PrimaryDatacenter": DATACENTER,
                    "NodeName": AGENT,
                    "NodeID": Foreign::of(&self.node).uuid,
                    "Server": true,
                    "Version": VERSION,
                },
                "Member": member(&self.node),
                "Meta": {},
            }),
            About::Members => servers.map(|server| member(&server.instance)).collect(),
            About::Leader => leads.and_then(Member::peer_address).unwrap_or_default().into(),
            About::Peers => voters.filter_map(Member::peer_address).collect(),
            About::Datacenters => json!([DATACENTER]),
        })
    }
}

/// `None` for one that has never run.
fn server(member: &Member) -> Option<Instance> {
    let at = |urls: &[String]| Instance::new(SERVERS, host_and_port(urls.first()?)).ok();
    let mut server = Instance { id: member.name.clone(), ..at(&member.client_urls)? };
    if matches!(server.host.as_str(), "0.0.0.0" | "::") {
        server.host = at(&member.peer_urls)?.host;
    }
    Some(server)
}

fn member(server: &Instance) -> Value {
    json!({
        "Name": server.id,
        "Addr": server.host,
        "Port": server.port,
        "Status": 1,
        "Tags": { "role": "consul", "dc": DATACENTER, "build": VERSION },
    })
}

/// The Consul whose answers these follow; clients choose features by it.
const VERSION: &str = "1.15.0";
