//! The background work of a gateway. No request waits for any of it, so a gateway that cannot reach the store
//! keeps serving with its last routes and instances.

use std::time::Duration;

use synod_base::Revision;
use synod_client::background::LoopStatus;
use synod_client::mirror::Mirror;
use synod_client::{Advice, ClientError, Kv, RequestError, Session};
use synod_registry::{Registry, RegistryError, Router, View};
use synod_request::kv::KeyValue;
use synod_routing::compatibility::SCHEMA;
use synod_routing::status::GatewayStatus;
use synod_routing::store::{CurrentRoutes, RouteStore};
use synod_routing::table::RouteTable;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use crate::state::State;

/// What a gateway needs from the store before it can serve.
pub(crate) struct Subscriptions<K> {
    pub router: Router<K>,
    pub services: View,
    /// `None` for a mesh proxy.
    pub routes: Option<Mirror<CurrentRoutes>>,
}

impl<K: Kv> Subscriptions<K> {
    /// Retries until the store answers. `proxied` is the service of a mesh proxy.
    pub async fn open(kv: &K, name: &str, proxied: Option<&str>) -> Result<Self, RegistryError> {
        let (status, mut has_warned) = (LoopStatus::new("gateway"), false);
        loop {
            match Self::try_open(kv, name, proxied).await {
                Err(RegistryError::Client(error)) if is_temporary(&error) => {
                    status.fail(&error);
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!("gateway: waiting for the store: {error}");
                    }
                    sleep(RETRY_DELAY).await;
                }
                opened => return opened,
            }
        }
    }

    async fn try_open(kv: &K, name: &str, proxied: Option<&str>) -> Result<Self, RegistryError> {
        let registry = Registry::new(kv);
        let (routes, router) = match proxied {
            Some(service) => {
                (None, registry.proxy_router(service, &format!("mesh proxy {name}")).await?)
            }
            None => (
                Some(RouteStore::new(kv).mirror().await?),
                registry.router(None, &format!("gateway {name}")).await?,
            ),
        };
        Ok(Subscriptions { router, services: registry.view().await?, routes })
    }
}

/// The store refuses a registration while it is full, or if the lease has expired meanwhile.
fn is_temporary(error: &ClientError) -> bool {
    error.advice() != Advice::Fix || matches!(error, ClientError::Request(RequestError::Refused(_)))
}

/// All keys of the registry and of the current routes, each time with their revision.
pub type Snapshots = mpsc::Receiver<(Revision, Vec<KeyValue>)>;

/// Never returns.
pub(crate) async fn follow_snapshots(
    state: &State,
    routes: Option<&Mirror<CurrentRoutes>>,
    snapshots: Option<Snapshots>,
) {
    if let (Some(mut snapshots), Some(routes)) = (snapshots, routes) {
        while let Some((revision, keys)) = snapshots.recv().await {
            state.services.skip_to(revision, &keys);
            routes.skip_to(revision, &keys);
        }
    }
    std::future::pending().await
}

pub(crate) async fn follow_routes(
    state: &State,
    routes: Option<&Mirror<CurrentRoutes>>,
    mut loaded: CurrentRoutes,
) {
    let Some(routes) = routes else { return std::future::pending().await };
    let status = LoopStatus::new("gateway-routes");
    loop {
        let error = state.routes().error.clone();
        error.map_or_else(|| status.succeed(), |error| status.fail_now(error));
        loaded = routes.wait_for(|current| (*current != loaded).then(|| current.clone())).await;
        load_routes(state, &loaded).await;
    }
}

/// Switches to a version if it is valid. It may have been written by hand, or by a later release.
pub(crate) async fn load_routes(state: &State, current: &CurrentRoutes) {
    let parsed = current.version().and_then(|one| Ok((one.number, RouteTable::parse(&one.text)?)));
    let (version, table) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => {
            let error = format!("the stored routes are invalid: {error}");
            tracing::error!("gateway: keeping the previous routes: {}", error.escape_debug());
            state.routes_mut().error = Some(error);
            return;
        }
    };
    let next = state.routes().successor(state, version, table);
    // A new rate limit would reject every request until this gateway has a share of it.
    let deadline = Instant::now() + SHARE_TIMEOUT;
    while !next.has_all_shares() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    *state.routes_mut() = next;
    state.secrets.routes_changed.notify_one();
    state.metrics.routes_version.set(version as i64);
    tracing::info!("gateway: using version {version} of the routes");
}

/// Writes the status whenever it changes, under the lease of `session`.
pub(crate) async fn publish_status<K: Kv>(
    state: &State,
    kv: &K,
    addresses: Vec<String>,
    session: &mut Option<Session<K>>,
) {
    let mut status =
        GatewayStatus { name: state.options.name.clone(), addresses, ..Default::default() };
    status.schema = SCHEMA;
    let member = state.sidecar.as_ref().map(|sidecar| &sidecar.member);
    status.service = member.map(|own| own.options.service.clone());
    let attempts = LoopStatus::new("gateway-status");
    let (mut published, mut measured_at) = (None, Instant::now());
    loop {
        (status.version, status.error) = {
            let routes = state.routes();
            (routes.version.unwrap_or(0), routes.error.clone())
        };
        status.identity_expires_ms =
            member.map(|own| own.credentials().expires_at.as_secs() * 1000);
        if measured_at.elapsed() >= TRAFFIC_INTERVAL {
            let failing = state.supervisor.iter().flat_map(|own| own.failing());
            status.failing_tasks = failing.map(|one| (one.name.into(), one.last_error)).collect();
            status.certificate_problems =
                state.supervisor.iter().flat_map(|own| own.certificates().problems()).collect();
            status.calls = state.metrics.take_calls(measured_at.elapsed());
            status.traffic = state.metrics.take_traffic(measured_at.elapsed());
            measured_at = Instant::now();
        }
        if session.take_if(|session| session.is_lost()).is_some()
            || published.as_ref() != Some(&status)
        {
            let _attempt = attempts.attempt();
            let result = publish(&status, kv, session).await;
            let result = result.map_err(|error| format!("cannot write to the store: {error}"));
            published = attempts.record(result).map(|()| status.clone());
            if published.is_none() {
                sleep(RETRY_DELAY).await;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn publish<K: Kv>(
    status: &GatewayStatus,
    kv: &K,
    session: &mut Option<Session<K>>,
) -> Result<(), ClientError> {
    let session = match session {
        Some(session) => session,
        None => session.insert(Session::open_for_control(kv, STATUS_TTL_SECONDS).await?),
    };
    status.publish(kv, session.lease()).await
}

/// Frees what requests no longer use: implicit routes, departed instances and idle connections.
pub(crate) async fn release_unused(state: &State) {
    loop {
        sleep(SWEEP_INTERVAL).await;
        state.routes_mut().remove_unused_implicit(state);
        state.routes().refresh_instances(state);
        if let Some(sidecar) = &state.sidecar {
            sidecar.release_unused(state);
        }
        state.endpoints.close_idle();
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Long enough for the share of a crashed gateway to expire.
const SHARE_TIMEOUT: Duration = Duration::from_secs(10);
const STATUS_TTL_SECONDS: i64 = 10;
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const TRAFFIC_INTERVAL: Duration = Duration::from_secs(5);
