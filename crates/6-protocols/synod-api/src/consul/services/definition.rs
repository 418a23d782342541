//! Services and nodes as Consul's clients define them, and what they are in the registry.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use synod_registry::Instance;

use super::foreign::{Foreign, TaggedAddress, registry_id};
use super::{CheckDefinition, DefinedCheck, NODES, SERVERS};
use crate::consul::query::demand_default;
use crate::consul::{Datacenter, Failure};

/// An instance, for the agent or within an entry of the catalog.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ServiceDefinition {
    id: String,
    name: String,
    /// The catalog's word for the name.
    service: String,
    tags: Vec<String>,
    address: String,
    port: u16,
    meta: BTreeMap<String, String>,
    tagged_addresses: BTreeMap<String, TaggedAddress>,
    weights: Weights,
    enable_tag_override: bool,
    check: CheckDefinition,
    checks: Vec<CheckDefinition>,
    // These are read to be refused.
    kind: String,
    connect: Connect,
    socket_path: String,
    ports: Vec<Value>,
    namespace: String,
    partition: String,
    peer_name: String,
    // These have no effect. Some come from clients that send back what they have read.
    _token: IgnoredAny,
    _proxy: IgnoredAny,
    _ai: IgnoredAny,
    _locality: IgnoredAny,
    _datacenter: IgnoredAny,
    _content_hash: IgnoredAny,
    _locally_registered_as_sidecar: IgnoredAny,
    _create_index: IgnoredAny,
    _modify_index: IgnoredAny,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Weights {
    passing: u16,
    warning: u16,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Connect {
    native: bool,
    sidecar_service: Option<Value>,
}

/// The body of `catalog/register`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct CatalogEntry {
    /// The node's name.
    pub node: String,
    /// An instance on it.
    pub service: Option<ServiceDefinition>,
    /// A node that is there stays as it is.
    pub skip_node_update: bool,
    id: String,
    address: String,
    datacenter: String,
    tagged_addresses: BTreeMap<String, String>,
    node_meta: BTreeMap<String, String>,
    check: CheckDefinition,
    checks: Vec<CheckDefinition>,
    // These are read to be refused.
    namespace: String,
    partition: String,
    peer_name: String,
    // These have no effect.
    _token: IgnoredAny,
    _write_request: IgnoredAny,
    _locality: IgnoredAny,
    _create_index: IgnoredAny,
    _modify_index: IgnoredAny,
}

/// The body of `catalog/deregister`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct CatalogRemoval {
    /// It goes with all that is on it, unless something of that is named.
    pub node: String,
    /// An instance.
    pub service_id: String,
    /// A check.
    pub check_id: String,
    datacenter: String,
    // These are read to be refused.
    namespace: String,
    partition: String,
    peer_name: String,
    // These have no effect.
    _address: IgnoredAny,
    _token: IgnoredAny,
    _write_request: IgnoredAny,
}

impl ServiceDefinition {
    /// Consul's id of it.
    #[must_use]
    pub fn id(&self) -> &str {
        if self.id.is_empty() { self.name() } else { &self.id }
    }

    fn name(&self) -> &str {
        if self.name.is_empty() { &self.service } else { &self.name }
    }

    /// It on this node, at this host unless it names one, with the checks of its former self.
    pub fn instance(
        &self,
        node: &str,
        host: &str,
        former: Option<&Instance>,
    ) -> Result<Instance, Failure> {
        self.validate()?;
        let former = former.filter(|former| former.service == self.name());
        let (weight, warning) = match self.weights {
            Weights { passing: 0, warning: 0 } => (1, 1),
            Weights { passing, warning } => (passing, warning),
        };
        let foreign = Foreign {
            node: node.to_owned(),
            inherits_address: self.address.is_empty(),
            addresses: self.tagged_addresses.clone(),
            warning_weight: (warning != weight).then_some(warning),
            tag_override: self.enable_tag_override,
            labels: former.map(|former| Foreign::of(former).labels).unwrap_or_default(),
            ..Foreign::default()
        };
        let host = if self.address.is_empty() { host } else { &self.address };
        Ok(Instance {
            service: self.name().to_owned(),
            id: registry_id(node, self.id()),
            host: host.trim_matches(['[', ']']).to_owned(),
            port: self.port,
            zone: self.meta.get("zone").cloned().unwrap_or_default(),
            weight,
            tags: self.tags.clone(),
            metadata: self.meta.clone(),
            checks: former.map(|former| former.checks.clone()).unwrap_or_default(),
            foreign: foreign.to_value(),
            ..Instance::default()
        })
    }

    /// Those that come with it, under the ids that clients work out for themselves.
    pub fn checks(&self, may_run_programs: bool) -> Result<Vec<DefinedCheck>, Failure> {
        let given = given(&self.check, &self.checks)?;
        let (mut checks, mut ids) = (Vec::new(), BTreeSet::new());
        for (definition, number) in given.iter().zip(1..) {
            let id = match given.len() {
                1 => format!("service:{}", self.id()),
                _ => format!("service:{}:{number}", self.id()),
            };
            let defined = definition.defined(&id, definition.probe(may_run_programs)?)?;
            if !ids.insert(defined.check.id.clone()) {
                return Err(Failure::bad(format!("Duplicate check ID {:?}", defined.check.id)));
            }
            checks.push(defined);
        }
        Ok(checks)
    }

    fn validate(&self) -> Result<(), Failure> {
        let is_mesh = self.connect.native || self.connect.sidecar_service.is_some();
        if is_mesh || !matches!(self.kind.as_str(), "" | "typical") {
            return Err(Failure::unsupported("Consul's service mesh (Kind, Connect)"));
        }
        if !self.socket_path.is_empty() || !self.ports.is_empty() {
            return Err(Failure::unsupported("SocketPath or Ports; use Address and Port"));
        }
        if matches!(self.address.as_str(), "0.0.0.0" | "::" | "[::]") {
            return Err(Failure::bad("Invalid service address"));
        }
        match self.name() {
            "" => Err(Failure::bad("Missing service name")),
            name @ (NODES | SERVERS) => Err(Failure::bad(format!("The name {name} is reserved"))),
            _ => demand_default(&[&self.namespace, &self.partition, &self.peer_name]),
        }
    }
}

impl CatalogEntry {
    /// The node that it describes, with the checks of its former self.
    #[must_use]
    pub fn node(&self, former: Option<&Instance>) -> Instance {
        let former = former.cloned().unwrap_or_default();
        let mut foreign = Foreign::of(&former);
        foreign.node.clone_from(&self.node);
        foreign.node_addresses.clone_from(&self.tagged_addresses);
        if !self.id.is_empty() {
            foreign.uuid.clone_from(&self.id);
        }
        Instance {
            service: NODES.to_owned(),
            id: self.node.clone(),
            host: self.address.clone(),
            metadata: self.node_meta.clone(),
            foreign: foreign.to_value(),
            ..former
        }
    }

    /// Refuses one that does not say where.
    pub fn validate(&self, datacenter: &Datacenter) -> Result<(), Failure> {
        if self.node.is_empty() || self.address.is_empty() && !self.skip_node_update {
            return Err(Failure::bad("Must provide node and address"));
        }
        if let Some(service) = &self.service
            && !given(&service.check, &service.checks)?.is_empty()
        {
            let name = if service.checks.is_empty() { "Check" } else { "Checks" };
            return Err(Failure::unknown_field(name, "put it beside Service, with a ServiceID"));
        }
        demand_default(&[&self.namespace, &self.partition, &self.peer_name])?;
        datacenter.check(&self.datacenter)
    }

    /// Those of the node and of its instances.
    pub fn checks(&self) -> Result<Vec<DefinedCheck>, Failure> {
        given(&self.check, &self.checks)?.into_iter().map(|check| check.told(&self.node)).collect()
    }
}

impl CatalogRemoval {
    /// Refuses one that does not say where.
    pub fn validate(&self, datacenter: &Datacenter) -> Result<(), Failure> {
        if self.node.is_empty() {
            return Err(Failure::bad("Must provide node"));
        }
        demand_default(&[&self.namespace, &self.partition, &self.peer_name])?;
        datacenter.check(&self.datacenter)
    }
}

/// Clients send `{}` for none.
fn given<'a>(
    one: &'a CheckDefinition,
    more: &'a [CheckDefinition],
) -> Result<Vec<&'a CheckDefinition>, Failure> {
    if more.len() > MOST_CHECKS {
        return Err(Failure::bad(format!("Request exceeds the limit of {MOST_CHECKS} checks")));
    }
    let none = CheckDefinition::default();
    Ok([one].into_iter().chain(more).filter(|check| **check != none).collect())
}

const MOST_CHECKS: usize = 32;
