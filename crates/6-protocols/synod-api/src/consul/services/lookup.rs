//! Resolves Consul's IDs, which do not include a service name, to instances and checks of the registry.
//!
//! An ID with a team's prefix is found only in that team's services. Others can store such an ID too, because
//! they may write their services' keys directly.

use std::collections::HashMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_base::teams;
use synod_registry::{Catalog, Instance, InstanceRecord, Status};

use super::NODES;
use super::consul_fields::{ConsulFields, check_id, node_of, registry_id};
use crate::consul::ApiError;

/// Whether it was registered through Consul's API.
#[must_use]
pub fn is_consul_instance(instance: &Instance) -> bool {
    instance.foreign["node"].is_string()
}

/// Tells whether a team has this name.
pub type IsTeam<'a> = &'a dyn Fn(&str) -> bool;

/// The team that keeps this service from using an ID of an instance or a check, if one does.
pub fn reserving_team<'a>(id: &'a str, service: &str, is_team: IsTeam<'_>) -> Option<&'a str> {
    team_of_id(id).filter(|team| teams::owner(service.as_bytes()) != Some(team) && is_team(team))
}

/// The teams whose prefixes the IDs of an instance and its checks have, whether or not they exist.
pub fn teams_of_ids(instance: &Instance) -> impl Iterator<Item = &str> {
    // The ID of a node is its name, and a check from another API has the ID of its instance in front.
    let id = (instance.service != NODES).then_some(&instance.id);
    let checks = instance.checks.iter().map(|check| &check.id);
    let checks = checks.filter(move |id| check_id(instance, id) == **id);
    id.into_iter().chain(checks).filter_map(|id| team_of_id(id))
}

fn team_of_id(id: &str) -> Option<&str> {
    teams::owner(id.strip_prefix("service:").unwrap_or(id).as_bytes())
}

/// Finds the instance with this ID on a node. One registered through Consul's API takes precedence.
pub fn instance_on(
    catalog: &Catalog,
    node: &str,
    id: &str,
    is_team: IsTeam<'_>,
) -> Result<Arc<InstanceRecord>, ApiError> {
    let own_id = registry_id(node, id);
    let is_there = |instance: &Instance| {
        instance.service != NODES
            && node_of(instance) == node
            && reserving_team(id, &instance.service, is_team).is_none()
    };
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
    pub fn find(
        &mut self,
        catalog: &Catalog,
        node: &str,
        wanted: &str,
        is_team: IsTeam<'_>,
    ) -> Option<CheckLocation> {
        let within = |record: &Arc<InstanceRecord>| {
            let instance = &record.instance;
            let mut ids = instance.checks.iter().map(|check| &check.id);
            let check = ids.find(|id| wanted.ends_with(*id) && check_id(instance, id) == wanted)?;
            let (service, id) = (instance.service.clone(), instance.id.clone());
            let is_reserved = reserving_team(wanted, &service, is_team).is_some();
            (node_of(instance) == node && !is_reserved).then(|| CheckLocation {
                service,
                id,
                check: check.clone(),
            })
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
