//! From Consul's ids, which name no service, to instances and checks of the registry.

use std::collections::HashMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_registry::{Catalog, Instance, Listed, Status};

use super::NODES;
use super::foreign::{Foreign, check_id, node_of, registry_id};
use crate::consul::Failure;

/// Whether it was registered through Consul's API.
#[must_use]
pub fn is_by_consul(instance: &Instance) -> bool {
    instance.foreign["node"].is_string()
}

/// The instance of this id on a node. One that came through Consul's API counts before others.
pub fn instance_on(catalog: &Catalog, node: &str, id: &str) -> Result<Arc<Listed>, Failure> {
    let own_id = registry_id(node, id);
    let is_there = |instance: &Instance| instance.service != NODES && node_of(instance) == node;
    let found: Vec<_> = catalog.find(&own_id).filter(|one| is_there(&one.instance)).collect();
    match (found.iter().find(|one| is_by_consul(&one.instance)), &found[..]) {
        (Some(one), _) | (None, [one]) => Ok(Arc::clone(one)),
        (None, []) => Err(Failure::unknown("service", id)),
        (None, _) => {
            Err(Failure::new(409, format!("Multiple services have an instance with ID {id:?}")))
        }
    }
}

/// Where a check is in the registry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CheckPlace {
    /// The service.
    pub service: String,
    /// The instance.
    pub id: String,
    /// The check.
    pub check: String,
}

impl CheckPlace {
    /// False if it is critical, or gone.
    pub(crate) fn is_well(&self, catalog: &Catalog) -> bool {
        catalog.instance(&self.service, &self.id).is_some_and(|listed| {
            let check = listed.instance.checks.iter().find(|check| check.id == self.check);
            check.is_some_and(|check| listed.state_of(check).0 != Status::Critical)
        })
    }

    /// Takes the check out of its instance.
    pub fn remove_from(&self, instance: &mut Instance) {
        instance.checks.retain(|check| check.id != self.check);
        let mut foreign = Foreign::of(instance);
        if foreign.labels.remove(&self.check).is_some() {
            instance.foreign = foreign.to_value();
        }
    }
}

/// Finds checks. Most ids name their instance; one that does not is searched for once, and remembered.
#[derive(Debug, Default)]
pub struct CheckFinder {
    last_seen: HashMap<String, CheckPlace>,
}

impl CheckFinder {
    /// The check of this id on a node.
    pub fn find(&mut self, catalog: &Catalog, node: &str, wanted: &str) -> Option<CheckPlace> {
        let within = |listed: &Arc<Listed>| {
            let instance = &listed.instance;
            let mut ids = instance.checks.iter().map(|check| &check.id);
            let check = ids.find(|id| wanted.ends_with(*id) && check_id(instance, id) == wanted)?;
            let (service, id) = (instance.service.clone(), instance.id.clone());
            (node_of(instance) == node).then(|| CheckPlace { service, id, check: check.clone() })
        };
        if let Some(rest) = wanted.strip_prefix("service:") {
            let before_number = rest.rsplit_once(':').map_or(rest, |(id, _)| id);
            for id in [rest, before_number] {
                if let Some(place) = catalog.find(&registry_id(node, id)).find_map(within) {
                    return Some(place);
                }
            }
        }
        let last = self.last_seen.get(wanted);
        if let Some(place) = last.and_then(|at| within(catalog.instance(&at.service, &at.id)?)) {
            return Some(place);
        }
        let place = catalog.instances().find_map(within)?;
        if self.last_seen.len() >= MOST_REMEMBERED {
            self.last_seen.clear();
        }
        self.last_seen.insert(wanted.to_owned(), place.clone());
        Some(place)
    }
}

const MOST_REMEMBERED: usize = 100_000;
