//! The routes in use, each with its balancing state, rate limit and counters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::http::request::Parts;
use synod_base::lock;
use synod_registry::Catalog;
use synod_routing::backend::{Backend, Choice, Outcome};
use synod_routing::breaker::Unavailable;
use synod_routing::page::Page;
use synod_routing::rate_limit::Limit;
use synod_routing::route::{OPT_IN_TAG, Route};
use synod_routing::table::{Listener, RouteTable};
use tokio::time::Instant;

use crate::metrics::RouteMetrics;
use crate::proxy::Rejection;
use crate::state::State;
use crate::upstream::{Endpoint, OpenRequest, UpstreamError};

#[derive(Default)]
pub(crate) struct LiveRoutes {
    /// `None` until a valid version is loaded. Implicit routes are then off, because the file may restrict
    /// their hosts.
    pub version: Option<u64>,
    /// Why the version in the store is not used.
    pub error: Option<String>,
    table: RouteTable,
    /// They have no implicit route.
    guarded_services: BTreeSet<String>,
    /// In the table's order.
    explicit: Vec<Arc<LiveRoute>>,
    /// By host; created by the first request.
    implicit: BTreeMap<String, Arc<LiveRoute>>,
}

pub(crate) struct LiveRoute {
    pub config: Arc<Route>,
    pub limit: Option<Arc<Limit>>,
    pub metrics: Arc<RouteMetrics>,
    /// For each target with a weight above 0.
    pub calls: Vec<Arc<RouteMetrics>>,
    pub has_actions: bool,
    /// Leads to the service of `forward_auth`.
    pub auth: Option<Arc<LiveRoute>>,
    backend: Mutex<Backend<Endpoint>>,
}

/// One attempt at an instance. Dropping it reports its outcome.
pub(crate) struct Attempt<'a> {
    pub outcome: Outcome,
    choice: Choice<Endpoint>,
    route: &'a LiveRoute,
    state: &'a State,
}

impl LiveRoutes {
    /// Unchanged routes keep their state.
    pub fn successor(&self, state: &State, version: u64, table: RouteTable) -> LiveRoutes {
        let known: BTreeMap<_, _> =
            self.explicit.iter().map(|one| (&one.config.name, one)).collect();
        let live = |route: &Route| match known.get(&route.name) {
            Some(known) if *known.config == *route => Arc::clone(known),
            _ => LiveRoute::new(state, route.clone()),
        };
        let explicit = table.routes().iter().map(live).collect();
        LiveRoutes {
            version: Some(version),
            error: None,
            guarded_services: table.guarded_services(),
            table,
            explicit,
            implicit: self.implicit.clone(),
        }
    }

    /// The route of a request. `host` and `path` are normalized.
    pub fn find(
        state: &State,
        listener: Listener,
        host: &str,
        path: &str,
        request: &Parts,
    ) -> Result<Arc<LiveRoute>, Rejection> {
        let routes = state.routes();
        if routes.table.is_ambiguous(listener, host, path, request) {
            return Err(Rejection::Malformed("a semicolon or backslash makes the route ambiguous"));
        }
        let found = routes.table.find(listener, host, path, request);
        if routes.table.evades_guard(found, listener, host, path, request) {
            return Err(Rejection::Malformed(
                "the path, method or a header resembles that of a guarded route",
            ));
        }
        if let Some(position) = found {
            return Ok(routes.explicit[position].clone());
        }
        if routes.version.is_none()
            || routes.table.names_host(host)
            || routes.guarded_services.contains(host)
        {
            return Err(Rejection::NoRoute);
        }
        if let Some(route) = routes.implicit.get(host) {
            return Ok(route.clone());
        }
        drop(routes);
        let service = state.services.read(|catalog| opted_in(catalog, host).cloned());
        let service = service.ok_or(Rejection::NoRoute)?;
        let create = || LiveRoute::new(state, Route::implicit(&service));
        Ok(state.routes_mut().implicit.entry(host.to_owned()).or_insert_with(create).clone())
    }

    /// The route of the file that matches exactly this spelling.
    pub fn find_explicit(
        &self,
        listener: Listener,
        host: &str,
        path: &str,
        request: &Parts,
    ) -> Option<Arc<LiveRoute>> {
        Some(self.explicit[self.table.find(listener, host, path, request)?].clone())
    }

    /// Whether `route` comes before `other` in the file.
    pub fn precedes(&self, route: &LiveRoute, other: &LiveRoute) -> bool {
        let names = self.explicit.iter().map(|one| &one.config.name);
        names.take_while(|name| **name != other.config.name).any(|name| *name == route.config.name)
    }

    pub fn find_tcp(&self, port: u16) -> Option<Arc<LiveRoute>> {
        Some(self.explicit[self.table.find_tcp(port)?].clone())
    }

    pub fn needs_secrets(&self) -> bool {
        self.table.routes().iter().any(|route| route.secrets().next().is_some())
    }

    pub fn has_all_shares(&self) -> bool {
        self.explicit.iter().flat_map(|route| &route.limit).all(|limit| limit.has_share())
    }

    pub fn remove_unused_implicit(&mut self, state: &State) {
        state.services.read(|catalog| {
            self.implicit.retain(|host, route| {
                opted_in(catalog, host) == Some(&route.config.targets[0].service)
            });
        });
    }

    /// Lets routes without traffic drop the instances that have left.
    pub fn refresh_instances(&self, state: &State) {
        let auth = self.explicit.iter().flat_map(|route| &route.auth);
        for route in self.explicit.iter().chain(self.implicit.values()).chain(auth) {
            route.with_backend(state, |_| ());
        }
    }
}

/// The name of the service that is reachable as `host`.
fn opted_in<'a>(catalog: &'a Catalog, host: &str) -> Option<&'a String> {
    let service = catalog.services_like(host).find(|one| one.tags.contains_key(OPT_IN_TAG))?;
    Some(&service.instances.values().next()?.instance.service)
}

impl LiveRoute {
    pub fn new(state: &State, route: Route) -> Arc<LiveRoute> {
        let config = Arc::new(route);
        let targets = config.targets.iter().filter(|target| target.weight > 0);
        Arc::new(LiveRoute {
            limit: config.rate_limit.as_ref().map(|limit| state.limiter.limit(&config.name, limit)),
            metrics: state.metrics.route(&config.name),
            calls: targets.map(|target| state.metrics.calls_to(&target.service)).collect(),
            has_actions: config.has_actions(),
            auth: config
                .forward_auth
                .as_ref()
                .map(|auth| LiveRoute::new(state, (*auth.route).clone())),
            backend: Mutex::new(Backend::new(config.clone(), fastrand::Rng::new())),
            config,
        })
    }

    /// Chooses an instance and counts the request as open there. The catalog cannot change in between, so
    /// no request starts at an instance whose drain this gateway has confirmed.
    pub fn start_attempt<'a>(
        &'a self,
        state: &'a State,
        key: Option<&[u8]>,
        page: Page,
        preferred: &[u64],
        tried: &[u64],
        now: Instant,
    ) -> Result<(Attempt<'a>, OpenRequest), Unavailable> {
        self.with_backend(state, |backend| {
            let choice =
                backend.choose_preferring(preferred, key, page, tried, now - state.started)?;
            let open = OpenRequest::new(choice.endpoint.clone());
            Ok((Attempt { outcome: Outcome::Canceled, choice, route: self, state }, open))
        })
    }

    pub fn has_untried(&self, state: &State, tried: &[u64]) -> bool {
        lock(&self.backend).has_untried(tried, state.started.elapsed())
    }

    pub fn try_retry(&self, state: &State) -> bool {
        lock(&self.backend).try_retry(state.started.elapsed())
    }

    pub fn with_backend<T>(
        &self,
        state: &State,
        work: impl FnOnce(&mut Backend<Endpoint>) -> T,
    ) -> T {
        state.services.read(|catalog| {
            let (mut backend, zone) = (lock(&self.backend), state.options.zone.as_deref());
            backend.follow(catalog, zone, |record| state.endpoints.get(record, &self.config));
            work(&mut backend)
        })
    }
}

impl Attempt<'_> {
    pub fn endpoint(&self) -> &Arc<Endpoint> {
        &self.choice.endpoint
    }

    /// Its position in the route's `calls`.
    pub fn target(&self) -> usize {
        self.choice.pool
    }

    pub fn on_error(&mut self, error: &UpstreamError) {
        self.outcome = match error {
            UpstreamError::Connect(_) => Outcome::Unreachable,
            _ if error.may_have_executed() => Outcome::Failure,
            // An orderly close of a connection is no fault.
            _ => return,
        };
        self.state.warn(format_args!(
            "route {}: {}: {error}",
            self.route.config.name,
            self.endpoint()
        ));
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let Attempt { outcome, choice, route, state } = self;
        // Only failures depend on the time.
        let now =
            if *outcome == Outcome::Success { Duration::ZERO } else { state.started.elapsed() };
        if lock(&route.backend).on_outcome(choice, *outcome, now) {
            route.metrics.ejections.inc();
            // Its connections may be half-open.
            choice.endpoint.close_pooled();
            let (name, endpoint) = (&route.config.name, &choice.endpoint);
            tracing::warn!("gateway: route {name}: ejected {endpoint} after consecutive failures");
        }
    }
}
