//! One client's stream: what it wants, what it was told, and what of that it has accepted.
//!
//! Of each kind one answer is on its way at most, so a slow client gets the newest state and no queue. What
//! was rejected is not told again until it has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_proto::xds::{DiscoveryRequest, DiscoveryResponse};
use synod_registry::{Catalog, Listed, Service};
use thiserror::Error;

use super::resources::{Kind, Resources, socket_of};

/// The server's side of a stream.
#[derive(Debug, Default)]
pub struct Stream {
    client: String,
    zone: String,
    subscriptions: BTreeMap<Kind, Subscription>,
    answers: u64,
}

#[derive(Debug, Default)]
struct Subscription {
    /// It has never named any.
    wants_all: bool,
    /// It is owed an answer although no resource is new.
    is_owed: bool,
    names: BTreeMap<String, Known>,
    /// Nonce and names of the answer on its way.
    open: Option<(String, Vec<String>)>,
    rejection: String,
}

#[derive(Debug, Default)]
struct Known {
    told: Option<Arc<Service>>,
    /// `None`: it may go by anything, from another stream or from an answer of which it has taken a part.
    accepted: Option<Arc<Service>>,
    is_rejected: bool,
}

/// An answer, and the services that it speaks of.
#[derive(Debug)]
pub struct Update {
    /// The client must be allowed to read them.
    pub services: Vec<String>,
    /// For the client.
    pub response: DiscoveryResponse,
}

/// The stream is to be ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the stream exceeds the limit of {MOST_NAMES} services")]
pub struct TooManyNames;

impl Stream {
    /// The client has spoken.
    pub fn on_request(&mut self, request: DiscoveryRequest) -> Result<(), TooManyNames> {
        if let Some(node) = request.node.filter(|_| self.subscriptions.is_empty()) {
            self.client = shortened(&node.id);
            self.zone = node.locality.unwrap_or_default().zone;
        }
        if request.resource_names.len() > MOST_NAMES {
            return Err(TooManyNames);
        }
        // Of other kinds there is nothing, which the protocol says by silence.
        let Some(kind) = Kind::of(&request.type_url) else { return Ok(()) };
        let wants_all = kind.is_told_whole() && request.resource_names.is_empty();
        let first = || Subscription { wants_all, is_owed: wants_all, ..Subscription::default() };
        let subscription = self.subscriptions.entry(kind).or_insert_with(first);
        let rejection = request.error_detail.map(|error| shortened(&error.message));
        subscription.on_reply(&request.response_nonce, rejection);
        subscription.wants_all &= wants_all;
        if !subscription.wants_all {
            // Under an old nonce, too: a name that is dropped and comes back must be answered anew.
            subscription.want(request.resource_names.into_iter().collect());
        }
        Ok(())
    }

    /// What the client is to be told now, if anything; it counts as told.
    pub fn next(&mut self, catalog: &Catalog, resources: &mut Resources) -> Option<Update> {
        let mut idle = self.subscriptions.iter_mut().filter(|(_, one)| one.open.is_none());
        let (kind, services, subscription) =
            idle.find_map(|(kind, one)| Some((*kind, one.news(*kind, catalog)?, one)))?;
        self.answers += 1;
        let resource = |name: &String| resources.get(catalog, kind, name, &self.zone);
        let response = DiscoveryResponse {
            version_info: catalog.index().to_string(),
            resources: services.iter().map(resource).collect(),
            type_url: kind.type_url().to_owned(),
            nonce: self.answers.to_string(),
        };
        subscription.open = Some((response.nonce.clone(), services.clone()));
        Some(Update { services, response })
    }

    /// Whether the client may send calls to this instance.
    #[must_use]
    pub fn uses(&self, listed: &Listed) -> bool {
        let names = self.subscriptions.get(&Kind::Endpoints).map(|one| &one.names);
        let known = names.and_then(|names| names.get(&listed.instance.service));
        let offers = |service: &Arc<Service>| {
            service.instances.get(&listed.instance.id).is_some_and(|then| then.takes_calls())
        };
        known.is_some_and(|known| {
            known.accepted.as_ref().is_none_or(offers) || known.told.as_ref().is_some_and(offers)
        })
    }

    /// What the client rejects, as sentences.
    pub fn rejections(&self) -> impl Iterator<Item = String> {
        self.subscriptions.iter().filter_map(|(kind, subscription)| {
            let (name, _) = subscription.names.iter().find(|(_, known)| known.is_rejected)?;
            let (client, name, why) = (&self.client, shortened(name), &subscription.rejection);
            Some(format!("xDS client `{client}` rejected the {kind:?} of `{name}`: {why}"))
        })
    }

    /// The services whose endpoints it wants.
    pub fn services(&self) -> impl Iterator<Item = &String> {
        self.subscriptions.get(&Kind::Endpoints).into_iter().flat_map(|one| one.names.keys())
    }

    /// What no client can be told of a service, as a sentence.
    #[must_use]
    pub fn left_out(service: &Service) -> Option<String> {
        let mut instances = service.taking_calls().map(|listed| &listed.instance);
        let one = instances.find(|instance| socket_of(instance).is_none())?;
        let (id, address) = (&one.id, one.address());
        Some(format!(
            "xDS skipped instance `{id}` at {address}: register it with an IP address and a port"
        ))
    }
}

impl Subscription {
    fn on_reply(&mut self, nonce: &str, rejection: Option<String>) {
        let Some((_, names)) = self.open.take_if(|(open, _)| open == nonce) else { return };
        for name in names {
            let Some(known) = self.names.get_mut(&name) else { continue };
            known.is_rejected = rejection.is_some();
            known.accepted = known.told.clone().filter(|_| rejection.is_none());
        }
        if let Some(rejection) = rejection {
            self.rejection = rejection;
        }
    }

    fn want(&mut self, names: BTreeSet<String>) {
        self.names.retain(|name, _| names.contains(name));
        for name in names {
            self.names.entry(name).or_default();
        }
    }

    /// The names of the next answer.
    fn news(&mut self, kind: Kind, catalog: &Catalog) -> Option<Vec<String>> {
        if self.wants_all && self.names.keys().ne(catalog.services().keys()) {
            self.want(catalog.services().keys().cloned().collect());
            self.is_owed = true;
        }
        let mut news = Vec::new();
        for (name, known) in &mut self.names {
            let now = match (kind, &known.told) {
                (Kind::Endpoints, Some(told)) if told.index == catalog.index_of(name) => continue,
                (Kind::Endpoints, _) => catalog.service(name),
                (_, Some(_)) => continue,
                (_, None) => Arc::default(),
            };
            if known.told.replace(now.clone()).is_none_or(|told| !offer_the_same(&told, &now)) {
                news.push(name.clone());
            }
        }
        let is_due = std::mem::take(&mut self.is_owed) || !news.is_empty();
        is_due
            .then(|| if kind.is_told_whole() { self.names.keys().cloned().collect() } else { news })
    }
}

fn offer_the_same(a: &Service, b: &Service) -> bool {
    let mut others = b.taking_calls();
    let is_next = |one: &Arc<Listed>| {
        others.next().is_some_and(|other| Arc::ptr_eq(one, other) || one.instance == other.instance)
    };
    a.taking_calls().all(is_next) && others.next().is_none()
}

fn shortened(text: &str) -> String {
    text.chars().take(500).collect()
}

const MOST_NAMES: usize = 10_000;
