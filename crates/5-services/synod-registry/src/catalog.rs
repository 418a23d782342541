//! The in-memory copy of the registry. Each service has its own index, the revision of its last change, so
//! a blocking query is not woken by other services. The index outlives the service's last instance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_base::Revision;
use synod_client::mirror::{Mirror, Records};
use synod_request::kv::{Event, EventKind, KeyValue};

use crate::instance_record::InstanceRecord;
use crate::keys;

/// A catalog that follows the store, and keeps its last state while the store is unavailable.
pub type View = Mirror<Catalog>;

/// Services and their instances, at one revision.
#[derive(Debug, Default)]
pub struct Catalog {
    /// Only services that have instances.
    services: BTreeMap<String, Arc<Service>>,
    /// Tombstones: the revision at which each service lost its last instance.
    emptied: BTreeMap<String, Revision>,
    /// There are no tombstones from before this revision.
    known_since: Revision,
    index: Revision,
    names_index: Revision,
    /// Id and service of every instance.
    ids: BTreeSet<(String, String)>,
    /// The subset of `ids` that is draining.
    draining: BTreeSet<(String, String)>,
    /// The subset of `ids` that has a check to probe, or one that can deregister the instance.
    checked: BTreeSet<(String, String)>,
    /// Pairs of a service's lowercase and original names.
    names_by_lowercase: BTreeSet<(String, String)>,
}

/// The instances of one name.
#[derive(Clone, Debug, Default)]
pub struct Service {
    /// The service is unchanged since this revision.
    pub index: Revision,
    /// Keyed by instance ID.
    pub instances: BTreeMap<String, Arc<InstanceRecord>>,
    /// The number of instances with each tag.
    pub tags: BTreeMap<String, usize>,
}

impl Catalog {
    /// The services that have instances, by name.
    #[must_use]
    pub fn services(&self) -> &BTreeMap<String, Arc<Service>> {
        &self.services
    }

    /// Looks up a service. An unknown one is returned without instances.
    #[must_use]
    pub fn service(&self, name: &str) -> Arc<Service> {
        let empty = || Arc::new(Service { index: self.index_of(name), ..Service::default() });
        self.services.get(name).cloned().unwrap_or_else(empty)
    }

    /// Looks up services case-insensitively, as DNS requires.
    pub fn services_like(&self, name: &str) -> impl Iterator<Item = &Arc<Service>> {
        paired_with(&self.names_by_lowercase, name.to_ascii_lowercase())
            .map(|name| &self.services[name])
    }

    /// The revision since which this service is unchanged.
    #[must_use]
    pub fn index_of(&self, name: &str) -> Revision {
        let index = self.services.get(name).map(|service| &service.index);
        *index.or_else(|| self.emptied.get(name)).unwrap_or(&self.known_since)
    }

    /// The revision since which the whole catalog is unchanged.
    #[must_use]
    pub fn index(&self) -> Revision {
        self.index
    }

    /// The revision since which no service name or tag has been added or removed.
    #[must_use]
    pub fn names_index(&self) -> Revision {
        self.names_index
    }

    /// All instances, by service and id.
    pub fn instances(&self) -> impl Iterator<Item = &Arc<InstanceRecord>> {
        self.services.values().flat_map(|service| service.instances.values())
    }

    /// Looks up an instance by service and ID.
    #[must_use]
    pub fn instance(&self, service: &str, id: &str) -> Option<&Arc<InstanceRecord>> {
        self.services.get(service)?.instances.get(id)
    }

    /// The instances with this ID, in any service.
    pub fn find(&self, id: &str) -> impl Iterator<Item = &Arc<InstanceRecord>> {
        paired_with(&self.ids, id.to_owned()).filter_map(move |service| self.instance(service, id))
    }

    /// The instances that are being drained.
    pub fn draining(&self) -> impl Iterator<Item = &Arc<InstanceRecord>> {
        self.draining.iter().filter_map(|(id, service)| self.instance(service, id))
    }

    /// Whether any instance needs a running [checker](crate::Registry::check).
    #[must_use]
    pub fn needs_checker(&self) -> bool {
        !self.checked.is_empty()
    }

    fn change(&mut self, event: &Event, revision: Revision) {
        let Some((name, id, check)) = keys::names_in(&event.kv.key) else { return };
        let before = self.instance(&name, &id);
        let is_put = event.kind == EventKind::Put;
        let now = match (check, before) {
            (None, _) => {
                InstanceRecord::read(&event.kv).filter(|_| is_put).map(|record| InstanceRecord {
                    heartbeats: before.map(|before| before.heartbeats.clone()).unwrap_or_default(),
                    ..record
                })
            }
            (Some(check), Some(before)) => {
                let mut record = InstanceRecord::clone(before);
                match is_put {
                    true => record.heartbeats.insert(check),
                    false => record.heartbeats.remove(&check),
                };
                Some(record)
            }
            // An orphaned heartbeat; the next registration removes it.
            (Some(_), None) => None,
        };
        if now.as_ref() != before.map(Arc::as_ref) {
            self.replace(name, id, now, revision);
        }
    }

    fn replace(
        &mut self,
        name: String,
        id: String,
        now: Option<InstanceRecord>,
        revision: Revision,
    ) {
        self.index = revision;
        let which = (id.clone(), name.clone());
        let is_draining = now.as_ref().is_some_and(|now| now.draining.is_some());
        set_membership(&mut self.draining, which.clone(), is_draining);
        let mut checks = now.iter().flat_map(|now| &now.instance.checks);
        let is_checked = checks.any(|one| !one.probe.is_reported() || one.deregister_after_ms > 0);
        set_membership(&mut self.checked, which.clone(), is_checked);
        set_membership(&mut self.ids, which, now.is_some());
        let service = Arc::make_mut(self.services.entry(name.clone()).or_default());
        service.index = revision;
        let have_tags_changed = service.replace(id, now);
        let is_there = !service.instances.is_empty();
        let name_pair = (name.to_ascii_lowercase(), name.clone());
        if set_membership(&mut self.names_by_lowercase, name_pair, is_there) || have_tags_changed {
            self.names_index = revision;
        }
        if !is_there {
            self.services.remove(&name);
            self.emptied.insert(name, revision);
        }
        if self.emptied.len() > MAX_EMPTIED {
            self.emptied.clear();
            self.known_since = revision;
        }
    }
}

impl Records for Catalog {
    fn load(revision: Revision, keys: Vec<KeyValue>) -> Self {
        let (known_since, index, names_index) = (revision, revision, revision);
        let mut catalog = Catalog { known_since, index, names_index, ..Catalog::default() };
        for kv in keys {
            // Not the key's own revision: another instance may have been deleted later.
            catalog.change(&Event { kind: EventKind::Put, kv }, revision);
        }
        catalog
    }

    fn apply(&mut self, event: Event) {
        self.change(&event, event.kv.mod_revision);
    }
}

impl Service {
    /// The instances that may receive new calls.
    pub fn routable(&self) -> impl Iterator<Item = &Arc<InstanceRecord>> {
        self.instances.values().filter(|record| record.is_routable())
    }

    /// Returns whether the set of tags changed.
    fn replace(&mut self, id: String, now: Option<InstanceRecord>) -> bool {
        let mut has_changed = false;
        for tag in now.iter().flat_map(|now| &now.instance.tags) {
            let count = self.tags.entry(tag.clone()).or_default();
            has_changed |= *count == 0;
            *count += 1;
        }
        let before = match now {
            Some(now) => self.instances.insert(id, Arc::new(now)),
            None => self.instances.remove(&id),
        };
        for tag in before.iter().flat_map(|before| &before.instance.tags) {
            match self.tags.get_mut(tag) {
                Some(count @ 2..) => *count -= 1,
                _ => has_changed |= self.tags.remove(tag).is_some(),
            }
        }
        has_changed
    }
}

/// Returns whether the set changed.
fn set_membership<T: Ord>(set: &mut BTreeSet<T>, one: T, is_in: bool) -> bool {
    if is_in { set.insert(one) } else { set.remove(&one) }
}

fn paired_with(pairs: &BTreeSet<(String, String)>, first: String) -> impl Iterator<Item = &String> {
    let from = pairs.range((first.clone(), String::new())..);
    from.take_while(move |pair| pair.0 == first).map(|pair| &pair.1)
}

/// Beyond this, all tombstones are dropped, which wakes every query for an empty service once.
const MAX_EMPTIED: usize = 10_000;
