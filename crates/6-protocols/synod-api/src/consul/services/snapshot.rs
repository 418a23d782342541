//! Snapshots of a part of the catalog. A snapshot is cheap to take, and any thread can build a response
//! from it while the catalog changes.

use std::sync::Arc;

use serde_json::json;
use synod_base::Revision;
use synod_registry::{Catalog, Check, InstanceRecord, Probe, Service, Status, keys};
use synod_request::kv::KeyRange;

use super::consul_fields::ConsulFields;
use super::{AGENT, Agent, NODES, SERVERS, is_consul_instance, node_of};
use crate::consul::{Datacenter, WatchTarget};

/// The part of the catalog that a query reads.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CatalogScope {
    /// The names and tags of services.
    Names,
    /// The nodes alone.
    Nodes,
    /// One service, with the nodes.
    Service(String),
    All,
}

impl CatalogScope {
    /// The key range on which the client needs read permission.
    #[must_use]
    pub fn keys(&self) -> KeyRange {
        match self {
            CatalogScope::Service(name) => keys::of_service(name),
            CatalogScope::Nodes => keys::of_service(NODES),
            CatalogScope::Names | CatalogScope::All => keys::all(),
        }
    }
}

impl WatchTarget for CatalogScope {
    type Records = Catalog;

    fn latest(catalog: &Catalog) -> Revision {
        catalog.index()
    }

    fn index(&self, catalog: &Catalog) -> Revision {
        match self {
            CatalogScope::Names => catalog.names_index(),
            CatalogScope::Nodes => catalog.index_of(NODES),
            CatalogScope::Service(name) => catalog.index_of(name).max(catalog.index_of(NODES)),
            CatalogScope::All => catalog.index(),
        }
    }
}

/// Some services and all nodes, at one revision.
#[derive(Debug)]
pub struct CatalogSnapshot {
    pub(super) services: Vec<Arc<Service>>,
    nodes: Arc<Service>,
    own_node: InstanceRecord,
    /// The placeholder for a node that was removed while it still had instances.
    missing_node: InstanceRecord,
    datacenter: Datacenter,
    /// Otherwise a node shows only with its instances, or to a client that names it.
    lists_nodes: bool,
}

impl CatalogSnapshot {
    /// Takes a snapshot of `scope`.
    #[must_use]
    pub fn of(catalog: &Catalog, agent: &Agent, scope: &CatalogScope) -> CatalogSnapshot {
        let services = match scope {
            CatalogScope::Nodes => Vec::new(),
            CatalogScope::Service(name) if name == NODES => Vec::new(),
            CatalogScope::Service(name) if name == SERVERS => {
                vec![agent.servers.clone(), catalog.service(name)]
            }
            CatalogScope::Service(name) => vec![catalog.service(name)],
            CatalogScope::Names | CatalogScope::All => {
                let shown = catalog.services().iter().filter(|(name, _)| *name != NODES);
                shown.map(|(_, service)| service).chain([&agent.servers]).cloned().collect()
            }
        };
        let nodes = catalog.service(NODES);
        let mut own_node = InstanceRecord::default();
        match nodes.instances.get(AGENT) {
            Some(stored) => own_node.clone_from(stored),
            None => own_node.instance.clone_from(agent.node()),
        }
        own_node.instance.host.clone_from(&agent.node().host);
        let mut missing_node = InstanceRecord::default();
        missing_node.instance.service = NODES.to_owned();
        missing_node.instance.foreign = json!({ "node": "" });
        missing_node.instance.checks.push(Check::new("_node_missing", Probe::Told));
        CatalogSnapshot {
            services,
            nodes,
            own_node,
            missing_node,
            datacenter: agent.datacenter().clone(),
            lists_nodes: true,
        }
    }

    /// Leaves out the services and nodes whose keys are not readable.
    pub fn retain_readable(&mut self, is_readable: &dyn Fn(&KeyRange) -> bool) {
        self.lists_nodes = is_readable(&keys::of_service(NODES));
        self.services.retain(|service| {
            let first = service.instances.values().next();
            first.is_some_and(|record| is_readable(&keys::of_service(&record.instance.service)))
        });
    }

    /// True only if nothing has changed except nodes that host none of these instances. May return false
    /// anyway.
    #[must_use]
    pub fn is_equivalent(&self, earlier: &CatalogSnapshot) -> bool {
        let index = |service: &Arc<Service>| service.index;
        self.services.iter().map(index).eq(earlier.services.iter().map(index))
            && self.services.iter().all(|service| service.instances.len() <= MAX_COMPARED)
            && self.instances().all(|record| self.node_for(record) == earlier.node_for(record))
    }

    /// How many instances and nodes it has.
    #[must_use]
    pub fn size(&self) -> usize {
        self.services.iter().chain([&self.nodes]).map(|service| service.instances.len()).sum()
    }

    pub(crate) fn datacenter(&self) -> &str {
        self.datacenter.as_str()
    }

    pub(crate) fn instances(&self) -> impl Iterator<Item = &InstanceRecord> {
        self.services.iter().flat_map(|service| service.instances.values()).map(Arc::as_ref)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &InstanceRecord> {
        let others = self.nodes.instances.values().filter(|node| node.instance.id != AGENT);
        [&self.own_node].into_iter().chain(others.map(Arc::as_ref)).filter(|_| self.lists_nodes)
    }

    pub(super) fn node(&self, name: &str) -> Option<&InstanceRecord> {
        match name {
            AGENT => Some(&self.own_node),
            _ => self.nodes.instances.get(name).map(Arc::as_ref),
        }
    }

    /// The node of an instance, or a critical placeholder if it is missing.
    pub(crate) fn node_for(&self, record: &InstanceRecord) -> &InstanceRecord {
        self.node(node_of(&record.instance)).unwrap_or(&self.missing_node)
    }

    /// The worst status of an instance's checks and, if it was registered through Consul's API, its node's.
    pub(crate) fn status(&self, record: &InstanceRecord) -> Status {
        let of =
            |one: &InstanceRecord| one.draining.as_ref().map_or(one.status(), |_| Status::Critical);
        match is_consul_instance(&record.instance) {
            true => of(record).max(of(self.node_for(record))),
            false => of(record),
        }
    }

    /// The instance's weight for its current status.
    pub(crate) fn weight(&self, record: &InstanceRecord) -> u16 {
        let warns = self.status(record) == Status::Warning;
        let other = warns.then(|| ConsulFields::of(&record.instance).warning_weight);
        other.flatten().unwrap_or(record.instance.weight)
    }
}

/// Each blocked query compares separately. For larger services, that costs more than the shared response.
const MAX_COMPARED: usize = 128;
