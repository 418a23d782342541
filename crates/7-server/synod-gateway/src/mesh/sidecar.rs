//! The routes of a mesh proxy. The inbound port leads only to the local service, and all others lead only to
//! the proxies of other services.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use synod_base::lock;
use synod_registry::Instance;
use synod_routing::breaker::Unavailable;
use synod_routing::mesh::names::PROXY_TAG;
use synod_routing::route::Route;
use tokio::time::Instant;

use super::Member;
use super::readiness::Contact;
use crate::downstream::Client;
use crate::proxy::Rejection;
use crate::routes::LiveRoute;
use crate::state::State;

/// What the listeners of a mesh proxy are for. Any other one routes by the request's host.
#[derive(Clone, Debug)]
pub struct SidecarOptions {
    /// `None` for a program that only calls others.
    pub inbound: Option<Inbound>,
    /// The listeners that lead to one service each.
    pub upstreams: Vec<(SocketAddr, String)>,
    /// For a response's headers, and for silence on a stream or tunnel.
    pub idle_timeout: Duration,
    /// Further attempts of an idempotent request.
    pub retries: u8,
}

/// The service behind a mesh proxy.
#[derive(Clone, Debug)]
pub struct Inbound {
    pub listener: SocketAddr,
    /// The service's own address.
    pub app: String,
    /// Checked with a GET. If `None`, the service only has to accept connections.
    pub health_path: Option<String>,
    /// What the proxy registers.
    pub instance: Instance,
}

pub(crate) struct Sidecar {
    pub member: Arc<Member>,
    pub options: SidecarOptions,
    pub(super) contact: Mutex<Contact>,
    inbound: OnceLock<Arc<LiveRoute>>,
    /// By service; only for those that are registered.
    outbound: Mutex<BTreeMap<String, Arc<LiveRoute>>>,
    /// When an attempt of an outgoing call last failed after it was sent.
    call_failed_at: Mutex<Option<Instant>>,
}

impl Sidecar {
    pub fn new(member: Arc<Member>, options: SidecarOptions) -> Sidecar {
        Sidecar {
            member,
            options,
            contact: Mutex::new(Contact::Accepted(Instant::now())),
            inbound: OnceLock::new(),
            outbound: Mutex::default(),
            call_failed_at: Mutex::default(),
        }
    }

    /// Whether a connection to this local address requires mutual TLS.
    pub fn is_inbound(&self, local: SocketAddr) -> bool {
        self.options.inbound.as_ref().is_some_and(|own| receives(own.listener, local))
    }

    /// Authorizes a request or TCP connection, and returns its route.
    pub fn admit(&self, client: &Client, host: &str) -> Result<Arc<LiveRoute>, Rejection> {
        let state = &*client.state;
        if let (Some(caller), Some(inbound)) = (client.caller.get(), &self.options.inbound) {
            caller.admit().inspect_err(|_| {
                state.warn(format_args!("denied a call from {}", caller.service))
            })?;
            return Ok(self
                .inbound
                .get_or_init(|| LiveRoute::new(state, self.inbound_route(inbound)))
                .clone());
        }
        let fixed = self.options.upstreams.iter().find(|(own, _)| receives(*own, client.local));
        let service = fixed.map_or(host, |(_, service)| service);
        let mut routes = lock(&self.outbound);
        if let Some(route) = routes.get(service) {
            return Ok(route.clone());
        }
        if !is_registered(state, service) {
            return Err(Unavailable::NoInstance.into());
        }
        let route = LiveRoute::new(state, self.route_to(service));
        Ok(routes.entry(service.to_owned()).or_insert(route).clone())
    }

    pub fn on_failed_call(&self) {
        *lock(&self.call_failed_at) = Some(Instant::now());
    }

    /// Whether the failure of an inbound request that began at `start` may come from a service further down.
    /// Services pass on no header that would link their calls to a request, so only the time can tell.
    pub fn has_failed_call_since(&self, start: Instant) -> bool {
        lock(&self.call_failed_at).is_some_and(|at| at >= start)
    }

    pub fn release_unused(&self, state: &State) {
        lock(&self.outbound).retain(|service, route| {
            route.with_backend(state, |_| ());
            is_registered(state, service)
        });
    }

    fn route_to(&self, service: &str) -> Route {
        let mut route = Route::implicit(service);
        route.targets[0].tag = Some(PROXY_TAG.into());
        route.timeout = Some(self.options.idle_timeout);
        route.idle_timeout = self.options.idle_timeout;
        route.retries = self.options.retries;
        route.stream_requests = true;
        route
    }

    /// Retries and ejection are left to the calling proxy, which has other instances to choose from.
    fn inbound_route(&self, inbound: &Inbound) -> Route {
        let mut route = self.route_to(&inbound.instance.service);
        route.name = "inbound".into();
        route.targets[0].tag = None;
        route.targets[0].addresses = vec![inbound.app.clone()];
        route.http2 = inbound.instance.requires_http2();
        route.retries = 0;
        route.circuit_breaker.failures = 0;
        route.outlier_ejection.failures = 0;
        route
    }
}

fn is_registered(state: &State, service: &str) -> bool {
    state.services.read(|catalog| !catalog.service(service).instances.is_empty())
}

fn receives(listener: SocketAddr, local: SocketAddr) -> bool {
    let own = listener.ip().to_canonical();
    listener.port() == local.port() && (own.is_unspecified() || own == local.ip().to_canonical())
}
