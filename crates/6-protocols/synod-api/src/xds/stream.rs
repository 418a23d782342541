//! The state of one client's stream: its subscriptions, what was sent, and what it has acknowledged.
//!
//! At most one response per resource type is in flight, so a slow client gets the latest state instead of a
//! backlog. A rejected resource is not sent again until it changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_proto::xds::{DiscoveryRequest, DiscoveryResponse};
use synod_registry::{Catalog, InstanceRecord, Service};
use thiserror::Error;

use super::profile::Profile;
use super::resources::{Kind, Resources, requires_http2, socket_of};

/// The server's side of a stream.
#[derive(Debug, Default)]
pub struct Stream {
    client: String,
    profile: Profile,
    /// The only resource type of a stream that is not aggregated.
    only: Option<Kind>,
    /// The requested resource types that this client does not get.
    not_served: BTreeSet<String>,
    subscriptions: BTreeMap<Kind, Subscription>,
    responses: u64,
}

#[derive(Debug, Default)]
struct Subscription {
    /// The client has never named a resource of this type.
    is_wildcard: bool,
    /// A response is due even though no resource has changed.
    needs_response: bool,
    names: BTreeMap<String, ResourceState>,
    /// The nonce and resource names of the unacknowledged response.
    in_flight: Option<(String, Vec<String>)>,
    rejection: String,
}

#[derive(Debug, Default)]
struct ResourceState {
    sent: Option<Arc<Service>>,
    /// `None` if unknown: the client may use state from another stream or from a partly applied response.
    acked: Option<Arc<Service>>,
    is_rejected: bool,
}

/// A response and the services that it describes.
#[derive(Debug)]
pub struct Update {
    /// The client must be allowed to read them.
    pub services: Vec<String>,
    pub response: DiscoveryResponse,
}

/// The client subscribed to too many resources, and its stream must be closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the stream exceeds the limit of {MAX_NAMES} services")]
pub struct TooManyNames;

impl Stream {
    /// A stream of the discovery service for one resource type. The default is an aggregated stream.
    #[must_use]
    pub fn only(kind: Kind) -> Self {
        Stream { only: Some(kind), ..Stream::default() }
    }

    /// Processes a subscription change, ACK or NACK.
    pub fn on_request(&mut self, request: DiscoveryRequest) -> Result<(), TooManyNames> {
        if let Some(node) = request.node.filter(|_| self.subscriptions.is_empty()) {
            self.client = truncated(&node.id);
            self.profile = Profile::of(node, self.only.is_none());
        }
        if request.resource_names.len() > MAX_NAMES {
            return Err(TooManyNames);
        }
        let Some(kind) = self.only.or_else(|| Kind::of(&request.type_url)) else {
            // The protocol requires no response for an unknown resource type.
            self.on_not_served(&request.type_url);
            return Ok(());
        };
        if kind == Kind::Listener && self.profile.is_envoy {
            // These listeners have no address. An empty response lets Envoy finish starting.
            self.on_not_served(&request.type_url);
            let empty = || Subscription { needs_response: true, ..Subscription::default() };
            self.subscriptions.entry(kind).or_insert_with(empty);
            return Ok(());
        }
        let is_wildcard =
            kind.requires_full_state() && request.resource_names.iter().all(|name| name == "*");
        let first =
            || Subscription { is_wildcard, needs_response: is_wildcard, ..Subscription::default() };
        let subscription = self.subscriptions.entry(kind).or_insert_with(first);
        let rejection = request.error_detail.map(|error| truncated(&error.message));
        subscription.on_reply(&request.response_nonce, rejection);
        subscription.is_wildcard &= is_wildcard;
        if !subscription.is_wildcard {
            // Even with a stale nonce: a name that is dropped and added again must be sent again.
            subscription.subscribe(request.resource_names.into_iter().collect());
        }
        Ok(())
    }

    fn on_not_served(&mut self, type_url: &str) {
        if self.not_served.len() < MAX_NOT_SERVED {
            self.not_served.insert(truncated(type_url.trim_start_matches("type.googleapis.com/")));
        }
    }

    /// Returns the next response, if one is due, and records it as sent.
    pub fn next(&mut self, catalog: &Catalog, resources: &mut Resources) -> Option<Update> {
        let mut idle = self.subscriptions.iter_mut().filter(|(_, one)| one.in_flight.is_none());
        let is_envoy = self.profile.is_envoy;
        let (kind, changed, subscription) = idle.find_map(|(kind, one)| {
            Some((*kind, one.changed_names(*kind, catalog, is_envoy)?, one))
        })?;
        let services = match kind.requires_full_state() {
            true => subscription.names.keys().cloned().collect(),
            false => changed.clone(),
        };
        self.responses += 1;
        let resource = |name: &String| resources.get(catalog, kind, name, &self.profile);
        let response = DiscoveryResponse {
            version_info: catalog.index().to_string(),
            resources: services.iter().map(resource).collect(),
            type_url: kind.type_url().to_owned(),
            nonce: self.responses.to_string(),
        };
        subscription.in_flight = Some((response.nonce.clone(), services.clone()));
        if kind == Kind::Cluster && is_envoy {
            self.resend_endpoints(&changed);
        }
        Some(Update { services, response })
    }

    /// Envoy does not use a changed cluster until it gets the endpoints again.
    fn resend_endpoints(&mut self, clusters: &[String]) {
        let Some(endpoints) = self.subscriptions.get_mut(&Kind::Endpoints) else { return };
        for name in clusters {
            if let Some(state) = endpoints.names.get_mut(name) {
                *state = ResourceState::default();
            }
        }
    }

    /// Whether the client may send calls to this instance.
    #[must_use]
    pub fn uses(&self, record: &InstanceRecord) -> bool {
        let names = self.subscriptions.get(&Kind::Endpoints).map(|one| &one.names);
        let state = names.and_then(|names| names.get(&record.instance.service));
        let offers = |service: &Arc<Service>| {
            service.instances.get(&record.instance.id).is_some_and(|then| then.is_routable())
        };
        state.is_some_and(|state| {
            state.acked.as_ref().is_none_or(offers) || state.sent.as_ref().is_some_and(offers)
        })
    }

    /// Warnings about the resources that the client has rejected, or has requested but does not get.
    pub fn rejections(&self) -> impl Iterator<Item = String> {
        let not_served = self.not_served.iter().map(|kind| {
            format!(
                "xDS client `{}` requested {kind}, which is not served to it; define these \
                 resources in its own configuration",
                self.client
            )
        });
        let rejected = self.subscriptions.iter().filter_map(|(kind, subscription)| {
            let (name, _) = subscription.names.iter().find(|(_, state)| state.is_rejected)?;
            let (client, name, why) = (&self.client, truncated(name), &subscription.rejection);
            Some(format!("xDS client `{client}` rejected the {kind:?} of `{name}`: {why}"))
        });
        rejected.chain(not_served)
    }

    /// The services whose endpoints the client subscribes to.
    pub fn services(&self) -> impl Iterator<Item = &String> {
        self.subscriptions.get(&Kind::Endpoints).into_iter().flat_map(|one| one.names.keys())
    }

    /// A warning if the service has a routable instance that xDS cannot represent.
    #[must_use]
    pub fn skipped_instance_warning(service: &Service) -> Option<String> {
        let mut instances = service.routable().map(|record| &record.instance);
        let one = instances.find(|instance| socket_of(instance).is_none())?;
        let (id, address) = (&one.id, one.address());
        Some(format!(
            "xDS skipped instance `{id}` at {address}: register it with an IP address and a port"
        ))
    }
}

impl Subscription {
    fn on_reply(&mut self, nonce: &str, rejection: Option<String>) {
        let Some((_, names)) = self.in_flight.take_if(|(in_flight, _)| in_flight == nonce) else {
            return;
        };
        for name in names {
            let Some(state) = self.names.get_mut(&name) else { continue };
            state.is_rejected = rejection.is_some();
            state.acked = state.sent.clone().filter(|_| rejection.is_none());
        }
        if let Some(rejection) = rejection {
            self.rejection = rejection;
        }
    }

    fn subscribe(&mut self, names: BTreeSet<String>) {
        self.names.retain(|name, _| names.contains(name));
        for name in names {
            self.names.entry(name).or_default();
        }
    }

    /// The resources that have changed; `None` if no response is due.
    fn changed_names(
        &mut self,
        kind: Kind,
        catalog: &Catalog,
        is_envoy: bool,
    ) -> Option<Vec<String>> {
        if self.is_wildcard && self.names.keys().ne(catalog.services().keys()) {
            self.subscribe(catalog.services().keys().cloned().collect());
            self.needs_response = true;
        }
        let can_change = kind == Kind::Endpoints || (kind == Kind::Cluster && is_envoy);
        let differ = |a: &Service, b: &Service| match kind {
            Kind::Cluster => requires_http2(a) != requires_http2(b),
            _ => !have_same_endpoints(a, b),
        };
        let mut changed_names = Vec::new();
        for (name, state) in &mut self.names {
            let now = match (can_change, &state.sent) {
                (true, Some(sent)) if sent.index == catalog.index_of(name) => continue,
                (true, _) => catalog.service(name),
                (_, Some(_)) => continue,
                (_, None) => Arc::default(),
            };
            if state.sent.replace(now.clone()).is_none_or(|sent| differ(&sent, &now)) {
                changed_names.push(name.clone());
            }
        }
        let is_due = std::mem::take(&mut self.needs_response) || !changed_names.is_empty();
        is_due.then_some(changed_names)
    }
}

fn have_same_endpoints(a: &Service, b: &Service) -> bool {
    let mut others = b.routable();
    let is_next = |one: &Arc<InstanceRecord>| {
        others.next().is_some_and(|other| Arc::ptr_eq(one, other) || one.instance == other.instance)
    };
    a.routable().all(is_next) && others.next().is_none()
}

fn truncated(text: &str) -> String {
    text.chars().take(500).collect()
}

const MAX_NOT_SERVED: usize = 8;
const MAX_NAMES: usize = 10_000;
