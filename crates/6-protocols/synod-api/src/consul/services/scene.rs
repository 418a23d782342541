//! The part of the registry that an answer is made of. It is taken in a moment, and can then be worked on
//! in any thread while the registry goes on.

use std::sync::Arc;

use serde_json::json;
use synod_base::Revision;
use synod_registry::{Catalog, Check, Listed, Probe, Service, Status, keys};
use synod_request::kv::KeyRange;

use super::foreign::Foreign;
use super::{AGENT, Agent, NODES, SERVERS, is_by_consul, node_of};
use crate::consul::{Datacenter, Topic};

/// What a question is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Part {
    /// The names and tags of services.
    Names,
    /// The nodes alone.
    Nodes,
    /// One service, with the nodes.
    Service(String),
    /// Everything.
    All,
}

impl Part {
    /// Who may read these may know it.
    #[must_use]
    pub fn keys(&self) -> KeyRange {
        match self {
            Part::Service(name) => keys::of_service(name),
            Part::Nodes => keys::of_service(NODES),
            Part::Names | Part::All => keys::all(),
        }
    }
}

impl Topic for Part {
    type Records = Catalog;

    fn latest(catalog: &Catalog) -> Revision {
        catalog.index()
    }

    fn index(&self, catalog: &Catalog) -> Revision {
        match self {
            Part::Names => catalog.names_index(),
            Part::Nodes => catalog.index_of(NODES),
            Part::Service(name) => catalog.index_of(name).max(catalog.index_of(NODES)),
            Part::All => catalog.index(),
        }
    }
}

/// Some services and all nodes, at one revision.
#[derive(Debug)]
pub struct Scene {
    pub(super) services: Vec<Arc<Service>>,
    nodes: Arc<Service>,
    own_node: Listed,
    /// Stands for any node that was removed behind the back of its instances.
    missing_node: Listed,
    datacenter: Datacenter,
}

impl Scene {
    /// Of this part.
    #[must_use]
    pub fn of(catalog: &Catalog, agent: &Agent, part: &Part) -> Scene {
        let services = match part {
            Part::Nodes => Vec::new(),
            Part::Service(name) if name == NODES => Vec::new(),
            Part::Service(name) if name == SERVERS => {
                vec![agent.servers.clone(), catalog.service(name)]
            }
            Part::Service(name) => vec![catalog.service(name)],
            Part::Names | Part::All => {
                let shown = catalog.services().iter().filter(|(name, _)| *name != NODES);
                shown.map(|(_, service)| service).chain([&agent.servers]).cloned().collect()
            }
        };
        let nodes = catalog.service(NODES);
        let mut own_node = Listed::default();
        match nodes.instances.get(AGENT) {
            Some(stored) => own_node.clone_from(stored),
            None => own_node.instance.clone_from(agent.node()),
        }
        own_node.instance.host.clone_from(&agent.node().host);
        let mut missing_node = Listed::default();
        missing_node.instance.service = NODES.to_owned();
        missing_node.instance.foreign = json!({ "node": "" });
        missing_node.instance.checks.push(Check::new("_node_missing", Probe::Told));
        Scene { services, nodes, own_node, missing_node, datacenter: agent.datacenter().clone() }
    }

    /// Whether surely nothing has changed but nodes that none of its instances is on.
    #[must_use]
    pub fn is_like(&self, earlier: &Scene) -> bool {
        let index = |service: &Arc<Service>| service.index;
        self.services.iter().map(index).eq(earlier.services.iter().map(index))
            && self.services.iter().all(|service| service.instances.len() <= MOST_COMPARED)
            && self.instances().all(|listed| self.home(listed) == earlier.home(listed))
    }

    /// How many instances and nodes it has.
    #[must_use]
    pub fn size(&self) -> usize {
        self.services.iter().chain([&self.nodes]).map(|service| service.instances.len()).sum()
    }

    pub(crate) fn datacenter(&self) -> &str {
        self.datacenter.as_str()
    }

    pub(crate) fn instances(&self) -> impl Iterator<Item = &Listed> {
        self.services.iter().flat_map(|service| service.instances.values()).map(Arc::as_ref)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Listed> {
        let others = self.nodes.instances.values().filter(|node| node.instance.id != AGENT);
        [&self.own_node].into_iter().chain(others.map(Arc::as_ref))
    }

    pub(super) fn node(&self, name: &str) -> Option<&Listed> {
        match name {
            AGENT => Some(&self.own_node),
            _ => self.nodes.instances.get(name).map(Arc::as_ref),
        }
    }

    /// The node of an instance; a critical one, if its own is missing.
    pub(crate) fn home(&self, listed: &Listed) -> &Listed {
        self.node(node_of(&listed.instance)).unwrap_or(&self.missing_node)
    }

    /// The worst of its checks and its node's. One that came another way has not put itself on a node.
    pub(crate) fn status(&self, listed: &Listed) -> Status {
        let of = |one: &Listed| one.draining.as_ref().map_or(one.status(), |_| Status::Critical);
        match is_by_consul(&listed.instance) {
            true => of(listed).max(of(self.home(listed))),
            false => of(listed),
        }
    }

    /// Its weight, as it is now.
    pub(crate) fn weight(&self, listed: &Listed) -> u16 {
        let warns = self.status(listed) == Status::Warning;
        let other = warns.then(|| Foreign::of(&listed.instance).warning_weight);
        other.flatten().unwrap_or(listed.instance.weight)
    }
}

/// Each who waits compares for itself; for larger services that would cost more than the answer they share.
const MOST_COMPARED: usize = 128;
