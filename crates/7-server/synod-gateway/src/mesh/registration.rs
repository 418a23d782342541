//! Registers a mesh proxy as an instance of its service, and reports the service's health. Nodes cannot check
//! that themselves, because only the proxy can reach the service.

use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use synod_client::background::LoopStatus;
use synod_client::{Access, Advice, Kv};
use synod_net::http_client::HttpClient;
use synod_registry::{
    Announcement, Check, CheckResult, Instance, Probe, Registry, RegistryError, Status,
};
use synod_routing::mesh::names::PROXY_TAG;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::{Inbound, Member};
use crate::state::State;

/// Retries until the store answers. Returns `None` unless this is a proxy with a service behind it.
pub(crate) async fn register<K: Kv>(
    state: &State,
    kv: &K,
) -> Result<Option<Announcement<K>>, RegistryError> {
    let Some((member, inbound)) = service_of(state) else { return Ok(None) };
    let mut instance = inbound.instance.clone();
    instance.tags.push(PROXY_TAG.into());
    let initial = check(member, inbound).await.status;
    instance.checks = vec![Check { initial, ..Check::new(CHECK_ID, Probe::Told) }];
    loop {
        match Registry::new(kv).announce(&instance, LEASE_SECONDS).await {
            Err(RegistryError::Client(error)) if error.advice() != Advice::Fix => {
                state.warn(format_args!("cannot register: {error}"));
            }
            announced => return announced.map(Some),
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Reports the health until `stop` completes, and then drains the instance.
pub(crate) async fn keep_until<K: Kv>(
    state: &State,
    kv: &K,
    announcement: Option<Announcement<K>>,
    stop: impl Future<Output = ()>,
) {
    let (Some(announcement), Some((member, inbound))) = (announcement, service_of(state)) else {
        return stop.await;
    };
    tokio::select! {
        () = stop => {}
        () = report_health(state, kv, member, inbound) => {}
    }
    if let Err(error) = announcement.leave(DRAIN_TIMEOUT).await {
        tracing::warn!("mesh: stopping without a complete drain: {error}");
    }
}

async fn report_health<K: Kv>(state: &State, kv: &K, member: &Member, inbound: &Inbound) {
    let Instance { service, id, .. } = &inbound.instance;
    let attempts = LoopStatus::periodic("mesh-health");
    loop {
        sleep(CHECK_INTERVAL).await;
        let result = check(member, inbound).await;
        let stored = state.services.read(|catalog| {
            let record = catalog.instance(service, id)?;
            Some(record.state_of(record.instance.checks.first()?).0)
        });
        if stored.is_some_and(|status| status != result.status)
            && let Err(error) = Registry::new(kv).report(service, id, CHECK_ID, &result).await
        {
            attempts.fail(format!("cannot report the service's health: {error}"));
        } else {
            attempts.succeed();
        }
    }
}

async fn check(member: &Member, inbound: &Inbound) -> CheckResult {
    if member.credentials().is_expired() {
        return CheckResult::new(Status::Critical, "the proxy's identity has expired");
    }
    match timeout(CHECK_TIMEOUT, Box::pin(probe(inbound))).await {
        Ok(Ok(())) => CheckResult::new(Status::Passing, ""),
        Ok(Err(error)) => CheckResult::new(Status::Critical, &format!("{}: {error}", inbound.app)),
        Err(_) => CheckResult::new(Status::Critical, "the check timed out"),
    }
}

async fn probe(Inbound { app, health_path, .. }: &Inbound) -> std::io::Result<()> {
    use std::io::Error;
    let Some(path) = health_path else { return TcpStream::connect(app).await.map(drop) };
    let request =
        Request::get(path).header("host", app).body(Bytes::new()).map_err(Error::other)?;
    let response = HttpClient::new(&Access::default()).send(app, request).await;
    match response.map_err(Error::other)?.status() {
        status if status.is_success() => Ok(()),
        status => Err(Error::other(status.to_string())),
    }
}

fn service_of(state: &State) -> Option<(&Member, &Inbound)> {
    let sidecar = state.sidecar.as_ref()?;
    Some((&sidecar.member, sidecar.options.inbound.as_ref()?))
}

const CHECK_ID: &str = "app";
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than the lease of a caller that has crashed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
pub(super) const LEASE_SECONDS: i64 = 10;
