//! Resolves Consul's IDs, which do not include a service name, to instances and checks of the registry.

use std::collections::HashMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_registry::{Catalog, Instance, InstanceRecord, Status};

use super::NODES;
use super::consul_fields::{ConsulFields, check_id, node_of, registry_id};
use crate::consul::ApiError;

/// Whether it was registered through Consul's API.
#[must_use]
pub fn is_consul_instance(instance: &Instance) -> bool {
    instance.foreign["node"].is_string()
}

/// Finds the instance with this ID on a node. One registered through Consul's API takes precedence.
pub fn instance_on(
    catalog: &Catalog,
    node: &str,
    id: &str,
) -> Result<Arc<InstanceRecord>, ApiError> {
    let own_id = registry_id(node, id);
    let is_there = |instance: &Instance| instance.service != NODES && node_of(instance) == node;
    let found: Vec<_> = catalog.find(&own_id).filter(|one| is_there(&one.instance)).collect();
    match (found.iter().find(|one| is_consul_instance(&one.instance)), &found[..]) {
        (Some(one), _) | (None, [one]) => Ok(Arc::clone(one)),
        (None, []) => Err(ApiError::unknown("service", id)),
        (None, _) => {
            Err(ApiError::new(409, format!("Multiple services have an instance with ID {id:?}")))
        }
    }
}

/// Where a check is in the registry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CheckLocation {
    pub service: String,
    /// The registry's instance ID.
    pub id: String,
    /// The registry's check ID.
    pub check: String,
}

impl CheckLocation {
    /// False if the check is critical or does not exist.
    pub(crate) fn is_healthy(&self, catalog: &Catalog) -> bool {
        catalog.instance(&self.service, &self.id).is_some_and(|record| {
            let check = record.instance.checks.iter().find(|check| check.id == self.check);
            check.is_some_and(|check| record.state_of(check).0 != Status::Critical)
        })
    }

    /// Takes the check out of its instance.
    pub fn remove_from(&self, instance: &mut Instance) {
        instance.checks.retain(|check| check.id != self.check);
        let mut foreign = ConsulFields::of(instance);
        if foreign.labels.remove(&self.check).is_some() {
            instance.foreign = foreign.to_value();
        }
    }
}

/// Resolves check IDs. Most contain their instance's ID; the others need a scan, whose result is cached.
#[derive(Debug, Default)]
pub struct CheckFinder {
    last_seen: HashMap<String, CheckLocation>,
}

impl CheckFinder {
    /// The check of this id on a node.
    pub fn find(&mut self, catalog: &Catalog, node: &str, wanted: &str) -> Option<CheckLocation> {
        let within = |record: &Arc<InstanceRecord>| {
            let instance = &record.instance;
            let mut ids = instance.checks.iter().map(|check| &check.id);
            let check = ids.find(|id| wanted.ends_with(*id) && check_id(instance, id) == wanted)?;
            let (service, id) = (instance.service.clone(), instance.id.clone());
            (node_of(instance) == node).then(|| CheckLocation { service, id, check: check.clone() })
        };
        if let Some(rest) = wanted.strip_prefix("service:") {
            let before_number = rest.rsplit_once(':').map_or(rest, |(id, _)| id);
            for id in [rest, before_number] {
                if let Some(location) = catalog.find(&registry_id(node, id)).find_map(within) {
                    return Some(location);
                }
            }
        }
        let last = self.last_seen.get(wanted);
        if let Some(location) = last.and_then(|at| within(catalog.instance(&at.service, &at.id)?)) {
            return Some(location);
        }
        let location = catalog.instances().find_map(within)?;
        if self.last_seen.len() >= MAX_CACHED_LOCATIONS {
            self.last_seen.clear();
        }
        self.last_seen.insert(wanted.to_owned(), location.clone());
        Some(location)
    }
}

const MAX_CACHED_LOCATIONS: usize = 100_000;
