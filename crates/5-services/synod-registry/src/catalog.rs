//! The registry in memory. Each service has an index of its own, the revision of its last change, so that who
//! waits for one is not troubled by another. It stays when the last instance has gone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_base::Revision;
use synod_client::mirror::{Mirror, Records};
use synod_request::kv::{Event, EventKind, KeyValue};

use crate::keys;
use crate::listed::Listed;

/// A catalog that follows the store, and keeps the last known state while that has no answer.
pub type View = Mirror<Catalog>;

/// Services and their instances, at one revision.
#[derive(Debug, Default)]
pub struct Catalog {
    /// Those with instances.
    services: BTreeMap<String, Arc<Service>>,
    /// When the last instance went.
    emptied: BTreeMap<String, Revision>,
    /// What went before this is not known.
    known_since: Revision,
    index: Revision,
    names_index: Revision,
    /// Id and service of every instance.
    ids: BTreeSet<(String, String)>,
    /// The same of those that are being drained.
    draining: BTreeSet<(String, String)>,
    /// The same of those that are probed, or may be removed for a check.
    checked: BTreeSet<(String, String)>,
    /// Each name in lower case, and as it is.
    spellings: BTreeSet<(String, String)>,
}

/// The instances of one name.
#[derive(Clone, Debug, Default)]
pub struct Service {
    /// Nothing of it has changed since.
    pub index: Revision,
    /// By id.
    pub instances: BTreeMap<String, Arc<Listed>>,
    /// How many instances have each.
    pub tags: BTreeMap<String, usize>,
}

impl Catalog {
    /// Those that have instances, by name.
    #[must_use]
    pub fn services(&self) -> &BTreeMap<String, Arc<Service>> {
        &self.services
    }

    /// One of them; without instances if nobody knows it.
    #[must_use]
    pub fn service(&self, name: &str) -> Arc<Service> {
        let empty = || Arc::new(Service { index: self.index_of(name), ..Service::default() });
        self.services.get(name).cloned().unwrap_or_else(empty)
    }

    /// Those of this name in any case, as DNS asks.
    pub fn services_like(&self, name: &str) -> impl Iterator<Item = &Arc<Service>> {
        paired_with(&self.spellings, name.to_ascii_lowercase()).map(|name| &self.services[name])
    }

    /// Nothing of this service has changed since.
    #[must_use]
    pub fn index_of(&self, name: &str) -> Revision {
        let index = self.services.get(name).map(|service| &service.index);
        *index.or_else(|| self.emptied.get(name)).unwrap_or(&self.known_since)
    }

    /// Nothing at all has changed since.
    #[must_use]
    pub fn index(&self) -> Revision {
        self.index
    }

    /// No service, and no tag of one, has come or gone since.
    #[must_use]
    pub fn names_index(&self) -> Revision {
        self.names_index
    }

    /// All instances, by service and id.
    pub fn instances(&self) -> impl Iterator<Item = &Arc<Listed>> {
        self.services.values().flat_map(|service| service.instances.values())
    }

    /// One instance.
    #[must_use]
    pub fn instance(&self, service: &str, id: &str) -> Option<&Arc<Listed>> {
        self.services.get(service)?.instances.get(id)
    }

    /// The instances of this id, of whatever service.
    pub fn find(&self, id: &str) -> impl Iterator<Item = &Arc<Listed>> {
        paired_with(&self.ids, id.to_owned()).filter_map(move |service| self.instance(service, id))
    }

    /// Those that are being drained.
    pub fn draining(&self) -> impl Iterator<Item = &Arc<Listed>> {
        self.draining.iter().filter_map(|(id, service)| self.instance(service, id))
    }

    /// Whether somebody has to [check](crate::Registry::check).
    #[must_use]
    pub fn needs_checker(&self) -> bool {
        !self.checked.is_empty()
    }

    fn change(&mut self, event: &Event, revision: Revision) {
        let Some((name, id, check)) = keys::names_in(&event.kv.key) else { return };
        let before = self.instance(&name, &id);
        let is_put = event.kind == EventKind::Put;
        let now = match (check, before) {
            (None, _) => Listed::read(&event.kv).filter(|_| is_put).map(|listed| Listed {
                pulses: before.map(|before| before.pulses.clone()).unwrap_or_default(),
                ..listed
            }),
            (Some(check), Some(before)) => {
                let mut listed = Listed::clone(before);
                match is_put {
                    true => listed.pulses.insert(check),
                    false => listed.pulses.remove(&check),
                };
                Some(listed)
            }
            // It has outlived its instance; the next registration takes it away.
            (Some(_), None) => None,
        };
        if now.as_ref() != before.map(Arc::as_ref) {
            self.replace(name, id, now, revision);
        }
    }

    fn replace(&mut self, name: String, id: String, now: Option<Listed>, revision: Revision) {
        self.index = revision;
        let which = (id.clone(), name.clone());
        let is_draining = now.as_ref().is_some_and(|now| now.draining.is_some());
        keep_if(&mut self.draining, which.clone(), is_draining);
        let mut checks = now.iter().flat_map(|now| &now.instance.checks);
        let is_checked = checks.any(|one| !one.probe.is_reported() || one.deregister_after_ms > 0);
        keep_if(&mut self.checked, which.clone(), is_checked);
        keep_if(&mut self.ids, which, now.is_some());
        let service = Arc::make_mut(self.services.entry(name.clone()).or_default());
        service.index = revision;
        let have_tags_changed = service.replace(id, now);
        let is_there = !service.instances.is_empty();
        let spelling = (name.to_ascii_lowercase(), name.clone());
        if keep_if(&mut self.spellings, spelling, is_there) || have_tags_changed {
            self.names_index = revision;
        }
        if !is_there {
            self.services.remove(&name);
            self.emptied.insert(name, revision);
        }
        if self.emptied.len() > MOST_EMPTIED {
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
            // Not its own revision: another instance may have gone later.
            catalog.change(&Event { kind: EventKind::Put, kv }, revision);
        }
        catalog
    }

    fn apply(&mut self, event: Event) {
        self.change(&event, event.kv.mod_revision);
    }
}

impl Service {
    /// Those to which new calls may go.
    pub fn taking_calls(&self) -> impl Iterator<Item = &Arc<Listed>> {
        self.instances.values().filter(|listed| listed.takes_calls())
    }

    /// Whether a tag has come or gone by it.
    fn replace(&mut self, id: String, now: Option<Listed>) -> bool {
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

/// Whether the set has changed.
fn keep_if<T: Ord>(set: &mut BTreeSet<T>, one: T, is_in: bool) -> bool {
    if is_in { set.insert(one) } else { set.remove(&one) }
}

fn paired_with(pairs: &BTreeSet<(String, String)>, first: String) -> impl Iterator<Item = &String> {
    let from = pairs.range((first.clone(), String::new())..);
    from.take_while(move |pair| pair.0 == first).map(|pair| &pair.1)
}

/// Names without instances that are remembered. Beyond that, who waits for any such name is woken once.
const MOST_EMPTIED: usize = 10_000;
